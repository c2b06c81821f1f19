// What the tests share. ../node_test.py starts their member.
const { once } = require("node:events");
const http = require("node:http");
const net = require("node:net");
const os = require("node:os");
const { test: plainTest } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");
const { Client } = require("coord");

const member = process.env.COORDCTL_ENDPOINTS;
const cleanups = [];
let names = 0, seed = Number(process.env.SEED) % 2147483646 + 1;

process.on("warning", (warning) => {
  throw warning;
});

/** The body gets a name of its own, for its keys and locks. */
function test(title, body) {
  plainTest(title, { timeout: 60_000 }, async () => {
    try {
      await body(`t${process.pid}.${++names}.`);
    } finally {
      for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
    }
  });
}

/** A client with endpoints of its own stays there. Otherwise it would find a way around its proxy. */
function connect(options) {
  const client = new Client({ timeout: "20s", ttl: "30s", log() {}, stay: !!options?.endpoints, ...options });
  cleanups.push(() => client.close());
  return client;
}

async function api(method, path, address = member) {
  const request = http.request(`http://${address}/v1/${path}`, { method, agent: false }).end();
  const [response] = await once(request, "response");
  return JSON.parse(Buffer.concat(await response.toArray()));
}

async function until(condition) {
  for (const began = Date.now(); !await condition(); await sleep(10)) {
    if (Date.now() > began + 30_000) throw new Error(`timed out: ${condition}`);
  }
}

async function listen(server) {
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `127.0.0.1:${server.address().port}`;
}

function responseOf({ status, page, cluster }) {
  return `HTTP/1.1 ${status} Page\r\nConnection: close\r\n${cluster ? `Coord-Cluster: ${cluster}\r\n` : ""}\r\n${page}`;
}

/**
 * `fault(request, socket)` may return "refuse", "ignore", "lose" for the response, or an argument for `responseOf`.
 * `sent` has the requests.
 */
async function proxy(fault = () => {}) {
  const cut = () => self.sockets.splice(0).forEach((each) => each.destroy());
  const self = { fault, sent: [], sockets: [], cut };
  self.endpoints = await listen(net.createServer({ noDelay: true }, (near) => {
    const far = net.connect(member.split(":")[1], "127.0.0.1").setNoDelay();
    let action;
    self.sockets.push(near);
    for (const [one, other] of [[near, far], [far, near]]) {
      one.unref().on("error", () => {}).on("close", () => other.destroy());
    }
    near.on("data", (data) => {
      self.sent.push(String(data));
      action ||= self.fault(String(data), near);
      if (action === "refuse") near.destroy();
      else if (action?.page) setTimeout(() => near.end(responseOf(action)), self.delay);
      else if (action !== "ignore") far.write(data);
    });
    far.on("data", (data) => {
      if (action === "lose") near.destroy();
      else if (self.delay) setTimeout(() => near.write(data), self.delay);
      else near.write(data);
    });
  }));
  return self;
}

/** Starts a call whose work lasts until `finish()`, whatever its signal says. */
function holding(call) {
  return new Promise((resolve, reject) => {
    const done = call((lock) => new Promise((end) => resolve({ lock, finish: () => (end(), done) })));
    done.catch(reject);
  });
}

/** Joins until `leave()` or the end of the test. `running` has the shards whose work runs, by their numbers. */
function worker(client, name, value, options, work = ({ signal }) => aborted(signal)) {
  const stop = new AbortController(), running = new Map();
  const joined = client.join(name, value, async (shard) => {
    running.set(shard.number, shard);
    try {
      await work(shard);
    } finally {
      running.delete(shard.number);
    }
  }, { ...options, signal: stop.signal });
  const leave = () => (stop.abort(), joined);
  cleanups.push(() => Promise.race([leave(), sleep(5000, null, { ref: false })]).catch(() => {}));
  return { running, joined, leave };
}

/** As if the machine had slept: only the uptime advances. */
function suspend(seconds) {
  const uptime = os.uptime;
  os.uptime = () => uptime() + seconds;
}

const breakIt = ({ name, number, token }, kind = "locks") =>
  api("DELETE", `${kind}/${name}?break&token=${token}${kind === "groups" ? `&shard=${number}` : ""}`);
const aborted = (signal) => signal.aborted ? Promise.resolve() : once(signal, "abort");
const random = (limit) => (seed = seed * 48271 % 2147483647) % limit;
const pick = (list) => list[random(list.length)];
const some = (limit, make) => Array.from({ length: random(limit) }, make);

module.exports = {
  aborted, api, breakIt, connect, holding, listen, member, pick, proxy, random, sleep, some, suspend, test, until,
  worker,
};
