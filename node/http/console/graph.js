/* The drawing of one pipeline: boxes for its sources, stages, pipes and sinks, joined by arrows. */

const BOX_LINES_MAX = 6;
const GENERATED_NAME = /^[0-9a-f]{32}$/;
const ZOOM_MIN = 0.7;
const STAGE_TONES = {ok: "good", idle: "none", behind: "warn", failing: "bad", stalled: "bad"};
const PROGRAM_TONES = {running: "good", behind: "warn", failing: "bad", crashed: "bad"};

const hasFault = (stage) => !["ok", "idle"].includes(stage.state);
const stageTone = (stage) => STAGE_TONES[stage.state] ?? "warn";
const stageBadge = (stage) => badge(stageTone(stage), stage.state);
const hasWorkers = (stage) => stage.sink_rows.some((row) => row.kind === "postgres");
// Sinks that are not PostgreSQL workers report only their batches.
const countsRecords = (stage) => "waiting_records" in stage || "processed_per_minute" in stage;
const arrivalRate = (stage) =>
  fromMinutes(stage.stored_per_minute) ?? stageRate(stage, "records_out");
const threadsText = (row) => row.threads ? `${count(row.busy_threads)} of ${row.threads}` : "";
const stageLink = (name) => `#stage=${encodeURIComponent(name)}`;
const pipeTargets = (stage) =>
  [...new Set(stage.sink_rows.map((row) => row.to).filter((to) => to !== null))];

/* Returns the total backlog of the stages, in records if all of them count their records. */
function totalBacklogText(stages, isIncomplete = false) {
  const isLowerBound = isIncomplete || stages.some((stage) => stage.backlog?.is_partial ?? true);
  const waiting = stages.filter((stage) => stage.backlog?.batches > 0);
  if (waiting.length === 0) return isLowerBound ? UNKNOWN : "none";
  return (isLowerBound ? "≥ " : "") + (waiting.every((stage) => stage.waiting_records > 0)
    ? plural(sum(waiting.map((stage) => stage.waiting_records)), "record") +
      (waiting.some((stage) => stage.estimated_records > 0) ? " (est.)" : "")
    : plural(sum(waiting.map((stage) => stage.backlog.batches)), "batch", "batches"));
}

const backlogText = (stage) =>
  stage.mode === "at-most-once" ? "not stored" : totalBacklogText([stage]);

function commitText(stage) {
  if (stage.last_commit_ms !== null) return `${age(stage.last_commit_ms)} ago`;
  return stage.mode === "at-most-once" ? "no commits" : UNKNOWN;
}

/* The workers of a finished job are absent too, so an absent sink is coloured only if the node has
 * found a fault in its stage. `row` is a sink or a source. */
const programTone = (stage, row) =>
  PROGRAM_TONES[row.condition] ?? (row.is_stale && hasFault(stage) ? "bad" : "none");

const isAttached = (source) => ["running", "standby"].includes(source.state);

/* A box that lists programs, given as {tone, name, value}. If there are too many to list, those
 * with a fault come first. */
function programBox(title, programs, none) {
  const isFaulty = (program) => program.tone === "bad" || program.tone === "warn";
  const shown = programs.length <= BOX_LINES_MAX ? programs
    : [...programs].sort((a, b) => isFaulty(b) - isFaulty(a)).slice(0, BOX_LINES_MAX - 1);
  const tone = ["bad", "warn"].find((t) => programs.some((program) => program.tone === t)) ?? "";
  return make("div", `box programs ${tone}`, make("div", "kind", title),
    ...shown.map((program) => make("div", "split",
      withAttributes(make("span", "clip", make("i", `dot ${program.tone}`), program.name),
        {title: program.name}),
      make("span", isFaulty(program) ? program.tone : "label", program.value))),
    shown.length < programs.length &&
      make("div", "label", `and ${programs.length - shown.length} more`),
    programs.length === 0 && make("div", "label", none));
}

function sinkBox(title, stage, rows) {
  return programBox(title, rows.map((row) => {
    const tone = programTone(stage, row);
    const rate = processedRate(row) ?? sinkRate(stage, row);
    const name = [row.partition !== null && `${row.partition}/${stage.partitions ?? "?"}`,
      row.node !== null && shortNameOf(row.node), row.pid && `pid ${row.pid}`]
      .filter(Boolean).join(" · ");
    const rateText = rate === null ? "" : perSecond(rate);
    return {tone, name, value: tone === "good" ? rateText : row.condition};
  }), stage.sinks > 0 ? `${count(stage.sinks)} attached` : "none attached");
}

/* Returns the box of the sources that are not pipes, or null if only pipes feed the stage. */
function sourceBox(stage, pipeCount) {
  const generated = stage.source_rows.filter((row) => GENERATED_NAME.test(row.name));
  // Pipes and `send --from` generate their names. If they outnumber the pipes, show them all.
  const hasSpool = generated.filter(isAttached).length > pipeCount;
  const named = stage.source_rows.filter((row) => pipeCount === 0 || hasSpool ||
    !generated.includes(row) || programTone(stage, row) === "bad");
  const programs = named.map((row) => {
    const tone = programTone(stage, row);
    return {tone, name: row.name, value: tone === "good" ? shortNameOf(row.node) : row.condition};
  }).sort((a, b) => (a.tone === "none") - (b.tone === "none"));
  const others = stage.sources - pipeCount - named.filter(isAttached).length;
  if (others > 0) programs.unshift({tone: "good", name: `${others} unnamed`, value: ""});
  if (pipeCount > 0 && programs.length === 0) return null;
  return programBox("Sources", programs, "none attached");
}

function stageBox(stage, isOpen) {
  const tone = stageTone(stage);
  const figures = (...children) => make("div", "split figures", ...children);
  const arriving =
    figure(hasWorkers(stage) ? "Arriving" : "Records", perSecond(arrivalRate(stage)));
  const backlog = figure("Backlog", backlogText(stage),
    hasFault(stage) && stage.backlog?.batches > 0 ? tone : "");
  return withAttributes(make("a", `box stage ${tone}`,
    make("div", "split", make("strong", "clip", stage.name), stageBadge(stage)),
    make("div", "label", stage.mode ?? "",
      stage.partitions !== null && ` · ${plural(stage.partitions, "partition")}`),
    ...hasWorkers(stage)
      ? [figures(arriving, figure("Processed", perSecond(processedRate(stage)))),
        figures(backlog, stage.threads > 0 && figure("Busy threads", threadsText(stage)))]
      : [figures(arriving, backlog)],
    "remaining_ms" in stage &&
      make("div", "", `The backlog ends in about ${age(stage.remaining_ms)}`),
    stage.failing_keys > 0 && make("div", "warn", plural(stage.failing_keys, "failing key")),
    stage.failed_records > 0 &&
      make("div", "bad", `${plural(stage.failed_records, "record")} set aside`),
    rateChart(stage)),
  {href: isOpen ? "#stage=" : stageLink(stage.name), title: stage.name, "aria-expanded": isOpen,
    "data-state": stage.state});
}

/* Returns the graph of these stages, whose vertices are elements. `pipeCounts` has the number of
 * pipes that write to each stage. */
function graphOf(stages, pipeCounts, openName) {
  const boxes = new Map(
    stages.map((stage) => [stage.name, stageBox(stage, stage.name === openName)]));
  const vertices = [...boxes.values()];
  const edges = [];
  for (const stage of stages) {
    const box = boxes.get(stage.name);
    const targets = pipeTargets(stage);
    const sources = sourceBox(stage, pipeCounts.get(stage.name) ?? 0);
    if (sources) {
      vertices.push(sources);
      edges.push({from: sources, to: box, isActive: stageRate(stage, "records_in") > 0});
    }
    const isActive = stageRate(stage, "records_out") > 0;
    for (const to of targets) {
      const pipe = sinkBox(boxes.has(to) ? "Pipe" : `Pipe to ${to}`, stage,
        stage.sink_rows.filter((row) => row.to === to));
      vertices.push(pipe);
      edges.push({from: box, to: pipe, isActive});
      if (boxes.has(to)) {
        edges.push({from: pipe, to: boxes.get(to), isActive: isActive && !pipe.matches(".bad")});
      }
    }
    const rows = stage.sink_rows.filter((row) => row.to === null);
    if (rows.length > 0 || targets.length === 0) {
      vertices.push(sinkBox(hasWorkers(stage) ? "Workers" : "Sinks", stage, rows));
      edges.push({from: box, to: vertices.at(-1), isActive});
    }
  }
  return {vertices, edges};
}

/* Returns the element of a graph, and the routes that drawEdges needs once it is in the page. */
function graphElement({vertices, edges}) {
  const {layers, routes} = arrange(vertices, edges);
  const placed = layers.flat();
  const hasCycle = routes.some((route) => route.isBackward);
  return {
    element: make("div", `graph ${hasCycle ? "cyclic" : ""}`, makeSvg("svg", {class: "edges"}),
      ...layers.map((layer) => make("div", "layer",
        ...layer.map((vertex) => vertex.isGap ? make("div", "gap") : vertex)))),
    routes: routes.map((route) => ({...route, stops: route.stops.map((v) => placed.indexOf(v))})),
  };
}

/* Shrinks a wide graph as far as it stays legible. Beyond that, its canvas scrolls. */
function fitGraph(graph) {
  const zoom = graph.parentNode.clientWidth / graph.offsetWidth;
  if (zoom < 1) graph.style.zoom = Math.max(ZOOM_MIN, zoom - 0.01);
}

function drawEdges(graph, routes) {
  const isVertical = getComputedStyle(graph).flexDirection === "column";
  const origin = graph.getBoundingClientRect();
  const extent = (element) => {
    const {x, y, width, height} = element.getBoundingClientRect();
    const [left, top] = [x - origin.x, y - origin.y];
    return isVertical ? {start: top, end: top + height, middle: left + width / 2}
      : {start: left, end: left + width, middle: top + height / 2};
  };
  // An edge runs straight to the end of its layer, so that it cannot cross a larger box.
  const boxes = [...graph.querySelectorAll(".layer > *")].map((element) =>
    ({...extent(element), layer: extent(element.parentNode)}));
  const text = (path) => path.map(([command, ...points]) =>
    command + points.map(([a, b]) => isVertical ? [b, a] : [a, b]).join(" ")).join("");
  const outerLane = (isVertical ? origin.width : origin.height) - 8;
  let cycles = 0;
  graph.firstChild.setAttribute("viewBox", `0 0 ${origin.width} ${origin.height}`);
  update(graph.firstChild, ...routes.map(({edge, isBackward, stops}) => {
    const [from, to] = [boxes[stops[0]], boxes[stops.at(-1)]];
    const layers = stops.map((i) => ({...boxes[i].layer, middle: boxes[i].middle}));
    const between = isBackward ? backwardPath(...layers, outerLane - 6 * (cycles++ % 4))
      : forwardPath(layers);
    const path = [["M", [from.end, from.middle]], ["L", between[0][1]], ...between.slice(1),
      ["L", [to.start, to.middle]]];
    return makeSvg("g", {class: edge.isActive ? "active" : ""},
      makeSvg("path", {class: "line", d: text(path)}), makeSvg("path", {d: text(arrowhead(to))}));
  }));
}
