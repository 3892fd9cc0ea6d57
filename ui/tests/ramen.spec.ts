import { expect } from "@playwright/test";
import { confirm, figure, go, hasFixes, isReadOnly, logIn, look, row, state, test, tile } from "./browser";
import { Lab } from "./lab";

const lab = new Lab();
const placed = () =>
  lab.run("kubectl get placementdecisions -A -o jsonpath='{.items[*].status.decisions[0].clusterName}'");
let token: string;

test.describe.configure({ mode: "serial" });
// Chromium logs the refusal of a test.
test.use({ cutsTheWire: true });
test.beforeAll(async () => {
  await lab.start("--ramen");
  await lab.run(
    "kubectl apply -f examples/ramen/1-policy.yaml -f examples/ramen/2-apps.yaml -f examples/ramen/3-protection.yaml",
  );
  token = await lab.user("on-call", "farshore-console-operator");
});
test.afterAll(() => lab.stop());

test("the page says who waits for whom, and asks the rest of the group", async ({ page }) => {
  await logIn(page, lab, token);
  await go(page, "Groups and applications");
  await expect(row(page, "applications", "Not reported by the storage")).toHaveCount(2);
  await page.getByRole("link", { name: "app-1", exact: true }).click();
  await hasFixes(page, "Last test");
  await page.getByRole("button", { name: "Test failover: app-1" }).click();
  await expect(page.getByRole("dialog")).toContainText("The storage replicates PVC");
  await page.keyboard.press("Escape");
  await go(page, "Groups and applications");
  const died = Date.now();
  await lab.fault("east down");
  await page.getByText("Cluster east is unreachable").first().waitFor({ timeout: 180_000 });
  figure("from the loss of a site to the alarm", `${((Date.now() - died) / 1000).toFixed(1)} s`);
  await lab.run(
    `kubectl -n app-1-ns patch drpc app-1 --type merge -p '{"spec":{"action":"Failover","failoverCluster":"west"}}'`,
  );
  await expect(page.getByRole("main")).toContainText(
    /Failover to westapp-1-ns\/app-1.*waits for.*no actionapp-2-ns\/app-2/,
  );
  await look(page, "ramen-waiting");
  await page.getByRole("button", { name: "Request Failover to west for all" }).click();
  await expect(row(page, "workloads", "Promote its volumes on west")).toHaveCount(2);
  await look(page, "ramen-plan");
  await confirm(page, "Fail over", "app-1");
  await expect(state(page)).toHaveText("Failed over");
  await go(page, "Groups and applications");
  await expect(row(page, "applications", "Failed over")).toHaveCount(2);
  expect(await placed()).toBe("west west");
  await lab.fault("east up");
  await expect(row(page, "applications", "Protected")).toHaveCount(2);
});

test("the group is relocated back in three clicks, with a report", async ({ page }) => {
  await logIn(page, lab, token);
  await expect(tile(page, "2 Protected and verified")).toBeVisible();
  await row(page, "steps to return to east", "app-2").getByRole("button", { name: "Relocate: app-2" }).click();
  await expect(page.getByRole("dialog")).toContainText("the last writes are sent");
  await confirm(page, "Relocate");
  await go(page, "Groups and applications");
  const first = row(page, "applications", "app-1").filter({ has: page.getByRole("link", { name: "app-1" }) });
  await first.getByRole("link", { name: "Relocate to east" }).click();
  await expect(state(page)).toHaveText("Relocated");
  await expect.poll(placed).toBe("east east");
  const report = await (
    await page.request.get(`${lab.url}/api/v1/operations/drplacementcontrols/app-1-ns/app-1/report`)
  ).json();
  expect(report).toMatchObject({
    requestedBy: "system:serviceaccount:default:on-call",
    workloads: [{ rtoSeconds: expect.any(Number), rpoSeconds: 0 }],
  });
  await page.getByRole("link", { name: "app-1", exact: true }).click();
  await expect(state(page)).toHaveText("Protected");
  await look(page, "application");
});

test("a read-only user sees the group and cannot move it", async ({ page }) => {
  await logIn(page, lab, await lab.user("auditor", "farshore-console-viewer"));
  await go(page, "Groups and applications");
  await expect(page.getByRole("heading", { name: "global-replication-group-01" })).toBeVisible();
  await isReadOnly(page, 2);
});

test("a relocation whose target dies is called off", async ({ page }) => {
  await logIn(page, lab, token);
  await expect(tile(page, "2 Protected and verified")).toBeVisible();
  await lab.fault("west down");
  await lab.run(
    `for app in app-1 app-2; do kubectl -n $app-ns patch drpc $app --type merge -p '{"spec":{"action":"Relocate","preferredCluster":"west"}}'; done`,
  );
  await page.getByRole("button", { name: "Fail over: app-1" }).click();
  await expect(row(page, "workloads", "where it was last placed")).toHaveCount(2);
  await confirm(page, "Fail over", "app-1");
  await expect(state(page)).toHaveText("Cancelled");
  await go(page, "Groups and applications");
  await expect(row(page, "applications", "Cancelled")).toHaveCount(2);
  expect(await placed()).toBe("east east");
});
