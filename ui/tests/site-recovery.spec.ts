import { createHash } from "node:crypto";
import { expect, type Page } from "@playwright/test";
import {
  confirm,
  figure,
  go,
  hasFixes,
  isReadOnly,
  isUnavailable,
  logIn,
  look,
  notice,
  press,
  row,
  state,
  test,
} from "./browser";
import { Lab } from "./lab";

const lab = new Lab();
const runningOn = (cluster: string) => lab.run(`kubectl --context ${cluster} -n shop get vmi -o name`);
/** After a disaster, the overview also lists the group among the steps to return. */
const shopRow = (page: Page) => row(page, "protected workloads", "shop");
const BOTH = /db01\n.*web01$/;
/** What `.ci/run` runs: the beginning of the story. */
const SMOKE = { tag: "@smoke" };

test.describe.configure({ mode: "serial" });
test.beforeAll(() => lab.start());
test.afterAll(() => lab.stop());

test("the first load is under 500 kB, and an empty hub says how to begin", SMOKE, async ({ page }) => {
  const sizes: Promise<number>[] = [];
  page.on("requestfinished", (request) => sizes.push(request.sizes().then((size) => size.responseBodySize)));
  await logIn(page, lab);
  await go(page, "Zones");
  await expect(page.getByText("kubectl dr zone create")).toBeVisible();
  await page.evaluate(() => document.fonts.ready);
  const total = (await Promise.all(sizes)).reduce((sum, size) => sum + size);
  figure("first load", `${Math.round(total / 1000)} kB`);
  expect(total).toBeGreaterThan(100_000);
  expect(total).toBeLessThan(500_000);
  await look(page, "empty");
  await page.getByRole("button", { name: "Log out" }).click();
  await expect(page.getByLabel("Token")).toBeVisible();
  await look(page, "login");
});

test("VMs are protected with the wizard and put into a group", SMOKE, async ({ page }) => {
  await lab.run(`
    kubectl create namespace dr-metro
    for site in east west; do
      kubectl -n dr-metro create secret generic $site-kubeconfig --from-file=kubeconfig=$LAB/zone-$site.kubeconfig
    done
    kubectl apply -f examples/site-recovery/1-zone.yaml
    kubectl --context east apply -f examples/site-recovery/2-vms.yaml
    kubectl -n dr-metro wait --for=condition=Ready protectionzone/metro --timeout=180s`);
  await logIn(page, lab);
  await go(page, "Virtual machines");
  await page.getByRole("button", { name: "Protect VMs in metro" }).click();
  await page.getByRole("radio", { name: "By name" }).check();
  for (const vm of ["shop/db01", "shop/web01"]) await page.getByRole("checkbox", { name: vm }).check();
  await look(page, "wizard");
  await page.getByRole("button", { name: "Next", exact: true }).click();
  await page.getByRole("button", { name: "Next", exact: true }).click();
  await expect(page.getByText("2 VMs, now")).toBeVisible();
  await confirm(page, "Protect 2 VMs");
  await expect(row(page, "protected VMs", "No group")).toHaveCount(2);

  await go(page, "Protection groups");
  await page.getByRole("button", { name: "Create a group in metro" }).click();
  await page.getByLabel("Name").fill("shop");
  for (const vm of ["shop/db01", "shop/web01"]) await page.getByRole("checkbox", { name: vm }).check();
  await confirm(page, "Create");
  await expect(state(page)).toHaveText("Protected");

  const hook = {
    name: "dns",
    namespace: "shop",
    jobTemplate: {
      spec: { template: { spec: { restartPolicy: "Never", containers: [{ name: "dns", image: "dns" }] } } },
    },
  };
  await lab.run(
    `kubectl -n dr-metro patch pg shop --type=merge -p '${JSON.stringify({ spec: { hooks: { postFailover: [hook] } } })}'`,
  );
  await expect(row(page, "hooks", "dns")).toContainText("after the VMs run");
  await page.getByRole("button", { name: "Edit" }).click();
  await page.getByLabel("Wave of shop/web01").fill("1");
  await look(page, "group-editor");
  await confirm(page, "Save");
  expect(
    await lab.run("kubectl -n dr-metro get pg shop -o jsonpath='{.spec.members[*].startOrder} {.spec.hooks..name}'"),
  ).toMatch(/^0 1 .*dns/);
  await expect(state(page)).toHaveText("Protected");
});

test("three clicks fail a group over, past its plan, and yield a report", SMOKE, async ({ page, context }) => {
  await logIn(page, lab, await lab.user("on-call", "farshore-console-operator"));
  await page.getByRole("button", { name: "Fail over: shop" }).click();
  const plan = page.getByRole("dialog");
  await expect(plan).toContainText("Expected downtime");
  await expect(notice(page, "Data at risk")).toContainText("None. Cluster west has every write");
  await expect(plan).toContainText("Stop VMs shop/web01, then shop/db01 on east");
  await expect(row(page, "workloads", "shop/web01")).toContainText("Start it in wave 1");
  await expect(plan.getByLabel("Force")).toBeDisabled();
  await look(page, "plan");
  await plan.getByLabel("Reason").fill("maintenance of east");
  await confirm(page, "Fail over");
  await expect(state(page)).toHaveText("Completed");
  await expect(row(page, "workloads", "Running")).toHaveCount(2);
  await expect(page.getByRole("main")).toContainText(
    /Lock.*Lease failover-lock-shop.*released.*Safety check.*No conflict/,
  );
  await expect(page.getByRole("list", { name: "Steps" })).toContainText(/Stopping VMs.*Promoting disks.*Starting VMs/);
  expect([await runningOn("east"), await runningOn("west")]).toEqual(["", expect.stringMatching(BOTH)]);
  await look(page, "failover");
  expect(await lab.run("kubectl -n site-recovery-system logs deployment/site-recovery-backend")).toContain(
    "maintenance of east",
  );

  const report = await (
    await page.request.get(`${page.url().replace("/operations", "/api/v1/operations")}/report`)
  ).json();
  expect(report.requestedBy).toBe("system:serviceaccount:default:on-call");
  expect(report.workloads).toMatchObject([0, 1].map(() => ({ rtoSeconds: expect.any(Number), rpoSeconds: 0 })));
  const [printed] = await Promise.all([
    context.waitForEvent("page"),
    page.getByRole("link", { name: "Report", exact: true }).click(),
  ]);
  await expect(printed.getByRole("main")).toContainText(
    createHash("sha256").update(report.evidence[0].json).digest("hex"),
  );
  await expect(printed.getByRole("main")).toContainText("maintenance of east");
  await look(printed, "report");
  await test.info().attach("report", { body: await printed.pdf(), contentType: "application/pdf" });
});

test("the keyboard alone fails it back, and each step has its measured and predicted time", async ({ page }) => {
  await logIn(page, lab);
  await expect(row(page, "protected workloads", "shop")).toContainText("Protected");
  await press(page, page.getByRole("button", { name: "Fail back: shop" }));
  await expect(page.getByRole("dialog")).toContainText(/\d+ s, as in the group.s last failover \(shop-to-west-/);
  await press(page, page.getByRole("dialog").getByRole("button", { name: "Fail back", exact: true }));
  await expect(page.getByRole("heading", { name: "Failback of shop" })).toBeFocused();
  await expect(state(page)).toHaveText("Completed");
  for (const step of ["Stopping VMs", "Promoting disks", "Starting VMs"])
    await expect(page.getByRole("listitem", { name: `${step}: done` })).toContainText(/\d\ss, predicted \d+\ss/);
  await expect(page.getByRole("main")).toContainText("Predicted from shop-to-west-");
  await look(page, "failback");
  expect([await runningOn("east"), await runningOn("west")]).toEqual([expect.stringMatching(BOTH), ""]);
});

test("a test failover starts copies, and cleaning up leaves its result", async ({ page }) => {
  const copies = () => lab.run("kubectl --context west get vmi -A -o name");
  await logIn(page, lab);
  await go(page, "Test failovers");
  await expect(row(page, "workloads", "shop")).toContainText("never");
  await page.getByRole("button", { name: "Test failover: shop" }).click();
  await confirm(page, "Start the test");
  await expect(state(page)).toHaveText("Running");
  expect([await copies(), await runningOn("east")]).toEqual([expect.stringMatching(BOTH), expect.stringMatching(BOTH)]);
  await look(page, "test-failover");
  await page.getByRole("button", { name: "Clean up" }).click();
  await confirm(page, "Clean up");
  await expect(state(page)).toHaveText("Completed");
  expect(await copies()).toBe("");
  await go(page, "Test failovers");
  await expect(row(page, "workloads", "shop")).toContainText("ago");
});

test("a read-only user sees every page and can break nothing", async ({ page }) => {
  const token = await lab.user("auditor", "farshore-console-viewer");
  await logIn(page, lab, token);
  const pages: [string, string, string?][] = [
    ["Overview", "3 disks connected"],
    ["Zones", "east, west", "metro"],
    ["Protection groups", "2 VMs", "shop"],
    ["Virtual machines", "shop/web01", "shop/db01"],
    ["Replication", "UpToDate"],
    ["Operations", "Failback"],
    ["Test failovers", "Completed"],
    ["Events", "requested by"],
    ["Health", "tsr-manager"],
  ];
  const judge = async (name: string) => {
    await isReadOnly(page, name === "Protection groups-one" ? 4 : 0);
    await look(page, name.toLowerCase().replace(" ", "-"));
  };
  for (const [name, text, link] of pages) {
    await go(page, name);
    await expect(page.getByRole("main")).toContainText(text);
    await judge(name);
    if (!link) continue;
    await page.getByRole("link", { name: link, exact: true }).click();
    await expect(page.getByRole("heading", { name: link, level: 1 })).toBeVisible();
    await judge(`${name}-one`);
  }
  await go(page, "Overview");
  await isUnavailable(
    page,
    "Fail over: shop",
    "You lack the permission to create failoverrequests in namespace dr-metro.",
  );
  const forged = await page.request.post(`${lab.url}/api/v1/zones/metro/groups/shop/failover`, {
    headers: { authorization: `Bearer ${token}` },
    data: { targetCluster: "west", failoverType: "unplanned" },
  });
  expect(forged.status()).toBe(403);
});

test("a user without rights sees why, and one with rights in a zone finds it", async ({ page }) => {
  await logIn(page, lab, await lab.user("tenant", "site-recovery-viewer", "dr-metro"));
  await expect(page.getByRole("alert")).toContainText("You lack the permission to list and watch protectionzones");
  await expect(page.getByText("No protected workloads can be shown")).toBeVisible();
  await look(page, "no-permission");
  await page.getByLabel("Namespaces").fill("dr-metro");
  await page.getByRole("button", { name: "Show", exact: true }).click();
  await expect(row(page, "protected workloads", "shop")).toContainText("Protected");
  await expect(page.getByRole("alert")).toContainText("only dr-metro is shown");
});

test("an open page tells that a site has died, and moves the group away", async ({ page }) => {
  await logIn(page, lab);
  const shop = row(page, "protected workloads", "shop");
  await expect(shop).toContainText("Protected");
  const died = Date.now();
  await lab.fault("east down");
  await page.getByText("Cluster east is unreachable").first().waitFor({ timeout: 180_000 });
  figure("from the loss of a site to the alarm", `${((Date.now() - died) / 1000).toFixed(1)} s`);
  await expect(shop).toContainText("Site unreachable");
  await expect(page.getByRole("img", { name: /east: Unreachable.*Link: Unknown/ })).toBeVisible();

  await page.getByRole("button", { name: "Fail over: shop" }).click();
  await expect(page.getByRole("radio", { name: "Unplanned" })).toBeChecked();
  await expect(page.getByRole("dialog")).toContainText("Later writes are unknown");
  await look(page, "plan-unplanned");
  await page.getByLabel("Type shop to confirm").fill("shop");
  await page.getByLabel("Force").check();
  await expect(page.getByLabel("Type shop to confirm")).toHaveValue("");
  await page.getByLabel("Force").uncheck();
  await expect(page.getByRole("dialog")).toContainText("Later writes are unknown");
  await confirm(page, "Fail over", "shop");
  await expect(state(page)).toHaveText("Completed");
  await expect(row(page, "workloads", "not measured")).toHaveCount(2);
  expect(await runningOn("west")).toMatch(BOTH);

  await lab.fault("east up");
  await expect(page.getByRole("alert")).toBeEmpty();
  await go(page, "Overview");
  await expect(shop).toContainText("Protected");
  await go(page, "Replication");
  await expect(page.getByRole("img", { name: /RPO of shop over time. Peak of [1-9]/ })).toBeVisible();
  await look(page, "rpo-after-a-loss");
});

test("the checks of an open group's page follow a cut link, each with its cause and fix", async ({ page }) => {
  await logIn(page, lab);
  await shopRow(page).getByRole("link").click();
  await expect(row(page, "readiness checks", "VMs")).toContainText("Protected");
  const cut = Date.now();
  await lab.fault("link cut");
  await hasFixes(page, "VMs");
  figure("from a cut link to the failing check", `${((Date.now() - cut) / 1000).toFixed(1)} s`);
  await hasFixes(page, "Link");
  await page.getByRole("table", { name: "readiness checks" }).scrollIntoViewIfNeeded();
  await look(page, "checks");
  await page.getByRole("link", { name: "Open shop/db01" }).click();
  await expect(state(page)).toHaveText("Degraded");
  await page.goBack();
  const group = page.url();
  await row(page, "readiness checks", "Recoverable").getByRole("link", { name: "Read its events" }).click();
  await expect(row(page, "problems", "dr-metro/db01")).toContainText("is not connected to its peer");
  await expect(row(page, "problems", "ProtectionZone")).toContainText("The clusters do not reach each other");
  await expect(row(page, "events", "ProtectionRequest").first()).toBeVisible();
  await look(page, "events-of-a-cut-link");
  for (const name of ["Health", "Replication"]) {
    await go(page, name);
    await expect(row(page, "links", "metro")).toContainText(/Down.*The clusters do not reach each other/);
    await look(page, `${name.toLowerCase()}-of-a-cut-link`);
  }
  await expect(row(page, "protected workloads", "shop")).toContainText(/Degraded.*is not connected to its peer/);
  await page.goto(group);
  await lab.fault("link heal");
  await expect(row(page, "readiness checks", "Link")).toContainText("3 disks connected");
  await expect(state(page)).toHaveText("Protected");
});

test("a failover that would wait says so, and can be aborted", async ({ page }) => {
  await logIn(page, lab);
  await lab.fault("link cut");
  await expect(row(page, "protected workloads", "shop")).toContainText("Degraded");
  await shopRow(page).getByRole("button", { name: "Fail back: shop" }).click();
  await expect(page.getByRole("dialog")).toContainText("The failover would wait");
  await expect(page.getByRole("dialog").getByRole("button", { name: "Fail back", exact: true })).toBeDisabled();
  await look(page, "plan-blocked");
  await confirm(page, "Fail back", "shop");
  const failover = page.url();
  await go(page, "Overview");
  await expect(shopRow(page).getByRole("button", { name: "Fail back: shop" })).toBeDisabled();
  await page.goto(failover);
  await page.getByRole("button", { name: "Abort" }).click();
  await confirm(page, "Abort");
  await expect(state(page)).toHaveText("Aborted");
  expect(await runningOn("west")).toMatch(BOTH);
  await lab.fault("link heal");
});

test("a split brain shows what each side wrote, and the standby's data is kept", async ({ page }) => {
  await logIn(page, lab);
  const [banner, dialog] = [page.getByRole("alert"), page.getByRole("dialog")];
  await expect(row(page, "protected workloads", "shop")).toContainText("Protected");
  // West is only disconnected, so its VMs keep writing.
  await lab.fault("link cut");
  await lab.fault("wire partition --process tsr-manager --to west --for 1h");
  await banner.getByRole("button", { name: "Fail over 1 workload" }).click();
  await expect(dialog.getByRole("checkbox", { name: "shop" })).toBeChecked();
  await confirm(page, "Fail over 1 workload", "west");
  await expect(row(page, "failovers", "shop")).toContainText("Completed");
  await lab.fault("wire heal");
  await lab.fault("link heal");
  await go(page, "Overview");
  await expect(banner).toContainText("Split brain: shop/db01, shop/web01");
  await expect(row(page, "protected workloads", "shop").getByRole("button")).toHaveText("Resolve");
  await look(page, "split-brain-banner");

  await press(page, banner.getByRole("button", { name: "Resolve shop" }));
  await expect(row(page, "VMs in split brain", "shop/")).toHaveText([
    /db01(\d[\d.]*\s.iB){2}$/,
    /web01(\d[\d.]*\s.iB){2}$/,
  ]);
  await expect(page.getByRole("radio", { name: "Keep east" })).toBeChecked();
  await look(page, "split-brain");
  await page.getByRole("radio", { name: "Keep west" }).check();
  await expect(dialog).toContainText("This stops all VMs of group shop");
  await confirm(page, "Keep the data of west", "shop");
  await expect(banner).toBeEmpty();
  expect(await runningOn("east")).toBe("");
  await expect(state(page)).toHaveText("Stopped");
  await page.getByRole("button", { name: "Start the VMs" }).click();
  await confirm(page, "Start");
  await expect.poll(() => runningOn("east")).toMatch(BOTH);
  await expect(state(page)).toHaveText("Protected");
});

test.describe(() => {
  test.use({ cutsTheWire: true });

  test("the loss of the console is told, and the page recovers", async ({ page }) => {
    await logIn(page, lab);
    const shop = row(page, "protected workloads", "shop");
    await expect(shop).toContainText("Protected");
    // The console's pod is on the hub, and goes with it.
    await lab.fault("hub down");
    await expect(page.getByRole("alert")).toContainText("This page is not live");
    await look(page, "not-live");
    await lab.fault("hub up");
    await page.getByLabel("Token").fill(lab.token);
    await page.keyboard.press("Enter");
    await expect(page.getByRole("alert")).toBeEmpty();
    await expect(shop).toContainText("Protected");
  });
});

test("a group is deleted and a VM unprotected only by name", async ({ page }) => {
  await logIn(page, lab);
  await shopRow(page).getByRole("link").click();
  await page.getByRole("button", { name: "Delete" }).click();
  await confirm(page, "Delete", "shop");
  await expect(page.getByRole("heading", { name: "No groups" })).toBeVisible();
  await go(page, "Virtual machines");
  await page.getByRole("link", { name: "shop/web01" }).click();
  await page.getByRole("button", { name: "Stop protecting" }).click();
  await confirm(page, "Stop protecting", "web01");
  await expect(row(page, "protected VMs", "shop/")).toHaveText([/shop\/db01/]);
});
