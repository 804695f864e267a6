import js from "@eslint/js";

export default [
  js.configs.recommended,
  {
    rules: {
      "no-undef": "off", // tsc reports undefined names, and knows the browser's globals
      eqeqeq: "error",
      "no-var": "error",
      "prefer-const": "error",
    },
  },
];
