// The driver for the client for Node.js. drivers.py describes it.
const { readFileSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { Client } = require("coord");

const client = new Client();
let runs = 0;

function features(keys, prefix, revision, value) {
  const same = (item) => typeof value === "string" ? item.value === value : value.equals(item.valueBytes);
  const right = (items) => items.reduce((sum, item, at) => sum + (item.key === keys[at] && same(item) ? 1 : -1), 0);
  const lock = (depth = 0, before = 0n) => depth === keys.length ? 0
    : client.lock(keys[depth], async ({ token }) => (token > before) + await lock(depth + 1, token));
  const job = async (depth = 0) => depth === keys.length ? 0 : (await client.runOnce(
    keys[depth], async (run) => (run.attempt === 1) + await job(depth + 1), { id: `${revision}-${runs++}` })).value;
  return {
    lock,
    job,
    get: async () => same(await client.get(keys[0])),
    put: async () => await client.put(keys[0], value) > revision,
    list: async () => right((await client.list(prefix)).items),
    async txn() {
      const then = keys.map((key) => ({ op: "put", key, value }));
      return (await client.txn({ if: [{ key: prefix, exists: false }], then })).results.length;
    },
    async watch() {
      const seen = [];
      for await (const { events } of client.watch({ prefix }, { after: revision })) {
        if (seen.push(...events) >= keys.length) return right(seen);
      }
    },
    async view() {
      const view = await client.view(prefix), items = view.list();
      view.close();
      return right(items);
    },
    async group() {
      const started = new Set(), complete = new AbortController();
      await client.join(keys[0], "", (shard) => {
        if (started.add(shard.number).size === keys.length) complete.abort();
      }, { shards: keys.length, signal: complete.signal });
      return started.size;
    },
  };
}

async function main() {
  for await (const line of createInterface({ input: process.stdin })) {
    const [feature, size, rounds, prefix, revision, ...path] = line.split(" "), file = path.join(" ");
    const keys = Array.from({ length: Number(size) }, (_, number) => `${prefix}${100000 + number}`);
    const value = readFileSync(file, file.endsWith(".text") ? "utf8" : null);
    const round = features(keys, prefix, BigInt(revision), value)[feature];
    let right = 0;
    for (let done = 0; done < Number(rounds); done++) right += await round();
    console.log(String(right));
  }
}

main();
