// The driver for Node.js. ../../README.md has its protocol.
const dns = require("node:dns");
const fs = require("node:fs");
const net = require("node:net");
const readline = require("node:readline");
const { inspect } = require("node:util");
const { Client } = require("coord");

const OPTIONS = {
  tls_ca: "caFile", tls_cert: "certFile", tls_key: "keyFile", password_file: "passwordFile", token_file: "tokenFile",
};
const clients = new Map(), finishes = new Map();
const report = (number, event, text = "") => console.log(`${number} ${event} ${text}`.replace(/\s+/g, " "));

dns.promises.lookup = async (host) => {
  const lines = fs.readFileSync("hosts", "utf8").split("\n").filter((line) => line.endsWith(` ${host}`));
  const ips = net.isIP(host) ? [host] : lines.map((line) => line.split(" ")[0]);
  if (ips.length === 0) throw new Error(`getaddrinfo ENOTFOUND ${host}`);
  return ips.map((address) => ({ address, family: net.isIP(address) }));
};

function create(name, settings) {
  const options = { env: {}, log: console.error };
  for (const [key, value] of settings.map((each) => each.split(/=(.*)/s))) {
    if (key < "a") options.env[`COORDCTL_${key}`] = value;
    else options[OPTIONS[key] ?? key] = { tls: value === "true", stay: true, ttl: `${value}s` }[key] ?? value;
  }
  clients.set(name, new Client(options));
}

function perform(number, verb, client, [name, value, next]) {
  const finish = finishes.set(number, Promise.withResolvers()).get(number);
  const work = (hold) => new Promise((resolve) => {
    report(number, "granted", hold.token);
    hold.signal.addEventListener("abort", () => resolve(report(number, "lost")));
    finish.promise.then(resolve);
  });
  const follow = async (feed, describe = () => [""]) => {
    report(number, "started");
    for await (const update of feed) describe(update).forEach((text) => report(number, "saw", text));
  };
  return {
    get: async () => (await client.get(name))?.value,
    describe: () => client.get(name).then((it) => `${it.createRevision} ${it.modRevision} ${it.version} ${it.value}`),
    put: () => client.put(name, value),
    cas: async () => Number(await client.cas(name, value, next)),
    increment: () => client.increment(name),
    count: async () => (await client.list(name)).items.length,
    delete: () => client.delete(name),
    leader: async () => (await client.leader(name))?.value,
    lock: () => client.lock(name, work),
    campaign: () => client.campaign(name, "v", work),
    lead: () => client.lead(name, "v", work),
    job: async () => (await client.runOnce(name, work, { id: "1" })).ran,
    join: () => client.join(name, "v", work, { shards: 1 }),
    watch: () => follow(client.watch(name, { after: BigInt(value) }), ({ events }) => events.map((it) => it.value)),
    observe: () => follow(client.observe(name)),
    view: async () => follow(await client.view(name)),
    close: () => client.close(),
  }[verb]();
}

readline.createInterface(process.stdin).on("line", async (line) => {
  const [number, verb, ...words] = line.split(" ");
  const [name, ...rest] = words.map((word) => Buffer.from(word, "hex").toString());
  if (verb === "finish") return finishes.get(number).resolve();
  try {
    const result = verb === "new" ? create(name, rest) : await perform(number, verb, clients.get(name), rest);
    report(number, "ended", `ok ${result ?? ""}`);
  } catch (error) {
    report(number, "trace", inspect(error));
    report(number, "ended", `${error.code} ${error.outcome} ${error.message}`);
  }
});
