// The driver for Node.js. __init__.py describes its input and output.
const fs = require("node:fs");
const { Client } = require("coord");

async function get(line) {
  const words = line.split(" ").map((word) => word.split("="));
  const env = Object.fromEntries(words.map(([name, hex]) => [`COORDCTL_${name}`, Buffer.from(hex, "hex").toString()]));
  const client = new Client({ env });
  await client.get("k").finally(() => client.close());
}

async function main() {
  for (const line of fs.readFileSync(0, "utf8").trim().split("\n")) {
    console.log(await get(line).then(() => "ok", (error) => `${error.code} ${error.message}`.replace(/[\r\n]/g, " ")));
  }
}

main();
