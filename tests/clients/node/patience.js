// What needs real time. The member is secured as for secured.js, and its tokens last for 3 s.
const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const { CoordError, LockLostError } = require("coord");
const { connect, proxy, sleep, test } = require("./support");

test("an idle client renews its token", async (key) => {
  const client = connect({ token: String(execFileSync(process.env.COORDCTL, ["login"], { stdio: "pipe" })) });
  await client.get(key);
  await sleep(7000);
  await client.put(key, "");
});

test("a blocked event loop is a pause", async (name) => {
  const block = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2600);
  await assert.rejects(connect().lock(name, block, { ttl: "3s" }), LockLostError);
});

test("a wait ends at its limit", async (name) => {
  const client = connect();
  await client.lock(name, async () => {
    const began = performance.now();
    await assert.rejects(client.lock(name, assert.fail, { wait: "2.5s" }), { code: "lockBusy" });
    assert.equal(Math.round((performance.now() - began) / 1000), 3);
  });
});

test("slow renewals keep their connections", async (name) => {
  const way = await proxy(), files = { caFile: "ca/ca.crt", certFile: "ca/app.crt", keyFile: "ca/app.key" };
  await connect({ endpoints: way.endpoints, env: {}, ...files }).lock(name, async () => {
    way.delay = 800;
    await sleep(5000);
    const warm = way.sockets.length;
    await sleep(6000);
    assert.ok(way.sockets.length <= warm + 1, `${way.sockets.length - warm} new connections`);
  }, { ttl: "6s" });
});

test("a crowd of unanswered requests repeats slowly", async (key) => {
  const way = await proxy(() => "ignore"), client = connect({ endpoints: way.endpoints, env: {}, timeout: "3.9s" });
  await Promise.allSettled(Array.from({ length: 64 }, () => client.get(key)));
  assert.ok(way.sent.length <= 3 * 64, `${way.sent.length} attempts`);
});

test("a watch leaves a silent connection", async (key) => {
  const way = await proxy(), updates = connect({ endpoints: way.endpoints }).watch(key, { list: true });
  await updates.next();
  for (const socket of way.sockets) socket.cork();
  const revision = await connect().put(key, "");
  assert.equal((await updates.next()).value.revision, revision);
});

test("a temporary error that persists reaches the handler", async (name) => {
  const stop = new AbortController(), began = performance.now(), error = new CoordError("compacted", "");
  await connect().lead(name, "", () => Promise.reject(error), { signal: stop.signal, onError: (e) => stop.abort(e) });
  assert.ok(stop.signal.reason === error && performance.now() > began + 10_000);
});
