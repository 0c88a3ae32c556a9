/* The section of groups, and their lines in the banner. */

// Members wait for each other in every round, so only a longer wait is a warning.
const GROUP_LONG_WAIT_MS = 5000;

/* A node of release 0.8 does not report the length of a wait. */
const hasLongWait = (group) =>
  group.wait !== null && (group.wait_ms === null || group.wait_ms >= GROUP_LONG_WAIT_MS);

const groupWaitText = (group) =>
  group.wait_ms === null ? group.wait : `For ${age(group.wait_ms)}, ${group.wait}`;

const groupProblems = () => latest.pipeline.groups.filter(hasLongWait)
  .map((group) => ({tone: "warn", text: groupWaitText(group)}));

function groupCard(group) {
  const stateBadge = (state) =>
    badge(state === "running" ? "good" : hasLongWait(group) ? "warn" : "none", state);
  const state = group.running === 0 ? "joining" : group.wait === null ? "running" : "waiting";
  return make("div", "card group",
    make("div", "split", make("h3", "", group.name, " ", stateBadge(state)),
      make("span", "label", `${group.running + group.joining} of ${plural(group.size, "member")}`)),
    group.wait !== null && make("div", "", groupWaitText(group)),
    make("div", "scroll", fill(make("table"),
      [["Node", ""], ["State", ""], ["Rank", "number"], ["Latest barrier", "number"]],
      group.members, (member) =>
        [nameOf(member.node), stateBadge(member.state), member.rank, member.barrier])));
}

function showGroups() {
  const groups = [...latest.pipeline.groups].sort(byName);
  showSection("groups", groups.length > 0);
  update(at("groups"), ...groups.map(groupCard));
}
