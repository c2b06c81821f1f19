// Keys, transactions, watches, and the outcomes of failed calls.
const assert = require("node:assert/strict");
const { getEventListeners } = require("node:events");
const http = require("node:http");
const { api, connect, listen, member, proxy, random, some, suspend, test } = require("./support");

const WRITERS = Number(process.argv[2] ?? 12);

test("any bytes work as keys and values", async (name) => {
  const client = connect(), bytes = () => Buffer.from(some(20, () => random(256)));
  await Promise.all(["/../a+b &=%?#é", "\0\n", ...Array.from({ length: 20 }, bytes)].map(async (text, index) => {
    const value = Buffer.from(text), key = Buffer.concat([Buffer.from(`${name}${index}/`), value]);
    const revision = await client.put(key, text), item = await client.get(key);
    assert.deepEqual([item.keyBytes, item.valueBytes, item.modRevision], [key, value, revision]);
    assert.ok(await client.cas(key, text, ""));
    assert.equal(await client.delete(key), 1);
    assert.equal(await client.get(key), undefined);
  }));
});

test("a list and a watch's list cover many pages", async (name) => {
  const client = connect(), value = "é".repeat(250_000), keys = [..."abcdefghij"].map((letter) => name + letter);
  await Promise.all(keys.map((key) => client.put(key, value)));
  assert.deepEqual((await client.list(name)).items.map((item) => item.value === value && item.key), keys);
  const { items, more } = await client.list({ from: keys[1], end: `${name}z` }, { limit: 8 });
  assert.deepEqual([items.map(({ key }) => key), more], [keys.slice(1, 9), true]);
  const { value: update } = await client.watch({ prefix: name }, { list: true }).next();
  assert.deepEqual([update.listed, update.events.map(({ key }) => key)], [true, keys]);
  assert.equal(await client.delete({ prefix: name }), 10);
});

test("comparisons, counters and TTLs", async (key) => {
  const client = connect();
  assert.deepEqual([await client.cas(key, undefined, "1"), await client.cas(key, undefined, "2")], [true, false]);
  const old = await client.get(key);
  assert.deepEqual([await client.cas(key, old, "1", { ttl: "1h" }), await client.cas(key, old, "3")], [true, false]);
  assert.equal(await client.increment(key, 2n ** 62n, { keepLease: true }), 2n ** 62n + 1n);
  assert.ok((await client.get(key)).remainingMs > 3e6);
  assert.equal((await client.get(key, { revision: old.modRevision })).value, "1");
  const { succeeded, failed, found, results } = await client.txn({
    if: [{ prefix: key, count: 1 }, { key, op: "<", version: 3 }],
    else: [{ op: "get", prefix: key }, { op: "delete", key }, { op: "sequential", key, value: "" }],
  });
  assert.deepEqual([succeeded, failed, found.version, results[0].items[0].key, results[1].deleted],
    [false, 1, 3, key, 1]);
  assert.ok(await client.get(results[2].key));
});

test("an increment keeps a TTL or a lease, and starts a missing key without one", async (key) => {
  const client = connect(), { id: lease } = await api("POST", "leases?ttl=1h");
  assert.deepEqual([await client.increment(key), await client.increment(key, 2)], [1n, 3n]);
  assert.equal((await client.get(key)).remainingMs, undefined);
  await client.put(key, "5", { ttl: "1h" });
  for (const options of [undefined, { ttl: undefined }, { keepLease: undefined }]) {
    await client.increment(key, 1, options);
    assert.ok((await client.get(key)).remainingMs > 3e6);
  }
  await client.put(key, "5", { lease });
  assert.equal(await client.lock(key, (guard) => client.increment(key, 1, { guard })), 6n);
  await api("DELETE", `leases/${lease}`);
  assert.equal(await client.get(key), undefined);
});

test("a rate limit keeps its window, and a late refund creates no key", async (key) => {
  const client = connect();
  await assert.rejects(client.increment(key, -1, { keepLease: true }), { code: "keyNotFound" });
  assert.equal(await client.increment(key, 1, { ttl: "1h" }), 1n);
  assert.deepEqual([await client.increment(key), await client.increment(key, 1, { ttl: "9h" })], [2n, 3n]);
  assert.equal(await client.increment(key, -1, { keepLease: true }), 2n);
  assert.equal(Math.round((await client.get(key)).remainingMs / 3.6e6), 1);
});

test("cas makes a key permanent, but an increment in a transaction does not", async (key) => {
  const client = connect();
  for (const [write, isPermanent] of [[() => client.cas(key, "1", "2"), true],
    [() => client.txn({ then: [{ op: "increment", key }] }), false]]) {
    await client.put(key, "1", { ttl: "1h" });
    await write();
    const { value, remainingMs } = await client.get(key);
    assert.deepEqual([value, remainingMs === undefined], ["2", isPermanent]);
  }
});

test("a delete with an empty prefix or bound is refused unsent, unless it has the option all", async (key) => {
  const way = await proxy(), client = connect({ endpoints: way.endpoints });
  const ranges = ["", undefined, null, new Uint8Array()].flatMap((empty) => [{ prefix: empty }, { from: empty },
    { from: empty, end: key }, { from: key, end: empty }, { prefix: empty, from: key }, { key: empty, end: key }]);
  for (const range of ranges) {
    const op = { op: "delete", ...range };
    for (const call of [() => client.delete(range), () => client.delete(range, { all: false }),
      () => client.txn({ then: [op] }), () => client.txn({ else: [{ op: "txn", then: [{ ...op, op: "del" }] }] })]) {
      await assert.rejects(call, { code: "invalidArgument", message: /needs the option all/ }, String(call));
    }
  }
  assert.deepEqual(way.sent, []);
  await assert.rejects(client.delete(""), { code: "emptyKey" });
  for (const call of [() => client.delete({ prefix: "" }, { all: true }), () => client.delete({ from: key }),
    () => client.txn({ then: [{ op: "delete", from: "", end: `${key}z`, all: true }] })]) {
    await client.put(key, "");
    await call();
    assert.equal(await client.get(key), undefined);
  }
});

test("a guard that would have no effect is refused unsent", async (key) => {
  const way = await proxy(), client = connect({ endpoints: way.endpoints }), put = { op: "put", key, value: "" };
  const writes = [["put", key, ""], ["delete", key], ["cas", key, undefined, ""], ["increment", key, 1], ["txn", {}]];
  const refused = (call) => assert.rejects(async () => call(), { code: "invalidArgument", message: /guard/ });
  const lock = await connect().lock(key, (held) => held);
  for (const [method, ...given] of writes) {
    for (const last of [...[undefined, null, "", {}, [lock, lock]].map((guard) => [{ guard }]), [lock], [lock.guard],
      [lock.token], [""], [{}, { guard: lock }], [undefined, lock]]) {
      await refused(() => client[method](...given, ...last));
    }
  }
  for (const guard of [lock, lock.guard, undefined]) {
    for (const call of [() => client.txn({ then: [put], guard }), () => client.txn({ then: [{ ...put, guard }] }),
      () => client.txn({ else: [{ op: "txn", then: [{ ...put, guard }] }] }), () => client.delete({ key, guard }),
      () => client.txn({ if: [{ key, exists: true, guard }] }), () => client.get(key, { guard }),
      () => client.list(key, { guard }), () => client.watch(key, { guard }).next(), () => connect({ guard }),
      () => client.leader(key, { guard }), () => client.observe(key, { guard }).next(),
      () => client.lock(key, assert.fail, { guard }), () => client.runOnce(key, assert.fail, { id: "1", guard }),
      () => client.lead(key, "", assert.fail, { guard }), () => client.campaign(key, "", assert.fail, { guard })]) {
      await refused(call);
    }
  }
  assert.deepEqual(way.sent, []);
  for (const [method, ...given] of writes) {
    await assert.rejects(client[method](...given, { guard: lock }), { code: "staleToken" }, method);
  }
});

test("mistakes in plain JavaScript are refused, and change nothing", async (key) => {
  const client = connect(), revision = await client.put(key, "1"), then = [{ op: "delete", key }];
  for (const call of [() => client.put(key, {}), () => client.put(key, "", { gaurd: "x" }), () => client.delete(),
    () => client.put(key, "", { guard: 7n }), () => client.delete({ prefix: "" }), () => client.increment(key, 2 ** 60),
    () => client.txn({ when: [], then }), () => client.lock(key), () => client.runOnce(key, assert.fail),
    () => client.put(key, "", { signal: new AbortController() }), () => client.lock(key, assert.fail, { ttl: 10 }),
    () => client.delete({ from: key, end: null }), () => client.lock(key, assert.fail, { wait: "5" })]) {
    await assert.rejects(call, { code: "invalidArgument", outcome: "notApplied" }, String(call));
  }
  assert.equal((await client.get(key)).modRevision, revision);
});

test("writes whose responses are lost apply once, and leave no listener", async (key) => {
  let count = 0;
  const { endpoints } = await proxy((request) => request.includes("/txn") && count++ % 3 === 0 && "lose");
  const client = connect({ endpoints }), { signal } = new AbortController();
  const sums = await Promise.all(Array.from({ length: WRITERS }, () => client.increment(key, 1, { signal })));
  assert.deepEqual([new Set(sums).size, (await client.get(key)).value], [WRITERS, String(WRITERS)]);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

test("a cancelled write is in doubt only if it was sent", async (key) => {
  const stop = new AbortController();
  const { endpoints } = await proxy((request) => request.startsWith("PUT") && stop.abort());
  const client = connect({ endpoints });
  for (const outcome of ["unknown", "notApplied"]) {
    await assert.rejects(client.put(key, "", { signal: stop.signal }), { code: "cancelled", outcome });
  }
});

test("a write gets a new session, unless the old one may have applied it", async (key) => {
  const way = await proxy(), client = connect({ endpoints: way.endpoints });
  const endSession = () => api("DELETE", `sessions/${way.sent.join().match(/(?<=Idempotency-Key: )\d+/g).at(-1)}`);
  await client.increment(key);
  await endSession();
  await client.increment(key).catch((error) => assert.equal(error.outcome, "unknown"));  // only after a stall
  await client.put(key, "2");
  const changed = connect().watch(key, { after: (await client.get(key)).modRevision }).next();
  way.fault = (request) => request.includes("/txn") && "lose";
  changed.then(endSession).then(() => way.fault = () => {});
  await assert.rejects(client.increment(key), { code: "sessionExpired", outcome: "unknown" });
  assert.equal((await client.get(key)).value, "3");
});

test("the first write after a long pause takes a new session, and so outlasts a closed connection", async (key) => {
  const way = await proxy(), client = connect({ endpoints: way.endpoints, ttl: "10m" });
  await client.put(key, "1");
  await api("DELETE", `sessions/${way.sent.join().match(/(?<=Idempotency-Key: )\d+/)}`);
  suspend(700);
  way.cut();
  await client.put(key, "2");
});

test("a refusal of the host or of plain text is known by its header", async (key) => {
  const refusing = (status, headers, body) =>
    listen(http.createServer((_, response) => response.writeHead(status, headers).end(body)));
  const denial = JSON.stringify({ code: "permissionDenied", outcome: "notApplied", message: "no" });
  for (const [code, endpoints] of [["tls", await refusing(400, { "Coord-Refusal": "tls" }, "no")],
    ["permissionDenied", await refusing(403, { "Coord-Refusal": "host" }, denial)]]) {
    await assert.rejects(connect({ endpoints }).get(key), { code });
    await Promise.all(Array.from({ length: 12 }, () => connect({ endpoints: [endpoints, member] }).get(key)));
  }
});

test("calls leave addresses that are silent, broken or no member's", async (key) => {
  const stranger = await listen(http.createServer((_, response) => response.end("{}")));
  const bad = [stranger, (await proxy(() => "ignore")).endpoints, (await proxy(() => "refuse")).endpoints];
  await Promise.all(Array.from({ length: 12 }, () => connect({ endpoints: [...bad, member] }).increment(key)));
  assert.equal((await connect().get(key)).value, "12");
  await assert.rejects(connect({ endpoints: bad[1], timeout: 50 }).lock(key, assert.fail),
    { code: "deadlineExceeded" });
});

test("a call leaves a connection that a balancer has tied to a member without a quorum", async (key) => {
  let tied;
  const endpoints = await listen(http.createServer(({ socket }, response) => {
    if (socket !== (tied ??= socket)) response.setHeader("Coord-Cluster", "7").end('{"mod_revision":1}');
    else response.writeHead(503).end('{"code":"noQuorum","outcome":"notApplied","message":""}');
  }));
  assert.ok(await connect({ endpoints }).get(key));
});

test("a client names its cluster, and takes no result from another", async (key) => {
  const named = [], endpoints = await listen(http.createServer((request, response) => {
    named.push(request.headers["coord-cluster"]);
    for (const name of ["ETag", "Coord-Revision", "Coord-Create-Revision", "Coord-Version"]) {
      response.setHeader(name, "18446744073709551615");
    }
    response.setHeader("Coord-Cluster", named.at(-1) ? "8" : "7").end();
  }));
  const client = connect({ endpoints });
  assert.equal((await client.get(key)).modRevision, 2n ** 64n - 1n);
  await assert.rejects(client.get(key), { code: "wrongCluster", message: /of this cluster/ });
  assert.equal(named.at(-1), "7");
});

test("a watch has each change once through lost connections, and ends with its signal", async (key) => {
  const way = await proxy(), writer = connect(), stop = new AbortController(), seen = [];
  const options = { list: true, previous: true, signal: stop.signal };
  for await (const { events } of connect({ endpoints: way.endpoints }).watch(key, options)) {
    seen.push(events.map(({ type, value, previous }) => `${type} ${previous?.value ?? ""}>${value}`).join());
    way.cut();
    if (seen.length < 4) await writer.increment(key);
    else if (seen.length === 4) await writer.delete(key);
    else stop.abort();
  }
  assert.deepEqual(seen, ["", "put >1", "put 1>2", "put 2>3", "delete 3>"]);
});

test("a compaction ends a watch, but not the observation of a leader", async (name) => {
  const way = await proxy(), client = connect(), leaders = connect({ endpoints: way.endpoints }).observe(name);
  assert.deepEqual(await leaders.next(), { done: false, value: undefined });
  way.cut();
  await client.campaign(name, "ada", async ({ token }) => {
    await client.put(name, "");
    await api("POST", `compact?revision=${await client.put(name, "")}`);
    await assert.rejects(client.watch(name, { after: 1n }).next(), { code: "compacted" });
    assert.deepEqual((await leaders.next()).value, { value: "ada", token });
    assert.deepEqual(await client.leader(name), { value: "ada", token });
  });
  assert.deepEqual(await leaders.next(), { done: false, value: undefined });
  assert.equal(await client.leader(name), undefined);
});
