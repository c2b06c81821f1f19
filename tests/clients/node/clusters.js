// Endpoints of two clusters, and a restore. The clock runs faster during outages.
// The argument real-time adds the tests that need the real clock.
const assert = require("node:assert/strict");
const dns = require("node:dns");
const { api, connect, holding, member, proxy, sleep, test, until } = require("./support");

const FOREIGN = process.env.FOREIGN_MEMBER, REAL_TIME = process.argv[2] === "real-time";
const WRONG = { code: "wrongCluster", outcome: "notApplied" };
const addresses = (ways) => ways.map((way) => way.endpoints);
const several = (make) => Promise.all(Array.from({ length: 8 }, make));
const realNow = performance.now.bind(performance);
let skippedMs = 0;
performance.now = () => realNow() + skippedMs;
const hosts = new Map();
dns.promises.lookup = async (host) => hosts.get(host);

/** Lets time pass until the condition holds. */
async function hurryUntil(condition, stepMs = 500) {
  for (const began = performance.now(); !condition(performance.now() - began); await sleep(50)) {
    skippedMs += stepMs;
  }
}

/** A member that stalls would count as silent, so without real-time its proxy names the cluster for it. */
async function prompt(target, ...at) {
  const { cluster } = await api("GET", "members", target), greeting = { status: 200, page: "{}", cluster };
  return proxy((request) => !REAL_TIME && request.startsWith("GET /v1/members") && greeting, target, ...at);
}

/** Returns an endpoint whose IP addresses have these proxies. Each is made by a function of its host and port. */
async function nameOf(...makers) {
  const ways = [], found = makers.map((_, index) => ({ address: `127.0.0.${index + 1}`, family: 4 }));
  const port = () => Number(ways[0]?.endpoints.split(":")[1] ?? 0);
  for (const make of makers) ways.push(await make(found[ways.length].address, port()));
  hosts.set(`${port()}.test`, found);
  return { name: `${port()}.test:${port()}`, ways, found };
}
const to = (target) => (...at) => prompt(target, ...at), failing = (how) => (...at) => proxy(() => how, member, ...at);

function redirect(way, fault, target = way.target) {
  Object.assign(way, { fault: () => fault, target }).cut();
  return way;
}

test("endpoints without a majority are refused before anything is asked of them", async (name) => {
  const ways = [await prompt(member), await prompt(FOREIGN)];
  for (const down of [[], [await proxy(() => "refuse")], [await proxy(() => "ignore")]]) {
    const client = connect({ endpoints: addresses([...ways, ...down]) });
    await Promise.all([client.lock(name, assert.fail), client.lead(name, "", assert.fail), client.put(name, ""),
      client.runOnce(name, assert.fail, { id: "1" }), client.watch(name).next(),
    ].map((call) => assert.rejects(call, { ...WRONG, message: /different clusters/ })));
  }
  assert.ok(ways.flatMap((way) => way.sent).every((request) => request.startsWith("GET /v1/members")));
});

test("every client takes the cluster of the majority, although another responds first", async (key) => {
  const ways = [await prompt(member), await prompt(member)];
  for (const way of ways) way.delay = 50;
  await several(() => connect({ endpoints: [...addresses(ways), FOREIGN] }).increment(key));
  assert.equal((await api("GET", `kv/${key}`)), 8);
});

test("a member that is dead, silent or has not joined yet does not count", async (key) => {
  const joining = await proxy(() => ({ status: 200, page: "{}", cluster: "0" }));
  for (const other of addresses([joining, await proxy(() => "refuse"), await proxy(() => "ignore")])) {
    await several(() => connect({ endpoints: [other, member] }).increment(key));
  }
  assert.equal((await connect().get(key)).value, "24");
});

test("one name with the addresses of two clusters is refused, also if they return after an outage", async (key) => {
  const { name, ways } = await nameOf(to(member), to(FOREIGN)), faults = ways.map((way) => way.fault);
  ways[1].delay = 200;
  for (const endpoints of [name, [name, member]]) {
    await several(() => assert.rejects(connect({ endpoints }).lock(key, assert.fail), WRONG));
  }
  for (const way of ways) redirect(way, "refuse").sent.length = 0;
  const refusal = assert.rejects(connect({ endpoints: name }).lock(key, assert.fail), WRONG);
  await until(() => ways.every((way) => way.sent.length > 1));
  for (const way of ways) way.fault = faults.shift();
  await refusal;
});

test("a name counts once for the majority", async (key) => {
  const { name } = await nameOf(to(FOREIGN), to(FOREIGN), to(FOREIGN));
  const ways = [await prompt(member), await prompt(member)];
  for (const way of ways) way.delay = 50;
  await several(() => connect({ endpoints: [name, ...addresses(ways)] }).increment(key));
  assert.equal((await api("GET", `kv/${key}`)), 8);
});

test("a name's address that is dead, silent or has not joined yet does not count", async (key) => {
  const unjoined = { status: 503, page: "{}", cluster: "0" };
  const { name, found } = await nameOf(to(member), failing("ignore"), failing(unjoined));
  found.push({ address: "::1", family: 6 });
  await several(() => connect({ endpoints: name }).increment(key));
  assert.equal((await api("GET", `kv/${key}`)), 8);
});

test("a name with one address is not compared", async (key) => {
  const { name, ways } = await nameOf(to(member));
  await connect({ endpoints: name }).get(key);
  assert.equal(ways[0].sent.length, 1);
});

test("endpoints are compared when they return after an outage", async (name) => {
  const ways = [await prompt(member), await prompt(FOREIGN)], faults = ways.map((way) => way.fault);
  for (const way of ways) redirect(way, "refuse");
  const refusal = assert.rejects(connect({ endpoints: addresses(ways) }).lock(name, assert.fail), WRONG);
  await until(() => ways.every((way) => way.sent.length > 1));
  for (const way of ways) way.fault = faults.shift();
  await refusal;
});

test("endpoints are compared even if all are slower than the wait for a silent one", async (name) => {
  const ways = [await prompt(member), await prompt(FOREIGN)];
  for (const way of ways) way.delay = 1500;
  await assert.rejects(connect({ endpoints: addresses(ways) }).lock(name, assert.fail), WRONG);
});

test("a blocked event loop does not cut the comparison short", async (name) => {
  const ways = [await prompt(member), Object.assign(await prompt(FOREIGN), { delay: 300 })];
  const refusal = assert.rejects(connect({ endpoints: addresses(ways) }).lock(name, assert.fail), WRONG);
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
  for (const way of ways) redirect(way);
  assert.equal(await client.get(key), undefined);
});

if (REAL_TIME) {
  test("a silent address costs a second unless the others are a majority, and a dead one nothing", async (key) => {
    const [silent, dead, live] = addresses([await proxy(() => "ignore"), await proxy(() => "refuse"), await proxy()]);
    for (const [others, seconds] of [[[silent], 1], [[silent, live], 0], [[dead], 0]]) {
      const began = performance.now();
      await several(() => connect({ endpoints: [member, ...others] }).get(key));
      assert.equal(Math.round((performance.now() - began) / 1000), seconds);
    }
  });

  test("a name's silent address costs nothing if most of them respond, and neither does a dead one", async (key) => {
    const mute = (...at) => proxy((request) => request.startsWith("GET /v1/members") && "ignore", member, ...at);
    const headless = await nameOf(to(member), to(member), mute), local = await nameOf(to(member));
    local.found.push({ address: "::1", family: 6 });
    const began = performance.now();
    for (const { name } of [headless, local]) await several(() => connect({ endpoints: name }).get(key));
    assert.ok(performance.now() < began + 1000);
  });

  test("callers with a short timeout reach a slow member beside a silent one", async (key) => {
    const ways = [Object.assign(await proxy(), { delay: 300 }), await proxy(() => "ignore")];
    await several(() => {
      const client = connect({ endpoints: addresses(ways), timeout: 500 }), get = () => client.get(key);
      return get().catch(get).catch(get);
    });
  });
}

for (const fault of REAL_TIME ? ["ignore"] : ["refuse", "ignore"]) {
  test(`after a restore every loop and wait ends, although one endpoint goes on to ${fault}`, async (name) => {
    const ways = [await proxy(), await proxy(), await proxy()], ends = [];
    const fresh = () => connect({ endpoints: addresses(ways), timeout: REAL_TIME ? "5s" : "1h" });
    await holding((work) => connect({ ttl: "1h" }).lock(name, work));
    await holding((work) => connect({ ttl: "1h" }).campaign(name, "", work));
    await holding((work) => connect({ ttl: "1h" }).runOnce(`${name}j`, work, { id: "1" }));
    const reporter = await holding((work) => fresh().runOnce(`${name}r`, work, { id: "1" }));
    const streams = [fresh().watch(name, { list: true }), fresh().observe(name)];
    for (const stream of streams) await stream.next();
    const calls = [fresh().lock(name, assert.fail), fresh().lead(name, "", assert.fail),
      fresh().runOnce(`${name}j`, assert.fail, { id: "1" }), ...streams.map((stream) => stream.next())];
    for (const path of [`locks/${name}`, `elections/${name}`, `locks/${name}j`]) {
      await until(async () => (await api("GET", path)).waiters.length);
    }
    const began = performance.now();
    ways.forEach((way, index) => redirect(way, index === 0 && fault, FOREIGN));
    calls.push(reporter.finish());
    for (const call of calls) call.catch(({ code }) => ends.push([code, performance.now() - began]));
    const [limitMs, stepMs] = REAL_TIME ? [38_000, 0] : [400_000, 500];
    await hurryUntil((ms) => ends.length === calls.length || ms > limitMs, stepMs);
    assert.deepEqual(ends.map(([code, ms]) => ms >= 30_000 && code), calls.map(() => "wrongCluster"));
  });
}

test("one foreign address ends no loop during short outages, or while a member lacks the quorum", async (name) => {
  const own = await proxy(), other = await proxy(), stop = new AbortController();
  const { cluster } = await api("GET", "members"), page = '{"code":"noQuorum","outcome":"notApplied","message":""}';
  const client = connect({ endpoints: addresses([own, other]), timeout: "1h" });
  await client.get(name);
  await holding((work) => connect({ ttl: "1h" }).campaign(name, "", work));
  redirect(other, undefined, FOREIGN);
  const leading = client.lead(name, "", assert.fail, { signal: stop.signal });
  for (const [outageMs, fault] of [[20_000, "refuse"], [20_000, "refuse"], [50_000, { status: 503, page, cluster }]]) {
    redirect(own, fault);
    await hurryUntil((ms) => ms > outageMs);
    redirect(own);
    await client.get(name);
  }
  stop.abort();
  await leading;
});

test("a client that was idle since an outage tries all its addresses again", async (key) => {
  const own = await proxy(), other = await proxy(), stop = new AbortController();
  const clients = await several(() => connect({ endpoints: addresses([own, other]) }));
  for (const client of clients) await client.get(key);
  redirect(own, "refuse");
  redirect(other, undefined, FOREIGN);
  other.sent.length = 0;
  const calls = Promise.allSettled(clients.map((client) => client.get(key, { signal: stop.signal })));
  await until(() => other.sent.length > 30);
  stop.abort();
  await calls;
  skippedMs += 3.6e6;
  redirect(own);
  for (const client of clients) await client.get(key);
});
