/* The section of peers, and their lines in the banner. */

const RECENT_LOSS_MS = 60000;
// An open crash makes its stage fail after ten seconds. Until then, the banner itself must warn.
const NEW_CRASH_MS = 12000;
const EXITED_PEERS_MAX = 5;
const EXITED_NOTES_MAX = 3;
const PEER_TONES = {running: "good", slow: "warn", unresponsive: "bad", blocking: "bad",
  crashed: "bad", unknown: "warn"};

const peersOf = (stage) => stage.peer_rows ?? [];
const hasExited = (peer) => ["gone", "crashed"].includes(peer.state);
const exitAgeMs = (peer) => peer.crashed_ms ?? peer.lost_ms ?? 0;
const latestFirst = (rows) => [...rows].sort((a, b) => exitAgeMs(a) - exitAgeMs(b));
const presentPeers = (stage) => peersOf(stage).filter((peer) => !hasExited(peer));
const exitedPeers = (stage) => latestFirst(peersOf(stage).filter(hasExited));
const attachedPeers = (stage) => peersOf(stage).filter((peer) => peer.generation !== null);

/* Each attached peer also counts as one source and one sink of its stage. */
const hasOnlyPeers = (stage) => peersOf(stage).length > 0 && stage.mode === "at-most-once" &&
  Math.max(stage.sources, stage.sinks) <= attachedPeers(stage).length;

const hasRecentLoss = (peer) => (peer.lost_ms ?? Infinity) < RECENT_LOSS_MS;
const hasNewCrash = (row) => (row.crashed_ms ?? Infinity) < NEW_CRASH_MS;
const isUnresponsive = (peer) => peer.state === "unresponsive";
const lossText = (peer) =>
  `the peer on ${nameOf(peer.node, peer.name)} has lost ${plural(peer.lost_messages, "message")}`;

const peerTone = (peer) => isUnresponsive(peer) || hasRecentLoss(peer) ||
  (peer.state === "crashed" && hasNewCrash(peer)) ? "warn" : "none";

/* The stage's state judges stalls and crashes, so most notes are mere remarks. */
function peerProblems(stage) {
  const hasNews = (peer) => peer.note !== null || hasRecentLoss(peer);
  const exited = exitedPeers(stage).filter(hasNews).slice(0, EXITED_NOTES_MAX);
  return [...exited, ...presentPeers(stage).filter(hasNews)].map((peer) => ({tone: peerTone(peer),
    text: `In ${stage.name}, ${peer.note ?? lossText(peer)}`, note: peer.note}));
}

/* These programs have crashed before they opened a stage. */
const programProblems = () => latestFirst(latest.view.crashed_programs ?? [])
  .filter((program, i) => i < EXITED_NOTES_MAX || program.is_crash_loop).map((program) => ({
    tone: program.is_crash_loop ? "bad" : hasNewCrash(program) ? "warn" : "none",
    text: program.note}));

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
  peer.crashes > 0 && make("span", "label",
    ` (${[exitText(peer), `${age(peer.crashed_ms)} ago`].filter(Boolean).join(", ")})`));

/* The node's counter includes unread messages, so it serves only if the peer reports no rate. */
function rateCells(stage, peer) {
  if (hasExited(peer)) return ["", ""];
  const measured = (field) => rateOf(nodeCounter(stage, peer, field));
  const read = fromMinutes(peer.taken_per_minute);
  return [measured("records_in"), read ?? measured("records_out")].map(perSecond);
}

function peersCard(stage) {
  const present = presentPeers(stage);
  const exited = exitedPeers(stage);
  const since = (what, ms) => typeof ms === "number" && ` · ${what} ${age(ms)} ago`;
  const isOpen = stage.name === openStageName();
  const link = (text) => withAttributes(make("a", "", text),
    {href: stageLink(isOpen ? "" : stage.name), "aria-expanded": isOpen});
  return make("div", "card peers",
    make("div", "split", make("h3", "", link(stage.name), " ", stageBadge(stage)),
      make("span", "label", plural(present.length, "peer"),
        since("last read", stage.last_read_ms), since("last alignment", stage.last_alignment_ms),
        " · ", link(isOpen ? "Hide charts" : "Show charts"))),
    isOpen && peerCharts(stage),
    make("div", "scroll", fill(make("table"),
      [["Peer", ""], ["State", ""], ["Sends", "number"], ["Receives", "number"],
        ["Awaited", "number"], ["Lost messages", "number"], ["Alignment", "number"],
        ["Crashes", "number"]],
      [...present, ...exited.slice(0, EXITED_PEERS_MAX)], (peer) => [peerCell(peer),
        badge(PEER_TONES[peer.state] ?? "none", peer.state), ...rateCells(stage, peer),
        percent(peer.wait_percent), count(peer.lost_messages),
        peer.alignment_ms === null ? "" : milliseconds(peer.alignment_ms), crashesCell(peer)])),
    exited.length > EXITED_PEERS_MAX && make("p", "label",
      `Showing the latest ${EXITED_PEERS_MAX} of ${exited.length} peers that have exited.`));
}

function showPeers() {
  const stages = latest.view.stages.filter((stage) => peersOf(stage).length > 0).sort(byUrgency);
  showSection("peers", stages.length > 0);
  update(at("peers"), ...stages.map(peersCard));
}
