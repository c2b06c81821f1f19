// The contract's driver for Node.js. ../clients.py describes its input and output.
const { once } = require("node:events");
const { existsSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { Worker } = require("node:worker_threads");
const { Client, LockLostError } = require("coord");

const now = process.hrtime.bigint;
const say = (...words) => process.stdout.write(`${words.join(" ")}\n`);
const aborted = (signal) => signal.aborted ? Promise.resolve() : once(signal, "abort");
const nap = (ms, signal) => sleep(ms, null, { signal }).catch(() => {});
const ends = new Map(), locks = new Map(), groups = new Map();
let client, ttl;

function report(name, event, call) {
  return call.then(() => say(name, event, now()),
    (error) => say(name, event, now(), error.code, error.outcome, error.message));
}

function endOf(name) {
  return ends.set(name, new AbortController()).get(name).signal;
}

function hold(name, acquire, delay, wait) {
  return report(name, "ended", acquire(async (lock) => {
    const { signal } = locks.set(name, lock).get(name);
    let heldAt = now();
    say(name, "granted", heldAt, lock.token);
    // `held` reads the clock itself, so a holder with a delay relies on its signal alone, unless it was paused.
    for (let at = heldAt; !signal.aborted; at = now()) {
      if ((Number(delay) && at - heldAt < 1e9) || lock.held) heldAt = at;
      await nap(100, signal);
    }
    if (signal.reason instanceof LockLostError) say(name, "lost", now(), lock.held ? "held" : signal.reason.message);
    else if (lock.held) heldAt = now();
    else say(name, "lost", now());
    say(name, "stopped", heldAt);
  }, { signal: endOf(name), delay: Number(delay), wait: Number(wait) || undefined }));
}

function stubborn(name, kind, delay, code) {
  const end = endOf(name), options = { delay: Number(delay) };
  async function work({ token, signal }) {
    say(name, "granted", now(), token);
    signal.addEventListener("abort", () => signal.reason instanceof LockLostError && say(name, "lost", now()));
    await aborted(end);
    if (code === "overwrites") await report(name, "wrote", client.put(name, "late"));
    if (code === "hurries") {
      for (let number = 0; number < 8; number++) report(name, "saved", client.put(`${name}/${number}`, "late"));
      await sleep(ttl / 100);
    }
    say(name, "stopped", now());
  }
  return report(name, "ended", kind === "job" ? client.runOnce(name, work, { id: "v42", ...options })
    : kind === "lock" ? client.lock(name, work, options) : client.campaign(name, "value", work, options));
}

// The inner work has only the inner signal.
async function nest(name, code, { token, signal }) {
  const note = (event) => say(name, event, now(), 0, token);
  async function innerWork(inner) {
    for (note("entered"); await nap(200, inner.signal), !inner.signal.aborted;) note("worked");
  }
  const options = { signal, ttl: ttl * (code.includes("long") ? 30 : 1) };
  for (note("granted"); await nap(200, signal), !signal.aborted;) {
    note("worked");
    await (code.endsWith("job") ? client.runOnce(`${name}.${token}`, innerWork, { id: "v42", ...options })
      : client.lock(`${name}.${token}`, innerWork, options)).catch(() => {});
  }
  note("stopped");
}

async function watch(name, revision) {
  for await (const { events } of client.watch({ key: name }, { after: BigInt(revision) })) {
    if (events.length > 0) say(name, "served", now());
  }
}

async function view(name) {
  const copy = await client.view(`${name}/`);
  for await (const { revision, current } of copy) {
    say(name, "saw", now(), revision, Number(current), ...copy.list().map(({ key, value }) => `${key}=${value}`));
  }
}

async function route(name, key) {
  if (!groups.has(name)) groups.set(name, await client.group(name));
  const owner = groups.get(name).ownerOf(key);
  say(name, "routed", now(), ...owner ? [owner.shard, owner.token, owner.value] : ["-"]);
}

async function loop(kind, name, code, shards, id, returnWithin) {
  const cued = (number, ...codes) => codes.includes(code) && existsSync(`/run/cues/${name}.${number}`);
  async function work({ number = 0, token, signal, guard }) {
    if (code.startsWith("nests")) return nest(name, code, { token, signal });
    const note = (event) => say(name, event, now(), number, token);
    note("granted");
    const thread = code === "threads" ? new Worker("setInterval(() => {}, 100)", { eval: true }) : undefined;
    try {
      while (await nap(200, signal), !signal.aborted) {
        if (cued(number, "exit")) process.exit(0);
        if (cued(number, "throws", "uncaught", "blocks-on-error")) {
          note("failed");
          throw new Error("poison");
        }
      }
      note("signalled");
      do await sleep(ttl / 50); while (cued(number, "hangs"));
    } finally {
      await thread?.terminate();
      note("stopped");
    }
    if (code === "saves") await client.put(`${name}/${number}`, String(token), { guard }).catch(() => {});
  }
  async function onError(_, { number = 0 } = {}) {
    say(name, "reported", now(), number, 0);
    while (cued(number, "blocks-on-error")) await sleep(100);
  }
  const options = { signal: endOf(name), onError: id === "-" ? undefined : onError };
  const identity = id === "-" ? {} : { id, returnWithin: Number(returnWithin) };
  const running = kind === "lead" ? client.lead(name, "value", work, options)
    : client.join(name, id, work, { shards: Number(shards), ...identity, ...options });
  if (code === "sigterm") process.once("SIGTERM", () => ends.get(name).abort());
  await (code === "uncaught" ? running : report(name, "ended", running));
  if (code === "sigterm") process.stdin.destroy();  // nothing of the client may keep the process alive now
}

const failure = (name) => (error) => say(name, "failed", now(), error.code, error.outcome, error.message);

function reads(name, rate) {
  const began = performance.now();
  let started = 0, served = 0;
  const read = () => client.get(name).then(() => ++served % 100 || say(name, "served", now()), failure(name));
  const repeat = () => void read().then(repeat);
  if (rate === "0") return Array.from({ length: 64 }, repeat);
  setInterval(() => {
    for (const due = (performance.now() - began) * rate / 1000; started < due; started++) read();
  }, 5);
}

function keepLocks(name, count) {
  for (let number = 0; number < count; number++) {
    client.lock(`${name}/${number}`, ({ signal }) => {
      say(name, "served", now());
      return aborted(signal);
    }).catch(failure(name));
  }
}

const commands = {
  lead: (...words) => loop("lead", ...words),
  join: (...words) => loop("join", ...words),
  view: (name) => report(name, "ended", view(name)),
  stubborn,
  route,
  reads,
  locks: keepLocks,
  lock: (name, ...terms) => hold(name, (...rest) => client.lock(name, ...rest), ...terms),
  elect: (name, ...terms) => hold(name, (...rest) => client.campaign(name, "value", ...rest), ...terms),
  end: (name) => ends.get(name).abort(),
  write: (name) => report(name, "wrote", client.put(name, "late", { guard: locks.get(name) })),
  put: (name) => report(name, "ended", client.put(name, "value")),
  get: (name) => report(name, "ended", client.get(name)),
  watch: (name, revision) => report(name, "ended", watch(name, revision)),
  job(name, id, window, fails) {
    const end = endOf(name);
    report(name, "ended", client.runOnce(name.split("#")[0], async (run) => {
      say(name, "granted", now(), run.token, run.attempt, run.key);
      await Promise.race([aborted(end), aborted(run.signal)]);
      if (run.signal.aborted) return;
      say(name, "completed", now());
      if (fails === "1") throw new Error("poison");
    }, id === "-" ? { window: Number(window) } : { id }));
  },
};

createInterface({ input: process.stdin }).on("line", (line) => {
  const [first, ...words] = line.split(" ");
  if (client) commands[first](...words);
  else client = new Client({ ttl: ttl = Number(first), timeout: Number(words[0]) });
});
process.stdin.on("end", () => process.exit(0));
