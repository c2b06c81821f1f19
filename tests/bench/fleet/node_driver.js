// The fleet's driver for the client for Node.js. clients.py describes its input and output.
const { once } = require("node:events");
const { createInterface } = require("node:readline");
const { Client } = require("coord");

createInterface({ input: process.stdin }).on("line", (line) => {
  const [number, , name] = line.split(" ");
  new Client().lock(name, ({ signal }) => {
    console.log(number, "held");
    return once(signal, "abort");
  }).catch((error) => console.log(number, "lost", JSON.stringify(error.message)));
});
