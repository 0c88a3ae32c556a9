/* The last 15 minutes: charts of rates and backlog, and the list of recent events. The
 * node keeps this timeline, so it is complete as soon as the page opens. Times are those of
 * Date.now(), computed from the ages that the node reports. */

const CHART_MIN_MS = 60000;
const CHART_MAX_MS = 900000;
// A chart's line is interrupted where its known values are further apart than this.
const CHART_GAP_MS = 20000;
const CHANGES_SHOWN_MAX = 20;
const CRASHES_SHOWN_MAX = 5;
const NODE_EVENTS_SHOWN_MAX = 10;
const NODE_CHANGES = {joined: ["good", "The node has joined the cluster."],
  left: ["none", "The node has left the cluster."],
  died: ["bad", "The node has stopped responding, without leaving the cluster."]};

let storedPoints = new Map(); // By stage, the node's samples as points.
let polledPoints = new Map(); // By stage, the points of this page's own polls.
let changes = []; // The changes of the stages' states, newest first, each with its time.
let nodeEvents = []; // The joins, departures and crashes, in the same form.

const progressOf = (row) => ({processed: processedRate(row), waiting: row.waiting_records ?? null});

function recordTimeline(timeline, time) {
  storedPoints = new Map(timeline.stages.map((stage) => [stage.name, stage.samples.map((sample) =>
    ({time: time - sample.age_ms, rate: sample.rate_out, rateIn: sample.rate_in,
      batches: sample.backlog_batches, ...progressOf(sample),
      pressure: sample.wait_percent ?? null, alignment: sample.alignment_ms ?? null}))]));
  const withTime = (event) => ({...event, time: time - event.age_ms});
  changes = timeline.events.map(withTime);
  nodeEvents = (timeline.node_events ?? []).map(withTime);
}

/* Until the page has measured a rate, it uses the node's latest sample if that is recent. */
function stageRate(stage, field) {
  const last = storedPoints.get(stage.name)?.at(-1);
  const isRecent = last !== undefined && latest.receivedMs - last.time <= RATE_WINDOW_MS;
  return measuredRate(stage, field) ??
    (isRecent ? last[field === "records_in" ? "rateIn" : "rate"] : null);
}

/* Adds a point for each stage, and forgets the stages that no longer exist. */
function recordPoints(stages, time) {
  polledPoints = new Map(stages.map((stage) => [stage.name, [
    ...(polledPoints.get(stage.name) ?? []).filter((point) => time - point.time <= CHART_MAX_MS),
    {time, rate: stageRate(stage, "records_out"), batches: stage.backlog?.batches ?? null,
      ...progressOf(stage), ...peerFigures(stage)}]]));
}

/* The page's own points continue the node's samples up to the present. They also provide a chart
 * for a stage that the node's timeline has no room for. */
function pointsOf(stage) {
  const stored = storedPoints.get(stage.name) ?? [];
  const polled = polledPoints.get(stage.name).filter((p) => p.time > (stored.at(-1)?.time ?? 0));
  const points = [...stored, ...polled];
  return points.filter((point) => points.at(-1).time - point.time <= CHART_MAX_MS);
}

/* Returns the periods in which a stage had a fault as {tone, from, to}, newest first. */
function faultPeriods(stage, endMs) {
  return changes.filter((change) => change.stage === stage.name).flatMap((change, i, all) =>
    hasFault(change) ? [{tone: stageTone(change), from: change.time, to: all[i - 1]?.time ?? endMs}]
      : []);
}

/* Returns for how long a stage has been in its state, or null if the timeline does not say. */
function stateAgeMs(stage) {
  const own = changes.filter((change) => change.stage === stage.name);
  const end = own.findIndex((change) => change.state !== stage.state);
  const first = (end < 0 ? own : own.slice(0, end)).at(-1);
  return first ? Math.max(0, Date.now() - first.time) : null;
}

/* Draws one field of a stage's points and shades its faults. The scale runs from 0 to `top`, or
 * by default to the peak. */
function chart(stage, field, title, format, top = 0) {
  const points = pointsOf(stage);
  const endMs = points.at(-1).time;
  const spanMs = Math.max(CHART_MIN_MS, endMs - points[0].time);
  const x = (time) => Math.max(0, 100 - 100 * (endMs - time) / spanMs).toFixed(2);
  const known = points.filter((point) => point[field] !== null);
  const peak = Math.max(0, ...known.map((point) => point[field]));
  const runs = [];
  known.forEach((point, i) => {
    if (i === 0 || point.time - known[i - 1].time > CHART_GAP_MS) runs.push([]);
    runs.at(-1).push([x(point.time), (98 - 84 * point[field] / (top || peak || 1)).toFixed(1)]);
  });
  const line = (run) => `M${run.join("L")}`;
  const area = (run) => `${line(run)}V100H${run[0][0]}Z`;
  return make("div", `chart ${field}`,
    make("div", "label peak", known.length > 0 && `peak ${format(peak)}`),
    makeSvg("svg", {viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img",
      "aria-label": title},
      ...faultPeriods(stage, endMs).map(({tone, from, to}) =>
        makeSvg("path", {class: `area ${tone}`, d: `M${x(from)},0H${x(to)}V100H${x(from)}Z`})),
      makeSvg("path", {class: "area", d: runs.map(area).join("")}),
      makeSvg("path", {class: "line", d: runs.map(line).join("")})),
    make("div", "axis label",
      ...[1, 0.5, 0].map((share) => make("span", "", clock(endMs - share * spanMs)))));
}

const rateChart = (stage) =>
  chart(stage, countsRecords(stage) ? "processed" : "rate", "Records per second", perSecond);

/* The cause of a current fault is in the banner, and is not repeated. */
function changeText(change) {
  if (!hasFault(change)) return `The stage is no longer ${change.previous}.`;
  const cause = change.summary ?? change.cause;
  const isCurrent = latest.view.faults.some((fault) => fault.stages.includes(change.stage) &&
    (fault.cause === cause || change === changes.find((c) => c.stage === change.stage)));
  return isCurrent ? make("span", "label", "See the banner above.") : cause && withNames(cause);
}

/* A fault also ends when its programs are killed or give up. A stage has therefore recovered only
 * if it has caught up, or if records have moved again before its next fault. */
function outcomeBadge(change) {
  const peers = latest.view.stages.filter(({name}) => name === change.stage).flatMap(peersOf);
  if (peers.some((peer) => peer.lost_ms !== null &&
      Math.abs(latest.receivedMs - peer.lost_ms - change.time) < RECENT_LOSS_MS)) {
    return badge("warn", "messages lost");
  }
  const next = changes.findLast(({stage, time}) => stage === change.stage && time > change.time);
  const hasMoved = storedPoints.get(change.stage)?.some(({time, rate, processed}) =>
    time > change.time && time < (next?.time ?? Infinity) && (rate > 0 || processed > 0));
  const stillHangs = !next && peers.some(isUnresponsive);
  return (hasMoved || change.previous === "behind") && !stillHangs
    ? badge("good", "recovered") : badge("none", "ended");
}

const changeCells = (change) =>
  [hasFault(change) ? stageBadge(change) : outcomeBadge(change), "", changeText(change)];

function nodeEventCells(event) {
  const [tone, text] = NODE_CHANGES[event.kind] ??
    ["bad", `The program has ended with ${exitText(event) ?? "an unknown exit code"}.`];
  return [badge(tone, event.kind), nameOf(event.node, event.name), text];
}

function showChanges() {
  const faults = changes.filter((change) => hasFault(change) ||
    (change.previous && hasFault({state: change.previous})));
  const crashes = nodeEvents.filter(({kind}) => kind === "crashed");
  const members = nodeEvents.filter(({kind}) => kind !== "crashed");
  // Each list has its own limit, so that a rolling update does not hide the faults and crashes.
  const rows = [...faults.slice(0, CHANGES_SHOWN_MAX), ...crashes.slice(0, CRASHES_SHOWN_MAX),
    ...members.slice(0, NODE_EVENTS_SHOWN_MAX)].sort((a, b) => b.time - a.time);
  showSection("changes", rows.length > 0);
  fill(at("changes"),
    [["Time", ""], ["Stage", ""], ["Event", ""], ["Node", ""], ["Details", "text wide"]],
    rows, (row) => [
      make("span", "", clock(row.time), " ",
        make("span", "label", `${age(Math.max(0, Date.now() - row.time))} ago`)),
      row.stage && withAttributes(make("a", "", row.stage), {href: stageLink(row.stage)}),
      ...(row.kind ? nodeEventCells(row) : changeCells(row))]);
}
