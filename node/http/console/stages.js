/* The section of stages. A pipeline is a set of stages that pipes connect. The pipelines that
 * need attention most are drawn, and the remaining stages are listed in a table. */

const PIPELINES_DRAWN_MAX = 6;
const STAGES_PER_DRAWING_MAX = 12;
const URGENCY = {stalled: 6, failing: 5, behind: 4};

/* Faults come first, then the stages whose records move, and then those that have a program. */
const urgency = (stage) => URGENCY[stage.state] ?? (stage.failing_keys > 0 ? 3
  : stage.state === "ok" ? 2 : Math.min(1, stage.sources + stage.sinks));
const collator = new Intl.Collator("en", {numeric: true});
const byName = (a, b) => collator.compare(a.name, b.name);
const byUrgency = (a, b) => urgency(b) - urgency(a) || byName(a, b);

/* Until the user selects or closes a stage, the stage with the most urgent fault is open. */
const openStageName = () => new URLSearchParams(location.hash.slice(1)).get("stage") ??
  latest.view?.stages.filter(hasFault).sort(byUrgency)[0]?.name;

/* Returns, by name, the stages that each stage is connected to in either direction. */
function neighboursOf(stages) {
  const named = new Map(stages.map((stage) => [stage.name, stage]));
  const neighbours = new Map(stages.map((stage) => [stage.name, []]));
  for (const stage of stages) {
    for (const to of pipeTargets(stage).filter((name) => named.has(name))) {
      neighbours.get(stage.name).push(named.get(to));
      neighbours.get(to).push(stage);
    }
  }
  return neighbours;
}

/* Returns the pipelines of the first `wanted` stages as {stages, total}. Of a large pipeline,
 * `stages` contains only those nearest to the wanted stage. */
function pipelinesOf(wanted, neighbours) {
  const seen = new Set();
  const pipelines = [];
  for (const first of wanted) {
    if (seen.has(first) || pipelines.length === PIPELINES_DRAWN_MAX) continue;
    const found = new Set([first]);
    for (const stage of found) {
      seen.add(stage);
      neighbours.get(stage.name).forEach((next) => found.add(next));
    }
    pipelines.push(
      {stages: [...found].slice(0, STAGES_PER_DRAWING_MAX).sort(byName), total: found.size});
  }
  return pipelines.sort((a, b) => Math.max(...b.stages.map(urgency)) -
    Math.max(...a.stages.map(urgency)) || byName(a.stages[0], b.stages[0]));
}

const stateCell = (stage, row) => make("span", "", badge(programTone(stage, row), row.condition),
  typeof row.error_ms === "number" && make("span", "label", ` for ${age(row.error_ms)}`));

function workerTable(stage) {
  return fill(make("table"),
    [["Worker", ""], ["Node", ""], ["State", ""], ["Database", "text"], ["Stored", "number"],
      ["Processed", "number"], [stage.threads ? "Busy threads" : "", "number"]],
    stage.sink_rows, (row) => [row.pid ? `pid ${row.pid}` : row.kind ?? "sink",
      row.node === null ? "" : nameOf(row.node), stateCell(stage, row),
      row.directory ?? "", perSecond(sinkRate(stage, row)), perSecond(processedRate(row)),
      threadsText(row)]);
}

function sinkTable(stage) {
  if (hasWorkers(stage)) return workerTable(stage);
  return fill(make("table"),
    [["Sink", ""], ["Node", ""], ["State", ""], ["Directory", "text"], ["Rate", "number"],
      ["Batches", "number"], ["Size", "number"], ["Oldest", "number"]],
    stage.sink_rows, (row) => [
      (row.to !== null ? `pipe to ${row.to}` : row.kind ?? "sink") +
        (row.partition !== null ? `, partition ${row.partition}` : ""),
      row.node === null ? "" : nameOf(row.node), stateCell(stage, row),
      row.directory ?? "", perSecond(sinkRate(stage, row)), count(row.batches), size(row.bytes),
      row.batches === 0 ? "" : age(row.oldest_ms)],
    stage.sinks > 0 ? "The sinks of this stage send no reports." : "No sink is attached.");
}

function sourceTable(stage) {
  return fill(make("table"),
    [["Named source", "text"], ["Node", ""], ["State", ""], ["Committed records", "number"]],
    stage.source_rows, (row) => [
      make("span", "", row.name,
        GENERATED_NAME.test(row.name) && make("span", "label", " (a pipe or send --from)")),
      row.node === null ? "" : nameOf(row.node), stateCell(stage, row), count(row.records)]);
}

function stageDetails(stage) {
  const charted = (label, value, ...how) =>
    make("div", "", figure(label, value), chart(stage, ...how));
  return withAttributes(make("div", "details",
    make("div", "split", make("h3", "", stage.name, " ", stageBadge(stage), " ",
      hasFault(stage) && withAttributes(make("button", "", "Show the cause"), {id: "to-cause"})),
      withAttributes(make("a", "", "Close"), {href: "#stage="})),
    make("div", "label", `${plural(stage.sources, "source")} and ${plural(stage.sinks, "sink")}`,
      stage.last_commit_epoch !== null &&
        `, last commit ${commitText(stage)} in epoch ${stage.last_commit_epoch}`),
    make("div", "charts",
      charted(hasWorkers(stage) ? "Records arriving" : "Records delivered",
        perSecond(arrivalRate(stage)), "rate", "Records per second", perSecond),
      countsRecords(stage) && charted("Records processed", perSecond(processedRate(stage)),
        "processed", "Processed records per second", perSecond),
      stage.mode !== "at-most-once" && charted("Backlog", backlogText(stage) +
          (stage.backlog?.batches > 0
            ? `, ${size(stage.backlog.bytes)}, oldest ${age(stage.backlog.oldest_ms)}` : ""),
        countsRecords(stage) ? "waiting" : "batches", "Size of the backlog", count)),
    make("div", "scroll", sinkTable(stage)),
    stage.source_rows.length > 0 && make("div", "scroll", sourceTable(stage)),
    stage.rows_left_out > 0 &&
      make("p", "label", `The node left out ${plural(stage.rows_left_out, "more row")}.`)),
  {id: "details"});
}

document.addEventListener("click", (event) => {
  if (event.target.id === "to-cause") at("verdict").scrollIntoView();
});

function showOtherStages(stages) {
  at("others").parentNode.hidden = stages.length === 0;
  fill(at("others"),
    [["Other stages", ""], ["State", ""], ["Sources", "number"], ["Sinks", "number"],
      ["Rate", "number"], ["Backlog", "number"], ["Last commit", "number"]],
    stages, (stage) => [withAttributes(make("a", "", stage.name), {href: stageLink(stage.name)}),
      stageBadge(stage), count(stage.sources), count(stage.sinks),
      perSecond(processedRate(stage) ?? arrivalRate(stage)), backlogText(stage), commitText(stage)]);
}

function showStages() {
  const stages = latest.view.stages.filter((stage) => !hasOnlyPeers(stage));
  showSection("pipelines", stages.length > 0 || latest.view.stages.length === 0);
  const text = at("find-stage").value.toLowerCase();
  const matches = stages.filter((stage) => stage.name.toLowerCase().includes(text)).sort(byUrgency);
  const open = stages.find((stage) => stage.name === openStageName());
  const pipelines = pipelinesOf(open ? [open, ...matches] : matches, neighboursOf(stages));
  const pipeCounts = new Map();
  for (const {to} of stages.flatMap((stage) => stage.sink_rows)) {
    pipeCounts.set(to, (pipeCounts.get(to) ?? 0) + 1);
  }

  const graphs = pipelines.map((p) => graphElement(graphOf(p.stages, pipeCounts, open?.name)));
  const cards = pipelines.map((pipeline, i) => make("div", "card pipeline",
    make("div", "canvas", graphs[i].element),
    pipeline.total > pipeline.stages.length && make("p", "label note",
      `Showing ${pipeline.stages.length} of ${pipeline.total} connected stages. ` +
      "Select another stage below to see its neighbours."),
    pipeline.stages.includes(open) && stageDetails(open)));
  if (cards.length === 0) {
    cards.push(make("p", "card label", stages.length > 0 ? "No stage has such a name."
      : "No stages yet. A stage appears when a peer opens it, or a source or sink attaches to it."));
  }
  update(at("pipelines"), ...cards);
  at("pipelines").querySelectorAll(".graph").forEach((graph, i) => {
    fitGraph(graph);
    drawEdges(graph, graphs[i].routes);
  });
  showOtherStages(matches.filter((stage) => !pipelines.some((p) => p.stages.includes(stage))));
}
