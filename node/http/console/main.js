/* Polling and the page's events. The view is polled in a loop of its own, so that slow
 * requests for the details of many nodes cannot delay the banner. */

const POLL_MS = 2000;
const TIMELINE_POLL_MS = 5000;
// Browsers open six connections to a host. The events, the members and the view need one each.
const ASKED_AT_ONCE = 3;

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

function show() {
  showVerdict();
  if (latest.view === null) return;
  showSummary();
  showPeers();
  showStages();
  showGroups();
  showChanges();
  showNodes();
  showCommits();
}

/* An answer about all stages has room for fewer rows of each stage than an answer about one. */
async function getView() {
  const view = await get("v1/pipeline");
  const open = view.stages.find((stage) => stage.name === openStageName());
  if (open?.rows_left_out > 0) {
    // If this request fails, the page says that rows were left out.
    const one = await get(`v1/pipeline?stage=${encodeURIComponent(open.name)}`).catch(() => null);
    Object.assign(open, one?.stages[0]);
  }
  return view;
}

async function pollView() {
  try {
    const [members, view] = await Promise.all([get("v1/members"), getView()]);
    Object.assign(latest, {members, view, receivedMs: Date.now(), failure: null});
    latest.answers++;
    recordRates(view.stages, performance.now());
    recordPoints(view.stages, latest.receivedMs);
    at("login").hidden = true;
  } catch (error) {
    Object.assign(latest, {failure: error.message, isRefused: error.cause === 403});
  }
  at("main").hidden = !at("login").hidden;
  show();
}

async function pollTimeline() {
  if (latest.view === null || latest.failure !== null) return;
  // If this request fails, the charts continue with the page's own points.
  const timeline = await get("v1/timeline").catch(() => null);
  if (timeline === null) return;
  recordTimeline(timeline, Date.now());
  show();
}

/* Only each node itself knows its health and its connections. Our node relays the requests. */
async function pollNodes() {
  const {infos, members} = latest;
  const ids = members.filter((m) => m.live && m.id && m.state === "active").map((m) => m.id);
  const next = ids.values();
  for (const id of infos.keys()) if (!ids.includes(id)) infos.delete(id);
  await Promise.all(Array.from({length: ASKED_AT_ONCE}, async () => {
    for (const id of next) {
      const known = infos.get(id);
      try {
        const info = await get(`v1/info?node=${id}`);
        const time = performance.now();
        infos.set(id, {info, time, before: known?.info, seconds: (time - known?.time) / 1000});
      } catch (error) {
        infos.set(id, {error: error.message});
      }
    }
  }));
}

async function pollDetails() {
  if (latest.view === null || latest.failure !== null) return;
  await pollNodes();
  latest.hasPolledNodes = true;
  try {
    latest.keys = await get("v1/kv");
    latest.checkpoints = await get("v1/checkpoints");
    latest.detailsFailure = null;
  } catch (error) {
    latest.detailsFailure = error.message;
  }
  showVerdict();
  showSummary();
  showNodes();
  showFlows();
  showKeys();
  showCheckpoints();
}

/* Shows a change of membership at once, without waiting for the next poll. */
async function followEvents() {
  try {
    const reader = (await ask("v1/events")).body.getReader();
    while (!(await reader.read()).done) {
      latest.members = await get("v1/members");
      showVerdict();
      if (latest.view !== null) showNodes();
    }
  } catch {
    // The next poll reports the failure.
  }
}

async function repeat(step, pauseMs = POLL_MS) {
  for (;;) {
    await step().catch(reportError);
    await sleep(pauseMs);
  }
}

at("find-stage").addEventListener("input", show);
at("find").addEventListener("input", showKeys);
at("own").addEventListener("change", showKeys);
at("login").addEventListener("submit", (event) => {
  event.preventDefault();
  useToken(at("token").value);
  pollView().then(pollTimeline).then(pollDetails);
});
addEventListener("resize", show);
addEventListener("hashchange", () => {
  show();
  document.querySelector("#details, .peers .charts")?.scrollIntoView({block: "nearest"});
});
// Data becomes stale without any event, and browsers delay the timers of a hidden page.
setInterval(showVerdict, 1000);
document.addEventListener("visibilitychange", showVerdict);

pollView().finally(() => {
  repeat(pollTimeline, TIMELINE_POLL_MS);
  pollDetails().catch(reportError).then(() => sleep(POLL_MS / 2)).then(() => repeat(pollDetails));
  repeat(followEvents);
  sleep(POLL_MS / 2).then(() => repeat(pollView));
});
