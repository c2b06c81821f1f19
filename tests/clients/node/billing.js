// A service on a cluster from coordctl init. It has only COORDCTL_LOGIN, with a file from coordctl user add.
const assert = require("node:assert/strict");
const { connect, test } = require("./support");

test("revisions and tokens that start from the clock keep every digit", async () => {
  const client = connect(), key = "billing/large";
  const [token, revision] = await client.lock(key, async (lock) => [lock.token, await client.put(key, "1")]);
  assert.ok(token > 2n ** 40n && revision > token);
  const item = await client.get(key);
  assert.equal(item.modRevision, revision);
  assert.ok(await client.cas(key, item, "2"));
  assert.equal((await client.get(key, { revision })).value, "1");
  for await (const { events } of client.watch(key, { after: revision })) return assert.equal(events[0].value, "2");
});
