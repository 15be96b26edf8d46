import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { files: ["node/page/**"], languageOptions: { globals: globals.browser } },
  { ignores: ["node/page/**"], languageOptions: { globals: globals.node } },
];
