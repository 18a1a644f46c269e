import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { languageOptions: { globals: globals.browser } },
  { ignores: ["router/ui/**"], languageOptions: { globals: globals.node } },
  {
    files: ["router/ui/**"],
    rules: {
      "no-restricted-properties": [
        "error",
        ...["innerHTML", "outerHTML", "insertAdjacentHTML"].map((property) => ({
          property,
          message: "Use `element` of dom.js, so that names stay text.",
        })),
      ],
    },
  },
];
