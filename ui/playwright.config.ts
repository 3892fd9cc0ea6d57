import { execFileSync } from "node:child_process";
import { defineConfig } from "@playwright/test";

const chromium = process.env.CHROMIUM ?? execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();

export default defineConfig({
  testDir: "tests",
  // Each file has a lab of its own, and its tests tell one story.
  workers: 2,
  forbidOnly: true,
  // A flaky test is a fault to find.
  retries: 0,
  reporter: "list",
  // Patience, and no measure: a loaded machine must not fail a test.
  timeout: 600_000,
  expect: { timeout: 180_000 },
  use: {
    viewport: { width: 1280, height: 800 },
    actionTimeout: 120_000,
    screenshot: "only-on-failure",
    launchOptions: { executablePath: chromium, args: ["--disable-gpu"] },
  },
});
