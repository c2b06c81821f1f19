// A proxy's own pages, which lack the header Coord-Cluster. Some look like a member's results or errors.
const assert = require("node:assert/strict");
const { api, connect, holding, proxy, suspend, test, until } = require("./support");

const RESULT = JSON.stringify({
  id: "1", ttl_ms: 1e6, token: 1, revision: 1, mod_revision: 1, deleted: 9, succeeded: false, results: [], items: [],
});
const error = (status, code) => ({ status, page: JSON.stringify({ code, outcome: "notApplied", message: "a page" }) });
const PAGES = [{ status: 200, page: RESULT }, { status: 200, page: "<p>maintenance" }, { status: 302, page: "moved" },
  error(404, "notFound"), error(404, "noLeaderElected"), error(404, "leaseNotFound"), error(409, "staleToken"),
  error(409, "lockBusy"), error(403, "permissionDenied"), error(401, "unauthenticated"), error(409, "wrongCluster")];

for (const page of PAGES) {
  test(`every call is repeated after the page ${page.status} ${page.page.slice(0, 26)}`, async (key) => {
    const way = await proxy(), client = connect({ endpoints: way.endpoints }), seen = new Set();
    await client.get(key);
    way.fault = (request) => {
      const kind = request.split("\r\n")[0].replace(/elapsed=\w+/, "") + /Idempotency-Key: .*/.exec(request);
      return !seen.has(kind) && seen.add(kind) && page;
    };
    const revision = await client.put(key, "1");
    assert.equal((await client.get(key)).modRevision, revision);
    assert.deepEqual([await client.cas(key, "1", "2"), await client.increment(key)], [true, 3n]);
    assert.equal((await client.list(key)).items.length, 1);
    assert.equal((await client.watch(key, { after: revision }).next()).value.events[0].value, "2");
    assert.equal(await client.lock(key, (guard) => client.delete(key, { guard }), { wait: 0 }), 1);
    assert.equal(await client.campaign(key, "ada", async () => (await client.leader(key)).value), "ada");
    assert.deepEqual(await client.runOnce(key, () => 7, { id: "1", wait: 0 }), { ran: true, value: 7 });
    assert.equal((await api("GET", `jobs/${key}`)).runs[0].outcome, "done");
  });
}

const formsOf = ({ sent }) =>
  sent.flatMap((text) => /^GET \/v1\/kv.*Accept: application\/(\S+)/s.exec(text)?.[1] ?? []);

test("a get takes the bare value, and equals a list", async (name) => {
  const way = await proxy(), client = connect({ endpoints: way.endpoints }), direct = connect();
  await direct.lease(async (lease) => {
    for (const [key, value, expiry] of [[`${name}ü/..`, "", {}], [`${name}json`, RESULT, { ttl: "10m" }],
      [Buffer.from(`${name}\xff\0`, "latin1"), Buffer.alloc(4000, "ff000d0a", "hex"), { lease }]]) {
      const first = await direct.put(key, "first");
      await direct.put(key, value, expiry);
      await direct.put(name, "later");
      for (const revision of [first, undefined]) {
        const item = await client.get(key, { revision }), [listed] = (await direct.list(key, { revision })).items;
        const inMinutes = (each) => ({ ...each, remainingMs: Math.ceil(each.remainingMs / 60_000) });
        assert.deepEqual(inMinutes(item), inMinutes(listed));
        assert.equal(item.value, revision ? "first" : String(value));
      }
    }
  });
  assert.deepEqual(new Set(formsOf(way)), new Set(["octet-stream"]));
});

test("an item with a large binary value is a plain object, and has its own key", async (name) => {
  const client = connect(), key = Buffer.from(name), value = Buffer.alloc(4000, "ff61", "hex");
  await client.put(key, value);
  const item = await client.get(key);
  key.fill(0);
  assert.deepEqual(item, { ...item, keyBytes: Buffer.from(name), value: String(value) });
  assert.equal(structuredClone(item).value, String(value));
  assert.equal(JSON.stringify(item, ["value"]), JSON.stringify({ value: String(value) }));
  assert.equal(Object.assign(item, { value: "decoded" }).value, "decoded");
});

test("a get takes JSON if a proxy changes what it needs", async (key) => {
  const direct = connect(), weak = ["ETag: ", "ETag: W/"];
  await direct.put(key, "first");
  await direct.put(key, RESULT);
  const [stored] = (await direct.list(key)).items;
  for (const change of [weak, ["ETag", "X"], [/ETag: .*/, 'ETag: "11-5f3a"'], [/ETag: .*/, 'ETag: "3735928559"'],
    [/ETag: .*/, 'ETag: "0"'], ["Coord-Version", "X"], ["Coord-Create-Revision", "X"], ["Content-Length", "X"],
    ["Content-Length", "Transfer-Encoding: identity\r\nX"],
    [/Content-Length(?<head>.*?\r\n\r\n).*/s, "Transfer-Encoding: gzip, chunked\r\nX$<head>1\r\nz\r\n0\r\n\r\n"],
    ...["Coord-Lease: 1, 1", "Coord-Remaining-Ms: soon", "Content-Encoding: gzip"]
      .map((line) => ["ETag", `${line}\r\nETag`])]) {
    const way = await proxy(), client = connect({ endpoints: way.endpoints });
    way.edit = (text, socket) => {
      if (!text.includes("octet-stream")) return text;
      if (change[0] === "Content-Length") setImmediate(() => socket.end());
      return text.replace(...change);
    };
    assert.deepEqual([await client.get(key), await client.get(key)], [stored, stored]);
    assert.deepEqual(formsOf(way).slice(1), change === weak ? ["octet-stream"] : ["json", "json"], `${change}`);
  }
});

test("a write that gets only pages has an unknown outcome", async (key) => {
  await Promise.all(PAGES.map(async (page) => {
    const way = await proxy(), client = connect({ endpoints: way.endpoints }), stop = new AbortController();
    let pages = 0;
    await client.put(key, "");
    way.fault = (request) => request.startsWith("PUT") && (++pages === 3 && stop.abort(), page);
    await assert.rejects(client.put(key, "", { signal: stop.signal }), { code: "cancelled", outcome: "unknown" });
  }));
});

test("a client that has only ever got pages has a wrong address", async (key) => {
  for (const page of PAGES) {
    const ways = [await proxy(() => page), await proxy(() => page)].map((way) => way.endpoints);
    for (const endpoints of [ways[0], ways]) {
      await assert.rejects(connect({ endpoints }).get(key), { code: "unsupported" });
    }
  }
});

test("no page ends a hold, and none renews it", async (name) => {
  const holders = await Promise.all(PAGES.map(async (page, index) => {
    const way = await proxy(), client = connect({ endpoints: way.endpoints, ttl: "10m" });
    const holder = await holding((work) => client.lock(name + index, work));
    way.fault = (request) => request.includes("/renew") && page;
    return { ...holder, renewals: () => way.sent.filter((request) => request.includes("/renew")).length };
  }));
  suspend(150);
  await until(() => holders.every(({ lock, renewals }) => !lock.held || renewals() >= 2));
  assert.ok(holders.every(({ lock }) => lock.held));
  suspend(351);
  for (const { finish } of holders) await assert.rejects(finish(), { code: "sessionExpired" });
});
