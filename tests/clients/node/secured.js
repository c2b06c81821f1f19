// TLS and logins. The variables name the CA and the user root, and the folder ca has certificates.
const assert = require("node:assert/strict");
const { execFileSync } = require("node:child_process");
const http = require("node:http");
const { connect, member, proxy, test } = require("./support");

const anonymous = { env: {}, endpoints: member, caFile: "ca/ca.crt" };
const coordctl = (line, input) =>
  String(execFileSync(process.env.COORDCTL, line.split(" "), { input, stdio: "pipe" })).trim();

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
