// A get asks for the bare value. ../rules/pages.py has the proxies that change it.
const assert = require("node:assert/strict");
const { connect, proxy, test } = require("./support");

const formsOf = ({ sent }) =>
  sent.flatMap((text) => /^GET \/v1\/kv.*Accept: application\/(\S+)/s.exec(text)?.[1] ?? []);

test("a get takes the bare value, and equals a list", async (name) => {
  const way = await proxy(), client = connect({ endpoints: way.endpoints }), direct = connect();
  await direct.lease(async (lease) => {
    for (const [key, value, expiry] of [[`${name}ü/..`, "", {}], [`${name}json`, '{"revision":1}', { ttl: "10m" }],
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
