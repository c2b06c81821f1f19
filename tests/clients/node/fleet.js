// usage: node fleet.js PREFIX COUNT
// Each of COUNT clients holds a lock until the input ends, and then proves that by a guarded write.
const { once } = require("node:events");
const { Client } = require("coord");
const { holding } = require("./support");

async function main(prefix, count) {
  const holders = [];
  while (holders.length < count) {
    const client = new Client({ timeout: "30s" });
    holders.push({ client, ...await holding((work) => client.lock(`${prefix}/${holders.length}`, work)) });
  }
  console.log("holding");
  await once(process.stdin.resume(), "end");
  for (const { client, lock, finish } of holders) {
    await client.put(lock.name, "", { guard: lock, signal: lock.signal });
    await finish();
  }
  console.log("kept", holders.length);
}

main(...process.argv.slice(2));
