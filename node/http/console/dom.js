/* Building and updating elements. The build joins the scripts of this folder into one, which
 * begins with this file. Users' text is always set as text, never as markup. */
"use strict";

const ROWS_MAX = 200;

const at = (id) => document.getElementById(id);

/* Returns an element that contains the given texts and elements. A child that is null, false or
 * an empty string is skipped. */
function make(tag, className, ...children) {
  const element = document.createElement(tag);
  if (className) element.className = className;
  element.append(...children.filter((child) => child !== null && child !== false && child !== ""));
  return element;
}

function withAttributes(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}

function makeSvg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  element.append(...children);
  return withAttributes(element, attributes);
}

/* Makes the children of `parent` equal to `children`. Existing elements are changed in place, so
 * that the focus, the selection and scroll positions survive each poll. */
function update(parent, ...children) {
  children.forEach((child, i) => {
    const old = parent.childNodes[i];
    const wanted = child instanceof Node ? child : new Text(child);
    if (!old) {
      parent.append(wanted);
    } else if (old.nodeName !== wanted.nodeName) {
      old.replaceWith(wanted);
    } else if (old instanceof Text) {
      if (old.data !== wanted.data) old.data = wanted.data;
    } else if (!old.isEqualNode(wanted)) {
      for (const name of old.getAttributeNames()) {
        if (!wanted.hasAttribute(name)) old.removeAttribute(name);
      }
      for (const {name, value} of wanted.attributes) old.setAttribute(name, value);
      update(old, ...wanted.childNodes);
    }
  });
  while (parent.childNodes.length > children.length) parent.lastChild.remove();
}

/* Hides the section around an element while the section has nothing to show. */
function showSection(id, hasContent) {
  at(id).closest("section").hidden = !hasContent;
}

/* Fills a table and returns it. Each head is [title, class of its column], and `none` is shown if
 * there are no rows. `cellsOf` turns a row into its cells, and is called only for visible rows. */
function fill(table, heads, rows, cellsOf, none = "") {
  if (rows.length === 0) {
    update(table, make("caption", "", none));
    return table;
  }
  const line = (tag, cells) =>
    make("tr", "", ...cells.map((cell, i) => make(tag, heads[i][1], cell)));
  const parts = [make("thead", "", line("th", heads.map(([title]) => title))),
    make("tbody", "", ...rows.slice(0, ROWS_MAX).map((row) => line("td", cellsOf(row))))];
  if (rows.length > ROWS_MAX) {
    parts.push(make("caption", "", `Showing the first ${ROWS_MAX} of ${rows.length}`));
  }
  update(table, ...parts);
  return table;
}

/* A tone is one of the classes "good", "warn", "bad" and "none". */
const badge = (tone, word) => make("span", `badge ${tone}`, word);

const figure = (label, value, tone = "") =>
  make("div", "figure", make("span", "label", label), make("b", tone, value));
