import js from "@eslint/js";
import globals from "globals";

export default [
  { ignores: ["files/diff/**", "files/lit/**"] },
  js.configs.recommended,
  { files: ["files/**/*.js", "orders/*.js"], languageOptions: { globals: globals.browser } },
  { files: ["*.js"], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
];
