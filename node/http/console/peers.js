/* The section of peers, and their lines in the banner. */

const RECENT_LOSS_MS = 60000;
const GONE_PEERS_MAX = 5;
const PEER_TONES = {running: "good", slow: "warn", unresponsive: "bad", blocking: "bad",
  crashed: "bad", unknown: "warn"};

const peersOf = (stage) => stage.peer_rows ?? [];
const hasExited = (peer) => ["gone", "crashed"].includes(peer.state);
const attachedPeers = (stage) => peersOf(stage).filter((peer) => peer.generation !== null);

/* Each attached peer also counts as one source and one sink of its stage. */
const hasOnlyPeers = (stage) => peersOf(stage).length > 0 && stage.mode === "at-most-once" &&
  Math.max(stage.sources, stage.sinks) <= attachedPeers(stage).length;

const hasRecentLoss = (peer) => (peer.lost_ms ?? Infinity) < RECENT_LOSS_MS;
const isUnresponsive = (peer) => peer.state === "unresponsive";
const lossText = (peer) =>
  `the peer on ${nameOf(peer.node, peer.name)} has lost ${plural(peer.lost_messages, "message")}`;

/* The stage's state judges stalls and crashes, so most notes are mere remarks. */
const peerProblems = () => latest.pipeline.stages.flatMap((stage) =>
  peersOf(stage).filter((peer) => peer.note !== null || hasRecentLoss(peer)).map((peer) => ({
    tone: isUnresponsive(peer) || hasRecentLoss(peer) ? "warn" : "none",
    text: `In ${stage.name}, ${peer.note ?? lossText(peer)}`, note: peer.note})));

/* These programs have crashed before they opened a stage. */
const programProblems = () => (latest.pipeline.crashed_programs ?? []).map((program) =>
  ({tone: program.is_crash_loop ? "bad" : "none", text: program.note}));

/* Returns how the program of a peer or of an event has ended, or null if that is unknown. */
function exitText({exit_code: code, signal}) {
  if (signal) return `signal ${signal}`;
  return code ? `exit code ${code}` : null;
}

/* Returns the largest wait and alignment among a stage's peers, as the node's samples do. */
function peerFigures(stage) {
  const largest = (field) => {
    const known = peersOf(stage).map((peer) => peer[field]).filter((value) => value !== null);
    return known.length > 0 ? Math.max(...known) : null;
  };
  return {pressure: largest("wait_percent"), alignment: largest("alignment_ms")};
}

function peerCharts(stage) {
  const {pressure, alignment} = peerFigures(stage);
  return make("div", "charts",
    make("div", "", figure("Messages delivered", perSecond(arrivalRate(stage))),
      chart(stage, "rate", "Messages per second", perSecond)),
    make("div", "", figure("Back-pressure", percent(pressure)),
      chart(stage, "pressure", "Share of the time that a peer waits for another", percent, 100)),
    make("div", "", figure("Alignment", alignment === null ? "none" : milliseconds(alignment)),
      chart(stage, "alignment", "Duration of the latest alignment", milliseconds)));
}

/* Programs address a peer by the id of its node, so the table shows the id too. */
const peerCell = ({node, name}) =>
  name ? make("span", "", name, make("span", "label", ` id ${node}`)) : nameOf(node);

const crashesCell = (peer) => make("span", "", count(peer.crashes),
  exitText(peer) && make("span", "label", ` (${exitText(peer)})`));

function peersCard(stage) {
  const present = peersOf(stage).filter((peer) => peer.state !== "gone");
  const gone = peersOf(stage).filter((peer) => peer.state === "gone")
    .sort((a, b) => a.lost_ms - b.lost_ms);
  const rate = (peer, field, reported = null) =>
    hasExited(peer) ? "" : perSecond(reported ?? rateOf(nodeCounter(stage, peer, field)));
  const isOpen = stage.name === openStageName();
  const link = (text) => withAttributes(make("a", "", text),
    {href: stageLink(isOpen ? "" : stage.name), "aria-expanded": isOpen});
  return make("div", "card peers",
    make("div", "split", make("h3", "", link(stage.name), " ", stageBadge(stage)),
      make("span", "label", plural(present.filter((peer) => !hasExited(peer)).length, "peer"),
        " · ", link(isOpen ? "Hide charts" : "Show charts"))),
    isOpen && peerCharts(stage),
    make("div", "scroll", fill(make("table"),
      [["Peer", ""], ["State", ""], ["Sends", "number"], ["Receives", "number"],
        ["Others wait", "number"], ["Lost messages", "number"], ["Alignment", "number"],
        ["Crashes", "number"]],
      [...present, ...gone.slice(0, GONE_PEERS_MAX)], (peer) => [peerCell(peer),
        badge(PEER_TONES[peer.state] ?? "none", peer.state), rate(peer, "records_in"),
        rate(peer, "records_out", fromMinutes(peer.taken_per_minute)), percent(peer.wait_percent),
        count(peer.lost_messages),
        peer.alignment_ms === null ? "" : milliseconds(peer.alignment_ms), crashesCell(peer)])),
    gone.length > GONE_PEERS_MAX && make("p", "label",
      `Messages were also lost to ${plural(gone.length - GONE_PEERS_MAX, "earlier peer")}.`));
}

function showPeers() {
  const stages = latest.pipeline.stages.filter((stage) => peersOf(stage).length > 0).sort(byUrgency);
  showSection("peers", stages.length > 0);
  update(at("peers"), ...stages.map(peersCard));
}
