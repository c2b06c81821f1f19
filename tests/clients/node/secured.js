// TLS and logins. The variables name the CA and the user root, and the folders ca and other have certificates.
const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const fs = require("node:fs");
const http = require("node:http");
const { connect, member, proxy, test } = require("./support");

const anonymous = { env: {}, endpoints: member, caFile: "ca/ca.crt" };
const coordctl = (line, input) =>
  String(execFileSync(process.env.COORDCTL, line.split(" "), { input, stdio: "pipe" })).trim();

test("a wrong CA, name, protocol or login is named", async (key) => {
  for (const [options, code] of [[{ caFile: "other/ca.crt" }, "tls"], [{ caFile: undefined }, "tls"],
    [{ endpoints: member.replace("127.0.0.1", "localhost") }, "tls"], [{}, "unauthenticated"],
    [{ certFile: "other/app.crt", keyFile: "other/app.key" }, "tls"],
    [{ user: "app", password: "wrong" }, "unauthenticated"], [{ token: "wrong" }, "unauthenticated"]]) {
    await assert.rejects(connect({ ...anonymous, ...options }).lead(key, "", assert.fail),
      { code, outcome: "notApplied" });
  }
});

test("a package that takes over node:http gets no request", async (key) => {
  const way = await proxy(), { request, get, ClientRequest } = http, { addRequest } = http.Agent.prototype;
  const plain = new http.Agent(), swapping = (original) => function (options, ...rest) {
    return new.target ? new original({ ...options, agent: plain }) : original({ ...options, agent: plain }, ...rest);
  };
  Object.assign(http, { request: swapping(request), get: swapping(get), ClientRequest: swapping(ClientRequest) });
  http.Agent.prototype.addRequest = (...given) => addRequest.apply(plain, given);
  const failure = await connect({ endpoints: way.endpoints }).put(key, "").then(() => {}, (error) => error);
  Object.assign(http, { request, get, ClientRequest });
  http.Agent.prototype.addRequest = addRequest;
  assert.doesNotMatch(way.sent.join(), /\/v1\//);
  assert.ifError(failure);
});

test("new connections use the last good TLS files", async (key) => {
  const way = await proxy(), use = (from, kind) => fs.copyFileSync(`${from}/app.${kind}`, `used.${kind}`);
  for (const kind of ["crt", "key"]) use("other", kind);
  const client = connect({ ...anonymous, endpoints: way.endpoints, certFile: "used.crt", keyFile: "used.key" });
  for (const kind of ["crt", "key"]) use("ca", kind);
  await client.put(key, "");
  for (const damage of [() => use("other", "key"), () => fs.truncateSync("used.key"), () => fs.rmSync("used.key")]) {
    damage();
    way.cut();
    await client.put(key, "");
  }
});

test("a changed password is read from its file", async (key) => {
  fs.writeFileSync("password", "secret\r\n");
  const client = connect({ user: "app", passwordFile: "password" });
  await client.lock(key, async (guard) => {
    coordctl("user add app --ensure --password-stdin", "second");
    await assert.rejects(client.get(key), { code: "unauthenticated" });
    fs.writeFileSync("password", "second");
    await client.put(key, "", { guard });
  });
});

test("a watch waits for its new password", async (key) => {
  coordctl("user add watcher --role admin --password-stdin", "first");
  fs.writeFileSync("watcher", "first");
  const client = connect({ user: "watcher", passwordFile: "watcher" }), updates = client.watch(key, { list: true });
  await updates.next();
  coordctl("user add watcher --ensure --password-stdin", "second");
  const next = updates.next();
  await assert.rejects(client.get(key), { code: "unauthenticated" });
  const revision = await connect().put(key, "");
  fs.writeFileSync("watcher", "second");
  assert.equal((await next).value.revision, revision);
});

test("a job whose report is refused counts as lost", async (name) => {
  coordctl("user add leaver --role admin --password-stdin", "secret");
  const client = connect({ ...anonymous, user: "leaver", password: "secret" });
  await assert.rejects(client.runOnce(name, () => coordctl("user remove leaver"), { id: "1", ttl: "1m" }),
    { code: "lockNotHeld", message: /cannot record/ });
});

test("an increment keeps the lease of another user", async (key) => {
  coordctl("role add counting");
  coordctl(`role allow counting read,write ${key} --prefix`);
  coordctl("user add counter --role counting --password-stdin", "secret");
  const lease = coordctl("lease grant 1h");
  await connect().put(key, "1", { lease });
  assert.equal(await connect({ ...anonymous, user: "counter", password: "secret" }).increment(key), 2n);
  assert.equal((await connect().get(key)).lease, lease);
});

test("a client logs in after it has compared its endpoints", async (key) => {
  const ways = [await proxy(), await proxy()];
  await connect({ endpoints: ways.map((way) => way.endpoints) }).put(key, "");
  assert.ok(ways.every((way) => way.sent.length > 0));
});

test("a refused token is replaced from its file, or from coordctl's", async (key) => {
  fs.writeFileSync("token", "old");
  const clients = [{ tokenFile: "token" }, { env: { COORDCTL_TOKEN: "old", COORDCTL_TOKEN_UPDATES: "updates" } }]
    .map((options) => connect({ ...anonymous, ...options }));
  const token = coordctl("login");
  fs.writeFileSync("token", `${token}\n`);
  fs.writeFileSync("updates", `${token} old\n`);
  for (const client of clients) await client.put(key, "").then(() => client.close());
});
