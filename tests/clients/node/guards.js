// The guards that holds imply. Only the cluster or a write can reveal a break, because no renewal is due.
const assert = require("node:assert/strict");
const { AsyncResource } = require("node:async_hooks");
const http = require("node:http");
const { LockLostError, UNGUARDED } = require("coord");
const { aborted, api, breakIt, connect, holding, listen, proxy, sleep, suspend, test, until } = require("./support");

const STALE = { name: "LockLostError", code: "staleToken", outcome: "notApplied" }, UNAWARE = { ttl: "1h" };
/** Each returns once its work has run, and `drop` breaks that work's hold. */
const HOLDS = {
  lock: (client, name, work, options) => client.lock(name, (held) => work(held, () => breakIt(held)), options),
  campaign: (client, name, work, options) =>
    client.campaign(name, "", (held) => work(held, () => breakIt(held, "elections")), options),
  runOnce: (client, name, work, options) =>
    client.runOnce(name, (held) => work(held, () => breakIt(held)), { id: "1", ...options }),
  lead: (client, name, work, options, stop = new AbortController()) => client.lead(name, "",
    (held) => work(held, () => breakIt(held, "elections")).finally(() => stop.abort()),
    { ...options, signal: stop.signal }),
  join: (client, name, work, options, stop = new AbortController()) => client.join(name, "",
    (held) => work(held, () => breakIt(held, "groups")).finally(() => stop.abort()),
    { ...options, shards: 1, signal: stop.signal }),
};

/** A loss replaces whatever the work has thrown, so this passes on a failed assertion. */
async function losing(call, work) {
  let ran;
  await call((...given) => ran = work(...given)).catch((error) => assert.ok(error instanceof LockLostError, error));
  assert.ok(ran);
  await ran;
}

/** Returns a function that calls its argument in the context of this caller, as a pool started here would. */
const poolHere = () => AsyncResource.bind((task) => task());

for (const [kind, hold] of Object.entries(HOLDS)) {
  test(`${kind} guards a plain write, unless it opts out`, async (name) => {
    const client = connect(UNAWARE);
    await losing((work) => hold(client, name, work), async (_, drop) => {
      await client.put(name, "held");
      await drop();
      await assert.rejects(client.put(name, "late"), STALE);
    });
    assert.equal((await client.get(name)).value, "held");
    await losing((work) => hold(client, `${name}2`, work, { guard: UNGUARDED }), async (guard, drop) => {
      await drop();
      await client.put(name, "free");
      await assert.rejects(client.put(name, "late", { guard }), STALE);
    });
  });

  test(`the release of ${kind} waits for the writes that its work has not awaited`, async (name) => {
    const client = connect(UNAWARE);
    let writes;
    await hold(client, name, async () => void (writes = Array.from({ length: 300 }, () => client.increment(name))));
    assert.equal((await client.get(name)).value, "300");
    await Promise.all(writes);
  });
}

test("the cluster refuses each kind of write, which can opt out, and reads pass", async (name) => {
  const client = connect(UNAWARE), other = connect(), then = [{ op: "put", key: name, value: "1" }];
  for (const [method, ...given] of [["put", name, "1"], ["cas", name, "1", "2"], ["increment", name, 1],
    ["txn", { then }], ["txn", { else: then }], ["delete", name]]) {
    await losing((work) => client.lock(name, work), async (lock) => {
      await breakIt(lock);
      await assert.rejects(client[method](...given), STALE);
      await client[method](...given, { guard: UNGUARDED });
      await other[method](...given);
      await client.txn({ then: [{ op: "get", key: name }] });
    });
  }
});

test("shared locks, permits, leases and holds that opt out imply no guard, and displace none", async (name) => {
  const client = connect(UNAWARE);
  const inners = [{ mode: "shared" }, { permits: 2 }, { guard: UNGUARDED }].map((terms) => (work) =>
    client.lock(`${name}in`, work, terms));
  for (const inner of [...inners, (work) => client.lease(work)]) {
    await losing((work) => client.lock(name, work), (outer) => losing(inner, async (held) => {
      if (held.token) await breakIt(held);
      await client.put(name, "");
      await breakIt(outer);
      await assert.rejects(client.put(name, ""), STALE);
    }));
  }
});

test("the innermost hold guards unless a guard is given, and then the outer one again", async (name) => {
  const client = connect(UNAWARE);
  await losing((work) => client.lock(name, work), async (outer) => {
    let pool;
    await losing((work) => client.lock(`${name}in`, work), async (inner) => {
      pool = poolHere();
      await breakIt(inner);
      await assert.rejects(client.put(name, ""), STALE);
      await client.put(name, "", { guard: outer });
    });
    await pool(() => client.put(name, ""));
    await breakIt(outer);
    await assert.rejects(pool(() => client.put(name, "")), STALE);
  });
});

test("a known loss of the hold whose signal the inner one has fails the write unsent", async (name) => {
  const way = await proxy(), client = connect({ endpoints: way.endpoints, ...UNAWARE });
  const outer = await holding((work) => client.lock(name, work));
  await losing((work) => client.lock(`${name}in`, work, { signal: outer.lock.signal }), async () => {
    await breakIt(outer.lock);
    await assert.rejects(client.put(name, "", { guard: outer.lock }), STALE);
    way.sent.length = 0;
    await assert.rejects(client.put(name, ""), STALE);
    assert.deepEqual(way.sent, []);
  });
  await assert.rejects(outer.finish(), LockLostError);
});

test("a pool that a work has started fails during its loss, and not after its end", async (name) => {
  const client = connect(UNAWARE);
  let pool;
  await client.lock(name, () => pool = poolHere());
  await pool(() => client.put(name, ""));
  const { lock, finish } = await holding((work) => client.lock(name, (held) => (pool = poolHere(), work(held))));
  await breakIt(lock);
  await assert.rejects(pool(() => client.put(name, "")), STALE);
  await assert.rejects(finish(), LockLostError);
  await pool(() => client.put(name, ""));
});

test("a timer that writes across the release neither fails nor blocks it", async (name) => {
  const client = connect(), writes = [];
  let timer;
  await client.lock(name, async () => {
    timer = setInterval(() => writes.push(client.increment(name)), 2);
    await until(() => writes.length > 20);
  });
  const released = writes.length;
  await until(() => writes.length > released + 20).finally(() => clearInterval(timer));
  await Promise.all(writes);
});

test("a lock in a request of a leader's server is not nested in the leadership", async (name) => {
  const client = connect(UNAWARE);
  let address;
  const { lock: leadership, finish } = await holding((work) => client.campaign(name, "", async (held) => {
    const pool = poolHere(), serve = () => client.lock(name, () => client.put(name, "served"));
    address = await listen(http.createServer((_, response) =>
      pool(serve).then(() => response.end("true"), () => response.end("false"))));
    return work(held);
  }));
  await breakIt(leadership, "elections");
  await assert.rejects(client.put(name, "", { guard: leadership }), STALE);
  assert.equal(await api("GET", "", address), true);
  await assert.rejects(finish(), LockLostError);
});

test("a listener of the signal writes with its own work's guard, even if other work reveals the loss", async (name) => {
  const client = connect(UNAWARE);
  let refusal;
  const { lock, finish } = await holding((work) => client.lock(name, (held) => {
    held.signal.addEventListener("abort", () => refusal = assert.rejects(client.put(name, "late"), STALE));
    return work(held);
  }));
  await breakIt(lock);
  await client.lock(`${name}other`, () => assert.rejects(client.put(name, "", { guard: lock }), STALE));
  await refusal;
  assert.equal(await client.get(name), undefined);
  await assert.rejects(finish(), LockLostError);
});

test("the error handler of a shard can report after a break", async (name) => {
  const client = connect(UNAWARE), stop = new AbortController();
  await client.join(name, "", () => Promise.reject(new Error("poison")), {
    shards: 1, signal: stop.signal, async onError({ message }, shard) {
      await breakIt(shard, "groups");
      await aborted(shard.signal);
      await client.put(name, message).finally(() => stop.abort());
    },
  });
  assert.equal((await client.get(name)).value, "poison");
});

for (const moment of ["before", "after"]) {
  test(`nothing waits for a stuck write at a loss ${moment} the end of the work`, async (name) => {
    const way = await proxy((request) => request.startsWith("PUT") && "ignore"), stop = new AbortController();
    const client = connect({ endpoints: way.endpoints, ttl: "10m", timeout: "1h" });
    let stuck;
    const { finish } = await holding((work) => client.lock(name, (lock) => {
      stuck = assert.rejects(client.put(name, "", { signal: stop.signal }), { code: "cancelled" });
      return work(lock);
    }));
    await until(() => way.sent.some((request) => request.startsWith("PUT")));
    if (moment === "before") suspend(501);
    const ended = assert.rejects(finish(), LockLostError);
    if (moment === "after") {
      await sleep(100);
      assert.equal((await api("GET", `locks/${name}`)).holders.length, 1);
      suspend(501);
    }
    await ended;
    stop.abort();
    await stuck;
  });
}
