/* The banner and the summary. The banner is green only if the data is current, every live node
 * has answered, and no stage or node has a fault. The node alone decides the state of a stage, so
 * that the banner agrees with `weft stages`. */

const STALE_MS = 8000;
const PROBLEMS_SHOWN_MAX = 5;

/* Returns a sentence if the page does not show the current state of the cluster, or else null. */
function staleness() {
  const ageMs = latest.receivedMs === null ? null : Date.now() - latest.receivedMs;
  const shown = ageMs === null ? "" : ` The data below is ${age(ageMs)} old.`;
  if (latest.failure !== null) {
    return `The node that serves this page is not responding: ${latest.failure}.${shown}`;
  }
  return ageMs > STALE_MS ? `The node that serves this page has not answered yet.${shown}` : null;
}

/* A problem is {tone, text}, with `stage` and `ageMs` if it concerns one stage. */
function stageProblems() {
  return latest.pipeline.stages.filter(hasFault).sort(byUrgency).map((stage) =>
    ({tone: stageTone(stage), stage: stage.name, ageMs: stateAgeMs(stage),
      text: `Stage ${stage.name} is ${stage.state}${stage.cause ? `: ${stage.cause}` : ""}`}));
}

function problems() {
  const {trouble, unanswered} = latest.pipeline;
  const nodes = latest.members.map(health).filter(([, , text]) => text !== null)
    .map(([tone, , text]) => ({tone, text}));
  const found = [...stageProblems(), ...nodes];
  if (trouble !== null && !found.some(({text}) => text.includes(trouble))) {
    found.unshift({tone: "bad", text: `Commits are affected: ${trouble}`});
  }
  for (const id of unanswered.filter((node) => !latest.members.some((m) => m.id === node))) {
    found.push({tone: "warn", text: `node ${id} does not answer`});
  }
  if (latest.pipeline.is_truncated) {
    found.push({tone: "warn",
      text: "The cluster has too many stages or sinks to show, so a fault may be hidden"});
  }
  if (latest.detailsFailure !== null) {
    found.push({tone: "warn",
      text: `The checkpoints and KV entries are out of date: ${latest.detailsFailure}`});
  }
  return found.sort((a, b) => (b.tone === "bad") - (a.tone === "bad"));
}

function allClear() {
  if (!latest.hasPolledNodes) return [{tone: "none", text: "Checking the nodes"}];
  const stages = latest.pipeline.stages.length;
  const nodes = latest.members.filter((member) => member.state !== "left").length;
  return [stages > 0 && (stages === 1 ? "The only stage is healthy"
    : stages === 2 ? "Both stages are healthy" : `All ${stages} stages are healthy`),
  nodes === 1 ? "The only node is active" : `All ${nodes} nodes are active`]
    .filter(Boolean).map((text) => ({tone: "good", text}));
}

function showVerdict() {
  const stale = staleness();
  at("data").className = stale === null ? "" : "stale";
  at("data").hidden = latest.pipeline === null;
  if (stale === null && latest.pipeline === null) return;
  const found = stale === null ? problems() : [{tone: "bad", text: stale}];
  const lines = found.length > 0 ? found : allClear();
  at("verdict").className = lines[0].tone;
  update(at("verdict"), ...lines.slice(0, PROBLEMS_SHOWN_MAX).map(({text, stage, ageMs}) =>
    make("p", "", stage ? withAttributes(make("a", "", text), {href: stageLink(stage)}) : text,
      typeof ageMs === "number" && make("span", "label", ` (began ${age(ageMs)} ago)`))));
  if (lines.length > PROBLEMS_SHOWN_MAX) {
    at("verdict").append(make("p", "", `and ${lines.length - PROBLEMS_SHOWN_MAX} more`));
  }
}

function showSummary() {
  const {stages, voters, epoch} = latest.pipeline;
  const members = latest.members.filter((member) => member.state !== "left");
  const share = (label, part, all) => figure(label, `${part} of ${all}`, part < all ? "bad" : "");
  const stored = stages.filter((stage) => stage.mode !== "at-most-once");
  const batches = sum(stored.map((stage) => stage.backlog?.batches ?? 0));
  const backlog = batchesText(batches, latest.pipeline.unanswered.length > 0 ||
    stored.some((stage) => stage.backlog === null || stage.backlog.is_partial));
  update(at("summary"), ...[
    stages.length > 0 &&
      share("Healthy stages", stages.length - stageProblems().length, stages.length),
    stored.length > 0 && figure("Backlog", backlog),
    voters.length > 0 && figure("Commit epoch", epoch),
    share("Live nodes", members.filter((member) => member.live).length, members.length),
    voters.length > 0 &&
      share("Voters present", voters.filter((voter) => voter.present).length, voters.length),
  ].filter(Boolean));
  const own = ownInfo();
  if (own) at("cluster").textContent = `cluster ${own.cluster}, seen from ${nameOf(own.id)}`;
}
