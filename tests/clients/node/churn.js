// 100,000 locks and unlocks must leave nothing behind. Needs --expose-gc.
const assert = require("node:assert/strict");
const { getEventListeners } = require("node:events");
const { readdirSync } = require("node:fs");
const { Client } = require("coord");
const { Cluster } = require("./node_modules/coord/dist/cluster");
const { readSettings } = require("./node_modules/coord/dist/settings");
const { within } = require("./node_modules/coord/dist/timing");
const { api, sleep, until } = require("./support");

const TASKS = 50;
const descriptors = () => readdirSync("/proc/self/fd").length;

async function main() {
  console.log("sessions before:", (await api("GET", "sessions")).sessions.length);
  await sleep(100);
  const client = new Client({ timeout: "30s" }), { signal } = new AbortController(), before = descriptors();
  let number = 0;
  async function churn(last) {
    await Promise.all(Array.from({ length: TASKS }, async () => {
      // Every tenth name has a waiter.
      while (number < last) await client.lock(`n${Math.floor(number++ * 0.9)}`, () => {}, { signal });
    }));
    await sleep(100);
    global.gc();
    return process.memoryUsage().heapUsed;
  }
  const warm = await churn(10_000), growth = await churn(110_000) - warm, sockets = descriptors() - before;
  console.log(`100,000 locks: the heap grew by ${growth} bytes, and ${sockets} sockets are pooled`);
  assert.ok(growth < 1e6 && sockets < 2 * TASKS);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
  await client.close();
  await until(() => descriptors() <= before);
  await until(async () => (await api("GET", "sessions")).sessions.length === 0);
}

// Otherwise its poll for the members would keep a connection open forever.
async function forgottenClientIsCollected() {
  let isCollected = false;
  const registry = new FinalizationRegistry(() => isCollected = true);
  await (async () => {
    const cluster = new Cluster(readSettings({}));
    registry.register(cluster.transport, "");
    await cluster.call({ method: "GET", path: "members" }, within(30_000));
  })();
  await until(() => global.gc() ?? (isCollected && registry));
}

main().then(forgottenClientIsCollected);
