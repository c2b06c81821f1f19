// Compares the rates of gets and puts with those of npm's etcd3, at the same member. Each is the median of five turns.
const assert = require("node:assert/strict");
const { Client } = require("coord");
const { Etcd3 } = require("etcd3");

async function rate(call, tasks) {
  const began = performance.now();
  let count = 0;
  await Promise.all(Array.from({ length: tasks }, async (_, task) => {
    for (; performance.now() < began + 1000; count++) assert.ok(await call(`key/${task}`));
  }));
  return Math.round(count / (performance.now() - began) * 1000);
}

async function main() {
  const ours = new Client(), theirs = new Etcd3({ hosts: process.env.COORDCTL_ENDPOINTS }), value = "x".repeat(100);
  const pairs = {
    put: [(key) => ours.put(key, value), (key) => theirs.put(key).value(value).exec()],
    get: [(key) => ours.get(key), (key) => theirs.get(key).string()],
  };
  for (const tasks of [256, 32, 1]) {
    for (const [name, calls] of Object.entries(pairs)) {
      const rates = [[], []];
      for (let turn = 0; turn < 10; turn++) rates[turn % 2].push(await rate(calls[turn % 2], tasks));
      const [own, other] = rates.map((list) => list.sort((a, b) => a - b)[2]);
      console.log(`${name}, ${tasks} at a time: coord ${own}/s, etcd3 ${other}/s, ratio ${(own / other).toFixed(2)}`);
      if (own < 0.9 * other) process.exitCode = 1;
    }
  }
  theirs.close();
}

main();
