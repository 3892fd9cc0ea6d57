// Recovery points are kept, tested and restored. The engines' scenarios check the data.

import { expect, type Page } from "@playwright/test";
import { confirm, go, isReadOnly, logIn, look, row, state, test } from "./browser";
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
    await open(page, name);
    await expect(point(page, "BeforeRestore")).toBeVisible();
  }
});

test("a copy of a VM needs no typed name", async ({ page }) => {
  await logIn(page, lab);
  await open(page, "database");
  await point(page).getByRole("button", { name: "Restore" }).click();
  await page.getByLabel("VM", { exact: true }).selectOption("database/db01");
  await page.getByLabel("As a copy").check();
  await confirm(page, "Create the copy");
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
