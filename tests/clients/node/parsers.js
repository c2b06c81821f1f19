// Settings and encodings, mostly by seeded properties.
const assert = require("node:assert/strict");
const fs = require("node:fs");
const { Readable } = require("node:stream");
const { Client } = require("coord");
const { milliseconds, parseEndpoints, readSecret, readSettings } = require("./node_modules/coord/dist/settings");
const { messages } = require("./node_modules/coord/dist/watch");
const { decodeJson } = require("./node_modules/coord/dist/wire");
const { pick, random, some, test } = require("./support");

const INVALID = { code: "invalidArgument", outcome: "notApplied" };
const tricky = () =>
  some(8, () => pick(['"', "\\", ",", "}", "\n", "é", "data:", ',"a":12345678901234567890'])).join("");

function property(title, check) {
  test(title, async () => {
    for (let round = 0; round < 200; round++) await check();
  });
}

property("endpoints survive any separators and repetitions", () => {
  const wanted = ["a.b.", "10.0.0.1", "::1", "DB_1"].slice(random(4)).map((host) => [host, pick([4701, 1, 65535])]);
  const texts = [...wanted, pick(wanted)].map(([host, port]) => (host.includes(":") ? `[${host}]` : host) +
    (port === 4701 && random(2) ? "" : `:${port}`) + pick([",", " , ", ";", "\r\n", "\t"]));
  assert.deepEqual(parseEndpoints(pick(["", "\ufeff"]) + texts.join("")).map(({ host, port }) => [host, port]), wanted);
});

property("a duration is the sum of its parts", () => {
  const units = Object.entries({ ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5 });
  const parts = [0, ...some(3, () => 0)].map(() => [random(400) / 4, ...pick(units)]);
  assert.equal(milliseconds("x", parts.map(([count, unit]) => count + unit).join("") + pick(["", "\r"])),
    Math.round(parts.reduce((sum, [count, , ms]) => sum + count * ms, 0)));
});

property("a password keeps its spaces and quotes, in any encoding and with any line ends", () => {
  const part = () => some(4, () => pick([" ", '"', "'", "à", "🔑", "#"])).join(""), password = `${part()}x${part()}`;
  const text = pick(["", "\r\n"]) + password + pick(["", "\n", "\r\n", "\r", "\n \n"]);
  const wide = () => Buffer.from(`\ufeff${text}`, "utf16le");
  fs.writeFileSync("secret", pick([text, `\ufeff${text}`, wide(), wide().swap16()]));
  assert.equal(String(readSecret("secret")), password);
});

property("integers lose no digit, and strings that look like them do not change", () => {
  const number = (1n << BigInt(random(64))) + BigInt(random(1000)), text = tricky();
  const { a, b, c } = decodeJson(`{"a":${number},"b":${JSON.stringify(text)},"c":[{"d":${number}}]}`);
  assert.deepEqual([BigInt(a), b, BigInt(c[0].d)], [number, text, number]);
});

property("events survive any chunks, and one that is cut short is dropped", async () => {
  const sent = some(5, () => ({ type: tricky() })), received = [], end = pick(["\n", "\r\n"]);
  const text = `${sent.map((each) => `id: 1${end}data: ${JSON.stringify(each)}${end}${end}`).join("")}data: {}`;
  const chunks = Readable.from(text.match(new RegExp(`.{1,${1 + random(60)}}`, "gs")));
  await assert.rejects(async () => {
    for await (const message of messages(chunks, [])) received.push(message);
  }, { code: "connectionLost" });
  assert.deepEqual(received, sent);
});

test("wrong settings are refused at once", () => {
  fs.writeFileSync("two", "a\nb\n");
  const wrong = {
    ENDPOINTS: ["http://a", "a:0", "a:65536", "::1", '"a"', ","], TIMEOUT: ["5", "-1s", "1x", "1..s"], TLS: ["maybe"],
    TLS_CERT: ["alone"], USER: ["alone"], PASSWORD: ["alone"], TOKEN: ["a\nb"],
  };
  for (const [name, values] of Object.entries(wrong)) {
    for (const value of values) assert.throws(() => new Client({ env: { [`COORDCTL_${name}`]: value } }), INVALID);
  }
  for (const passwordFile of ["two", "none"]) assert.throws(() => new Client({ user: "a", passwordFile }), INVALID);
  assert.throws(() => new Client({ ttl: 999 }), INVALID);
  for (const caFile of ["two", "none"]) assert.throws(() => new Client({ caFile }), { code: "tls" });
});

test("options come before variables, and a password before a token", () => {
  const env = {
    COORDCTL_USER: "ada\r", COORDCTL_PASSWORD: "\ufeff p \r\n", COORDCTL_TOKEN: "t\n", COORDCTL_TLS: "Yes\r",
  };
  for (const [options, ...wanted] of [[{}, "ada", " p "], [{ token: "own" }, "", "own"],
    [{ user: "bo", password: "q" }, "bo", "q"], [{ env: { ...env, COORDCTL_PASSWORD: "" } }, "", "t"]]) {
    const { credentials, tls } = readSettings({ env, ...options });
    assert.deepEqual([credentials.user, String(credentials.secret), !!tls], [...wanted, true]);
  }
});
