// After a break or a kill, the next holder waits until the former one lets go. The TTL is too long to end that wait.
const assert = require("node:assert/strict");
const { LockLostError } = require("coord");
const { aborted, api, breakIt, connect, holding, sleep, suspend, test, until, worker } = require("./support");

/** Where the cluster shows each kind of hold, and how to take it until the signal. */
const HOLDS = {
  lock: ["locks", (client, name, work, options) => client.lock(name, work, options)],
  campaign: ["elections", (client, name, work, options) => client.campaign(name, "", work, options)],
  lead: ["elections", (client, name, work, options) => client.lead(name, "", work, options)],
  runOnce: ["locks", (client, name, work, options) => client.runOnce(name, work, { id: "1", ...options })],
  join: ["groups", (client, name, work, options) => client.join(name, "", work, { shards: 1, ...options })],
};
const ENDS = {
  break: breakIt,
  async kill({ name }, path) {
    const { holders, shards } = await api("GET", `${path}/${name}`);
    await api("DELETE", `sessions/${(holders ?? shards)[0].session}?kill`);
  },
};

for (const [end, endIt] of Object.entries(ENDS)) {
  for (const delay of [0, 300]) {
    for (const [kind, [path, hold]] of Object.entries(HOLDS)) {
      test(`after a ${end}, ${kind} with the delay ${delay} lets go when its work has ended`, async (name) => {
        const client = connect({ ttl: "1h" }), stop = new AbortController(), { signal } = stop, starts = [];
        const work = (held) => new Promise((resolve) => starts.push({ held, resolve }));
        const calls = [hold(client, name, work, { delay, signal }).catch(() => {})];
        await until(() => starts.length > 0);
        calls.push(hold(client, name, work, { delay, signal }).catch(() => {}));
        await endIt(starts[0].held, path);
        suspend(900);  // a renewal is due
        await aborted(starts[0].held.signal);
        await sleep(delay + 200);
        assert.equal(starts.length, 1);
        starts[0].resolve();
        await until(() => starts.length === 2);
        stop.abort();
        starts[1].resolve();
        await Promise.all(calls);
      });
    }
  }
}

test("a refused guard lets go too, and letting go does not skip the delay", async (name) => {
  const client = connect({ ttl: "1h" }), delayed = async () => (await api("GET", `locks/${name}`)).delayed;
  const { lock, finish } = await holding((work) => client.lock(name, work, { delay: "10m" }));
  await breakIt(lock);
  await assert.rejects(client.put(name, "", { guard: lock }), LockLostError);
  assert.equal((await delayed())[0].stopping, true);
  await assert.rejects(finish(), LockLostError);
  await until(async () => !(await delayed())[0].stopping);
});

test("closing the client does not let go while broken work runs", async (name) => {
  const client = connect({ ttl: "1h" }), { lock, finish } = await holding((work) => client.lock(name, work));
  await breakIt(lock);
  await assert.rejects(client.put(name, "", { guard: lock }), LockLostError);
  await client.close();
  await assert.rejects(connect().lock(name, assert.fail, { wait: 0 }), { code: "lockBusy" });
  await assert.rejects(finish(), LockLostError);
});

test("a worker lets go of a broken shard alone, and keeps its session", async (name) => {
  const { running } = worker(connect({ ttl: "1h" }), name, "", { shards: 2 });
  await until(() => running.size === 2);
  const [broken, kept] = [0, 1].map((number) => running.get(number));
  await breakIt(broken, "groups");
  await until(() => running.get(0)?.token > broken.token);
  assert.ok(kept.held && !kept.signal.aborted);
});
