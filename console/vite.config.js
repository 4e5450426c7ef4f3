import { readFileSync } from "node:fs";
import { defineConfig } from "vite";

// The node that `npm run dev` and `npm run preview` pass calls on to.
const node = { target: `http://${process.env.MUSTER_API ?? "127.0.0.1:7400"}`, ws: true };
const policy = readFileSync("../crates/frontends/src/rest/browser/console.csp", "utf8").trim();

export default defineConfig({
  build: {
    outDir: "build",
    assetsInlineLimit: 0,
    modulePreload: { polyfill: false },
    reportCompressedSize: false,
    license: { fileName: "licenses.txt" },
  },
  server: { proxy: { "^/(v1/|openapi.json|login|logout)": node } },
  preview: { headers: { "content-security-policy": policy } },
});
