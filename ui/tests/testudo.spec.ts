import { expect } from "@playwright/test";
import { confirm, figure, go, hasFixes, isReadOnly, logIn, look, notice, row, state, test } from "./browser";
import { apply, Lab, QUICK_PROBES } from "./lab";

const lab = new Lab();
const pods = (cluster: string, namespace: string) =>
  lab.run(`kubectl --context ${cluster} -n ${namespace} get pods -o name`);
let token: string;

test.describe.configure({ mode: "serial" });
test.beforeAll(async () => {
  test.setTimeout(600_000);
  await lab.start("--testudo");
  await lab.run(`
    ${apply(QUICK_PROBES)}
    kubectl apply -f $LAB/testudo.yaml -f examples/testudo/1-config.yaml
    kubectl --context east apply -f examples/testudo/2-shop.yaml
    kubectl --context east -n shop wait sts/db --for=jsonpath='{.status.readyReplicas}'=2 --timeout=3m
    kubectl apply -f examples/testudo/3-instance.yaml`);
  token = await lab.user("on-call", "farshore-console-operator");
});
test.afterAll(() => lab.stop());

test("an instance is drilled, and the drill cleaned up", async ({ page }) => {
  await logIn(page, lab, token);
  await expect(row(page, "protected workloads", "shop")).toContainText(/Protected.*Writes from the last \d/);
  await expect(page.getByRole("alert")).toBeEmpty();
  await page.getByRole("link", { name: "shop", exact: true }).click();
  await expect(page.getByRole("img", { name: /RPO of shop over time. Peak of/ })).toBeVisible();
  await look(page, "instance");
  await page.getByRole("button", { name: "Drill: shop" }).click();
  await confirm(page, "Start the drill");
  await expect(state(page)).toHaveText("Completed");
  expect(await pods("west", "shop-drill")).toContain("db-0");
  await look(page, "drill");
  await page.getByRole("button", { name: "Clean up" }).click();
  await confirm(page, "Clean up");
  await expect(state(page)).toHaveText("Cleaned up");
  await go(page, "Instances and drills");
  await expect(row(page, "instances", "shop")).toContainText(/Yes.*ago/);
  await look(page, "testudo");
});

test("a read-only user sees it all the same", async ({ page }) => {
  await logIn(page, lab, await lab.user("auditor", "farshore-console-viewer"));
  await page.getByRole("link", { name: "shop", exact: true }).click();
  await expect(page.getByRole("img", { name: /RPO of shop over time/ })).toBeVisible();
  await isReadOnly(page, 4);
});

test("it is failed over, once for a double click, and reprotected", async ({ page }) => {
  await logIn(page, lab, token);
  await page.getByRole("button", { name: "Fail over: shop" }).click();
  await page.getByRole("checkbox", { name: "Lossless" }).uncheck();
  await expect(page.getByRole("dialog")).toContainText("Stop the application's writers first");
  await page.getByRole("checkbox", { name: "Lossless" }).check();
  await expect(page.getByRole("dialog")).toContainText(/stops the application for about \d+ s.*None on the PVCs/);
  await page.keyboard.press("Escape");
  await page.getByRole("button", { name: "Keep editing" }).click();
  const sent: string[] = [];
  page.on("request", (request) => request.url().endsWith("/api/v1/actions") && sent.push(request.method()));
  await page.getByRole("dialog").getByRole("button", { name: "Fail over", exact: true }).dblclick();
  await expect(page.getByRole("dialog")).toBeHidden();
  expect(sent).toEqual(["POST"]);
  await expect(state(page)).toHaveText("Completed");
  await expect(row(page, "workloads", "shop")).toContainText(/Completed\d+\ss\d+\ss/);
  await expect(row(page, "conditions", "Lossless")).toContainText("No write was lost");
  expect([await pods("east", "shop"), await pods("west", "shop")]).toEqual(["", expect.stringContaining("db-0")]);
  await go(page, "Overview");
  await expect(row(page, "protected workloads", "shop")).toContainText("No usable replica");
  await page.getByRole("link", { name: "shop", exact: true }).click();
  await expect(page.getByRole("main")).toContainText("▲ 1 failover, ● 1 test.");
  await hasFixes(page, "Replica");
  await row(page, "readiness checks", "Recoverable").getByRole("link", { name: "Read its events" }).click();
  await expect(row(page, "events", "disaster-system/shop").first()).toBeVisible();
  await go(page, "Overview");
  await page.getByRole("button", { name: "Reprotect: shop" }).click();
  await expect(page.getByRole("dialog")).toContainText(/overwrit[^.]*east|east[^.]*overwrit/);
  await confirm(page, "Reprotect", "shop");
  await expect(state(page)).toHaveText("Completed");
});

test("the loss of its site is told to a user who may not read Clusters, and the failover is forced", async ({
  page,
}) => {
  await logIn(page, lab, token);
  await expect(row(page, "protected workloads", "shop")).toContainText("Protected");
  const died = Date.now();
  await lab.fault("west down");
  await page.getByText("Cluster west is unreachable").first().waitFor({ timeout: 180_000 });
  figure("from the loss of a site to the alarm", `${((Date.now() - died) / 1000).toFixed(1)} s`);
  await page.getByRole("button", { name: "Fail over: shop" }).click();
  await expect(notice(page, "Data at risk")).toContainText(/writes after/);
  await expect(page.getByRole("radio", { name: "Unplanned" })).toBeChecked();
  await look(page, "testudo-plan");
  await confirm(page, "Fail over", "shop");
  await expect(state(page)).toHaveText("Completed");
  expect(await pods("east", "shop")).toContain("db-0");
});

test("when the new primary dies as well, the way back is offered and not a reprotect", async ({ page }) => {
  await logIn(page, lab, token);
  await lab.fault("west up");
  await lab.fault("east down");
  await page.getByRole("button", { name: "Force a failover: shop" }).click();
  await expect(page.getByRole("dialog")).toContainText("Run a forced undo");
  await expect(notice(page, "Data at risk")).toContainText("All writes on east since then are missing");
});
