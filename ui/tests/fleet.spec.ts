// From an installed zone to a report, without a terminal. The commands here only stand for the VMs' owners, a colleague and Git.

import { readFileSync } from "node:fs";
import { expect, type Page } from "@playwright/test";
import { confirm, go, logIn, look, row, state, test } from "./browser";
import { apply, Lab } from "./lab";

const lab = new Lab();

/** The command that creates these VMs in the namespace erp, each with one disk. */
function vms(tier: string, names: string[], disk: object = { disk: { bus: "virtio" } }) {
  const items = names.flatMap((name) => {
    const metadata = { name, namespace: "erp", labels: { tier } };
    const resources = { requests: { storage: "64Mi" } };
    const claim = { storageClassName: "lab-block", accessModes: ["ReadWriteOnce"], volumeMode: "Block", resources };
    const guest = {
      domain: { devices: { disks: [{ name: "root", ...disk }] }, resources: { requests: { memory: "128Mi" } } },
      volumes: [{ name: "root", persistentVolumeClaim: { claimName: name } }],
    };
    const spec = { runStrategy: "Always", template: { spec: guest } };
    return [
      { apiVersion: "v1", kind: "PersistentVolumeClaim", metadata, spec: claim },
      { apiVersion: "kubevirt.io/v1", kind: "VirtualMachine", metadata, spec },
    ];
  });
  return `${apply({ apiVersion: "v1", kind: "List", items })} --context east`;
}

const next = (page: Page) => page.getByRole("button", { name: "Next", exact: true }).click();
const planOnHub = (field: string) => lab.run(`kubectl -n dr-plans get rplan erp -o jsonpath='{${field}}'`);

async function open(page: Page, list: string, table: string) {
  await logIn(page, lab);
  await go(page, list);
  await row(page, table, "erp").getByRole("link", { name: "erp", exact: true }).click();
}

async function download(page: Page, link: string) {
  const started = page.waitForEvent("download");
  await page.getByRole("link", { name: link }).click();
  const file = await started;
  return { name: file.suggestedFilename(), text: readFileSync(await file.path(), "utf8") };
}

test.describe.configure({ mode: "serial" });
test.beforeAll(async () => {
  test.setTimeout(600_000);
  await lab.start("--all");
  await lab.run(`
    kubectl create namespace dr-metro
    for site in east west; do
      kubectl -n dr-metro create secret generic $site-kubeconfig --from-file=kubeconfig=$LAB/zone-$site.kubeconfig
      kubectl --context $site apply -f charts/zone-points-access.yaml
    done
    kubectl apply -f examples/site-recovery/1-zone.yaml
    kubectl --context east create namespace erp
    ${vms("gold", ["app-1", "app-2", "app-3", "app-4", "app-5", "app-6"])}
    ${vms("gold", ["legacy"], { lun: {} })}
    ${vms("test", ["sandbox"])}
    kubectl --context east -n erp wait --for=condition=Ready vm --all --timeout=3m
    kubectl -n dr-metro wait --for=condition=Ready pz/metro --timeout=3m`);
});
test.afterAll(() => lab.stop());

test("VMs are protected by label into a group, and the page need not stay open", async ({ page, context }) => {
  await logIn(page, lab);
  await go(page, "Virtual machines");
  await page.getByRole("button", { name: "Protect VMs in metro" }).click();
  await page.getByRole("button", { name: "erp (8 VMs)" }).click();
  await page.getByLabel("Label selector").fill("tier=glod");
  await expect(page.getByRole("dialog")).toContainText(
    "No VM matches in namespace erp on east (did you mean tier=gold?)",
  );
  await look(page, "wizard-no-match");
  await page.getByRole("button", { name: "tier=gold (7 VMs)" }).click();
  await look(page, "wizard-by-label");
  await next(page);
  await page.getByRole("textbox", { name: "Group" }).fill("erp");
  await page.getByLabel("Follow the rule").uncheck();
  await next(page);
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText("All 6 VMs would restart at once");
  await expect(dialog.getByRole("button", { name: "Protect 6 VMs" })).toBeDisabled();

  await page.getByRole("button", { name: "Back" }).click();
  await page.getByLabel("Follow the rule").check();
  await page.getByRole("radio", { name: "In a window" }).check();
  await look(page, "wizard-restarts");
  await page.getByLabel("The window opens").fill("on Saturday");
  await expect(page.getByLabel("The window opens")).toHaveAccessibleDescription(/The window's schedule is invalid/);
  await expect(page.getByRole("button", { name: "Next", exact: true })).toBeDisabled();

  await page.getByLabel("Start order").fill("role=db; role=app");
  await page.getByRole("radio", { name: "Now", exact: true }).check();
  await next(page);
  await expect(dialog).toContainText("7 VMs selected: 6 to protect, 0 already protected or begun, 1 left out.");
  await expect(dialog).toContainText("6 VMs, 4 at a time, now");
  await expect(dialog).toContainText(/erp\/legacy: .*LUN/);
  await look(page, "wizard-preview");
  await confirm(page, "Protect 6 VMs");
  await expect(page.getByRole("progressbar", { name: /of 7 VMs protected/ })).toBeVisible();
  await look(page, "rule-begun");
  const address = page.url();
  await page.close();

  await lab.run("kubectl -n dr-metro wait pg/erp --for=jsonpath='{.status.rule.protected}'=6 --timeout=5m");
  const later = await context.newPage();
  await later.goto(address);
  await expect(later.getByRole("progressbar", { name: "6 of 7 VMs protected, 1 left out" })).toBeVisible();
  await expect(state(later)).toHaveText("Partly protected");
  await look(later, "rule");
  await lab.run(`kubectl --context east -n erp delete vm legacy; ${vms("gold", ["app-7"])}`);
  await expect(later.getByRole("progressbar", { name: "7 of 7 VMs protected" })).toBeVisible();
});

test("points are turned on", async ({ page }) => {
  await open(page, "Protection groups", "groups");
  await page.getByRole("button", { name: "Keep points" }).click();
  await page.getByLabel("Take a point every").fill("4h");
  await page.getByLabel("Keep points for").fill("1d");
  await confirm(page, "Save");
  await expect(row(page, "recovery points", "Restore").first()).toBeVisible();
});

test("a plan is created from what is protected, and tested", async ({ page }) => {
  await logIn(page, lab);
  await go(page, "Plans and runs");
  await page.getByRole("link", { name: "Create a plan" }).click();
  await page.getByLabel("Name", { exact: true }).fill("erp");
  await look(page, "plan-new");
  await page.getByRole("button", { name: "Continue" }).click();
  await page.getByRole("button", { name: "Add an approval" }).click();
  await page.getByRole("button", { name: "Change step approval" }).click();
  await page.getByRole("checkbox", { name: "erp" }).click();
  await expect(page.getByRole("list", { name: "Steps" })).toContainText("After erp");
  await expect(page.getByRole("textbox", { name: "YAML" })).toHaveValue(/dependsOn:\s+- erp/);
  await look(page, "plan-editor");
  await page.getByRole("button", { name: "Create", exact: true }).click();
  await expect(state(page)).toHaveText("Ready");
  expect(await planOnHub(".spec.recovery.kubeconfigSecretRef.name")).toBe("west");

  await page.getByRole("button", { name: "Start a run: erp" }).click();
  await expect(page.getByRole("radio", { name: "Test on west" })).toBeChecked();
  await confirm(page, "Start the test");
  await expect(state(page)).toHaveText("Completed");
});

test("the report has the group with its points and its test, and the VM that is not protected", async ({ page }) => {
  await logIn(page, lab);
  await go(page, "Reports");
  await expect(row(page, "workloads", "7 VMs")).toContainText(/erp.*1 point.*Passed/);
  await expect(row(page, "unprotected VMs", "erp/sandbox")).toBeVisible();
  await look(page, "reports");
  for (const format of ["html", "csv", "json"]) {
    const { name, text } = await download(page, `Download ${format.toUpperCase()}`);
    expect(name).toMatch(new RegExp(`^dr-report-.*\\.${format}$`));
    expect(text).toContain("erp/sandbox");
  }
});

test("deleting the group first names its plan and its points, and no command", async ({ page }) => {
  await open(page, "Protection groups", "groups");
  await page.getByRole("button", { name: "Delete" }).click();
  await expect(page.getByRole("dialog")).toContainText(/plan\/dr-plans\/erp has it in step erp.*1 recovery point/);
  await look(page, "group-delete");
});

test("a second rule neither replaces the first nor takes a wrong number in silence", async ({ page }) => {
  await open(page, "Protection groups", "groups");
  await expect(page.getByRole("main")).toContainText("role=db, then role=app, then all others");
  await page.getByRole("button", { name: "Edit", exact: true }).click();
  await page.getByLabel("Wave of erp/app-1").fill("1.5");
  await expect(page.getByLabel("Wave of erp/app-1")).toHaveAccessibleDescription(/whole number/);
  await look(page, "group-wrong-wave");
  await page.getByRole("button", { name: "Cancel" }).click();

  await go(page, "Virtual machines");
  await page.getByRole("button", { name: "Protect VMs in metro" }).click();
  await page.getByRole("button", { name: "erp (1 VM)" }).click();
  await page.getByRole("button", { name: "tier=test (1 VM)" }).click();
  await next(page);
  await page.getByRole("textbox", { name: "Group" }).fill("erp");
  await expect(page.getByRole("dialog")).toContainText("Group erp has a rule for the VMs with tier=gold");
  await expect(page.getByRole("button", { name: "Next", exact: true })).toBeDisabled();
  await look(page, "wizard-other-rule");
});

test("a VM of the rule is unprotected, and protected again", async ({ page }) => {
  await open(page, "Protection groups", "groups");
  await page.getByRole("link", { name: "erp/app-7" }).click();
  await page.getByRole("button", { name: "Stop protecting" }).click();
  await expect(page.getByRole("dialog")).toContainText("Each VM restarts");
  await look(page, "unprotect");
  await confirm(page, "Stop protecting", "app-7");
  await lab.run("kubectl -n dr-metro wait --for=delete pr/app-7 --timeout=3m");
  await go(page, "Protection groups");
  await row(page, "groups", "erp").getByRole("link", { name: "erp", exact: true }).click();
  await expect(state(page)).toHaveText("Protected");
  await page.getByRole("button", { name: "Protect again" }).click();
  await next(page);
  await next(page);
  await confirm(page, "Protect 1 VM");
  await expect(page.getByRole("progressbar", { name: "7 of 7 VMs protected" })).toBeVisible();
});

test("a namespace that is misspelled, or has protected VMs, is refused beside its field", async ({ page }) => {
  await lab.run(`
    kubectl apply -f $LAB/testudo.yaml -f examples/testudo/1-config.yaml
    kubectl --context east create namespace shop`);
  await logIn(page, lab);
  await go(page, "Instances and drills");
  await page.getByRole("button", { name: "Protect namespaces" }).click();
  const field = page.getByLabel("Namespaces", { exact: true });
  for (const [typed, refusal] of [
    ["shopp", /has no namespace shopp \(did you mean shop\?\)/],
    ["erp", /Site Recovery protects VM erp\/app-1/],
  ] as const) {
    await field.fill(typed);
    await expect(field).toHaveAccessibleDescription(refusal);
    await expect(page.getByRole("button", { name: "Protect", exact: true })).toBeDisabled();
  }
  await look(page, "protect-namespaces-refused");
  await field.fill("shop");
  await confirm(page, "Protect");
  await page.getByRole("button", { name: "Stop protecting" }).click();
  await confirm(page, "Stop protecting", "shop");
  await lab.run("kubectl -n disaster-system wait --for=delete di/shop --timeout=3m");
});

test("the rule is changed, and then removed without its members", async ({ page }) => {
  const ofGroup = (field: string) => lab.run(`kubectl -n dr-metro get pg erp -o jsonpath='{${field}}'`);
  await open(page, "Protection groups", "groups");
  await page.getByRole("button", { name: "Change the rule" }).click();
  await page.getByRole("radio", { name: "All", exact: true }).check();
  await next(page);
  await page.getByRole("radio", { name: "At its next stop" }).check();
  await next(page);
  await expect(page.getByRole("dialog")).toContainText("This replaces the rule of group erp");
  await look(page, "wizard-changed-rule");
  await confirm(page, "Protect 1 VM");
  await expect(page.getByRole("progressbar", { name: "7 of 8 VMs protected, 1 waiting" })).toBeVisible();
  await page.getByRole("button", { name: "Stop following" }).click();
  await confirm(page, "Stop following");
  await expect(page.getByRole("heading", { name: "Rule" })).toBeHidden();
  expect(await ofGroup(".spec.rule")).toBe("");
  expect((await ofGroup(".spec.members[*].protectionRequestRef")).split(" ")).toHaveLength(7);
});

test.describe(() => {
  // Chromium logs the refusal.
  test.use({ cutsTheWire: true });
  test("quick edits all count, and a draft outlives a link, a reload and the login, for its user only", async ({
    page,
    context,
  }) => {
    await open(page, "Plans and runs", "plans");
    await page.getByRole("link", { name: "Edit" }).click();
    const yaml = page.getByRole("textbox", { name: "YAML" });
    for (const name of ["approval-2", "approval-3"]) {
      await page.getByRole("button", { name: "Add an approval" }).click();
      await expect(yaml).toHaveValue(new RegExp(name));
    }
    await page.getByRole("button", { name: "Change step approval-3" }).click();
    // No response comes until both boxes are ticked, and the text is edited too.
    let respond = () => {};
    const held = new Promise<void>((resolve) => {
      respond = resolve;
    });
    await page.route("**/preview", (route) => held.then(() => route.fallback()));
    for (const name of ["erp", "approval-2"]) await page.getByRole("checkbox", { name, exact: true }).check();
    await yaml.fill((await yaml.inputValue()).replace("900", "-5"));
    respond();
    const edited = /timeoutSeconds: -5.*name: approval-3\s+dependsOn:\s+- erp\s+- approval-2/s;
    await expect(yaml).toHaveValue(edited);
    await expect(yaml).toHaveAccessibleDescription(/spec.steps\[0\].timeoutSeconds: must be 10 to 86400/);

    await go(page, "Operations");
    await look(page, "plan-draft-left");
    await page.getByRole("link", { name: "Continue editing" }).click();
    await expect(yaml).toHaveValue(edited);
    await page.reload();
    await expect(yaml).toHaveValue(edited);
    const logInAgain = async (token: string) => {
      await expect(yaml).toHaveAccessibleDescription(/must be/);
      await context.clearCookies();
      await yaml.fill(`${await yaml.inputValue()}\n`);
      await page.getByLabel("Token").fill(token);
      await page.keyboard.press("Enter");
    };
    await logInAgain(lab.token);
    await expect(page.getByRole("heading", { name: "Your unsaved changes are restored" })).toBeVisible();
    await expect(yaml).toHaveValue(edited);
    await look(page, "plan-draft-restored");
    await logInAgain(await lab.user("colleague", "farshore-console-viewer"));
    await expect(yaml).toHaveValue(/timeoutSeconds: 900/);
    expect(await page.evaluate(() => JSON.stringify(sessionStorage))).not.toContain("approval-3");
  });

  test("an edit names its mistake, overwrites no other, and is left to Git if that has the plan", async ({ page }) => {
    await open(page, "Plans and runs", "plans");
    await page.getByRole("link", { name: "Edit" }).click();
    const [yaml, save] = [page.getByRole("textbox", { name: "YAML" }), page.getByRole("button", { name: "Save" })];
    const replace = async (old: string, text: string) => yaml.fill((await yaml.inputValue()).replace(old, text));
    await replace("dependsOn", "dependOn");
    await expect(page.getByRole("main")).toContainText("spec.steps[1].dependOn: unknown field");
    await expect(save).toBeDisabled();
    await look(page, "plan-mistake");
    await replace("dependOn", "dependsOn");
    await replace("900", "600");
    await lab.run(`kubectl -n dr-plans patch rplan erp --type merge -p '{"spec":{"test":{"schedule":"@yearly"}}}'`);
    await save.click();
    await expect(page.getByRole("main")).toContainText("was changed in the meantime");
    await look(page, "plan-conflict");
    await page.getByRole("button", { name: "Discard my changes and reload" }).click();
    await expect(yaml).toHaveValue(/@yearly/);
    await replace("900", "600");
    await save.click();
    await expect(state(page)).toHaveText("Ready");
    expect(await planOnHub(".spec.steps[0].timeoutSeconds")).toBe("600");

    await lab.run("kubectl -n dr-plans label rplan erp kustomize.toolkit.fluxcd.io/name=recovery");
    await page.getByRole("link", { name: "Edit" }).click();
    await replace("600", "300");
    await expect(page.locator(".diff")).toContainText(/- +timeoutSeconds: 600\s+\+ +timeoutSeconds: 300/);
    await expect(save).toHaveCount(0);
    await look(page, "plan-from-git");
    expect((await download(page, "Download the YAML")).text).toContain("timeoutSeconds: 300");
    expect(await planOnHub(".spec.steps[0].timeoutSeconds")).toBe("600");
  });
});

test("a plan is deleted by its name, after a look at its runs", async ({ page }) => {
  await open(page, "Plans and runs", "plans");
  await page.getByRole("button", { name: "Delete" }).click();
  await expect(page.getByRole("dialog")).toContainText("None of its runs is under way.");
  await look(page, "plan-delete");
  await confirm(page, "Delete", "erp");
  await lab.run("kubectl -n dr-plans wait --for=delete rplan/erp --timeout=2m");
});
