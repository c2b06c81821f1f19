// Without TLS, credentials go only to an address at which a member has responded in plain text.
const assert = require("node:assert/strict");
const fs = require("node:fs");
const { connect, member, proxy, suspend, test, until } = require("./support");

const { PLAIN_MEMBER, PLAIN_TOKEN, OPEN_MEMBER } = process.env;
const CREDENTIALS = /authorization|password/i, PAGE = { status: 200, page: "{}" };
fs.writeFileSync("plain.password", "secret");
fs.writeFileSync("plain.token", PLAIN_TOKEN);
const LOGINS = [{ user: "root", password: "secret" }, { user: "root", passwordFile: "plain.password" },
  { token: PLAIN_TOKEN }, { tokenFile: "plain.token" }, { env: { COORDCTL_TOKEN: PLAIN_TOKEN } }];
const through = (ways, login) => connect({ env: {}, endpoints: ways.map((way) => way.endpoints), ...login });
const relay = (target, fault) => proxy(fault, target);

test("a client that lacks the CA reveals nothing, and names the remedy", async (key) => {
  for (const login of LOGINS) {
    const ways = [await relay(member), await relay(member)];
    for (const client of [through(ways.slice(1), login), through(ways, login)]) {
      for (const call of [client.put(key, ""), client.watch(key).next(), client.lock(key, assert.fail)].map(
        (each) => each.catch((error) => error))) {
        assert.match(String(await call), /accepts only TLS.*COORDCTL_LOGIN.*COORDCTL_TLS_CA/);
      }
      await client.close();
    }
    assert.doesNotMatch(ways.flatMap((way) => way.sent).join(), CREDENTIALS);
  }
});

test("a proxy's page is no member's response", async (key) => {
  for (const login of LOGINS) {
    const way = await relay(PLAIN_MEMBER, () => PAGE);
    await assert.rejects(through([way], login).put(key, ""), { code: "unsupported", outcome: "notApplied" });
    assert.doesNotMatch(way.sent.join(), CREDENTIALS);
  }
});

test("a write that waits for a member's response is not in doubt", async (key) => {
  const way = await relay(PLAIN_MEMBER), client = through([way], LOGINS[0]), stop = new AbortController();
  await client.put(key, "");
  const rebuilt = { status: 503, page: '{"code":"noQuorum","outcome":"notApplied"}', cluster: "0" };
  let probes = 0;
  way.fault = (request) => request.startsWith("PUT") ? rebuilt : (++probes === 5 && stop.abort(), PAGE);
  await assert.rejects(client.put(key, "", { signal: stop.signal }), { code: "cancelled", outcome: "notApplied" });
  way.fault = () => {};
});

test("an address is asked once, with or without access control", async (key) => {
  for (const target of [PLAIN_MEMBER, OPEN_MEMBER]) {
    const way = await relay(target), client = through([way], LOGINS[0]);
    await client.put(key, "");
    assert.match(way.sent[0], /^GET \/livez /);
    assert.doesNotMatch(way.sent[0], CREDENTIALS);
    way.cut();
    way.sent.length = 0;
    await client.put(key, "");
    assert.doesNotMatch(way.sent.join(), /GET /);
  }
});

test("a client without credentials does not ask", async (key) => {
  const way = await relay(OPEN_MEMBER);
  await through([way]).get(key);
  assert.match(way.sent[0], /^GET \/v1\/kv/);
});

test("each kind of login works through a proxy that passes on only the API", async (key) => {
  for (const login of LOGINS) {
    const way = await relay(PLAIN_MEMBER, (request) => request.startsWith("GET /livez") && PAGE);
    await through([way], login).put(key, "");
  }
});

for (const [kind, target, fault] of [["only TLS", member], ["another cluster", OPEN_MEMBER],
  ["a page", PLAIN_MEMBER, () => PAGE], ["silence", PLAIN_MEMBER, () => "ignore"]]) {
  test(`a failover of calls, renewals and watches reveals nothing to ${kind}`, async (key) => {
    const first = await relay(PLAIN_MEMBER), second = await relay(target, () => "refuse");
    const client = through([first, second], { token: PLAIN_TOKEN, ttl: "10m" });
    await client.lock(key, async (guard) => {
      const updates = client.watch(key, { list: true });
      await updates.next();
      const next = updates.next(), before = second.sent.length;
      [first.fault, second.fault] = [() => "refuse", fault ?? (() => {})];
      first.cut();
      suspend(150);
      const write = client.put(key, "", { guard });
      await until(() => second.sent.length >= before + 6);
      first.fault = () => {};
      assert.equal(await write, (await next).value.revision);
    });
    await client.close();
    assert.doesNotMatch(second.sent.join(), CREDENTIALS);
  });
}

test("a failover reaches a member that was down at first", async (key) => {
  const first = await relay(PLAIN_MEMBER), second = await relay(PLAIN_MEMBER, () => "refuse");
  const client = through([first, second], LOGINS[0]);
  await client.get(key);
  const answered = [];
  [first.fault, second.fault] = [() => "refuse", (request) => void answered.push(request)];
  first.cut();
  await client.put(key, "");
  assert.doesNotMatch(answered[0], CREDENTIALS);
});
