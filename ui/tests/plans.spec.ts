import { expect, type Page } from "@playwright/test";
import { confirm, go, isReadOnly, logIn, look, notice, row, state, test } from "./browser";
import { apply, Lab, QUICK_PROBES } from "./lab";

const lab = new Lab();
const ON_CALL = "system:serviceaccount:default:on-call";
let token: string;
let auditor: string;
let previewed: string[];

const vmRunsOn = async (site: string) =>
  (await lab.run(`kubectl --context ${site} -n database get vmi -o name`)).includes("db01");
const patchPlan = (op: string, path: string, value?: unknown) =>
  lab.run(`kubectl -n dr-plans patch rplan shop --type json -p '${JSON.stringify([{ op, path, value }])}'`);

const step = (page: Page, name: string) =>
  page
    .getByRole("listitem")
    .or(page.getByRole("row"))
    .filter({ has: page.locator("strong").getByText(name, { exact: true }) });

async function openPlan(page: Page, as = token) {
  await logIn(page, lab, as);
  await go(page, "Plans and runs");
  // The overview, which may still be shown, has a Testudo instance of the same name.
  await row(page, "plans", "shop").getByRole("link", { name: "shop", exact: true }).click();
}

async function choose(page: Page, type: string) {
  await page.getByRole("button", { name: "Start a run: shop" }).click();
  await page.getByRole("radio", { name: type, exact: true }).check();
  await expect(page.getByRole("dialog")).toContainText("Critical path");
}

async function steer(page: Page, verb: string) {
  await page.getByRole("button", { name: new RegExp(`^${verb}`) }).click();
  await confirm(page, verb);
}

test.describe.configure({ mode: "serial" });
test.beforeAll(async () => {
  test.setTimeout(600_000);
  await lab.start("--all");
  // The workloads of examples/plans/shop.yaml, from the examples of the engines.
  await lab.run(`
    kubectl create namespace dr-metro
    for site in east west; do
      kubectl -n dr-metro create secret generic $site-kubeconfig --from-file=kubeconfig=$LAB/zone-$site.kubeconfig
    done
    kubectl apply -f examples/site-recovery/1-zone.yaml
    sed s/shop/database/ examples/site-recovery/2-vms.yaml | kubectl --context east apply -f -
    ${apply(QUICK_PROBES)}
    kubectl apply -f $LAB/testudo.yaml -f examples/testudo/1-config.yaml -f examples/ramen/1-policy.yaml
    kubectl --context east apply -f examples/testudo/2-shop.yaml
    kubectl --context east -n shop expose deployment web --port 80
    sed 's/app-3/billing/; s/sc-global/sc-volume/; s/policy-0m/policy-5m/' examples/ramen/4-third-app.yaml | kubectl apply -f -
    kubectl -n dr-metro wait --for=condition=Ready protectionzone/metro --timeout=180s
    for file in 3-protection 4-group; do sed s/shop/database/ examples/site-recovery/$file.yaml | kubectl apply -f -; done
    kubectl --context east -n shop wait sts/db --for=jsonpath='{.status.readyReplicas}'=2 --timeout=3m
    kubectl apply -f examples/testudo/3-instance.yaml -f examples/plans/shop.yaml`);
  token = await lab.user("on-call", "farshore-console-operator");
  auditor = await lab.user("auditor", "farshore-console-viewer");
});
test.afterAll(() => lab.stop());

test("a plan shows its graph, and a check that fails with its fix", async ({ page }) => {
  await openPlan(page);
  await expect(state(page)).toHaveText("Ready");
  await expect(page.getByRole("list", { name: "Steps" }).getByRole("listitem")).toHaveCount(7);
  await expect(step(page, "go-live")).toContainText("After web-answers, billing");
  await step(page, "go-live").getByRole("button", { name: "billing" }).press("Enter");
  await expect(step(page, "billing")).toBeFocused();
  await expect(page.getByRole("main")).toContainText("Never tested");

  await patchPlan("replace", "/spec/steps/0/protectionGroup/name", "typo");
  await expect(state(page)).toHaveText("Not ready");
  await expect(row(page, "checks", "Create it, or remove it from the plan.")).toContainText("Failed");
  await expect(step(page, "db")).toContainText("Failed");
  await look(page, "plan-not-ready");
  await patchPlan("replace", "/spec/steps/0/protectionGroup/name", "database");
  await expect(state(page)).toHaveText("Ready");
});

test("a run is not offered to a user who may neither run the plan nor do all of its steps", async ({ page }) => {
  await lab.run(`
    kubectl get clusterrole farshore-console-operator -o json |
      sed 's/"farshore-console-operator"/"no-run"/; s/"run"/"none"/; /"resourceVersion"/d' | kubectl create -f -`);
  await openPlan(page, await lab.user("no-run", "no-run"));
  await choose(page, "Planned failover to west");
  await expect(notice(page, "This would not complete now")).toContainText("may not run recoveryplans shop");
  await expect(page.getByRole("dialog").getByRole("button", { name: "Fail over", exact: true })).toBeDisabled();
  await look(page, "dry-run-blocked");
});

test("a test verifies the plan and predicts its time, until the plan changes", async ({ page }) => {
  await openPlan(page);
  await choose(page, "Test on west");
  await expect(page.getByRole("dialog")).toContainText(/Not tested: DRPlacementControl .*The storage replicates PVC/);
  await confirm(page, "Start the test");
  await expect(state(page)).toHaveText("Completed");
  await expect(step(page, "test/billing")).toContainText("Not tested");
  await look(page, "run-test");
  await go(page, "Plans and runs");
  await expect(row(page, "plans", "shop")).toContainText(/Ready.*Partly tested.*ago\d+.(s|min)/);
  await look(page, "plans");
  await page.getByRole("link", { name: "shop", exact: true }).click();
  await expect(page.getByRole("main")).toContainText("Changed sinceNothing");
  await look(page, "recovery-plan");
  await patchPlan("add", "/spec/steps/5/approval/users", [ON_CALL]);
  await expect(page.getByRole("main")).toContainText(`Changed sincego-live: approval.users was set to ["${ON_CALL}"].`);
  await step(page, "db").getByRole("link", { name: "database" }).click();
  await expect(row(page, "readiness checks", "Last test")).toContainText("Verified");
  await page.getByRole("link", { name: /^Test of a recovery plan: Passed, 20/ }).click();
  await expect(step(page, "test/db")).toContainText("Completed");
});

test("an auditor reads the steps of a run, with the owner and timeout of its approval", async ({ page }) => {
  await openPlan(page, auditor);
  await expect(step(page, "go-live")).toContainText(`Owner: ${ON_CALL}Times out after 1 h`);
  await page.getByLabel("Type of run").selectOption("Planned failover to west");
  await expect(row(page, "steps", "Owner")).toContainText(`approval/go-liveOwner: ${ON_CALL}Times out after 1 h`);
  previewed = await page.getByRole("table", { name: "steps" }).locator(".name").allTextContents();
  expect(previewed).toContain("stop/db");
  await page.getByRole("table", { name: "steps" }).scrollIntoViewIfNeeded();
  await look(page, "steps-of-a-run");
});

test("a planned run has exactly those steps, and is paused, approved by an approver only, resumed and reported", async ({
  page,
  browser,
}) => {
  await openPlan(page);
  await choose(page, "Planned failover to west");
  await expect(page.getByRole("radio", { name: /Failback/ })).toHaveCount(0);
  await expect(row(page, "steps", "start/db").first()).toContainText("stop/db");
  await page.getByLabel("Reason").fill("Power work <east>");
  await confirm(page, "Fail over");
  await expect(state(page)).toHaveText("Waiting for approval");
  await expect(step(page, "start/db")).toContainText("Completed");
  await expect(step(page, "dns/traffic")).toContainText("Pending");
  await expect(step(page, "start/db")).toContainText(/\d\ss, predicted \d/);
  await expect(page.getByRole("main")).toContainText(`Owner: ${ON_CALL}Times out at 20`);
  await look(page, "run-waiting");

  const other = await browser.newPage();
  await logIn(other, lab);
  await other.getByRole("link", { name: "See the run" }).click();
  await expect(other.getByRole("main")).toContainText(`may not approve step go-live; these may: ${ON_CALL}`);
  await expect(other.getByRole("button", { name: "Approve: go-live" })).toBeDisabled();
  await other.close();

  await steer(page, "Pause");
  await expect(state(page)).toHaveText("Paused");
  await steer(page, "Approve");
  await expect(step(page, "approval/go-live")).toContainText(`Approved by ${ON_CALL}`);
  await expect(step(page, "dns/traffic")).toContainText("Pending");
  await steer(page, "Resume");
  await expect(state(page)).toHaveText("Completed");
  await expect(page.getByRole("button", { name: /Pause|Abort/ })).toHaveCount(0);
  expect([await vmRunsOn("east"), await vmRunsOn("west")]).toEqual([false, true]);

  const link = await page.getByRole("link", { name: "Report as JSON" }).getAttribute("href");
  expect(await (await page.request.get(lab.url + link)).json()).toMatchObject({
    requestedBy: ON_CALL,
    rtoSeconds: expect.any(Number),
    rpoSeconds: 0,
    steps: previewed.map((name) => ({ name })),
  });
  const opened = page.waitForEvent("popup");
  await page.getByRole("link", { name: "Report", exact: true }).click();
  const report = await opened;
  await expect(report.getByRole("main")).toContainText(/ReasonPower work <east>.*Measured RTO\d+ s.*Measured RPO0 s/);
  await look(report, "run-report");
});

test("a failback is aborted before its last step", async ({ page }) => {
  await openPlan(page);
  await expect(page.getByRole("heading", { name: "Readiness to fail over to east" })).toBeVisible();
  await expect(state(page)).toHaveText("Failed over");
  await choose(page, "Failback to east");
  await expect(page.getByRole("radio", { name: /^Planned/ })).toHaveCount(0);
  await confirm(page, "Fail back");
  await expect(state(page)).toHaveText("Waiting for approval");
  await steer(page, "Abort");
  await expect(state(page)).toHaveText("Aborted");
  await expect(step(page, "dns/traffic")).toContainText("Skipped");
  expect([await vmRunsOn("east"), await vmRunsOn("west")]).toEqual([true, false]);
});

test("after the loss of a site, the role for the night runs the plan, and finishes an aborted run", async ({
  page,
}) => {
  await openPlan(page);
  // The name still has west's first address. With another one, only a run that reaches its last step sets it.
  await patchPlan("replace", "/spec/steps/6/dns/targets/west", ["198.51.100.2"]);
  // The aborted failback has left the Testudo instance without a standby.
  await lab.run(
    apply({
      apiVersion: "testudo.softcdata.com/v1",
      kind: "DisasterOperation",
      metadata: { name: "reprotect", namespace: "disaster-system" },
      spec: { instanceName: "shop", operationType: "reprotect" },
    }),
  );
  await expect(page.getByRole("heading", { name: "Readiness to fail over to west" })).toBeVisible();
  await lab.run(
    "kubectl -n disaster-system wait disasteroperation/reprotect --for=jsonpath='{.status.state}'=Completed --timeout=3m",
  );
  await lab.fault("east down");
  await page.getByText("Cluster east is unreachable").first().waitFor({ timeout: 180_000 });
  const dialog = page.getByRole("dialog");
  await page.getByRole("button", { name: "Start a run: shop" }).click();
  await page.getByRole("radio", { name: /^Planned/ }).check();
  await expect(dialog).toContainText("If the source is lost, choose an unplanned failover.");
  await expect(dialog.getByRole("button", { name: "Fail over" })).toBeDisabled();
  await page.getByRole("radio", { name: /^Unplanned/ }).check();
  await expect(dialog).toContainText("The source may still be running.");
  await expect(notice(page, "Data at risk")).toContainText(/web: Up to .* The writes after/);
  await look(page, "dry-run-unplanned");
  await dialog.getByRole("button", { name: "Cancel" }).click();

  // The plan has a DNS step and probes, and the user has only the role that the guide asks for.
  await page.getByRole("button", { name: "Fail over 3 workloads" }).click();
  await expect(dialog.getByRole("checkbox", { name: "shop" })).toBeChecked();
  await confirm(page, "Fail over 3 workloads", "east");
  await page.getByRole("link", { name: "See the run" }).click();
  await expect(state(page)).toHaveText("Waiting for approval");
  await expect(step(page, "failover/db")).toContainText("Completed");
  await expect(step(page, "failover/web")).toContainText("Missing on the target: The writes after");
  await steer(page, "Abort");
  await expect(state(page)).toHaveText("Aborted");
  await expect(step(page, "dns/traffic")).toContainText("Skipped");
  expect(await vmRunsOn("west")).toBe(true);

  await go(page, "Overview");
  await expect(row(page, "plans", "shop")).toContainText("Unfinished");
  await look(page, "plan-unfinished");
  await row(page, "plans", "shop")
    .getByRole("button", { name: /^Finish/ })
    .click();
  await expect(dialog.getByRole("list")).toContainText("traffic");
  await confirm(page, "Fail over", "shop");
  await steer(page, "Approve");
  await expect(state(page)).toHaveText("Completed");
  await expect(step(page, "dns/traffic")).toContainText("points at west: 198.51.100.2");
  await expect(step(page, "dns/traffic")).toContainText("Completed");
  expect(await vmRunsOn("west")).toBe(true);
});

test("a viewer cannot start a run, and a user without plans is told so on their pages only", async ({ page }) => {
  await lab.fault("east up");
  await openPlan(page, auditor);
  await expect(page.getByRole("table", { name: "runs" }).getByRole("link")).toHaveCount(5);
  await isReadOnly(page, 1);
  await page.getByRole("button", { name: "Log out" }).click();

  await lab.run(`
    kubectl get clusterrole farshore-console-viewer -o json |
      sed 's/"farshore-console-viewer"/"no-plans"/; s/"farshore.io"/"none.example"/; /"resourceVersion"/d' | kubectl create -f -`);
  await logIn(page, lab, await lab.user("no-plans", "no-plans"));
  await expect(row(page, "protected workloads", "database")).toBeVisible();
  await expect(page.getByRole("alert")).toBeEmpty();
  await go(page, "Plans and runs");
  await expect(page.getByRole("alert")).toContainText("You lack the permission to list and watch recoveryplans");
  await expect(page.getByRole("heading", { name: "No plans can be shown" })).toBeVisible();
});
