import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

const SKIP = "A test that does not run must not pass: see tests/support/skips.";

export default [
  // Bundles of other people's libraries.
  { ignores: ["services/console/assets/vendor/"] },
  js.configs.recommended,
  ...typescript.configs.recommended.map((config) => ({ ...config, files: ["**/*.ts", "**/*.mts", "**/*.cts"] })),
  { rules: { eqeqeq: ["error", "smart"], "no-var": "error", "prefer-const": "error" } },
  { files: ["**/*.js", "**/*.mjs"], rules: { "no-unused-vars": ["error", { ignoreRestSiblings: true }] } },
  // It reads what programs write to terminals.
  { files: ["services/console/assets/js/model/log.js"], rules: { "no-control-regex": "off" } },
  { files: ["services/console/**"], languageOptions: { globals: globals.browser } },
  { ignores: ["services/console/**"], languageOptions: { globals: globals.node } },
  // Parts of these run in the page.
  { files: ["tests/clients/console/browser.test.js", "tests/clients/console/readable.js"], languageOptions: { globals: globals.browser } },
  {
    files: ["tests/**"],
    rules: {
      "no-restricted-syntax": [
        "error",
        { selector: "CallExpression > MemberExpression[property.name=/^(skip|todo|only)$/]", message: SKIP },
        { selector: "CallExpression > ObjectExpression > Property[key.name=/^(skip|todo|only)$/]", message: SKIP },
      ],
    },
  },
];
