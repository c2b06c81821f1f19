// The comparison of clusters and the event loop. ../rules/clusters.py has the rules of all clients.
const assert = require("node:assert/strict");
const { api, connect, proxy, sleep, test, until } = require("./support");

const addresses = (ways) => ways.map((way) => way.endpoints);

test("a blocked event loop does not cut the comparison short", async (name) => {
  // A member that stalls would count as silent, so the proxies name the clusters.
  const greeting = (cluster) => () => ({ status: 200, page: "{}", cluster }), { cluster } = await api("GET", "members");
  const ways = [await proxy(greeting(cluster)), Object.assign(await proxy(greeting("7")), { delay: 300 })];
  const call = connect({ endpoints: addresses(ways) }).lock(name, assert.fail);
  const refusal = assert.rejects(call, { code: "wrongCluster", outcome: "notApplied" });
  await sleep(100);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1200);
  await refusal;
});

test("a comparison ends when nobody waits for it, and the next call starts another", async (key) => {
  const ways = [await proxy(() => "ignore"), await proxy(() => "ignore")], stop = new AbortController();
  const client = connect({ endpoints: addresses(ways), timeout: "1h" });
  const call = client.get(key, { signal: stop.signal });
  await until(() => ways.every((way) => way.sent.length > 0));
  stop.abort();
  await assert.rejects(call, { code: "cancelled" });
  await until(() => ways.every((way) => way.sockets.every((socket) => socket.destroyed)));
  for (const way of ways) Object.assign(way, { fault() {} }).cut();
  assert.equal(await client.get(key), undefined);
});
