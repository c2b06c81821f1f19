// Compares the rates of gets and puts with those of npm's etcd3, at the same member. Each is the median of five turns.
// The verdict uses the client's processor time, which a shared disk or processor hardly changes. On an idle machine,
// set RATE_CLOCK=wall to judge by elapsed time.
const assert = require("node:assert/strict");
const { Client } = require("coord");
const { Etcd3 } = require("etcd3");

const JUDGED = process.env.RATE_CLOCK === "wall" ? "wall" : "processor";

async function rate(call, tasks, ms = 1000) {
  const began = performance.now(), usage = process.cpuUsage();
  let count = 0;
  await Promise.all(Array.from({ length: tasks }, async (_, task) => {
    for (; performance.now() < began + ms; count++) assert.ok(await call(`key/${task}`));
  }));
  const { user, system } = process.cpuUsage(usage);
  return { wall: count / (performance.now() - began) * 1e3, processor: count / (user + system) * 1e6 };
}

async function main() {
  const ours = new Client(), theirs = new Etcd3({ hosts: process.env.COORDCTL_ENDPOINTS }), value = "x".repeat(100);
  const pairs = {
    put: [(key) => ours.put(key, value), (key) => theirs.put(key).value(value).exec()],
    get: [(key) => ours.get(key), (key) => theirs.get(key).string()],
  };
  // Neither client is measured before its code is compiled.
  for (const call of Object.values(pairs).flat()) await rate(call, 256, 3000);
  for (const tasks of [256, 32, 1]) {
    for (const [name, calls] of Object.entries(pairs)) {
      const rates = [[], []];
      for (let turn = 0; turn < 10; turn++) rates[turn % 2].push(await rate(calls[turn % 2], tasks));
      for (const clock of ["wall", "processor"]) {
        const [own, other] = rates.map((list) => list.map((each) => Math.round(each[clock])).sort((a, b) => a - b)[2]);
        console.log(`${name}, ${tasks} at a time, ${clock}: coord ${own}/s, etcd3 ${other}/s, ratio`,
          (own / other).toFixed(2));
        if (clock === JUDGED && own < 0.9 * other) process.exitCode = 1;
      }
    }
  }
  theirs.close();
}

main();
