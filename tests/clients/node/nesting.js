// Holds inside holds. The inner call gets the signal of the outer one.
const assert = require("node:assert/strict");
const { LockLostError } = require("coord");
const { aborted, api, breakIt, connect, holding, sleep, suspend, test, until } = require("./support");

const INNER = {
  lock: (client, name, work, options) => client.lock(name, work, options),
  campaign: (client, name, work, options) => client.campaign(name, "", work, options),
  runOnce: (client, name, work, options) => client.runOnce(name, work, { id: "1", ...options }),
};
const lose = (client, guard, kind) =>
  breakIt(guard, kind).then(() => assert.rejects(client.put("never", "", { guard }), LockLostError));

for (const [kind, inner] of Object.entries(INNER)) {
  test(`an outer loss is a loss for the work of ${kind}, however it ends, and its own hold is freed`, async (name) => {
    const client = connect();
    for (const end of [() => "half done", ({ signal }) => sleep(1e6, null, { signal })]) {
      const outer = await holding((work) => client.lock(name, work)), seen = [];
      await assert.rejects(inner(client, `${name}in`, async (lock) => {
        seen.push(lock.held);
        await lose(client, outer.lock);
        seen.push(lock.held, lock.signal.aborted);
        return end(lock);
      }, { signal: outer.lock.signal, wait: 0, delay: "1h" }), { name: "LockLostError", code: "staleToken" });
      assert.deepEqual(seen, [true, false, true]);
      await assert.rejects(outer.finish(), LockLostError);
    }
  });

  for (const handling of ["thrown", "caught"]) {
    test(`a leader that is lost with its ${kind}, whose loss is ${handling}, campaigns again`, async (name) => {
      const client = connect(), tokens = [];
      await client.lead(name, "", async (leadership) => {
        if (tokens.push(leadership.token) > 1) return;
        const call = inner(client, `${name}in`, async (lock) => {
          await breakIt(leadership, "elections");
          await lose(client, lock, kind === "campaign" ? "elections" : "locks");
        }, { signal: leadership.signal });
        await (handling === "thrown" ? call : call.catch(() => aborted(leadership.signal)));
      }, { ttl: handling === "thrown" ? "10m" : "10s" });
      assert.ok(tokens[0] < tokens[1]);
    });
  }
}

test("the loss of only the inner lock is a failure of the leader's work", async (name) => {
  const client = connect(), work = ({ signal }) => client.lock(name, breakIt, { signal });
  await assert.rejects(client.lead(name, "", work), LockLostError);
});

test("an outer loss ends an inner wait, and arrives through a combined signal", async (name) => {
  const client = connect(), outer = await holding((work) => client.lock(name, work));
  const signal = AbortSignal.any?.([outer.lock.signal]) ?? outer.lock.signal;
  const inner = await holding((work) => client.lock(`${name}in`, work, { signal }));
  const waiting = assert.rejects(client.lock(`${name}in`, assert.fail, { signal }), LockLostError);
  await until(async () => (await api("GET", `locks/${name}in`)).waiters.length);
  await lose(client, outer.lock);
  await waiting;
  assert.equal(inner.lock.held, false);
  for (const { finish } of [inner, outer]) await assert.rejects(finish(), LockLostError);
});

test("an outer lock that is cancelled or has ended is no loss", async (name) => {
  const client = connect(), outer = await holding((work) => client.lock(name, work));
  const inner = await holding((work) => client.lock(`${name}in`, work, { signal: outer.lock.signal }));
  await outer.finish();
  assert.deepEqual([inner.lock.held, inner.lock.signal.aborted], [true, true]);
  await inner.finish();
});

test("just after a pause, the innermost work sees the loss of another client's lock two levels up", async (name) => {
  const client = connect({ ttl: "1h" }), outer = await holding((work) => connect({ ttl: "10m" }).lock(name, work));
  const middle = await holding((work) => client.lock(`${name}2`, work, { signal: outer.lock.signal }));
  const inner = await holding((work) => client.lock(`${name}3`, work, { signal: middle.lock.signal }));
  suspend(501);
  assert.deepEqual([inner.lock.signal.aborted, inner.lock.held], [true, false]);
  for (const { finish } of [inner, middle, outer]) await assert.rejects(finish(), LockLostError);
});
