/* The console of a cluster. Names, keys and values are set as text, never as markup. */
"use strict";

const POLL_MS = 2000;
const ASKED_AT_ONCE = 4;
const ROWS_MAX = 200;
const MANY_NODES = 30;
const OWN_KEYS = /^(node|load|partitions|shuffle|control|weft):/;
const STEPS = ["marked", "aligned", "written", "acked", "decided", "known"];

// Behind a proxy, other pages of the same host share the storage.
const TOKEN = `weft token ${location.pathname}`;

const at = (id) => document.getElementById(id);
let token = sessionStorage.getItem(TOKEN);
let members = [];
let keys = [];
const infos = new Map(); // by node id: {info, before, time}

/* An element with text or other elements in it. */
function make(tag, className, ...children) {
  const element = document.createElement(tag);
  if (className) element.className = className;
  element.append(...children.map((child) => child instanceof Node ? child : String(child)));
  return element;
}

function fill(table, heads, rows, none) {
  if (rows.length === 0) {
    table.replaceChildren(make("caption", "none", none));
    return;
  }
  const body = rows.slice(0, ROWS_MAX).map((cells) => make("tr", "", ...cells.map(
    (cell, i) => cell instanceof HTMLTableCellElement ? cell : make("td", heads[i][1], cell))));
  table.replaceChildren(
    make("thead", "", make("tr", "", ...heads.map(([text, kind]) => make("th", kind, text)))),
    make("tbody", "", ...body));
  if (rows.length > ROWS_MAX) {
    table.append(make("caption", "none", `Showing the first ${ROWS_MAX} of ${rows.length}`));
  }
}

const count = (number) => Math.round(number).toLocaleString("en");
const duration = (us) => us < 1000 ? `${us} µs` : us < 1e6 ? `${(us / 1e3).toFixed(1)} ms`
  : `${(us / 1e6).toFixed(1)} s`;
const plural = (number, word) => `${number} ${word}${number === 1 ? "" : "s"}`;

/* The sentence of an error, which may come from a proxy. */
async function reason(answer) {
  try {
    return (await answer.json()).error;
  } catch {
    return `status ${answer.status}`;
  }
}

/* Paths are relative, since a proxy may serve this page below a path of its own. */
async function ask(path) {
  const answer = await fetch(path, {headers: token ? {Authorization: `Bearer ${token}`} : {}});
  if (answer.status === 401 || answer.status === 403) {
    token = null;
    at("login").hidden = false;
    document.querySelector("main").hidden = true;
    at("refusal").textContent = await reason(answer);
    throw new Error("a token is needed");
  }
  if (!answer.ok) throw new Error(await reason(answer));
  return answer;
}

const get = async (path) => (await ask(path)).json();

/* --- nodes --- */

const nameOf = (id) => {
  const member = members.find((m) => m.id === String(id));
  return member && member.name ? `node ${id} (${member.name})` : `node ${id}`;
};

/* [class, word, sentence or null]: the sentence says what is wrong. */
function health(member) {
  const who = member.id ? nameOf(member.id) : member.gossip_id;
  const silent = member.last_heard_ms === null ? "" :
    ` (last heard ${duration(member.last_heard_ms * 1000)} ago)`;
  if (member.state === "left") return ["none", "left", null];
  if (!member.live) {
    // A member counts as live only after several heartbeats.
    const isRecent = member.last_heard_ms !== null && member.last_heard_ms < 2000;
    return ["bad", "dead",
      `${who} ${isRecent ? "has stopped or is still starting" : "is dead"}${silent}`];
  }
  if (member.suspended) {
    return ["bad", "suspended", `${who} is suspended, because it made checkpoints fail`];
  }
  const info = member.id && infos.get(member.id);
  if (info && info.error) return ["warn", "no answer", info.error];
  const verdict = info && info.info && info.info.health; // not of earlier releases
  if (verdict && !verdict.healthy) {
    return ["bad", "unhealthy", `${who} is not healthy: ${verdict.reason}`];
  }
  if (verdict && verdict.commit_trouble) {
    return ["bad", "commit fault", `${who} reports: ${verdict.commit_trouble}`];
  }
  if (verdict && verdict.alone) {
    return ["warn", "alone",
      `${members.length === 1 ? "The only node" : who} is ${verdict.reason}`];
  }
  if (member.state === "active" || member.state === null) return ["good", "active", null];
  return ["warn", member.state, `${who} is ${member.state}`];
}

function showNodes() {
  const states = members.map(health);
  const wrong = states.filter((state) => state[2] !== null)
    .sort((a, b) => (a[0] === "bad" ? 0 : 1) - (b[0] === "bad" ? 0 : 1));
  const waits = waiting();
  const verdict = at("verdict");

  if (wrong.length > 0) {
    verdict.className = wrong[0][0];
    verdict.textContent = wrong.slice(0, 3).map((state) => state[2]).join("; ") +
      (wrong.length > 3 ? `; and ${wrong.length - 3} more` : "");
  } else if (waits.length > 0) {
    verdict.className = "warn";
    verdict.textContent = waits[0];
  } else {
    verdict.className = "good";
    verdict.textContent = members.length === 1 ? "The only node is active"
      : `All ${members.length} nodes are active`;
  }
  at("nodes").className = members.length > MANY_NODES ? "many" : "";
  const order = members.map((member, i) => [member, states[i]])
    .sort((a, b) => (a[1][2] === null) - (b[1][2] === null));
  at("nodes").replaceChildren(...order.map(([member, [kind, word]]) => make("li", kind,
    make("strong", "", member.name || member.gossip_id), " ", make("span", "state", word),
    make("div", "more", `id ${member.id || "none"}, ${member.gossip_addr}`),
    make("div", "more", `version ${member.version || "unknown"}`))));
}

/* --- streams --- */

const rate = (now, before, seconds) => Math.max(0, now - before) / seconds;

/* [from, to, records a second, unacknowledged] of each pair of nodes with a stream. */
function flows() {
  const found = [];
  for (const [id, {info, before, seconds}] of infos) {
    if (!info) continue;
    for (const peer of info.shuffle.peers) {
      const earlier = before && before.shuffle.peers.find(
        (p) => p.id === peer.id && p.direction === "out");
      if (peer.direction === "out" && peer.records + peer.unconfirmed_records > 0) {
        found.push([id, peer.id, earlier ? rate(peer.records, earlier.records, seconds) : 0,
          peer.unconfirmed_records, peer.last_error]);
      }
    }
  }
  return found.sort((a, b) => b[2] - a[2]);
}

/* A sentence for each node that others have been waiting for. */
function waiting() {
  const found = [];
  for (const [id, {info, before}] of infos) {
    if (!info || !before) continue;
    for (const stage of info.stages) {
      const earlier = before.stages.find((s) => s.name === stage.name);
      if (earlier && stage.waits_for !== null && stage.waiting_bytes > 0 &&
          stage.sources > 0 && stage.records_in === earlier.records_in) {
        found.push(`${nameOf(id)} is waiting for ${nameOf(stage.waits_for)} ` +
          `to accept records of ${stage.name}`);
      }
    }
  }
  return found;
}

function showFlows() {
  const rows = flows();
  const most = Math.max(1, ...rows.map((row) => row[2]));
  fill(at("flows"),
    [["From", ""], ["To", ""], ["Records per second", "number"], ["", ""],
      ["Not acknowledged", "number"]],
    rows.map(([from, to, records, unacked, error]) => {
      const part = make("i", "flow");
      part.style.width = `${100 * records / most}%`;
      return [nameOf(from), nameOf(to) + (error && records === 0 ? `: ${error}` : ""),
        count(records), make("td", "", make("div", "bar", part)), count(unacked)];
    }), "No program is sending records");
}

/* --- checkpoints and keys --- */

function phases(entry) {
  const bar = make("div", "bar");
  let last = 0;
  const total = entry.known_us || 1;
  for (const step of STEPS) {
    const us = entry[`${step}_us`];
    if (us === null || us < last) continue;
    const part = make("i", step);
    part.style.width = `${100 * (us - last) / total}%`;
    part.title = `${step} after ${duration(us)}`;
    bar.append(part);
    last = us;
  }
  return bar;
}

const legend = () => make("span", "legend", "Until ",
  ...STEPS.map((step) => make("span", "", make("i", step), step)));

async function showCheckpoints() {
  const entries = (await get("v1/checkpoints")).slice(0, 10);
  fill(at("checkpoints"),
    [["Epoch", "number"], ["Outcome", ""], ["Time", "number"], [legend(), ""], ["Reason", "text"]],
    entries.map((entry) => [entry.epoch,
      make("td", entry.outcome === "committed" ? "good" : entry.outcome ? "bad" : "warn",
        entry.outcome || "running"),
      entry.known_us === null ? "" : duration(entry.known_us),
      make("td", "", phases(entry)), entry.reason || ""]),
    "No checkpoints yet. Run weft barrier to take one, or set checkpoint.interval.");
}

function showKeys() {
  const wanted = at("find").value.toLowerCase();
  fill(at("keys"), [["Node", ""], ["Name", "text"], ["Value", "text"]],
    keys.filter((row) => (at("own").checked || !OWN_KEYS.test(row.key)) &&
        `${row.key} ${row.value}`.toLowerCase().includes(wanted))
      .map((row) => [nameOf(row.node), row.key, row.value]),
    "No KV entries to show. To add one, run: weft kv set colour red");
}

/* --- data --- */

/* Each node knows its own streams; ours asks the others. */
async function askNodes() {
  const ids = members.filter((m) => m.live && m.id && m.state === "active").map((m) => m.id);
  const next = ids.values();
  for (const id of infos.keys()) if (!ids.includes(id)) infos.delete(id);
  await Promise.all(Array.from({length: ASKED_AT_ONCE}, async () => {
    for (const id of next) {
      const known = infos.get(id);
      try {
        const info = await get(`v1/info?node=${id}`);
        const time = performance.now();
        infos.set(id, {info, time, before: known && known.info,
          seconds: known && known.time ? (time - known.time) / 1000 : 1});
      } catch (error) {
        infos.set(id, {error: error.message});
      }
    }
  }));
}

async function poll() {
  try {
    members = await get("v1/members");
    document.querySelector("main").hidden = false;
    at("login").hidden = true;
    showNodes();
    await askNodes();
    const own = infos.get((members.find((m) => m.self) || {}).id);
    if (own && own.info) {
      at("cluster").textContent = `cluster ${own.info.cluster}, ` +
        `${plural(members.length, "node")}, seen from ${nameOf(own.info.id)}`;
    }
    showNodes();
    showFlows();
    keys = await get("v1/kv");
    showKeys();
    await showCheckpoints();
  } catch (error) {
    if (token === null && !at("login").hidden) return;
    at("verdict").className = "bad";
    at("verdict").textContent =
      `The node that serves this page is not responding: ${error.message}`;
  }
}

/* Changes are shown at once; rates need a poll. */
async function follow() {
  try {
    const reader = (await ask("v1/events")).body.getReader();
    for (let part = await reader.read(); !part.done; part = await reader.read()) {
      members = await get("v1/members");
      showNodes();
    }
  } catch {
    /* the next poll says why */
  }
  setTimeout(follow, POLL_MS);
}

async function run() {
  await poll();
  setTimeout(run, POLL_MS);
}

at("find").addEventListener("input", showKeys);
at("own").addEventListener("change", showKeys);
at("login").addEventListener("submit", (event) => {
  event.preventDefault();
  token = at("token").value;
  sessionStorage.setItem(TOKEN, token);
  poll();
});
run();
follow();
