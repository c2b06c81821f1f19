// typescript-eslint needs TypeScript 6, the package "typescript". The compiler is TypeScript 7, "@typescript/native".
import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import ts from "typescript-eslint";

export default defineConfig(
  { ignores: ["dist"] },
  js.configs.recommended,
  { rules: { "eqeqeq": "error", "max-len": ["error", 120] } },
  {
    files: ["src/*.ts"],
    extends: [ts.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { projectService: true } },
  },
);
