/* The section of peers, and their lines in the banner. */

const RECENT_LOSS_MS = 60000;
// Kubernetes waits for up to five minutes before it restarts a program that keeps crashing.
const CRASH_LOOP_MS = 360000;
const GONE_PEERS_MAX = 5;
const PEER_TONES = {running: "good", slow: "warn", unresponsive: "bad", blocking: "bad",
  crashed: "bad", unknown: "warn"};

const peersOf = (stage) => stage.peer_rows ?? [];
const hasExited = (peer) => ["gone", "crashed"].includes(peer.state);
const peerName = (peer) => peer.name ? `node ${peer.node} (${peer.name})` : nameOf(peer.node);
const attachedPeers = (stage) => peersOf(stage).filter((peer) => peer.generation !== null);

/* Each attached peer also counts as one source and one sink of its stage. */
const hasOnlyPeers = (stage) => peersOf(stage).length > 0 && stage.mode === "at-most-once" &&
  Math.max(stage.sources, stage.sinks) <= attachedPeers(stage).length;

/* Ordinary back-pressure, an old loss and an old crash are mere remarks. */
const isPeerFaulty = (peer) => ["unresponsive", "blocking"].includes(peer.state) ||
  (peer.lost_ms ?? Infinity) < RECENT_LOSS_MS ||
  (peer.crashed_ms ?? Infinity) < (peer.crashes > 1 ? CRASH_LOOP_MS : RECENT_LOSS_MS);

const peerProblems = () => latest.pipeline.stages.flatMap((stage) =>
  peersOf(stage).filter((peer) => peer.note !== null).map((peer) => ({
    tone: isPeerFaulty(peer) ? "warn" : "none",
    text: `In ${stage.name}, ${peer.note}`})));

/* A stall also ends when the peer that has caused it is killed, which is no recovery. */
const endedWithLoss = (change) => latest.pipeline.stages
  .filter((stage) => stage.name === change.stage).flatMap(peersOf)
  .some((peer) => peer.lost_ms !== null &&
    Math.abs(latest.receivedMs - peer.lost_ms - change.time) < RECENT_LOSS_MS);

function peersCard(stage) {
  const present = peersOf(stage).filter((peer) => peer.state !== "gone");
  const gone = peersOf(stage).filter((peer) => peer.state === "gone")
    .sort((a, b) => a.lost_ms - b.lost_ms);
  const rate = (peer, field, reported = null) =>
    hasExited(peer) ? "" : perSecond(reported ?? rateOf(nodeCounter(stage, peer, field)));
  return make("div", "card peers",
    make("div", "split", make("h3", "", stage.name, " ", stageBadge(stage)),
      make("span", "label", plural(present.filter((peer) => !hasExited(peer)).length, "peer"))),
    make("div", "scroll", fill(make("table"),
      [["Peer", ""], ["State", ""], ["Sends", "number"], ["Receives", "number"],
        ["Senders wait", "number"], ["Lost messages", "number"], ["Alignment", "number"]],
      [...present, ...gone.slice(0, GONE_PEERS_MAX)], (peer) => [peerName(peer),
        badge(PEER_TONES[peer.state] ?? "none", peer.state), rate(peer, "records_in"),
        rate(peer, "records_out", fromMinutes(peer.taken_per_minute)), `${peer.wait_percent}%`,
        count(peer.lost_messages),
        peer.alignment_ms === null ? "" : `${count(peer.alignment_ms)} ms`])),
    gone.length > GONE_PEERS_MAX && make("p", "label",
      `Messages were also lost to ${plural(gone.length - GONE_PEERS_MAX, "earlier peer")}.`));
}

function showPeers() {
  const stages = latest.pipeline.stages.filter((stage) => peersOf(stage).length > 0).sort(byUrgency);
  showSection("peers", stages.length > 0);
  update(at("peers"), ...stages.map(peersCard));
}
