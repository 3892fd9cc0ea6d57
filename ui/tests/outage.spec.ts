// One site with workloads of all engines is lost.

import { expect, type Page } from "@playwright/test";
import { confirm, go, hasFixes, isUnavailable, logIn, look, notice, press, row, state, test, tile } from "./browser";
import { apply, Lab, QUICK_PROBES } from "./lab";

const lab = new Lab();
let token: string;

const onWest = (what: string) => lab.run(`kubectl --context west get ${what} -o name`);
const tiles = (page: Page) => page.getByRole("group", { name: "Show only" }).getByRole("button");

test.describe.configure({ mode: "serial" });
test.beforeAll(async () => {
  test.setTimeout(600_000);
  await lab.start("--all");
  // Group database has db01, group mail has web01, and the VMs of namespace spare are not protected.
  const protection = (name: string, vmName: string) => {
    const head = { apiVersion: "siterecovery.trilio.io/v1alpha1", metadata: { name, namespace: "dr-metro" } };
    return `${apply({ ...head, kind: "ProtectionRequest", spec: { vmName, vmNamespace: "vms", sourceCluster: "east" } })}
      ${apply({ ...head, kind: "ProtectionGroup", spec: { members: [{ protectionRequestRef: name }] } })}`;
  };
  await lab.run(`
    kubectl create namespace dr-metro
    for site in east west; do
      kubectl -n dr-metro create secret generic $site-kubeconfig --from-file=kubeconfig=$LAB/zone-$site.kubeconfig
    done
    kubectl apply -f examples/site-recovery/1-zone.yaml
    for name in vms spare; do sed s/shop/$name/ examples/site-recovery/2-vms.yaml | kubectl --context east apply -f -; done
    ${apply(QUICK_PROBES)}
    kubectl apply -f $LAB/testudo.yaml -f examples/testudo/1-config.yaml
    kubectl apply -f examples/ramen/1-policy.yaml -f examples/ramen/2-apps.yaml -f examples/ramen/3-protection.yaml
    kubectl --context east apply -f examples/testudo/2-shop.yaml
    kubectl -n dr-metro wait --for=condition=Ready protectionzone/metro --timeout=180s
    ${protection("database", "db01")}
    ${protection("mail", "web01")}
    kubectl --context east -n shop wait sts/db --for=jsonpath='{.status.readyReplicas}'=2 --timeout=3m`);
  token = await lab.user("on-call", "farshore-console-operator");
});
test.afterAll(() => lab.stop());

test("a namespace is protected with Testudo", async ({ page }) => {
  await logIn(page, lab);
  await go(page, "Instances and drills");
  await page.getByRole("button", { name: "Protect namespaces" }).click();
  await page.getByLabel("Namespaces", { exact: true }).fill("shop");
  await expect(page.getByLabel("Data schedule")).toHaveValue("");
  await page.getByLabel("Data schedule").selectOption("data-every-minute");
  await page.getByLabel("Resource schedule").selectOption("resources-every-minute");
  await look(page, "protect-namespaces");
  await confirm(page, "Protect");
  await expect(state(page)).toHaveText("Protected");
  expect(await onWest("-n shop statefulsets")).toContain("db");
});

test("the first screen counts what is verified, and what is not protected", async ({ page }) => {
  await logIn(page, lab);
  await expect(tiles(page)).toHaveText([
    "0 Protected and verified",
    "5 Protected, not verified",
    "0 At risk",
    "2 Not protected",
    "0 In operation",
  ]);
  await page.getByRole("link", { name: "mail", exact: true }).click();
  await row(page, "readiness checks", "Never tested").getByRole("link", { name: "Start a test" }).click();
  await page.getByRole("button", { name: "Test failover: mail" }).click();
  await confirm(page, "Start the test");
  await expect(state(page)).toHaveText("Running");
  await page.getByRole("button", { name: "Clean up" }).click();
  await confirm(page, "Clean up");
  await expect(state(page)).toHaveText("Completed");
  await go(page, "Overview");
  await expect(tile(page, "1 Protected and verified")).toBeVisible();
  await expect(row(page, "protected workloads", "mail")).toContainText(/Verified.*ago/);
  await expect(row(page, "protected workloads", "database")).toContainText("never");
  await expect(page.getByRole("figure")).toHaveCount(1);
  await expect(page.getByRole("link", { name: "Groups and applications" })).toBeInViewport({ ratio: 1 });
  await look(page, "overview");

  await tile(page, "2 Not protected").click();
  await expect(row(page, "VMs that are not replicated", "spare/")).toHaveCount(2);
  await look(page, "not-protected");
  await page.getByRole("button", { name: "Protect: spare/web01" }).click();
  for (const step of ["Next", "Next"]) await page.getByRole("button", { name: step }).click();
  await confirm(page, "Protect 1 VM");
  await expect(row(page, "VMs that are not replicated", "spare/")).toHaveCount(1);
  // It still cannot fail over.
  await expect(page.getByRole("row").filter({ hasText: "No group" })).toBeVisible();
  await expect(tile(page, "2 Not protected")).toBeVisible();
  await go(page, "Reports");
  await expect(page.locator(".tile", { hasText: "Not protected" })).toHaveText("2 Not protected");
});

test("the badge of a test names what has changed since, until that is undone", async ({ page }) => {
  const order = (startOrder: number) =>
    lab.run(
      `kubectl -n dr-metro patch pg mail --type merge -p '${JSON.stringify({ spec: { members: [{ protectionRequestRef: "mail", startOrder }] } })}'`,
    );
  await logIn(page, lab);
  await order(1);
  await expect(row(page, "protected workloads", "mail")).toContainText(/Changed.*ago/);
  await expect(tile(page, "0 Protected and verified")).toBeVisible();
  await page.getByRole("link", { name: "mail", exact: true }).click();
  await expect(page.getByRole("main")).toContainText(/Last testedChanged .*agospec.members changed\./);
  await look(page, "changed-since-the-test");
  await order(0);
  await expect(row(page, "readiness checks", "Last test")).toContainText("Verified");
});

test("a user who cannot list the sites' VMs is told that the count is incomplete", async ({ page }) => {
  await logIn(page, lab, token);
  await tile(page, "1+ Not protected").click();
  await expect(page.getByRole("main")).toContainText(
    "You lack the permission to get the kubeconfig Secrets of zone metro.",
  );
});

test("one banner, by keyboard, fails over all engines in the order of a plan, and names what it left out", async ({
  page,
  context,
}) => {
  await lab.run(`
    ${apply({
      apiVersion: "farshore.io/v1alpha1",
      kind: "RecoveryPlan",
      metadata: { name: "store", namespace: "dr-plans" },
      spec: {
        primary: { name: "east", kubeconfigSecretRef: { name: "east" } },
        recovery: { name: "west", kubeconfigSecretRef: { name: "west" } },
        steps: [
          { name: "db", protectionGroup: { namespace: "dr-metro", name: "database" } },
          { name: "web", dependsOn: ["db"], disasterInstance: { namespace: "disaster-system", name: "shop" } },
          { name: "go", dependsOn: ["web"], approval: {} },
        ],
      },
    })}
    kubectl -n dr-plans wait rplan/store --for=condition=Ready --timeout=3m`);
  await logIn(page, lab, token);
  await lab.fault("east down");
  const [banner, dialog] = [page.getByRole("alert"), page.getByRole("dialog")];
  await expect(banner).toContainText("It affects 6 workloads.");
  // Without waiting, because Ramen notices the loss last.
  expect(await page.getByRole("button", { name: /^Fail over: app-/ }).count()).toBe(2);
  await expect(tile(page, "5 At risk")).toBeVisible();
  await expect(banner.locator(".pf-v6-c-alert")).toHaveCount(1);
  await expect(banner.getByRole("button")).toHaveText(["Fail over 5 workloads"]);
  for (const part of [banner, ...(await tiles(page).all())]) await expect(part).toBeInViewport({ ratio: 1 });
  expect(await page.getByRole("main").evaluate((main) => main.scrollTop + window.scrollY)).toBe(0);
  await look(page, "site-lost");

  // Testudo may not have noticed the loss yet either.
  await page.getByRole("button", { name: "Fail over: shop" }).click();
  await expect(dialog).toContainText("shop is part of a recovery plan");
  await look(page, "workload-in-a-plan");
  await dialog.getByLabel("Without the plan").check();
  await expect(dialog.getByRole("radio", { name: "Unplanned" })).toBeChecked();
  await expect(notice(page, "Data at risk")).toContainText("writes after");
  await expect(notice(page, "Data at risk")).not.toContainText("None");
  await dialog.getByRole("button", { name: "Cancel" }).click();

  await press(page, banner.getByRole("button"));
  await expect(dialog).toContainText("The source may still be running.");
  await expect(row(page, "failovers", "Recovery plan: shop, database")).toBeVisible();
  for (const risk of ["di/shop: The writes after", "pg/database: Any writes after"])
    await expect(notice(page, "Data at risk")).toContainText(risk);
  await expect(row(page, "failovers", "Global group")).toContainText("app-1, app-2");
  await expect(notice(page, "Not included")).toContainText("web01: The VM is in no group.");
  const start = dialog.getByRole("button", { name: "Fail over 5 workloads" });
  await expect(start).toBeDisabled();
  await look(page, "site-plan");
  await press(page, page.getByLabel("Type east to confirm"), "e");
  await page.keyboard.type("ast");
  await press(page, start);

  await expect(page.getByRole("heading", { name: "Failover of cluster east" })).toBeFocused();
  await expect(page.getByRole("status")).toContainText("failed or did not start: web01");
  // The rest is seen by another user, after this one has gone.
  await page.close();
  await context.clearCookies();
  const later = await context.newPage();
  await logIn(later, lab);
  const first = later.getByRole("alert").locator(".pf-v6-c-alert").first();
  await expect(first).toContainText("Step go of store needs an approval");
  await expect(first.getByRole("button", { name: "Approve: go" })).toBeInViewport();
  await look(later, "site-approval");
  await go(later, "Operations");
  await expect(row(later, "running operations", "Plan store")).toContainText("Waiting for approval");
  await later.getByRole("button", { name: "Approve: go" }).click();
  await confirm(later, "Approve");
  await expect(state(later)).toHaveText("Completed");
  await look(later, "site-run");
  await later.getByRole("link", { name: "Follow the failovers" }).click();
  for (const kind of ["Recovery plan:", "Protection group in"])
    await expect(row(later, "failovers", kind)).toContainText("Completed");
  await expect(later.getByRole("status")).toContainText("1 of 5 failovers failed or did not start: web01");
  await expect(row(later, "failovers", "Not started")).toContainText("The VM is in no group.");
  await expect(later.getByRole("progressbar")).toHaveAttribute("aria-valuetext", "5 of 6");
  await expect(row(later, "failovers", "Recovery plan:")).toContainText("writes after");
  await expect(row(later, "workloads that are left", "web01").getByRole("button")).toHaveText("Create a group");
  await look(later, "site-failed-over");
  expect(await onWest("-n vms vmi")).toMatch(/db01\n.*web01$/);
  expect(await onWest("-n shop pods")).toContain("db-0");
  expect(
    await lab.run("kubectl get placementdecisions -A -o jsonpath='{.items[*].status.decisions[0].clusterName}'"),
  ).toBe("west west");
  const database = await lab.run(
    `kubectl -n dr-metro get failoverrequests -o jsonpath='{.items[?(@.spec.protectionGroupRef.name=="database")].status.completionTime}'`,
  );
  const shop = await lab.run(
    "kubectl -n disaster-system get disasteroperations -o jsonpath='{.items[?(@.spec.force)].metadata.creationTimestamp}'",
  );
  expect(Date.parse(shop)).toBeGreaterThanOrEqual(Date.parse(database));
});

test("nothing that needs the lost site is offered", async ({ page }) => {
  await logIn(page, lab);
  await isUnavailable(page, "Fail over 1 workload", "The VM is in no group. Put it into one first.");
  for (const name of ["Fail back: mail", "Reprotect: shop", "Relocate: app-1"])
    await isUnavailable(page, name, "Cluster east is unreachable.");
  await page.getByRole("link", { name: "mail", exact: true }).click();
  await page.getByRole("button", { name: "Test failover: mail" }).click();
  await expect(notice(page, "This would not complete now")).toContainText("Cluster east is unreachable");
  await page.keyboard.press("Escape");
  await expect(page.getByRole("main")).toContainText("It was tested on west, which is now the primary.");
  await hasFixes(page, "Cluster east");
  await expect(row(page, "readiness checks", "It is on cluster east")).toContainText("ReplicaUnknown");
  await page.getByRole("button", { name: "6 h" }).click();
  await page.getByRole("img", { name: /^RPO of mail/ }).scrollIntoViewIfNeeded();
  await look(page, "group-after-a-loss");
  // The two marks are only a few pixels apart.
  for (const operation of ["Test failover", "Unplanned failover"]) {
    await page.getByRole("button", { name: "6 h" }).click();
    await page.getByRole("link", { name: new RegExp(`^${operation} .. west: Completed, 20`) }).click();
    await expect(page.getByRole("heading", { name: `${operation} of mail` })).toBeVisible();
    await page.goBack();
  }
});

test("when the site is back, the overview leads to the plan's failback, also from a workload's row", async ({
  page,
}) => {
  await logIn(page, lab, token);
  await lab.fault("east up");
  const dialog = page.getByRole("dialog");
  const step = (name: string) => row(page, "steps to return to east", name);
  await expect(page.getByRole("heading", { name: "Cluster east is back" })).toBeVisible();
  await expect(row(page, "plans", "store")).toContainText("Failed over");
  await expect(step("mail").getByRole("button", { name: "Fail back: mail" })).toBeEnabled();
  await expect(step("store").getByRole("button", { name: "Fail back: plan store" })).toBeEnabled();
  await look(page, "site-back");

  await row(page, "protected workloads", "database").getByRole("button", { name: "Fail back: database" }).click();
  await expect(dialog).toContainText("database is part of a recovery plan");
  await expect(dialog.getByRole("heading", { level: 1 })).toContainText("store");
  await confirm(page, "Fail back", "store");
  await expect(page.getByRole("heading", { name: "Failback of store" })).toBeVisible();
  await page.getByRole("button", { name: "Approve: go" }).click();
  await confirm(page, "Approve");
  await expect(state(page)).toHaveText("Completed");
  expect(await lab.run("kubectl --context east -n shop get pods -o name")).toContain("db-0");
  await go(page, "Overview");
  await expect(step("mail")).toBeVisible();
  await expect(step("store")).toHaveCount(0);
});
