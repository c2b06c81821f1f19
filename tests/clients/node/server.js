// The server of coord/testing. COORDD names the program.
const assert = require("node:assert/strict");
const { spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const net = require("node:net");
const { LockLostError } = require("coord");
const { Server } = require("coord/testing");
const { aborted, api, holding, test, until, worker } = require("./support");

const TERMS = { timeout: "20s", ttl: "30s", log() {} };
process.env.TMPDIR = fs.mkdtempSync(`${process.cwd()}/a folder `);
const isClean = () => fs.readdirSync(process.env.TMPDIR).length === 0;

function isDown(endpoint) {
  const socket = net.connect(endpoint.split(":")[1], "127.0.0.1");
  return once(socket, "connect").then(() => false, () => true).finally(() => socket.destroy());
}

test("it breaks each kind of hold, and ignores the variables of the shell", async (name) => {
  Object.assign(process.env, { COORD_TLS_CA: "none", COORDD_CONFIG: "none", COORDCTL_LOGIN: "none" });
  const server = await Server.start(), client = server.client(TERMS);
  const refusesGuard = (guard) => assert.rejects(client.put(name, "", { guard }), LockLostError);
  for (const [call, breaker] of [[(work) => client.lock("a b/..", work), () => server.breakLock("a b/..")],
    [(work) => client.campaign(name, "", work), () => server.breakElection(name)]]) {
    await assert.rejects(breaker(), { code: "lockNotFound" });
    const { lock, finish } = await holding(call);
    await breaker();
    await refusesGuard(lock);
    await assert.rejects(finish(), LockLostError);
  }
  const { running, leave } = worker(client, name, "", { shards: 2 });
  await until(() => running.size === 2);
  const [kept, broken] = [0, 1].map((number) => running.get(number));
  await server.breakShard(name, 1);
  await aborted(broken.signal);
  await client.put(name, "", { guard: kept });
  await assert.rejects(server.breakShard(name, 2), { code: "lockNotFound" });
  await leave();
  await Promise.all([server.close(), server.close()]);
  await assert.rejects(client.get(name), { code: "cancelled" });
  assert.ok(isClean() && await isDown(server.endpoint));
});

test("after its break the next holder starts at once, unless the hold has a delay", async (name) => {
  const server = await Server.start(), client = server.client({ ...TERMS, ttl: "1h" });
  for (const delay of [0, "10m"]) {
    const own = name + delay, lock = await holding((work) => client.lock(own, work, { delay }));
    const stop = new AbortController(), { signal } = stop;
    const shard = await holding((work) => client.join(own, "", work, { shards: 1, delay, signal }));
    await server.breakLock(own);
    await server.breakShard(own, 0);
    assert.equal(await client.lock(own, () => "free", { wait: 0 }).catch(({ code }) => code),
      delay ? "lockBusy" : "free");
    assert.equal((await api("GET", `groups/${own}`, server.endpoint)).shards[0].delay_ms > 0, !!delay);
    stop.abort();
    await Promise.allSettled([lock.finish(), shard.finish()]);
  }
  await server.close();
});

test("`await using` closes a watch, a view, a group, a client and the server", async (key) => {
  let endpoint;
  {
    await using server = await Server.start();
    const client = server.client(TERMS), after = await client.put(key, "1") - 1n;
    const watch = client.watch(key, { after }), view = await client.view(key), group = await client.group(key);
    endpoint = server.endpoint;
    await watch.next();
    await client.put(key, "2");
    for (const resource of [watch, view, group]) {
      await using _ = resource;  // eslint-disable-line no-unused-vars
    }
    assert.deepEqual([(await watch.next()).done, view.current, group.current], [true, false, false]);
    await assert.rejects(async () => {
      await using used = client;
      throw new Error((await used.get(key)).value);
    }, { message: "2" });
    assert.deepEqual((await api("GET", "leases", endpoint)).leases, []);
    await assert.rejects(client.get(key), { code: "cancelled" });
  }
  assert.ok(isClean() && await isDown(endpoint));
});

test("an outage keeps the data and the endpoint, also if its action fails", async (key) => {
  const server = await Server.start(), client = server.client(TERMS);
  await client.put(key, "1");
  const view = await client.view(key);
  await assert.rejects(server.outage(async () => {
    await until(() => !view.current);
    throw new Error(`down: ${await isDown(server.endpoint)}`);
  }), /down: true/);
  assert.equal((await client.get(key)).value, "1");
  await until(() => view.current);
  await server.close();
});

test("a failed start names its cause, and leaves nothing", async () => {
  await assert.rejects(Server.start("--no-such-flag"), /did not start:\n.*no-such-flag/);
  const { COORDD } = process.env;
  process.env.COORDD = `${process.env.TMPDIR}/missing`;
  await assert.rejects(Server.start().finally(() => process.env.COORDD = COORDD), /missing ENOENT.*set COORDD/);
  assert.ok(isClean());
});

test("the member and its data end with a process that forgets them or is killed", async () => {
  for (const end of ["", "process.kill(process.pid, 'SIGKILL')"]) {
    const child = spawn(process.execPath, ["-e", `require("coord/testing").Server.start().then(({ endpoint }) =>
      process.stdout.write(endpoint, () => { ${end} }))`], { stdio: ["ignore", "pipe", "inherit"] });
    const endpoint = String(Buffer.concat(await child.stdout.toArray()));
    assert.match(endpoint, /^127/);
    await until(async () => isClean() && await isDown(endpoint));
  }
});
