// Views, groups and leases. The contract's table has the faults that need real time.
const assert = require("node:assert/strict");
const { execFile } = require("node:child_process");
const { promisify } = require("node:util");
const { gzipSync } = require("node:zlib");
const { CoordError, LockLostError, shardOf } = require("coord");
const { aborted, api, connect, holding, pick, proxy, random, some, suspend, test, until, worker } =
  require("./support");

const failure = new Error("failed 🔥"), CANCELLED = { code: "cancelled" };
const show = (name) => api("GET", `groups/${name}`);
const breakShard = ({ name, number, token }) =>
  api("DELETE", `groups/${name}?break&skip_delay&shard=${number}&token=${token}`);
const changes = ({ value }) =>
  value.events.map(({ type, key, value, previous }) => [type, key, value, previous?.value]);

test("a view has the keys of its prefix, and merges the changes for a slow reader", async (key) => {
  const client = connect(), [a, b, c] = ["a", "b", "ç"].map((name) => key + name);
  for (const each of [b, a, key.slice(0, -1)]) await client.put(each, "1");
  const view = await client.view(key), updates = view[Symbol.asyncIterator]();
  assert.deepEqual([view.current, view.get(a).value, view.get(c), view.list().map((item) => item.key)],
    [true, "1", undefined, [a, b]]);
  assert.deepEqual(changes(await updates.next()), [["put", a, "1", undefined], ["put", b, "1", undefined]]);
  for (const each of [c, `${key}gone`, a]) await client.put(each, "2");
  for (const each of [b, `${key}gone`]) await client.delete(each);
  const revision = await client.put(a, "3");
  await until(() => view.revision >= revision);
  assert.deepEqual(changes(await updates.next()),
    [["put", a, "3", "1"], ["delete", b, "1", "1"], ["put", c, "2", undefined]]);
  const next = updates.next();
  view.close();
  assert.deepEqual([(await next).done, view.current], [true, false]);
  assert.throws(() => view.get(a), CANCELLED);
});

test("a view keeps keys apart that are not UTF-8", async (key) => {
  const client = connect(), keys = [0xff, 0xfe].map((byte) => Buffer.from([...Buffer.from(key), byte]));
  for (const each of keys) await client.put(each, String(each.at(-1)));
  const view = await client.view(key);
  assert.deepEqual([view.list().map(({ value }) => value), view.get(keys[0]).value], [["254", "255"], "255"]);
});

test("a view's changed key keeps only its own bytes in memory", async (key) => {
  const client = connect(), view = await client.view(key);
  for (const value of ["", "small"]) {
    const revision = await client.put(key, value);
    await until(() => view.revision >= revision);
    const { keyBytes, valueBytes } = view.get(key);
    assert.deepEqual([keyBytes.buffer, valueBytes.buffer].map((all) => Buffer.from(all).toString()), [key, value]);
  }
});

for (const compacts of [false, true]) {
  test(`a view that was cut off says so, and catches up${compacts ? " after a compaction" : ""}`, async (key) => {
    const way = await proxy(), client = connect(), [a, b, same] = ["a", "b", "same"].map((name) => key + name);
    for (const each of [a, same]) await client.put(each, "1");
    const view = await connect({ endpoints: way.endpoints }).view(key), updates = view[Symbol.asyncIterator]();
    await updates.next();
    way.fault = () => "refuse";
    way.cut();
    assert.deepEqual([(await updates.next()).value.current, view.current], [false, false]);
    await client.delete(a);
    for (const value of ["1", "2"]) await client.put(b, value);
    const revision = await client.put(`other${key}`, "");
    if (compacts) assert.equal((await api("POST", `compact?revision=${revision}`)).code, undefined);
    assert.equal(view.get(a).value, "1");
    way.fault = () => {};
    const seen = new Map();
    for (let update; !update?.value.current;) for (const each of changes(update = await updates.next())) {
      seen.set(each[1], each.slice(0, 3));
    }
    assert.deepEqual([...seen.values()], [["delete", a, "1"], ["put", b, "2"]]);
    assert.equal(way.sent.filter((request) => request.includes("list=true")).length, compacts ? 2 : 1);
  });
}

test("a view waits through an outage, and its signal limits only that wait", async (key) => {
  const way = await proxy(() => "refuse"), lines = [], stop = new AbortController(), later = new AbortController();
  const client = connect({ endpoints: way.endpoints, timeout: 300, log: (line) => lines.push(line) });
  const cancelled = assert.rejects(client.view(key, { signal: stop.signal }), CANCELLED);
  const opening = client.view(key, { signal: later.signal });
  await until(() => lines.length === 2);
  assert.match(lines[0], /retrying for the view of/);
  stop.abort();
  await cancelled;
  way.fault = () => {};
  const view = await opening;
  later.abort();
  await connect().put(key, "1");
  await until(() => view.get(key));
  await client.close();
  assert.throws(() => view.list(), CANCELLED);
});

test("a permanent error ends a view, and its reads then throw", async (key) => {
  const way = await proxy(), lines = [];
  const client = connect({ endpoints: way.endpoints, log: (line) => lines.push(line) });
  const view = await client.view(key), cluster = /Coord-Cluster: (\w+)/.exec(way.sent.join())[1];
  const page = JSON.stringify({ code: "permissionDenied", outcome: "notApplied", message: "no" });
  way.fault = () => ({ status: 403, cluster, page });
  way.cut();
  await assert.rejects(async () => {
    for await (const { events } of view) assert.deepEqual(events, []);
  }, { code: "permissionDenied" });
  assert.throws(() => view.get(key), { code: "permissionDenied" });
  await until(() => lines.some((line) => line.includes("giving up the view")));
  await assert.rejects(client.view(key), { code: "permissionDenied" });
});

test("a view lets a program exit, but a reader or a worker does not", async (name) => {
  const run = (code) => promisify(execFile)(process.execPath, ["-e", `(async () => {
    const client = new (require("coord").Client)(), stop = new AbortController(), view = await client.view("${name}");
    setTimeout(() => { stop.abort(); view.close(); console.log("waited") }, 300).unref();
    ${code}
  })()`]).then(({ stdout }) => stdout);
  await run(`await client.view("${name}"), await client.group("${name}");`);
  for (const code of ["for await (const _ of view);", `await client.join("${name}", "", { signal: stop.signal });`]) {
    assert.equal(await run(code), "waited\n");
  }
});

test("a key's shard is its CRC-32, as zlib computes it", () => {
  for (let round = 0; round < 200; round++) {
    const key = pick([some(9, () => pick(["a", "é", "客", "🔑"])).join(""), Uint8Array.from(some(9, () => random(256)))]);
    const packed = gzipSync(key), shards = 1 + random(4096);
    assert.equal(shardOf(key, shards), packed.readUInt32LE(packed.length - 8) % shards);
  }
  for (const shards of [0, -1, 1.5, undefined]) assert.throws(() => shardOf("", shards), { code: "invalidArgument" });
});

test("workers share the shards, a router follows them, and a shard moves only after its work", async (name) => {
  const client = connect(), group = await client.group(name), saves = [];
  assert.deepEqual([group.ownerOf("a"), group.workers()], [undefined, []]);
  const first = worker(client, name, "first", { shards: 4 }, async (shard) => {
    await aborted(shard.signal);
    await new Promise((resolve) => saves.push(resolve));
    assert.ok(shard.held);
    await client.put(`${name}${shard.number}`, "saved", { guard: shard });
  });
  await until(() => first.running.size === 4);
  const second = worker(client, name, "second", { shards: 4 });
  await until(() => saves.length === 2);
  assert.deepEqual([second.running.size, (await show(name)).moving], [0, 2]);
  saves.splice(0).forEach((save) => save());
  await until(() => second.running.size === 2 && group.workers().every(({ shards }) => shards.length === 2));
  for (const key of ["a", "b", "c", "d", "é"]) {
    const { value, shard, token } = group.ownerOf(key);
    assert.deepEqual([shard, token], [shardOf(key, 4), { first, second }[value].running.get(shard).token]);
  }
  const leaving = first.leave();
  await until(() => saves.length === 2);
  saves.pop()();
  await until(() => second.running.size === 3);  // without waiting for the other
  saves.pop()();
  await leaving;
  assert.equal((await client.list(name)).items.length, 4);
  for await (const workers of group) if (workers.length === 1 && workers[0].shards.join() === "0,1,2,3") break;
});

test("the routers of one group share a connection, until the last is closed", async (name) => {
  const way = await proxy(), client = connect({ endpoints: way.endpoints });
  const groups = await Promise.all([client.group(name), client.group(name)]);
  const streams = () => way.sent.filter((request) => request.includes("event-stream")).length;
  for (const each of [groups[0], groups[0], await client.group(name)]) each.close();
  worker(connect(), name, "one", { shards: 1 });
  await until(() => groups[1].ownerOf("a"));
  assert.throws(() => groups[0].ownerOf("a"), CANCELLED);
  assert.equal(streams(), 1);
  groups[1].close();
  assert.deepEqual([(await client.group(name)).ownerOf("a").value, streams()], ["one", 2]);
});

test("a worker without shards is listed until it leaves", async (name) => {
  const client = connect(), group = await client.group(name), stop = new AbortController(), { signal } = stop;
  for (const shards of [undefined, 0]) {
    await assert.rejects(client.join(name, "b", assert.fail, { shards, signal: AbortSignal.timeout(5000) }),
      { code: "invalidArgument", message: /shards/ });
  }
  const joined = [client.join(name, "a", { signal }), client.join(name, "é", undefined, { signal, id: "pod" }),
    client.join(name, "c", { signal, shards: 0 })];
  await until(() => group.workers().map(({ value }) => value).sort().join() === "a,c,é");
  assert.equal(group.ownerOf("a"), undefined);
  stop.abort();
  await Promise.all(joined);
  assert.equal((await show(name)).workers?.length ?? 0, 0);
});

test("shards wait for the next worker with their id", async (name) => {
  const client = connect(), terms = { shards: 2, id: "pod-0", returnWithin: "10m" };
  const old = worker(client, name, "old", terms), other = worker(client, name, "other", { ...terms, id: "pod-1" });
  await until(() => old.running.size === 1 && other.running.size === 1);
  await old.leave();
  assert.equal((await show(name)).waiting, 1);
  const heir = worker(client, name, "new", terms);
  await until(() => heir.running.size === 1);
});

test("a break stops one shard, whose work runs again only when the old work has ended", async (name) => {
  const client = connect(), events = [];
  let finish;
  const { running } = worker(client, name, "", { shards: 2 }, async (shard) => {
    events.push(shard.number);
    await aborted(shard.signal);
    if (!finish) await new Promise((resolve) => finish = resolve);
  });
  await until(() => running.size === 2);
  const broken = running.get(0);
  await breakShard(broken);
  await until(() => finish);
  assert.ok(broken.signal.reason instanceof LockLostError);
  assert.deepEqual([broken.held, running.get(1).held], [false, true]);
  await assert.rejects(client.put(name, "", { guard: broken }), LockLostError);
  await until(async () => (await show(name)).shards[0].token > broken.token);
  assert.equal(events.length, 2);
  finish();
  await until(() => running.get(0)?.token > broken.token);
  assert.deepEqual(events.slice(2), [0]);
});

test("while the polls hang, a refused guard or a renewal reveals a break", async (name) => {
  const way = await proxy(), client = connect({ endpoints: way.endpoints, ttl: "10m" });
  const { running } = worker(client, name, "", { shards: 3 });
  await until(() => running.size === 3);
  const shards = [0, 1, 2].map((number) => running.get(number));
  let polls = 0;
  way.fault = (request) => /^GET .v1.groups/.test(request) && ++polls && "ignore";
  way.cut();
  await until(() => polls);
  await Promise.all(shards.slice(0, 2).map(breakShard));
  await assert.rejects(client.put(name, "", { guard: shards[0] }), LockLostError);
  assert.deepEqual(shards.map(({ held }) => held), [false, true, true]);
  // A renewal's read differs from a poll's retry only by its connection.
  const renewed = new Set();
  way.fault = (request, socket) => request.includes("/renew") ? void renewed.add(socket)
    : /^GET .v1.groups/.test(request) && !renewed.has(socket) && "ignore";
  suspend(150);
  await until(() => !shards[1].held);
  assert.ok(shards[2].held);
});

for (const delay of [0, "10m"]) {
  test(`after a lost session, a worker with the delay ${delay} joins again when its work has ended`, async (name) => {
    const ends = [], { running } = worker(connect(), name, "", { shards: 2, delay }, async ({ signal }) => {
      await aborted(signal);
      if (signal.reason instanceof LockLostError) await new Promise((resolve) => ends.push(resolve));
    });
    await until(() => running.size === 2);
    const sessions = async () => (await show(name)).workers.map(({ session }) => session), [lost] = await sessions();
    suspend(26);
    assert.equal(running.get(0).held, false);
    await until(() => ends.length === 2);
    ends[0]();
    assert.deepEqual(await sessions(), [lost]);
    ends[1]();
    await until(async () => (await show(name)).workers?.some(({ session }) => session !== lost));
    assert.equal((await sessions()).includes(lost), !!delay, "closing the session would skip the delay");
  });
}

test("work that returns keeps its shard, and a temporary error runs it again", async (name) => {
  const client = connect(), runs = [], { leave } = worker(client, name, "", { shards: 1 }, (shard) => {
    if (runs.push(shard) < 3) throw new CoordError("noQuorum", "");
  });
  await until(() => runs.length >= 3);
  await client.put(name, "", { guard: runs[0] });
  assert.ok(runs[0].held);
  await leave();
  assert.equal(runs.length, 3);
});

test("without a handler, a failure ends all shards and then rejects the call", async (name) => {
  let ended = 0;
  await assert.rejects(connect().join(name, "", async ({ number, signal }) => {
    if (number === 2) throw failure;
    await aborted(signal);
    ended++;
  }, { shards: 3 }), failure);
  assert.deepEqual([ended, (await show(name)).workers?.length ?? 0], [2, 0]);
});

test("with a handler, a failing shard is marked and runs again, until the handler throws", async (name) => {
  const errors = [], long = new Error("🔥".repeat(100));
  let fatal;
  const work = ({ number, signal }) => number === 1 ? Promise.reject(long) : aborted(signal);
  const joined = connect().join(name, "", work, {
    shards: 2, onError: (error, { number }) => fatal ? Promise.reject(fatal) : errors.push([error, number]),
  });
  await until(async () => errors.length >= 2 && (await show(name)).failing);
  assert.deepEqual(errors[1], [long, 1]);
  assert.deepEqual((await show(name)).shards.map(({ reason }) => reason), [null, `Error: ${"🔥".repeat(62)}`]);
  await assert.rejects(joined, fatal = failure);
});

test("a failed save at a hand-over is logged with its shard, and the worker goes on", async (name) => {
  const lines = [], client = connect({ log: (line) => lines.push(line) });
  const saver = worker(client, name, "", { shards: 2 },
    ({ signal }) => aborted(signal).then(() => Promise.reject(failure)));
  await until(() => saver.running.size === 2);
  const heir = worker(client, name, "", { shards: 2 });
  await until(() => heir.running.size === 1);
  assert.match(lines.join(), new RegExp(`shard ${[...heir.running.keys()]} of .* after its signal: .*🔥`));
  assert.ok([...saver.running.values()][0].held);
});

test("a failed last save rejects the call, and so does closing the client", async (name) => {
  const client = connect(), saver = worker(client, name, "", { shards: 1, onError: assert.fail },
    ({ signal }) => aborted(signal).then(() => Promise.reject(failure)));
  await until(() => saver.running.size);
  await assert.rejects(saver.leave(), failure);
  const { running, joined } = worker(client, name, "", { shards: 1 });
  await until(() => running.size);
  const shard = running.get(0);
  await Promise.all([client.close(), assert.rejects(joined, CANCELLED)]);
  assert.ok(shard.signal.reason instanceof LockLostError);
});

test("wrong arguments end a join, a group or a lease at once", async (name) => {
  const client = connect(), { running } = worker(client, name, "", { shards: 1 }), work = assert.fail;
  await until(() => running.size);
  await assert.rejects(client.join(name, "", work, { shards: 2 }), { code: "lockModeMismatch" });
  for (const call of [() => client.join(name, "", { shards: 1 }), () => client.join(name, "", { shards: 1 }, work),
    () => client.join(name, "", 1, work), () => client.join(name, "", work, { shards: 1, sahrds: 1 }),
    () => client.join(name, "", work, { shards: 5000 }), () => client.join(name, "", work, { shards: 1, ttl: 5 }),
    () => client.join(name, "", work, { shards: 1, onError: "log" }), () => client.join(name, work, { shards: 1 }),
    () => client.join(name, "", work, { shards: 1, signal: {} }), () => client.view(), () => client.group("a/@b"),
    () => client.view(name, { wait: "5s" }), () => client.group(name, { timeout: "5s" }),
    () => client.group(), () => client.lease("10s", work), () => client.lease(work, { tll: "10s" })]) {
    await assert.rejects(call, { code: "invalidArgument" }, String(call));
  }
});

test("a lease keeps its keys until its work has settled, or it is lost", async (key) => {
  const client = connect(), count = async () => (await client.list(key)).items.length;
  assert.equal(await client.lease(async (lease) => {
    await client.put(`${key}a`, "", { lease });
    await client.cas(`${key}b`, undefined, "", { lease: lease.id });
    await client.increment(`${key}c`, 1, { lease });
    await client.txn({ then: [{ op: "put", key: `${key}d`, value: "", lease }] });
    return count();
  }), 4);
  assert.equal(await count(), 0);
  const { lock: lease, finish } = await holding((work) => client.lease(work, { ttl: "10m" }));
  await api("DELETE", `leases/${lease.id}`);
  suspend(150);
  await aborted(lease.signal);
  assert.equal(lease.held, false);
  await assert.rejects(finish(), { name: "LockLostError", code: "leaseNotFound" });
});
