// ESLint's settings for all JavaScript in the tree. client/node has its own for TypeScript.
import { createRequire } from "node:module";

const js = createRequire(new URL("../build/node-tools/", import.meta.url))("@eslint/js"); // see .ci/node-tools
const readonly = (names) => Object.fromEntries(names.map((name) => [name, "readonly"]));

export default [
  js.configs.recommended,
  { rules: { "eqeqeq": "error", "max-len": ["error", 120] } },
  { languageOptions: { globals: readonly(Object.getOwnPropertyNames(globalThis)) } }, // those of this Node.js
  { files: ["**/*.js", "**/*.cjs"], languageOptions: { sourceType: "commonjs", globals: readonly(["__dirname"]) } },
  // tsc checks the console's names, and knows those of a browser.
  { files: ["service/console/*.js"], languageOptions: { sourceType: "module" }, rules: { "no-undef": "off" } },

  // Exemptions, each for one file.
  { files: ["service/console/access.js"], rules: { "max-len": "off" } },
  { files: ["service/console/bytes.js"], rules: { "no-control-regex": "off" } },
  { files: ["service/console/json.js"], rules: { "no-control-regex": "off" } },
  // It shares its globals with the theme and the browser.
  { files: ["service/packaging/site/theme/search.js"], rules: { "no-undef": "off", "no-unused-vars": "off" } },
];
