/* The section of groups, and their lines in the banner. */

// Members wait for each other in every round, so only a longer wait is a warning.
const GROUP_LONG_WAIT_MS = 5000;
const GROUP_TONES = {running: "good", failing: "bad"};

const hasLongWait = (group) => group.wait !== null && group.wait_ms >= GROUP_LONG_WAIT_MS;

const isFailing = (group) => group.state === "failing";

const groupWaitText = (group) =>
  group.wait_ms === null ? group.wait : `For ${age(group.wait_ms)}, ${group.wait}`;

const failureText = (group) =>
  `${plural(group.crashes, "run")} failed, most recently ${age(group.crashed_ms)} ago`;

/* The node lists the cause of a failing group among its faults. */
const groupProblems = () => latest.view.groups.flatMap((group) => [
  hasLongWait(group) && {tone: "warn", text: groupWaitText(group)},
  !isFailing(group) && hasNewCrash(group) &&
    {tone: "warn", text: `In group ${group.name}, ${failureText(group)}`}].filter(Boolean));

function groupCard(group) {
  const stateBadge = (state) =>
    badge(GROUP_TONES[state] ?? (hasLongWait(group) ? "warn" : "none"), state);
  return make("div", "card group",
    make("div", "split", make("h3", "", group.name, " ", stateBadge(group.condition)),
      make("span", "label", group.size === 0 ? "no members"
        : `${group.running + group.joining} of ${plural(group.size, "member")}`)),
    group.crashes > 0 && make("div", "label", failureText(group)),
    group.wait !== null && make("div", "", groupWaitText(group)),
    make("div", "scroll", fill(make("table"),
      [["Node", ""], ["State", ""], ["Rank", "number"], ["Latest barrier", "number"]],
      group.members, (member) =>
        [nameOf(member.node), stateBadge(member.state), member.rank, member.barrier])));
}

function showGroups() {
  const groups = [...latest.view.groups]
    .sort((a, b) => isFailing(b) - isFailing(a) || byName(a, b));
  showSection("groups", groups.length > 0);
  update(at("groups"), ...groups.map(groupCard));
}
