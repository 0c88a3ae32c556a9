/* Rates, computed from the counters of successive answers, and charts of their history. Nodes
 * store no history, so a chart begins when the page is opened. */

// Sinks count records once per commit, so a rate over a single poll would jump.
const RATE_WINDOW_MS = 7000;
const CHART_MIN_MS = 30000;
const CHART_MAX_MS = 300000;
// A chart's line is interrupted where answers are further apart than this.
const CHART_GAP_MS = 15000;

let counters = new Map(); // By counter, its recent samples as [time, value].
let histories = new Map(); // By stage, its points as {time, rate, batches}.

const nodeCounter = (stage, node, field) =>
  JSON.stringify([stage.name, node.node, node.generation, field]);
const sinkCounter = (stage, row) =>
  JSON.stringify([stage.name, row.node, row.directory, row.worker]);

/* Returns the increase per second, or null until the counter has two samples. */
function rateOf(counter) {
  const samples = counters.get(counter) ?? [];
  if (samples.length < 2) return null;
  const [[firstMs, first], [lastMs, last]] = [samples[0], samples.at(-1)];
  return 1000 * (last - first) / Math.max(1, lastMs - firstMs);
}

function totalRate(rates) {
  const known = rates.filter((rate) => rate !== null);
  return known.length > 0 ? sum(known) : null;
}

/* `field` is "records_in" for what sources send, or "records_out" for what sinks receive. */
function stageRate(stage, field) {
  if (stage.sources + stage.sinks === 0 && latest.pipeline.unanswered.length === 0) return 0;
  return totalRate(stage.nodes.map((node) => rateOf(nodeCounter(stage, node, field))));
}

const sinkRate = (stage, row) => rateOf(sinkCounter(stage, row));

/* Adds the counters of an answer, and forgets the counters and stages that it does not contain. */
function recordRates(stages, time) {
  const earlier = counters;
  const sample = (counter, value) => {
    if (typeof value !== "number") return;
    const samples = earlier.get(counter) ?? [];
    // A counter that has decreased belongs to a program that has restarted.
    const kept = samples.filter(([ms], i) => value >= samples.at(-1)[1] &&
      (time - ms <= RATE_WINDOW_MS || i === samples.length - 1));
    counters.set(counter, [...kept, [time, value]]);
  };
  counters = new Map();
  histories = new Map(stages.map((stage) => {
    for (const node of stage.nodes.filter((n) => n.live)) {
      sample(nodeCounter(stage, node, "records_in"), node.records_in);
      sample(nodeCounter(stage, node, "records_out"), node.records_out);
    }
    for (const row of stage.sink_rows.filter((r) => r.directory !== null && !r.is_stale)) {
      sample(sinkCounter(stage, row), row.records);
    }
    const points = (histories.get(stage.name) ?? []).filter((p) => time - p.time <= CHART_MAX_MS);
    points.push(
      {time, rate: stageRate(stage, "records_out"), batches: stage.backlog?.batches ?? null});
    return [stage.name, points];
  }));
}

/* Draws one field of a stage's history, on a scale from 0 to its peak. */
function chart(stage, field, title, format) {
  const points = histories.get(stage.name);
  const endMs = points.at(-1).time;
  const spanMs = Math.max(CHART_MIN_MS, endMs - points[0].time);
  const known = points.filter((point) => point[field] !== null);
  const peak = Math.max(0, ...known.map((point) => point[field]));
  const runs = [];
  points.forEach((point, i) => {
    if (point[field] === null) return;
    const before = points[i - 1];
    if (!before || before[field] === null || point.time - before.time > CHART_GAP_MS) runs.push([]);
    runs.at(-1).push([(100 - 100 * (endMs - point.time) / spanMs).toFixed(2),
      (98 - 84 * point[field] / (peak || 1)).toFixed(1)]);
  });
  const line = (run) => `M${run.join("L")}`;
  const area = (run) => `${line(run)}V100H${run[0][0]}Z`;
  return make("div", `chart ${field}`,
    makeSvg("svg", {viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img",
      "aria-label": title},
      makeSvg("path", {class: "area", d: runs.map(area).join("")}),
      makeSvg("path", {class: "line", d: runs.map(line).join("")})),
    make("div", "split label", make("span", "", `last ${age(spanMs)}`),
      make("span", "", known.length > 0 && `peak ${format(peak)}`)));
}
