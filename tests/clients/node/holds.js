// Locks, leaders and jobs. The contract's table has the faults that need real time.
const assert = require("node:assert/strict");
const { execFile } = require("node:child_process");
const { promisify } = require("node:util");
const { CoordError, LockLostError } = require("coord");
const { aborted, api, breakIt, connect, holding, proxy, sleep, suspend, test, until } = require("./support");

const BUSY = { code: "lockBusy", outcome: "notApplied" };
const failure = new Error("failed 🔥"), fail = () => Promise.reject(failure);
const waiters = async (name) => (await api("GET", `locks/${name}`)).waiters.length;
const lastRun = async (name) => (await api("GET", `jobs/${name}`)).runs[0];
const assertTaken = (name) => assert.rejects(connect().lock(name, assert.fail, { wait: 0 }), BUSY);

test("tasks of one client exclude each other, with growing tokens", async (name) => {
  const client = connect();
  let last = 0n;
  await Promise.all(Array.from({ length: 15 }, () => client.lock(name, async (lock) => {
    assert.ok(lock.token > last);
    last = lock.token;
    await client.put(name, "", { guard: lock });
    assert.equal(last, lock.token);
  })));
});

test("a lock is released after a failure, and its handle is dead although its session is reused", async (name) => {
  const client = connect();
  await assert.rejects(client.lock(name, fail), failure);
  const old = await client.lock(name, (lock) => lock, { wait: 0 });
  await client.lock(name, async () => {
    assert.deepEqual([old.held, old.signal.aborted], [false, true]);
    await assert.rejects(client.put(name, "", { guard: old }), { name: "LockLostError", code: "staleToken" });
  });
});

test("shared locks and permits admit several holders", async (name) => {
  const client = connect();
  for (const terms of [{ mode: "shared" }, { permits: 2 }]) {
    assert.equal(await client.lock(name, () => client.lock(name, () => 7, { ...terms, wait: 0 }), terms), 7);
  }
});

test("a cancellation withdraws a waiter, and signals a holder without releasing its lock", async (name) => {
  const client = connect(), stop = new AbortController(), { signal } = stop;
  const { lock, finish } = await holding((work) => client.lock(name, work, { signal }));
  const waiting = assert.rejects(client.lock(name, assert.fail, { signal }), { code: "cancelled" });
  await until(() => waiters(name));
  stop.abort();
  await waiting;
  await until(async () => !await waiters(name));
  assert.deepEqual([lock.signal.aborted, lock.held], [true, true]);
  await assertTaken(name);
  await finish();
});

test("a waiter whose session ends queues again", async (name) => {
  const client = connect(), { finish } = await holding((work) => client.lock(name, work));
  const waiting = client.lock(name, () => 7);
  await until(() => waiters(name));
  await api("DELETE", `sessions/${(await api("GET", `locks/${name}`)).waiters[0].session}`);
  await finish();
  assert.equal(await waiting, 7);
});

for (const others of [0, 2]) {
  test(`a renewal reports a break, and spares ${others} other locks`, async (name) => {
    const client = connect({ ttl: "10m" });
    const [broken, ...rest] = await Promise.all(
      Array.from({ length: 1 + others }, (_, index) => holding((work) => client.lock(name + index, work))));
    await breakIt(broken.lock);
    suspend(150);
    await aborted(broken.lock.signal);
    await assert.rejects(broken.finish(), { name: "LockLostError", code: "lockNotHeld" });
    for (const { finish } of rest) await finish();
  });
}

test("sessions with different TTLs share a renewal", async (name) => {
  const way = await proxy(), client = connect({ endpoints: way.endpoints });
  const held = await Promise.all(["10m", "1h"].map((ttl) => holding((work) => client.lock(name + ttl, work, { ttl }))));
  suspend(150);
  await until(() => way.sent.some((request) => /^POST \/v1\/renew\?ids=\w+,/.test(request)));
  for (const { finish } of held) await finish();
});

test("the release and the report of a job notice a break", async (name) => {
  await assert.rejects(connect().lock(name, breakIt), LockLostError);
  await assert.rejects(connect().runOnce(name, breakIt, { id: "1" }), LockLostError);
});

test("a suspend is a loss before the TTL, but the lock passes on only after the work", async (name) => {
  const client = connect({ ttl: "10m" });
  const asking = await holding((work) => client.lock(name, work));
  const delayed = await holding((work) => client.lock(`${name}d`, work, { delay: "1m" })), { signal } = delayed.lock;
  suspend(501);
  assert.equal(asking.lock.held, false);
  await aborted(signal);
  await assertTaken(name);
  for (const { finish } of [asking, delayed]) await assert.rejects(finish(), LockLostError);
  await client.lock(name, () => {});
  await assertTaken(`${name}d`);
});

test("renewals and releases pass requests that are stuck, and a second address is kept connected", async (name) => {
  const ways = await Promise.all([1, 2].map(() => proxy((request) => request.includes("/kv/") && "ignore")));
  const client = connect({ endpoints: ways.map((way) => way.endpoints), ttl: "10m", timeout: "10m" });
  const { finish } = await holding((work) => client.lock(name, work)), stop = new AbortController();
  await until(() => ways.every((way) => way.sockets.length));
  const stuck = Promise.allSettled(Array.from({ length: 70 }, () => client.get(name, { signal: stop.signal })));
  suspend(150);
  await until(() => ways.some((way) => way.sent.join().includes("/renew")));
  await finish();
  stop.abort();
  await stuck;
});

for (const kind of ["lock", "join"]) {
  test(`the first renewal of ${kind} needs no new connection, although a request has taken one`, async (name) => {
    const way = await proxy(), client = connect({ endpoints: way.endpoints, ttl: "10m" }), stop = new AbortController();
    const { signal } = stop, updates = client.watch(name, { list: true, signal });
    const { finish } = await holding((work) =>
      kind === "lock" ? client.lock(name, work) : client.join(name, "", work, { shards: 1, signal }));
    await updates.next();
    const ready = [...way.sockets], renewed = Promise.withResolvers();
    way.fault = (request, socket) => void (request.includes("/renew") && renewed.resolve(socket));
    suspend(150);
    assert.ok(ready.includes(await renewed.promise));
    stop.abort();
    await finish();
  });
}

test("a holder replaces its connection for renewals before the next one is due", async (name) => {
  const way = await proxy(), client = connect({ endpoints: way.endpoints, ttl: "1h" });
  const { finish } = await holding((work) => client.lock(name, work));
  way.cut();
  await until(() => (suspend(1), way.sockets.length > 0));
  assert.ok(!way.sent.join().includes("/renew"));
  await finish();
});

test("a release passes claims that are stuck", async (name) => {
  const way = await proxy(), client = connect({ endpoints: way.endpoints, timeout: "10m" });
  const { finish } = await holding((work) => client.lock(name, work));
  const stop = new AbortController(), { signal } = stop;
  way.fault = (request) => request.startsWith("POST /v1/sessions?") && "ignore";
  const stuck = Promise.allSettled(Array.from({ length: 200 }, () => client.lock(name, assert.fail, { signal })));
  await finish();
  stop.abort();
  await stuck;
});

test("a claim that needs a session is not starved by those that have one", async (name) => {
  const way = await proxy(), client = connect({ endpoints: way.endpoints, ttl: "10m", timeout: "10m" });
  const stop = new AbortController(), { signal } = stop;
  const held = await Promise.all(
    Array.from({ length: 70 }, (_, index) => holding((work) => client.lock(name + index, work))));
  await Promise.all(held.map(({ finish }) => finish()));
  way.fault = (request) => request.startsWith("POST /v1/locks/") && "ignore";
  const claim = () => client.lock(name, assert.fail, { signal }).catch(() => {}), stuck = held.map(claim);
  const count = (start) => way.sent.filter((request) => request.startsWith(start)).length;
  way.sent.length = 0;
  await until(() => count("POST /v1/locks/") >= 64);
  stuck.push(claim());
  await until(() => count("POST /v1/sessions?") > 0);
  stop.abort();
  await Promise.all(stuck);
});

test("a claim that has its session passes those that need one", async (name) => {
  const way = await proxy(), client = connect({ endpoints: way.endpoints });
  await Promise.all(Array.from({ length: 300 }, (_, index) => client.lock(name + index, () => {})));
  const nth = (start, count) => way.sent.findIndex((request) => request.startsWith(start) && --count === 0);
  assert.ok(nth("POST /v1/locks/", 1) < nth("POST /v1/sessions?", 200));
});

test("closing the client signals its work, and does not pass the lock on", async (name) => {
  const client = connect(), { lock, finish } = await holding((work) => client.lock(name, work));
  const waiting = assert.rejects(client.lock(name, assert.fail), { code: "cancelled" });
  await until(() => waiters(name));
  await Promise.all([client.close(), waiting]);
  assert.ok(lock.signal.aborted);
  assert.equal(await waiters(name), 0);
  await assertTaken(name);
  await assert.rejects(finish(), LockLostError);
  await assert.rejects(client.lead(name, "", assert.fail), { code: "cancelled" });
});

test("lead outlasts a temporary error, a loss, a handled failure and a failing log", async (name) => {
  const client = connect({ log: fail }), tokens = [], handled = [];
  const steps = [() => Promise.reject(new CoordError("noQuorum", "")),
    (guard) => breakIt(guard, "elections").then(() => client.put(name, "", { guard })), fail, () => {}];
  await client.lead(name, "", (held) => steps[tokens.push(held.token) - 1](held), { onError: (e) => handled.push(e) });
  assert.ok(tokens[0] === tokens[1] && tokens[1] < tokens[2] && tokens[2] < tokens[3]);
  assert.deepEqual(handled, [failure]);
  await assert.rejects(client.lead(name, "", fail), failure);
  assert.equal(await client.leader(name), undefined);
});

test("lead ends quietly at its signal, unless a last save fails", async (name) => {
  const client = connect(), leave = (last, stop = new AbortController()) =>
    client.lead(name, "", (held) => (stop.abort(), last(held)), { signal: stop.signal });
  await leave(({ signal }) => sleep(1e6, null, { signal }));
  await leave((guard) => client.put(name, "saved", { guard }));
  assert.equal((await client.get(name)).value, "saved");
  await assert.rejects(leave(fail), failure);
});

for (const terms of [{ id: "é 1" }, { window: "1h", expectEvery: "40d" }]) {
  test(`a run by ${Object.keys(terms)[0]} is done once, after a failure and with lost responses`, async (name) => {
    let count = 0;
    const { endpoints } = await proxy((request) => request.includes("/jobs/") && count++ % 2 === 0 && "lose");
    const client = connect({ endpoints }), work = (run) => run.attempt === 1 ? fail() : [run.id, run.key];
    const results = await Promise.all(
      [1, 2, 3, 4].map(() => client.runOnce(name, work, terms).catch((error) => error)));
    const { id, key, attempts, outcome } = await lastRun(name);
    assert.deepEqual([attempts, outcome], [2, "done"]);
    assert.deepEqual(new Set(results),
      new Set([failure, { ran: true, value: [id, key] }, { ran: false }, { ran: false }]));
  });
}

test("cancelled work does not make its run done, and may have no retry", async (name) => {
  const client = connect(), stop = new AbortController(), terms = { id: "1", retry: false };
  await assert.rejects(client.runOnce(name, () => stop.abort(), { ...terms, signal: stop.signal }),
    { code: "cancelled" });
  await assert.rejects(client.runOnce(name, assert.fail, terms), { code: "runFailed" });
});

test("an overdue attempt is signalled, keeps its lock while it runs, and has failed", async (name) => {
  const client = connect();
  const { lock, finish } = await holding((work) => client.runOnce(name, work, { id: "1", maxTime: 1 }));
  await aborted(lock.signal);
  await assert.rejects(client.runOnce(name, assert.fail, { id: "1", wait: 0 }), BUSY);
  await assert.rejects(finish(), { code: "deadlineExceeded" });
  const { outcome, reason } = await lastRun(name);
  assert.match(`${outcome} ${reason}`, /^failed .*more than 1 ms/);
  assert.ok((await client.runOnce(name, () => sleep(20), { id: "1", maxTime: "40d" })).ran);
});

test("a program lives while it holds, and then exits without closing its client", async (name) => {
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", `
    import { Client } from "coord";
    const client = new Client({ ttl: "1h", timeout: "1h" }), listeners = process.eventNames().length;
    await client.watch("${name}", { list: true }).next();
    await client.runOnce("${name}", () => client.put("${name}", ""), { id: "1", maxTime: "1h" });
    await client.lock("${name}", () => new Promise((resolve) => setTimeout(resolve, 200).unref()));
    console.log(process.eventNames().length - listeners);`], { timeout: 30_000 });
  assert.deepEqual([stdout, stderr], ["0\n", ""]);
});
