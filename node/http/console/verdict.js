/* The banner and the summary. The banner is green only if the data is current, every live node
 * has answered, no stage, key, peer, group or node has a fault, and no group has waited long. The
 * node alone decides the state of a stage, so that the banner agrees with `weft stages`. */

const STALE_MS = 8000;
const PROBLEMS_SHOWN_MAX = 5;
const STAGES_PER_FAULT_MAX = 4;
const TONES = ["bad", "warn", "none"];

/* Returns a sentence if the page does not show the current state of the cluster, or else null. */
function staleness() {
  const ageMs = latest.receivedMs === null ? null : Date.now() - latest.receivedMs;
  const shown = ageMs === null ? "" : ` The data below is ${age(ageMs)} old.`;
  if (latest.failure !== null) {
    const problem = latest.isRefused ? "refuses access" : "is not responding";
    return `The node that serves this page ${problem}: ${latest.failure}.${shown}`;
  }
  return ageMs > STALE_MS ? `The node that serves this page has not answered yet.${shown}` : null;
}

function stagePhrase(stage) {
  if (latest.view.groups.includes(stage)) return `Group ${stage.name} is ${stage.state}. `;
  const ageMs = stateAgeMs(stage);
  return make("span", "", "Stage ",
    withAttributes(make("a", "", stage.name), {href: stageLink(stage.name)}), ` is ${stage.state}`,
    ageMs !== null && ` (for ${age(ageMs)})`, ". ");
}

/* A problem is {tone, text}. A fault of stages or groups also has a `remedy` and a `place`. This is
 * the only part of the page that shows the text of such a fault. */
function stageProblems() {
  const open = openStageName();
  const subjects = [...latest.view.stages, ...latest.view.groups.filter(isFailing)];
  const faults = latest.view.faults.map((fault) => ({...fault,
    isOpen: fault.stages.includes(open),
    stages: subjects.filter((s) => fault.stages.includes(s.name)).sort(byUrgency)}));
  faults.sort((a, b) => byUrgency(a.stages[0], b.stages[0]));
  return faults.map(({cause, remedy, nodes, stages, isOpen}) => ({
    tone: hasFault(stages[0]) ? stageTone(stages[0])
      : stages[0].failing_keys > 0 ? "warn" : "none",
    text: cause, remedy, isOpen,
    place: make("div", "label",
      nodes.length > 0 && `${nodes.length === 1 ? "Node" : "Nodes"}: ${nodes.join(", ")}. `,
      ...stages.slice(0, STAGES_PER_FAULT_MAX).map(stagePhrase),
      stages.length > STAGES_PER_FAULT_MAX && `In all, ${stages.length} stages are affected.`)}));
}

function problems() {
  const {trouble, unanswered} = latest.view;
  const nodes = latest.members.map(health).filter(([, , text]) => text !== null)
    .map(([tone, , text]) => ({tone, text}));
  const found = [...stageProblems(), ...latest.view.stages.flatMap(peerProblems),
    ...programProblems(), ...groupProblems(), ...nodes];
  if (trouble !== null && !found.some(({text}) => text.includes(trouble))) {
    found.unshift({tone: "bad", text: `Commits are affected: ${trouble}`});
  }
  for (const id of unanswered.filter((node) => !latest.members.some((m) => m.id === node))) {
    found.push({tone: "warn", text: `node ${id} does not answer`});
  }
  if (latest.view.is_truncated) {
    found.push({tone: "warn",
      text: "The cluster has too many stages or sinks to show, so a fault may be hidden"});
  }
  if (latest.detailsFailure !== null) {
    found.push({tone: "warn",
      text: `The checkpoints and KV entries are out of date: ${latest.detailsFailure}`});
  }
  found.sort((a, b) => TONES.indexOf(a.tone) - TONES.indexOf(b.tone));
  // A stage's cause may be the note of one of its peers. Only the more urgent line is kept.
  return found.filter((line, i) =>
    !found.slice(0, i).some(({text, note}) => text === line.note || note === line.text));
}

function allClear() {
  if (!latest.hasPolledNodes) return [{tone: "none", text: "Checking the nodes"}];
  const stages = latest.view.stages.length;
  const nodes = latest.members.filter((member) => member.state !== "left").length;
  return [stages > 0 && (stages === 1 ? "The only stage is healthy"
    : stages === 2 ? "Both stages are healthy" : `All ${stages} stages are healthy`),
  nodes === 1 ? "The only node is active" : `All ${nodes} nodes are active`]
    .filter(Boolean).map((text) => ({tone: "good", text}));
}

function showVerdict() {
  const stale = staleness();
  at("data").className = stale === null ? "" : "stale";
  at("data").hidden = latest.view === null;
  if (stale === null && latest.view === null) return;
  const found = stale === null ? problems() : [{tone: "bad", text: stale}];
  // A mere remark, such as one about a slow disk, leaves the banner green.
  const lines = found.some(({tone}) => tone !== "none") ? found : [...allClear(), ...found];
  at("verdict").className = lines[0].tone;
  const shown = lines.filter((line, i) => i < PROBLEMS_SHOWN_MAX || line.isOpen);
  update(at("verdict"), ...shown.map(({tone, text, remedy = null, place = null}) =>
    make("div", "problem", make("b", tone, withNames(text)),
      remedy && make("div", "", remedy), place)));
  if (lines.length > shown.length) {
    at("verdict").append(make("div", "problem label",
      `and ${lines.length - shown.length} more; select a stage to see all of its faults`));
  }
}

function showSummary() {
  const {stages, voters, epoch} = latest.view;
  const members = latest.members.filter((member) => member.state !== "left");
  const share = (label, part, all) => figure(label, `${part} of ${all}`, part < all ? "bad" : "");
  const stored = stages.filter((stage) => stage.mode !== "at-most-once");
  const backlog = totalBacklogText(stored, latest.view.unanswered.length > 0);
  update(at("summary"), ...[
    stages.length > 0 &&
      share("Healthy stages", stages.filter((stage) => !hasFault(stage)).length, stages.length),
    stored.length > 0 && figure("Backlog", backlog),
    voters.length > 0 && figure("Commit epoch", epoch),
    share("Live nodes", members.filter((member) => member.live).length, members.length),
    voters.length > 0 &&
      share("Voters present", voters.filter((voter) => voter.present).length, voters.length),
  ].filter(Boolean));
  const own = ownInfo();
  if (own) at("cluster").textContent = `cluster ${own.cluster}, seen from ${nameOf(own.id)}`;
}
