// usage: node transpile.js TYPESCRIPT PACKAGE OUT
// Compiles the package without checking its types, which .ci/lint does. So the tests need nothing from npm.
const fs = require("node:fs");

const [compiler, source, out] = process.argv.slice(2);
const ts = require(compiler);
const { target } = require(`${source}/tsconfig.json`).compilerOptions;
const compilerOptions = { target, module: "CommonJS", esModuleInterop: true };

fs.mkdirSync(`${out}/dist`, { recursive: true });
fs.copyFileSync(`${source}/package.json`, `${out}/package.json`);
for (const name of fs.readdirSync(`${source}/src`)) {
  const { outputText } = ts.transpileModule(fs.readFileSync(`${source}/src/${name}`, "utf8"), { compilerOptions });
  fs.writeFileSync(`${out}/dist/${name.replace(/ts$/, "js")}`, outputText);
}
