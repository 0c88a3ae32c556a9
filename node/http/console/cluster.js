/* The sections below the stages: nodes, commits, checkpoints, traffic and KV entries. */

const MANY_NODES = 30;
const LEFT_NODES_MAX = 2;
const RECENT_ROWS_MAX = 8;
const OWN_KEYS = /^(node|load|partitions|shuffle|control|weft):/;
const STEPS = ["marked", "aligned", "written", "acked", "decided", "known"];

/* Returns a member's tone, a word for its state, and a sentence if something is wrong with it. */
function health(member) {
  const who = member.id ? nameOf(member.id) : member.gossip_id;
  const silent = member.last_heard_ms === null ? "" :
    ` (last heard ${duration(member.last_heard_ms * 1000)} ago)`;
  if (member.state === "left") return ["none", "left", null];
  if (!member.live) {
    // A member counts as live only after several heartbeats.
    const isRecent = member.last_heard_ms !== null && member.last_heard_ms < 2000;
    return ["bad", "dead",
      `${who} ${isRecent ? "has stopped or is still starting" : "is dead"}${silent}`];
  }
  if (member.state === "refused") {
    return ["bad", "refused", `${who} runs Weft ${member.version}; upgrade it to 0.16 or later`];
  }
  if (member.suspended) {
    return ["bad", "suspended", `${who} is suspended, because it made checkpoints fail`];
  }
  const info = member.id && latest.infos.get(member.id);
  if (latest.view?.unanswered.includes(member.id)) {
    return ["warn", "no answer", `${who} does not answer, so the state of its stages is unknown`];
  }
  if (info && info.error) return ["warn", "no answer", `${who} does not answer: ${info.error}`];
  const verdict = info?.info?.health;
  if (verdict && !verdict.healthy) {
    return ["bad", "unhealthy", `${who} is not healthy: ${verdict.reason}`];
  }
  if (verdict && verdict.commit_trouble) {
    return ["bad", "commit fault", `${who} reports: ${verdict.commit_trouble}`];
  }
  if (verdict && verdict.alone) {
    return ["warn", "alone",
      `${latest.members.length === 1 ? "The only node" : who} is ${verdict.reason}`];
  }
  if (member.state === "active" || member.state === null) return ["good", "active", null];
  return ["warn", member.state, `${who} is ${member.state}`];
}

function showNodes() {
  const {leader, voters} = latest.view;
  // A rolling update leaves one member behind for each container, so only the latest get a card.
  const left = latest.members.filter((member) => member.state === "left")
    .sort((a, b) => (a.last_heard_ms ?? Infinity) - (b.last_heard_ms ?? Infinity));
  const nodes = latest.members.filter((member) => member.state !== "left")
    .concat(left.slice(0, LEFT_NODES_MAX)).map((member) => [member, health(member)])
    .sort((a, b) => (a[1][2] === null) - (b[1][2] === null));
  at("nodes").className = nodes.length > MANY_NODES ? "many" : "";
  update(at("nodes"), ...nodes.map(([member, [tone, word]]) => withAttributes(make("li", "card",
    make("strong", "", member.name || member.gossip_id), " ", badge(tone, word),
    make("div", "label", `id ${member.id || "none"}, gossip ${member.gossip_addr}`),
    member.shuffle_addr && make("div", "label", `shuffle:addr ${member.shuffle_addr}`),
    make("div", "label", `version ${member.version || UNKNOWN}`,
      member.id && member.id === leader && ", leads checkpoints",
      voters.some((voter) => voter.id === member.id) && ", voter")),
  {title: `shuffle:addr ${member.shuffle_addr ?? UNKNOWN}`})));
  if (left.length > LEFT_NODES_MAX) {
    at("nodes").append(make("li", "label", `In all, ${left.length} nodes have left recently.`));
  }
}

function showCommits() {
  const {epoch, commit_leader: leader, voters, stages} = latest.view;
  showSection("commits", voters.length > 0);
  update(at("voters"), figure("Epoch", epoch ?? "none"),
    figure("Leader", leader === null ? "none" : nameOf(leader)),
    make("div", "figure", make("span", "label", "Voters"), make("div", "voters",
      ...voters.map(({id, present}) =>
        badge(present ? "good" : "bad", nameOf(id) + (present ? "" : " is absent"))))));
  fill(at("commits"), [["Stage", "text"], ["Epoch", "number"], ["Last commit", "number"]],
    stages.filter((stage) => stage.last_commit_epoch !== null)
      .sort((a, b) => b.last_commit_epoch - a.last_commit_epoch || byName(a, b))
      .slice(0, RECENT_ROWS_MAX),
    (stage) => [stage.name, stage.last_commit_epoch, commitText(stage)],
    "No stage has recent commits.");
}

function phases(entry) {
  const bar = make("div", "bar");
  let last = 0;
  const total = entry.known_us || 1;
  for (const step of STEPS) {
    const us = entry[`${step}_us`];
    if (us === null || us < last) continue;
    const part = make("i", step);
    part.style.width = `${100 * (us - last) / total}%`;
    part.title = `${step} after ${duration(us)}`;
    bar.append(part);
    last = us;
  }
  return bar;
}

function showCheckpoints() {
  const legend = make("span", "legend", "Until ",
    ...STEPS.map((step) => make("span", "", make("i", step), step)));
  showSection("checkpoints", latest.checkpoints.length > 0);
  fill(at("checkpoints"),
    [["Epoch", "number"], ["Outcome", ""], ["Time", "number"], [legend, "wide"],
      ["Reason", "text"]],
    latest.checkpoints.slice(0, RECENT_ROWS_MAX), (entry) => [entry.epoch,
      badge(entry.outcome === "committed" ? "good" : entry.outcome ? "bad" : "warn",
        entry.outcome || "running"),
      entry.known_us === null ? "" : duration(entry.known_us), phases(entry), entry.reason || ""]);
}

/* True if the node has sent records, between its last two answers, to a stage that `to` reads. */
function feedsStageOf({info, before}, to) {
  const find = (answer, name) => answer?.stages.find((stage) => stage.name === name);
  return info.stages.some(({name, records_in: records}) =>
    records > find(before, name)?.records_in && find(latest.infos.get(to)?.info, name)?.sinks > 0);
}

/* Returns {from, peer, rate, byteRate, isUsed} for a connection. A node counts only the records of
 * open streams, so only the bytes reveal the traffic of peers that flush, and of short sources. */
function flowOf(from, polled, peer) {
  const earlier = polled.before?.shuffle.peers
    .find((p) => p.id === peer.id && p.direction === "out");
  const growth = (field) => earlier?.[field] > 0 && peer[field] >= earlier[field]
    ? (peer[field] - earlier[field]) / polled.seconds : null;
  const isUsed = peer.records + peer.unconfirmed_records > 0 ||
    (growth("bytes") > 0 && feedsStageOf(polled, peer.id));
  return {from, peer, rate: growth("records"), byteRate: growth("bytes"), isUsed};
}

function flows() {
  return [...latest.infos].flatMap(([from, polled]) => (polled.info?.shuffle.peers ?? [])
    .filter((peer) => peer.direction === "out").map((peer) => flowOf(from, polled, peer)))
    .filter((flow) => flow.isUsed).sort((a, b) => b.byteRate - a.byteRate);
}

function showFlows() {
  const rows = flows();
  const most = Math.max(1, rows[0]?.byteRate ?? 0);
  showSection("flows", rows.length > 0);
  fill(at("flows"),
    [["From", ""], ["To", ""], ["Records per second", "number"], ["Bytes per second", "number"],
      ["", "wide"], ["Not acknowledged", "number"]],
    rows, ({from, peer, rate, byteRate}) => {
      const part = make("i", "flow");
      part.style.width = `${100 * byteRate / most}%`;
      // A node keeps the last error of a connection that has recovered or is no longer needed.
      const isBlocked = peer.last_error && peer.state !== "up" && peer.unconfirmed_records > 0;
      return [nameOf(from), nameOf(peer.id) + (isBlocked ? `: ${peer.last_error}` : ""),
        ...(latest.infos.get(from).before ? [count(rate), size(byteRate)] : [MEASURING, MEASURING]),
        make("div", "bar", part), count(peer.unconfirmed_records)];
    });
}

function showKeys() {
  const wanted = at("find").value.toLowerCase();
  showSection("keys", latest.keys.some((row) => !OWN_KEYS.test(row.key)));
  fill(at("keys"), [["Node", ""], ["Name", "text"], ["Value", "text"]],
    latest.keys.filter((row) => (at("own").checked || !OWN_KEYS.test(row.key)) &&
      `${row.key} ${row.value}`.toLowerCase().includes(wanted)),
    (row) => [nameOf(row.node), row.key, row.value],
    "No KV entry contains this text.");
}
