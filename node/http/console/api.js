/* Requests to the node that serves the page, and the latest answers. */

const REQUEST_TIMEOUT_MS = 10000;

// Behind a proxy, other pages of the same host share the storage.
const TOKEN = `weft token ${location.pathname}`;

let token = sessionStorage.getItem(TOKEN);

const latest = {
  members: [],
  view: null, // The answer of v1/pipeline.
  answers: 0, // How many such answers have arrived.
  receivedMs: null, // When that answer arrived, by Date.now(), which also counts a suspension.
  failure: null, // Why the last request for the members or the view failed.
  isRefused: false, // Whether that failure came from a node that has no token to ask for.
  detailsFailure: null, // Why the last request for the checkpoints or KV entries failed.
  hasPolledNodes: false, // Whether every node has been asked for its health at least once.
  infos: new Map(), // By node id, either {info, time, before, seconds} or {error}.
  checkpoints: [],
  keys: [],
};

const memberName = (id) => latest.members.find((m) => m.id === String(id))?.name;
const isNameShared = (id, name) =>
  latest.members.some((m) => m.name === name && m.id !== String(id) && m.state !== "left");

/* Ids are often random, so a node is called by its name. Nodes on one machine, or successive runs
 * of a container, may share a name. `reported` is for a node that gossip may have forgotten. */
function nameOf(id, reported = null) {
  const name = reported ?? memberName(id);
  if (!name) return `node ${id}`;
  return isNameShared(id, name) ? `${name} (node ${id})` : name;
}

/* Returns either the name or the id, for narrow places. */
const shortNameOf = (id) => isNameShared(id, memberName(id)) ? `node ${id}` : nameOf(id);

/* Applies nameOf to each "node ID (NAME)" and "peer on node ID" in a sentence of the node. The
 * sentence may quote a command or a user's text, so other forms and unknown nodes are kept. */
const withNames = (text) =>
  text.replace(/\bnode (\d+)(?: \(([^()]+)\))?/g, (mention, id, given, offset) => {
    const name = memberName(id) ?? nodeEvents.find((event) => event.node === id)?.name;
    const isNode = given ? given === name : text.endsWith("peer on ", offset);
    return isNode ? nameOf(id, name) : mention;
  });

const ownInfo = () => latest.infos.get(latest.members.find((m) => m.self)?.id)?.info;

/* Returns the message of a failed request, which may come from a proxy. */
async function reason(answer) {
  const body = await answer.json().catch(() => null);
  return body?.error ?? `status ${answer.status}`;
}

/* Paths are relative, since a proxy may serve this page below a path of its own. */
async function ask(path, signal) {
  const sent = token;
  const headers = sent ? {Authorization: `Bearer ${sent}`} : {};
  const answer = await fetch(path, {signal, headers});
  if (answer.ok) return answer;
  const message = await reason(answer);
  // The refusal of an earlier token says nothing about one that was entered since.
  if (answer.status === 401 && sent === token) {
    token = null;
    at("login").hidden = false;
    at("main").hidden = true;
    if (sent) at("refusal").textContent = "The node has rejected this token.";
  }
  throw new Error(message, {cause: answer.status});
}

const get = async (path) => (await ask(path, AbortSignal.timeout(REQUEST_TIMEOUT_MS))).json();

function useToken(text) {
  token = text;
  sessionStorage.setItem(TOKEN, text);
}
