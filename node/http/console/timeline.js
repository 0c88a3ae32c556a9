/* The last 15 minutes: charts of rates and backlog, and the list of faults and recoveries. The
 * node keeps this timeline, so it is complete as soon as the page opens. Times are those of
 * Date.now(), computed from the ages that the node reports. */

const CHART_MIN_MS = 60000;
const CHART_MAX_MS = 900000;
// A chart's line is interrupted where its points are further apart than this.
const CHART_GAP_MS = 20000;
const CHANGES_SHOWN_MAX = 20;

let storedPoints = new Map(); // By stage, the node's samples as points.
let polledPoints = new Map(); // By stage, the points of this page's own polls.
let changes = []; // The node's events, newest first, each with its time.

const progressOf = (row) => ({processed: processedRate(row), waiting: row.waiting_records ?? null});

function recordTimeline(timeline, time) {
  storedPoints = new Map(timeline.stages.map((stage) => [stage.name, stage.samples.map((sample) =>
    ({time: time - sample.age_ms, rate: sample.rate_out, rateIn: sample.rate_in,
      batches: sample.backlog_batches, ...progressOf(sample)}))]));
  changes = timeline.events.map((event) => ({...event, time: time - event.age_ms}));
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
      ...progressOf(stage)}]]));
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

/* Draws one field of a stage's points on a scale from 0 to its peak, and shades its faults. */
function chart(stage, field, title, format) {
  const points = pointsOf(stage);
  const endMs = points.at(-1).time;
  const spanMs = Math.max(CHART_MIN_MS, endMs - points[0].time);
  const x = (time) => Math.max(0, 100 - 100 * (endMs - time) / spanMs).toFixed(2);
  const known = points.filter((point) => point[field] !== null);
  const peak = Math.max(0, ...known.map((point) => point[field]));
  const runs = [];
  points.forEach((point, i) => {
    if (point[field] === null) return;
    const before = points[i - 1];
    if (!before || before[field] === null || point.time - before.time > CHART_GAP_MS) runs.push([]);
    runs.at(-1).push([x(point.time), (98 - 84 * point[field] / (peak || 1)).toFixed(1)]);
  });
  const line = (run) => `M${run.join("L")}`;
  const area = (run) => `${line(run)}V100H${run[0][0]}Z`;
  return make("div", `chart ${field}`,
    makeSvg("svg", {viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img",
      "aria-label": title},
      ...faultPeriods(stage, endMs).map(({tone, from, to}) =>
        makeSvg("path", {class: `area ${tone}`, d: `M${x(from)},0H${x(to)}V100H${x(from)}Z`})),
      makeSvg("path", {class: "area", d: runs.map(area).join("")}),
      makeSvg("path", {class: "line", d: runs.map(line).join("")})),
    make("div", "split label",
      make("span", "", `last ${Math.round(spanMs / 60000)} min`),
      make("span", "", known.length > 0 && `peak ${format(peak)}`)));
}

const rateChart = (stage) =>
  chart(stage, countsRecords(stage) ? "processed" : "rate", "Records per second", perSecond);

/* The cause of a current fault is in the banner, and is not repeated. */
function changeText(change) {
  if (!hasFault(change)) return `The stage is no longer ${change.previous}.`;
  const cause = change.summary ?? change.cause;
  const isCurrent = latest.pipeline.faults.some((fault) => fault.stages.includes(change.stage) &&
    (fault.cause === cause || change === changes.find((c) => c.stage === change.stage)));
  return isCurrent ? make("span", "label", "See the banner above.") : cause;
}

function showChanges() {
  const rows = changes.filter((change) => hasFault(change) ||
    (change.previous && hasFault({state: change.previous})));
  showSection("changes", rows.length > 0);
  fill(at("changes"), [["Time", ""], ["Stage", ""], ["State", ""], ["Cause", "text wide"]],
    rows.slice(0, CHANGES_SHOWN_MAX), (change) => [
      make("span", "", new Date(change.time).toLocaleTimeString("en-GB"), " ",
        make("span", "label", `${age(Math.max(0, Date.now() - change.time))} ago`)),
      withAttributes(make("a", "", change.stage), {href: stageLink(change.stage)}),
      hasFault(change) ? stageBadge(change)
        : endedWithLoss(change) ? badge("warn", "messages lost") : badge("good", "recovered"),
      changeText(change)]);
}
