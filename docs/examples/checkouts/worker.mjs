// Adds up the orders in the files of `weft recv --commit-to inbox`, each exactly once.
// docs/sources-and-sinks/other-languages.md explains it.
import fs from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

const DAY_MS = 24 * 60 * 60 * 1000;
const stored = fs.existsSync("state.json") ? JSON.parse(fs.readFileSync("state.json")) : {};
const totals = new Map(stored.totals);
const seen = new Map(stored.seen);

function sync(path) {
  const descriptor = fs.openSync(path);
  fs.fsyncSync(descriptor);
  fs.closeSync(descriptor);
}

function parse(line) {
  try {
    const { id, customer, cents } = JSON.parse(line);
    const isValid = typeof id === "string" && typeof customer === "string" && Number.isSafeInteger(cents);
    return isValid ? { id, customer, cents } : null;
  } catch {
    return null;
  }
}

function add(file) {
  const received = fs.statSync(file).mtimeMs;
  for (const line of fs.readFileSync(file, "utf8").trimEnd().split("\n")) {
    const order = parse(line);
    if (order === null) {
      console.error(`${file} contains an invalid order, which is set aside in failed.txt`);
      fs.appendFileSync("failed.txt", `${line}\n`);
      sync("failed.txt");
      continue;
    }
    const { id, customer, cents } = order;
    if (!seen.has(id)) totals.set(customer, (totals.get(customer) ?? 0) + cents);
    seen.set(id, received);
  }
  for (const [id, time] of seen) if (time < received - DAY_MS) seen.delete(id);
}

function store(files) {
  fs.writeFileSync("state.new", JSON.stringify({ totals: [...totals], seen: [...seen], files }));
  sync("state.new");
  fs.renameSync("state.new", "state.json");
  sync(".");
}

function remove(files) {
  for (const file of files) fs.rmSync(file, { force: true });
  sync("inbox");
}

fs.mkdirSync("inbox", { recursive: true });
remove(stored.files ?? []);
for (;;) {
  await sleep(50);
  const names = fs.readdirSync("inbox").filter((name) => !name.startsWith("."));
  if (names.length === 0) continue;
  const files = names.sort().map((name) => `inbox/${name}`);
  files.forEach(add);
  store(files);
  remove(files);
}
