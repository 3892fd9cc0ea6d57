import { defineConfig } from "vite";

export default defineConfig({
  // One bundle: a page that loads its parts later would break when the hub is lost with the console on it.
  build: {
    outDir: "dist/site",
    assetsInlineLimit: 0,
    license: { fileName: "assets/licenses.md" },
    chunkSizeWarningLimit: 1000,
    // "use client" means nothing without a server that renders.
    rolldownOptions: { onLog: (level, log, tell) => log.code === "MODULE_LEVEL_DIRECTIVE" || tell(level, log) },
  },
  // For `npx vite`, beside `farshore up --console`.
  server: { proxy: { "/api": "http://127.0.0.1:8480" } },
});
