// Responses of every size. This process has a heap of 256 MiB, and its member allows the largest values.
const assert = require("node:assert/strict");
const { execFile } = require("node:child_process");
const net = require("node:net");
const { Readable, pipeline } = require("node:stream");
const { promisify } = require("node:util");
const { Message } = require("./node_modules/coord/dist/message");
const { connect, listen, pick, random, some, test } = require("./support");

const MIB = 2 ** 20, OK = "HTTP/1.1 200 OK\r\n", OWN = `${OK}Coord-Cluster: 7\r\n`;
const TOO_LARGE = { code: "requestTooLarge" };

/** Responds with the start, then with so many MiB of the unit, and then with the end. `sent` is of one response. */
async function flood(start, unit, mebibytes = Infinity, end = "") {
  const block = Buffer.from(unit.repeat(MIB / unit.length)), self = { sent: 0 };
  function* parts() {
    yield start;
    for (let count = 0; count < mebibytes; self.sent = Math.max(self.sent, ++count)) yield block;
    yield end;
  }
  const endpoints = await listen(net.createServer((socket) =>
    socket.once("data", () => pipeline(Readable.from(parts(), { highWaterMark: 1 }), socket, () => {}))));
  return Object.assign(self, { endpoints, client: connect({ endpoints }) });
}

test("only the start of a stranger's body is read", async (key) => {
  const stranger = await flood(`${OK}\r\n`, "text"), client = connect({ endpoints: stranger.endpoints, timeout: "3s" });
  await assert.rejects(client.get(key), { code: "unreachable", message: /200 "texttext/ });
  await assert.rejects(client.watch(key).next(), { code: "unreachable" });
  assert.ok(stranger.sent < 15, "more than the sockets' buffers hold");
});

test("endless headers fail the attempt", async (key) => {
  const stop = new AbortController(), headers = Array.from({ length: 20_000 }, (_, index) => `h${index}: v\r\n`);
  const endpoints = await listen(net.createServer((socket) => socket.on("error", () => {})
    .once("data", () => socket.end(`${OWN}${headers.join("")}\r\n{"mod_revision":1}`))
    .once("close", () => setTimeout(() => stop.abort(), 200))));
  await assert.rejects(connect({ endpoints }).get(key, { signal: stop.signal }), { code: "cancelled" });
});

test("an endless body or line is refused, also with a member's header", async (key) => {
  await assert.rejects((await flood(`${OWN}\r\n`, "text")).client.get(key), TOO_LARGE);
  for (const start of ["data: ", ": "]) {
    await assert.rejects((await flood(`${OWN}\r\n${start}`, "text")).client.watch(key).next(), TOO_LARGE);
  }
});

test("with a large heap, a watch takes the previous values of a delete of over 256 MiB", async () => {
  const start = 'data: {"type":"change","revision":2,"events":[{"key":"k","mod_revision":2,"previous":{"value":"';
  const { endpoints } = await flood(`${OWN}\r\n${start}`, "text", 260, '","mod_revision":1}}]}\n');
  const { stdout } = await promisify(execFile)(process.execPath, ["--max-old-space-size=2048", "-e", `(async () => {
    const updates = new (require("coord").Client)({ endpoints: "${endpoints}" }).watch("k", { previous: true });
    console.log((await updates.next()).value.events[0].previous.value.length);
    await updates.return();
  })()`]);
  assert.equal(Number(stdout), 260 * MIB);
});

test("a short text of very many values is refused unparsed", async (key) => {
  for (const unit of ["{},", "[", '"\\\\",']) {
    await assert.rejects((await flood(`${OWN}\r\n[`, unit, 30, "0]")).client.get(key), TOO_LARGE);
  }
  await assert.rejects((await flood(`${OWN}\r\ndata: [`, "{},", 30, "0]\n")).client.watch(key).next(), TOO_LARGE);
});

test("a message is the sum of its parts, and changes none", () => {
  for (let round = 0; round < 200; round++) {
    const value = some(40, () => pick(["é", "🔑", '"', "{"])).join(""), text = JSON.stringify(value);
    const bytes = Buffer.from(text), message = new Message();
    for (let at = 0; at < bytes.length;) message.add(bytes.subarray(at, at += random(9)));
    assert.deepEqual([message.json(), String(bytes)], [value, text]);
  }
});

test("a member's largest values arrive, also if they look like JSON or need escapes", async (key) => {
  const client = connect();
  for (const unit of ["\x01", '{",[']) {
    const value = unit.repeat((8 * MIB - 16_384) / unit.length), after = await client.put(key, value) - 1n;
    assert.ok((await client.get(key)).value === value);
    for await (const { events } of client.watch(key, { after })) {
      assert.ok(events[0].value === value);
      break;
    }
  }
});

test("a member's fullest pages and revisions arrive", async () => {
  const client = connect();
  let after;
  for (let batch = 0; batch < 20; batch++) {
    const put = (_, index) => ({ op: "put", key: `~${batch.toString(36)}${index.toString(36)}`, value: "" });
    after = (await client.txn({ then: Array.from({ length: 4000 }, put) })).revision;
  }
  assert.equal((await client.list("~")).items.length, 80_000);
  assert.equal((await client.watch({ prefix: "~" }, { list: true }).next()).value.events.length, 80_000);
  await client.txn({ then: [{ op: "delete", from: "~0", end: "~2" }] });
  assert.equal((await client.watch({ prefix: "~" }, { after, previous: true }).next()).value.events.length, 8000);
});

test("a transaction's most keys arrive, with all the fields that they can have", async () => {
  const client = connect(), value = Buffer.from([0xff]), prefix = Buffer.from([0x7d, 0xff]);
  const put = (_, index) => ({ op: "put", key: Buffer.from([...prefix, index >> 8, index]), value, ttl: "1h" });
  await client.txn({ then: Array.from({ length: 1000 }, put) });
  const { results } = await client.txn({ then: Array(100).fill({ op: "get", prefix }) });
  assert.equal(results.flatMap(({ items }) => items).length, 100_000);
});
