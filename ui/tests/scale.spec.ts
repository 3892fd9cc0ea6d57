// A hub without operators, whose objects are written here: a thousand VMs, and names that no operator would let through.

import { type APIRequestContext, expect, request } from "@playwright/test";
import { confirm, figure, go, isUnavailable, logIn, look, notice, row, test } from "./browser";
import { Lab } from "./lab";

const lab = new Lab();
let hub: APIRequestContext;

const holds = (type: string) => ({
  type,
  status: "True",
  reason: type,
  message: "",
  lastTransitionTime: "2026-01-01T00:00:00Z",
});

async function put(kind: string, name: string, spec: object, status: object) {
  const path = `/apis/siterecovery.trilio.io/v1alpha1/namespaces/dr-big/${kind.toLowerCase().replace(/s$/, "se")}s`;
  const made = await hub.post(path, {
    data: { apiVersion: "siterecovery.trilio.io/v1alpha1", kind, metadata: { name }, spec },
  });
  await expect(made).toBeOK();
  await expect(await hub.put(`${path}/${name}/status`, { data: { ...(await made.json()), status } })).toBeOK();
}

function protect(name: string, vmName = name, status = {}) {
  const disk = {
    name: "root",
    pvc: name,
    sizeBytes: 2 ** 35,
    port: 7000,
    syncPercent: 100,
    outOfSyncBytes: 0,
    connectionState: "Connected",
  };
  const conditions = ["Validated", "DRBDCreated", "Synced", "Protected", "Connected"].map(holds);
  return put(
    "ProtectionRequest",
    name,
    { vmName, vmNamespace: "shop", sourceCluster: "east" },
    { phase: "Protected", syncPercent: 100, volumes: [disk], conditions, ...status },
  );
}

test.describe.configure({ mode: "serial" });
test.beforeAll(async () => {
  test.setTimeout(600_000);
  await lab.start("--bare");
  await lab.run(`
    kubectl apply --server-side -f charts/site-recovery-protectionzone-controller/crds
    kubectl wait crd --all --for=condition=Established
    kubectl create namespace dr-big`);
  const baseURL = await lab.run("kubectl config view --minify -o jsonpath='{..server}'");
  hub = await request.newContext({
    baseURL,
    ignoreHTTPSErrors: true,
    extraHTTPHeaders: { authorization: `Bearer ${lab.token}` },
  });
  const sites = ["east", "west"];
  await put(
    "ProtectionZone",
    "big",
    { clusters: sites.map((name) => ({ name, kubeconfigSecretRef: { name } })) },
    {
      phase: "Ready",
      conditions: [holds("Ready")],
      clusters: sites.map((name) => ({ name, reachable: true, leaseHeld: true, nodesReady: 20, nodesTotal: 20 })),
    },
  );
  for (let n = 0; n < 200; n++) {
    const [name, vms] = [`group-${n}`, [0, 1, 2, 3, 4].map((member) => `vm-${n}-${member}`)];
    await Promise.all([
      ...vms.map((vm) => protect(vm)),
      put(
        "ProtectionGroup",
        name,
        { members: vms.map((vm) => ({ protectionRequestRef: vm })) },
        {
          currentState: n === 150 ? "stopped" : "running",
          activeCluster: "east",
          conditions: ["Synced", "MembersProtected", "Ready"].map(holds),
        },
      ),
      put(
        "ReplicationGroupStatus",
        `${name}-replication`,
        { protectionGroupRef: { name } },
        { rpoStatus: "Compliant", conditions: [holds("Healthy")] },
      ),
    ]);
  }
});
test.afterAll(() => lab.stop());

test("of 1,000 VMs in 200 groups one page is rendered, the worst first", async ({ page, context }) => {
  await logIn(page, lab);
  const tools = await context.newCDPSession(page);
  await tools.send("Performance.enable", { timeDomain: "threadTicks" });
  await page.reload();
  await page.getByText("group-150").waitFor();
  const { metrics } = await tools.send("Performance.getMetrics");
  const scripting = metrics.find(({ name }) => name === "ScriptDuration")?.value ?? Number.NaN;
  figure("scripting from the request for the overview to its rows", `${Math.round(scripting * 1000)} ms`);
  await expect(page.getByRole("button", { name: "199 Protected" })).toBeVisible();
  await expect(row(page, "protected workloads", "group-")).toHaveCount(10);
  await expect(row(page, "protected workloads", "group-").first()).toContainText("group-150");
  await look(page, "many");
  for (const [name, table] of [
    ["Protection groups", "groups"],
    ["Replication", "disks"],
    ["Virtual machines", "protected VMs"],
  ] as const) {
    await go(page, name);
    await expect(row(page, table, "-")).toHaveCount(20);
  }
  await page.getByLabel("Filter the protected VMs").fill("vm-199-4");
  await expect(row(page, "protected VMs", "vm-")).toHaveCount(1);
});

test("while nothing changes, the stream carries nothing but signs of life", async ({ page }) => {
  await logIn(page, lab);
  const events = await page.evaluate(
    () =>
      new Promise<number[]>((done) => {
        const [source, boards] = [new EventSource("/api/v1/stream"), [] as number[]];
        source.addEventListener("board", (event) => boards.push(event.data.length));
        source.addEventListener("alive", () => done(boards));
      }),
  );
  figure("the whole board", `${Math.round((events[0] ?? 0) / 1000)} kB before compression`);
  expect(events).toHaveLength(1);
});

test("a hub that stops answering is told, and nothing is called protected meanwhile", async ({ page }) => {
  await logIn(page, lab);
  await expect(page.getByRole("button", { name: "199 Protected" })).toBeVisible();
  await lab.fault("slow hub 8000");
  await expect(page.getByRole("alert")).toContainText("The hub is unreachable");
  await expect(page.getByRole("button", { name: "200 At risk" })).toBeVisible();
  await isUnavailable(page, "Fail over: group-0", "The hub is unreachable.");
  await look(page, "hub-silent");
  await lab.fault("slow hub 0");
  await expect(page.getByRole("button", { name: "199 Protected" })).toBeVisible();
});

test("a connection that falls silent is not taken for a quiet world", async ({ page }) => {
  await page.clock.install();
  await logIn(page, lab);
  await page.route("**/api/v1/session", () => {});
  await page.clock.fastForward(26_000);
  await expect(page.getByRole("alert")).toContainText("This page is not live");
});

test("markup in the name of a VM or in a message is shown as text", async ({ page }) => {
  const evil = '<img id="evil" src=x onerror=alert(1)>';
  await protect("evil", evil, {
    phase: "Failed",
    conditions: [{ ...holds("Validated"), status: "False", message: `\u202e${evil} Look with: kubectl ${evil}` }],
  });
  await logIn(page, lab);
  for (const visit of [
    () => go(page, "Virtual machines"),
    () => page.getByRole("link", { name: evil }).click(),
    () => go(page, "Overview"),
  ]) {
    await visit();
    await expect(page.getByRole("main")).toContainText(evil);
    await expect(page.locator("#evil")).toHaveCount(0);
    await expect(page.getByRole("main")).not.toContainText("\u202e");
  }
});

test("one confirmation requests the failover of all 200 groups of a lost site", async ({ page }) => {
  const lost = [
    { op: "replace", path: "/status/clusters/0/reachable", value: false },
    { op: "add", path: "/status/clusters/0/lastProbeTime", value: "2026-01-01T00:00:00Z" },
  ];
  await lab.run(
    `kubectl -n dr-big patch protectionzone big --subresource status --type json -p '${JSON.stringify(lost)}'`,
  );
  await logIn(page, lab);
  await page.getByRole("alert").getByRole("button", { name: "Fail over 200 workloads" }).click();
  await expect(page.getByRole("dialog")).toContainText("1–10 of 201");
  await expect(row(page, "failovers", "group-0")).toContainText("Steps unknown");
  await expect(notice(page, "Data at risk")).toContainText("group-0: ");
  await look(page, "many-planned");
  await confirm(page, "Fail over 200 workloads", "east");
  await expect(page.getByRole("alert")).toContainText("Failing over: 200.");
  await expect(page.getByRole("progressbar")).toHaveAttribute("aria-valuetext", "0 of 201");
  await look(page, "many-requested");
  expect((await lab.run("kubectl -n dr-big get failoverrequests -o name")).split("\n")).toHaveLength(200);
});
