// Recovery points are kept, tested and restored. The engines' scenarios check the data.

import { expect, type Page } from "@playwright/test";
import { confirm, go, isReadOnly, logIn, look, notice, row, state, test } from "./browser";
import { Lab } from "./lab";

const lab = new Lab();
const point = (page: Page, text = "Scheduled") => row(page, "recovery points", text).first();

async function open(page: Page, name: string) {
  await go(page, "Overview");
  await row(page, "protected workloads", name).getByRole("link", { name, exact: true }).click();
}

test.describe.configure({ mode: "serial" });
test.beforeAll(async () => {
  test.setTimeout(600_000);
  await lab.start("--all");
  await lab.run(`
    kubectl create namespace dr-metro
    for site in east west; do
      kubectl -n dr-metro create secret generic $site-kubeconfig --from-file=kubeconfig=$LAB/zone-$site.kubeconfig
    done
    kubectl apply -f examples/site-recovery/1-zone.yaml -f $LAB/testudo.yaml -f examples/testudo/1-config.yaml -f examples/ramen/1-policy.yaml
    kubectl --context east apply -f examples/testudo/2-shop.yaml -f examples/plans/workloads-east.yaml
    kubectl --context east -n database wait --for=condition=Ready vm/db01 --timeout=3m
    kubectl --context east -n shop wait sts/db --for=jsonpath='{.status.readyReplicas}'=2 --timeout=3m
    kubectl -n dr-metro wait --for=condition=Ready pz/metro --timeout=3m
    sed 's/config: east-west,/& recoveryPoints: {},/' examples/plans/workloads-hub.yaml | kubectl apply -f -
    kubectl apply -f examples/plans/shop.yaml
    kubectl -n dr-plans wait rplan/shop --for=condition=Ready --timeout=5m
    for site in east west; do kubectl --context $site apply -f charts/zone-points-access.yaml; done`);
});
test.afterAll(() => lab.stop());

test("points are turned on after a preview, and one is taken on demand", async ({ page }) => {
  await logIn(page, lab);
  await open(page, "database");
  await page.getByRole("button", { name: "Keep points" }).click();
  await expect(page.getByRole("dialog")).toContainText("one an hour for 2d, one a day for 30d");
  await look(page, "point-schedule");
  await page.getByLabel("Take a point every").fill("24h");
  await confirm(page, "Save");
  await expect(point(page)).toBeVisible();
  await page.getByRole("button", { name: "Take a point" }).click();
  await confirm(page, "Take the point");
  await expect(point(page, "OnDemand")).toBeVisible();
  await page.getByRole("button", { name: "Change the schedule" }).click();
  await expect(page.getByLabel("Take a point every")).toHaveValue("24h");
  await expect(page.getByLabel("Keep points for")).toHaveValue("30d");
});

test("while the link is cut, the list has the cause, and a restore shows its blocker beside the button", async ({
  page,
}) => {
  await logIn(page, lab);
  await open(page, "database");
  await lab.fault("link cut");
  await expect(page.getByRole("main")).toContainText("No new points are taken.");
  await page.getByRole("heading", { name: "Recovery points have stopped" }).scrollIntoViewIfNeeded();
  await look(page, "points-stopped");
  await point(page).getByRole("button", { name: "Restore" }).click();
  const dialog = page.getByRole("dialog");
  for (const size of [
    { width: 1366, height: 650 },
    { width: 390, height: 844 },
  ]) {
    await page.setViewportSize(size);
    for (const part of [
      notice(page, "This would not complete now"),
      notice(page, "Data at risk"),
      dialog.getByLabel("Start anyway"),
      dialog.getByRole("button", { name: "Restore", exact: true }),
    ])
      await expect(part).toBeInViewport({ ratio: 0.99 });
  }
  await look(page, "restore-blocked");
});

test("a point that has waited for the link has the time of its data", async ({ page }) => {
  await logIn(page, lab);
  await open(page, "database");
  await page.getByRole("button", { name: "Take a point" }).click();
  await confirm(page, "Take the point");
  const requested = (field: string) =>
    lab.run(`kubectl -n dr-metro get pg/database -o jsonpath='{.status.requestedPoint.${field}}'`);
  await expect.poll(() => requested("phase")).toMatch(/Pending|Taking/);
  const [name, since] = [await requested("name"), Date.parse(await requested("since"))];
  // The list shows whole seconds.
  const thisSecond = () => Math.floor(Date.now() / 1000) * 1000;
  await expect.poll(thisSecond).toBeGreaterThan(since + 1000);
  const healed = thisSecond();
  await lab.fault("link heal");
  const time = await point(page, name).locator('[data-label="Time"]').innerText();
  expect(Date.parse(time)).toBeGreaterThanOrEqual(healed);
  await point(page, name).getByRole("button", { name: "Restore" }).click();
  await expect(page.getByRole("heading", { name: `Restore database to ${time}` })).toBeVisible();
  await lab.run("kubectl -n dr-metro wait pg/database --for=condition=Ready --timeout=3m");
});

test("a drill into a wrong namespace is refused beside its field", async ({ page }) => {
  await logIn(page, lab);
  await open(page, "shop");
  await point(page).getByRole("button", { name: "Drill" }).click();
  const field = page.getByLabel("Drill namespace for shop");
  for (const [namespace, problem] of [
    ["Bad Name", /is not a valid name/],
    ["shop", /holds the standby/],
  ] as const) {
    await field.fill(namespace);
    await expect(field).toHaveAccessibleDescription(problem);
    await expect(page.getByRole("button", { name: "Start the drill" })).toBeDisabled();
  }
  await look(page, "drill-refused");
});

test("a viewer sees the points, and can neither test nor restore them", async ({ page }) => {
  await logIn(page, lab, await lab.user("auditor", "farshore-console-viewer"));
  for (const name of ["database", "shop"]) {
    await open(page, name);
    await expect(point(page).getByRole("button")).toHaveCount(2);
    await isReadOnly(page);
  }
});

test("a test verifies its point", async ({ page }) => {
  await logIn(page, lab);
  await open(page, "database");
  await point(page).getByRole("button", { name: "Test failover" }).click();
  await confirm(page, "Start the test");
  await expect(state(page)).toHaveText("Running");
  await open(page, "database");
  await expect(point(page)).toContainText("ago");
  await expect(row(page, "readiness checks", "Last test")).toContainText("Only a point was tested");
  await point(page).scrollIntoViewIfNeeded();
  await look(page, "points");
  await lab.run("kubectl -n dr-metro delete testfailovers --all");
});

test("a plan is tested for a time, and not restored while a workload has no point", async ({ page }) => {
  await logIn(page, lab);
  await go(page, "Plans and runs");
  await row(page, "plans", "shop").getByRole("link", { name: "shop", exact: true }).click();
  await page.getByRole("button", { name: "Recovery points", exact: true }).click();
  await page.getByLabel("Before", { exact: true }).fill("0s ago");
  await page.getByRole("radio", { name: "Restore", exact: true }).check();
  await expect(point(page, "billing")).toContainText("None");
  await expect(page.getByRole("button", { name: "Restore", exact: true })).toBeDisabled();
  await page.getByRole("radio", { name: "Test", exact: true }).check();
  await confirm(page, "Start the test");
  await expect(state(page)).toHaveText("Completed");
  await expect(point(page, "db")).toContainText(/now-|west-/);
});

test("a restore needs the workload's name, and leaves a point that undoes it", async ({ page }) => {
  await logIn(page, lab);
  for (const name of ["database", "shop"]) {
    await open(page, name);
    await point(page).getByRole("button", { name: "Restore" }).click();
    await confirm(page, "Restore", name);
    await expect(page.getByRole("heading", { name: `Restore of ${name}` })).toBeVisible();
    await expect(state(page)).toHaveText("Completed");
    await look(page, `restored-${name}`);
    const fact = page.locator(".pf-v6-c-description-list__group", { hasText: "Undo point" });
    await fact.getByRole("link").click();
    await expect(point(page, "BeforeRestore")).toBeInViewport();
  }
});

test("a copy of a VM needs no typed name", async ({ page }) => {
  await logIn(page, lab);
  await open(page, "database");
  await point(page).getByRole("button", { name: "Restore" }).click();
  await page.getByLabel("VM", { exact: true }).selectOption("database/db01");
  for (const option of ["Unplanned", "Force", "Skip the undo point"])
    await page.getByLabel(option, { exact: true }).check();
  await page.getByLabel("As a copy").check();
  const sent = page.waitForRequest(/\/restore$/);
  await confirm(page, "Create the copy");
  expect((await sent).postDataJSON()).toMatchObject({ unplanned: false, force: false, skipUndoPoint: false });
  await expect(state(page)).toHaveText("Completed");
  // The copy is on its point's site. After the restore, the new standby may have taken a point already.
  const deleted = await lab.run(
    "for site in east west; do kubectl --context $site -n database delete vm db01-copy --ignore-not-found -o name; done",
  );
  expect(deleted).toBe("virtualmachine.kubevirt.io/db01-copy");
});

test("a deleted group comes back after its namespace was deleted on both sites", async ({ page }) => {
  await lab.run(`
    kubectl -n dr-metro delete pg/database
    for site in east west; do kubectl --context $site delete namespace database; done`);
  await logIn(page, lab);
  await go(page, "Protection groups");
  await point(page).getByRole("button", { name: "Restore" }).click();
  await confirm(page, "Restore");
  await expect(state(page)).toHaveText("Completed");
});
