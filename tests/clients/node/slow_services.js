// The timers of workers and leases, which take 10 s of real time.
const assert = require("node:assert/strict");
const { CoordError } = require("coord");
const { aborted, api, connect, sleep, test, until, worker } = require("./support");

const troubles = async (name) => (await api("GET", `groups/${name}`)).shards.map(({ trouble }) => trouble).join();

/** Breaks shard 0 of a new worker, whose first work for it then hangs until `finish()`. */
async function hanging(name, options) {
  let finish, hung;
  const self = worker(connect(), name, "", { shards: 2, ...options }, async (shard) => {
    await aborted(shard.signal);
    if (shard === hung) await new Promise((resolve) => finish = resolve);
  });
  await until(() => self.running.size === 2);
  hung = self.running.get(0);
  await api("DELETE", `groups/${name}?break&skip_delay&shard=0&token=${hung.token}`);
  return { ...self, finish: () => finish(), runsAgain: () => self.running.get(0)?.token > hung.token };
}

const cases = {
  async "a mark ends when the work has run for a while"(name) {
    let runs = 0;
    worker(connect(), name, "", { shards: 1, onError() {} }, ({ signal }) => runs++ ? aborted(signal) : assert.fail());
    await until(async () => runs && await troubles(name) === "failing");
    await until(async () => await troubles(name) === "");
  },
  async "a temporary error that persists goes to the handler"(name) {
    const began = performance.now(), error = new CoordError("compacted", "");
    await assert.rejects(connect().join(name, "", () => Promise.reject(error),
      { shards: 1, onError: (error) => Promise.reject(error) }), error);
    assert.ok(performance.now() > began + 10_000);
  },
  async "with a handler, hung work is marked"(name) {
    const { finish, runsAgain } = await hanging(name, { onError: assert.fail });
    await until(async () => await troubles(name) === "hung,");
    finish();
    await until(async () => runsAgain() && await troubles(name) === ",");
  },
  async "without a handler, hung work makes the worker leave for a time"(name) {
    const { finish, runsAgain } = await hanging(name);
    await until(async () => !(await api("GET", `groups/${name}`)).workers?.length);
    finish();
    await until(runsAgain);
  },
  async "a lease outlasts its TTL"(key) {
    const client = connect();
    await client.lease(async (lease) => {
      await client.put(key, "", { lease });
      await sleep(12_000);
      assert.equal((await client.get(key)).lease, lease.id);
    }, { ttl: "8s" });
  },
};

test(Object.keys(cases).join("; "), (name) => Promise.all(Object.values(cases).map((run, index) => run(name + index))));

test("a worker runs and hands over the most shards that a group can have", async (name) => {
  const first = worker(connect(), name, "", { shards: 4096 });
  await until(() => first.running.size === 4096);
  const second = worker(connect(), name, "", { shards: 4096 });
  await until(() => first.running.size === 2048 && second.running.size === 2048);
  await first.leave();
  await until(() => second.running.size === 4096);
});
