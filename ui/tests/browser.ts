// What holds in every test, and the steps that all take.

import { copyFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { AxeBuilder } from "@axe-core/playwright";
import { type BrowserContext, test as base, expect, type Locator, type Page } from "@playwright/test";
import { type Lab, ROOT } from "./lab";

export const test = base.extend<{ cutsTheWire: boolean }>({
  /** Chromium itself logs a request that fails, so a test that takes a server away has to allow that. */
  cutsTheWire: [false, { option: true }],
  async context({ context, cutsTheWire }, use) {
    const [errors, hosts] = [[] as string[], new Set<string>()];
    context.on("weberror", (error) => errors.push(String(error.error())));
    context.on("console", (message) => {
      const isExpected = cutsTheWire && message.text().startsWith("Failed to load resource");
      if (message.type() === "error" && !isExpected) errors.push(`${message.text()} ${message.location().url}`);
    });
    context.on("request", (request) => hosts.add(new URL(request.url()).hostname));
    if (process.env.PAGES) await servePages(context, process.env.PAGES);
    await use(context);
    expect(errors).toEqual([]);
    expect([...hosts].filter((host) => !["127.0.0.1", "localhost"].includes(host))).toEqual([]);
  },
});

/** With `PAGES=dist/site`, the pages come from that folder, so a change to them needs no new build of the program. */
async function servePages(context: BrowserContext, folder: string) {
  // A redirect is not routed. After one, the index is the program's own, and names its assets by other hashes.
  const unhashed = (name: string) => name.replace(/-[\w-]{8}\./, ".");
  const assets = new Map(readdirSync(join(folder, "assets")).map((name) => [unhashed(`/assets/${name}`), name]));
  await context.route(
    ({ pathname }) => !/^\/(api|auth)\//.test(pathname),
    async (route) => {
      const { pathname } = new URL(route.request().url());
      const asset = assets.get(unhashed(pathname));
      if (asset) return route.fulfill({ path: join(folder, "assets", asset) });
      const { "content-security-policy": policy = "" } = (await route.fetch()).headers();
      await route.fulfill({ path: join(folder, "index.html"), headers: { "content-security-policy": policy } });
    },
  );
}

export async function logIn(page: Page, lab: Lab, token = lab.token) {
  await page.goto(lab.url);
  await page.getByLabel("Token").fill(token);
  await page.keyboard.press("Enter");
  await expect(page.getByRole("heading", { name: "Overview" })).toBeVisible();
}

/** Waits until the page is shown: the one before it stays for a moment, and may have the same texts. */
export async function go(page: Page, name: string) {
  const link = page.getByRole("navigation", { name: "Pages", exact: true }).getByRole("link", { name, exact: true });
  await link.click();
  await expect(link).toHaveAttribute("aria-current", "page");
}

export const row = (page: Page, table: string, text: string) =>
  page.getByRole("table", { name: table, exact: true }).getByRole("row").filter({ hasText: text });

/** The state at the top of a page. */
export const state = (page: Page) => page.getByRole("main").getByRole("status").locator(".pf-v6-c-label").first();

/** One of the overview's five numbers. */
export const tile = (page: Page, name: string) => page.getByRole("button", { name, exact: true });

/** Tabs to a control, and presses a key on it. */
export async function press(page: Page, target: Locator, key = "Enter") {
  await expect(target).toBeEnabled();
  for (let tabs = 0; tabs < 60 && !(await target.evaluate((it) => it === document.activeElement)); tabs++)
    await page.keyboard.press("Tab");
  await expect(target).toBeFocused();
  await page.keyboard.press(key);
}

/** The button is disabled, and gives this reason. */
export async function isUnavailable(page: Page, name: string, reason: string) {
  const button = page.getByRole("button", { name, exact: true });
  await expect(button).toBeDisabled();
  await button.focus();
  await expect(page.getByRole("tooltip")).toHaveText([reason]);
  await button.blur();
  await expect(page.getByRole("tooltip")).toHaveCount(0);
  // A touch screen has no tooltip.
  await button.dispatchEvent("click");
  await expect(page.getByRole("dialog")).toContainText(reason);
  await page.getByRole("button", { name: "OK", exact: true }).click();
  await button.blur();
}

/** What the open dialog reports beside its button. */
export const notice = (page: Page, title: "Data at risk" | "This would not complete now" | "Not included") =>
  page.getByRole("dialog").getByRole("region", { name: title });

/** Clicks the button of the open dialog, after typing the name that it asks for. */
export async function confirm(page: Page, verb: string, name?: string) {
  const button = page.getByRole("dialog").getByRole("button", { name: verb, exact: true });
  if (name) {
    const field = page.getByLabel(`Type ${name} to confirm`);
    await field.fill("another");
    await expect(button).toBeDisabled();
    await field.fill(name);
  }
  await button.click();
  await expect(page.getByRole("dialog")).toBeHidden();
}

/** Nothing that would change something can be clicked, and there are so many such buttons at least. */
export async function isReadOnly(page: Page, buttons = 0) {
  const all = page.getByRole("button", {
    name: /^(Fail|Test|Protect\b|Create|Edit|Delete|Stop|Clean|Abort|Drill|Pause|Sync|Relocate|Request|Start|Approve|Resume|Resolve|Restore|Reprotect|Finish|Keep|Take|Change the)/,
  });
  await expect.poll(() => all.count()).toBeGreaterThanOrEqual(buttons);
  for (const button of await all.all()) await expect(button).toBeDisabled();
  await expect(page.getByRole("alert")).toBeEmpty();
}

/** This readiness check does not pass, and each that does not has a cause and a link. */
export async function hasFixes(page: Page, check: string) {
  const open = row(page, "readiness checks", "").filter({ has: page.locator(".pf-v6-c-label:not(.pf-m-success)") });
  await expect(open.filter({ has: page.getByText(check, { exact: true }) })).toHaveCount(1);
  await expect(open.filter({ hasNot: page.getByRole("link") })).toHaveText([]);
  await expect(open.filter({ hasNot: page.locator(".message") })).toHaveText([]);
}

export function figure(type: string, description: string) {
  test.info().annotations.push({ type, description });
  console.log(`      ${type}: ${description}`);
}

/** The pictures of the docs. With `UPDATE_DOCS=1` they are made anew. */
const IN_DOCS = [
  "site-lost-light",
  "site-plan-light",
  "split-brain-light",
  "plan-light",
  "failover-dark",
  "ramen-waiting-dark",
  "wizard-preview-light",
  "plan-editor-light",
];

/** A dialog's blockers, data at risk, consent and button need no scrolling. */
async function hasClosingInSight(page: Page, what: string) {
  for (const part of await page.locator(".closing :is(.notice, .consent, [type=submit])").all())
    await expect.soft(part, what).toBeInViewport({ ratio: 0.99 });
}

/** Judges what is shown, and keeps pictures of it: light and dark at 1280 pixels, at 390, and a dialog in a low window. */
export async function look(page: Page, name: string) {
  const keep = async (variant: string) => {
    const picture = `${name}-${variant}`;
    const path = test.info().outputPath(`${picture}.png`);
    await page.screenshot({ path, animations: "disabled", caret: "initial" });
    await test.info().attach(picture, { path });
    if (process.env.UPDATE_DOCS && IN_DOCS.includes(picture))
      copyFileSync(path, join(ROOT, `docs/images/${picture}.png`));
    const { violations } = await new AxeBuilder({ page }).setLegacyMode().analyze();
    expect
      .soft(
        violations.map(({ id, nodes }) => `${id}: ${nodes[0]?.html} ${nodes[0]?.failureSummary}`),
        picture,
      )
      .toEqual([]);
    const tooWide = await page.evaluate(
      () =>
        [...document.querySelectorAll("html, main, .pf-v6-c-modal-box__body")].filter(
          (box) => box.scrollWidth > box.clientWidth + 1,
        ).length,
    );
    expect.soft(tooWide, `${picture} scrolls sideways`).toBe(0);
  };
  // A dialog gives the answer, never a command to run.
  expect
    .soft(await page.getByRole("dialog").allTextContents(), name)
    .not.toContainEqual(expect.stringMatching(/kubectl|pgctl|tsrctl/));
  await page.mouse.move(0, 0);
  await keep("light");
  await page.emulateMedia({ colorScheme: "dark" });
  await keep("dark");
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize({ width: 390, height: 844 });
  await keep("narrow");
  await hasClosingInSight(page, `${name} on a phone`);
  if (await page.getByRole("dialog").isVisible()) {
    await page.setViewportSize({ width: 1366, height: 650 });
    await keep("low");
    await hasClosingInSight(page, `${name} in a low window`);
  }
  await page.setViewportSize({ width: 1280, height: 800 });
}
