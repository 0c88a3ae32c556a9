/* Current rates, computed from the counters of successive answers. */

// Sinks count records once per commit, so a rate over a single poll would jump.
const RATE_WINDOW_MS = 7000;

let counters = new Map(); // By counter, its recent samples as [time, value].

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
function measuredRate(stage, field) {
  if (stage.sources + stage.sinks === 0 && latest.view.unanswered.length === 0) return 0;
  return totalRate(stage.nodes.map((node) => rateOf(nodeCounter(stage, node, field))));
}

/* PostgreSQL workers measure their own rates. `row` is a stage, a sink or a sample. */
const fromMinutes = (rate) => typeof rate === "number" ? rate / 60 : null;
const processedRate = (row) => fromMinutes(row.processed_per_minute);
const sinkRate = (stage, row) =>
  fromMinutes(row.stored_per_minute) ?? rateOf(sinkCounter(stage, row));

/* Adds the counters of an answer, and forgets the counters that it does not contain. */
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
  for (const stage of stages) {
    for (const node of stage.nodes.filter((n) => n.live)) {
      sample(nodeCounter(stage, node, "records_in"), node.records_in);
      sample(nodeCounter(stage, node, "records_out"), node.records_out);
    }
    for (const row of stage.sink_rows.filter((r) => r.directory !== null && !r.is_stale)) {
      sample(sinkCounter(stage, row), row.records);
    }
  }
}
