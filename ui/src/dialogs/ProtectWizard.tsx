// Protects VMs: a few by name, or any number by a rule on their group. The zone manager carries a rule out, so the page may close.

import { Modal, Wizard, WizardHeader, WizardStep } from "@patternfly/react-core";
import { useMutation, useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { useNavigate } from "react-router";
import { useBoard } from "../api/board";
import { answer, api, queries, type Schema } from "../api/client";
import { ofProtection } from "../obstacles";
import { Choice, Field, Tick } from "../parts/Field";
import { Failure } from "../parts/Message";
import { count, few, nameProblem } from "../units";
import { Opener, useClose } from "./Dialog";
import { ProtectReview } from "./ProtectReview";
import { ProtectSelection } from "./ProtectSelection";
import { EMPTY, type Form, follows, hasVms, RESTARTS, selection } from "./protectForm";

const MODES: Record<Schema["SyncMode"], [string, string]> = {
  Online: ["Online", "Each VM keeps running during its first sync, and stops only to swap its disks."],
  Offline: ["Offline", "Each VM is stopped until its first sync ends."],
};

interface Props {
  zone: Schema["Zone"];
  /** A VM that is already chosen, as namespace/name. */
  first?: { cluster: string; vm: string };
}

export function ProtectButton({ zone, first }: Props) {
  const pair = useBoard().pairs.find(({ id }) => id === zone.id);
  const given: Partial<Form> = first ? { sourceCluster: first.cluster, by: "name", names: first.vm } : {};
  return (
    <Opener
      isSmall={!!first}
      variant={first ? "secondary" : "primary"}
      needs={["protect", zone.namespace]}
      unavailable={ofProtection(pair)}
      dialog={<ProtectWizard zone={zone} given={given} />}
      aria-label={first && `Protect: ${first.vm}`}
    >
      {first ? "Protect" : `Protect VMs in ${zone.name}`}
    </Opener>
  );
}

/** Returns the page of the group, which has the progress. */
async function submit(zone: Schema["Zone"], asked: Schema["VmSelection"], vms: string[]) {
  const { sourceCluster, namespaces = [], selector, group, restart, window, syncMode, copyDependencies } = asked;
  if (group && restart) {
    const body = { namespaces, selector, sourceCluster, restart, window, copyDependencies };
    await answer(api.PUT("/zones/{zone}/groups/{group}/rule", { params: { path: { zone: zone.name, group } }, body }));
  } else {
    const body = { vms, sourceCluster, group, syncMode, copyDependencies };
    const outcomes = await answer(
      api.POST("/zones/{zone}/protections", { params: { path: { zone: zone.name } }, body }),
    );
    const refusals = outcomes.flatMap(({ entry, error }) => (error ? `${entry}: ${error.message}` : []));
    const begun = outcomes.flatMap(({ entry, error }) => (error ? [] : entry));
    if (refusals.length > 0) throw new Error([...refusals, begun.length ? `Begun: ${few(begun)}.` : ""].join("\n"));
  }
  return group && `/groups/${zone.namespace}/${group}`;
}

/** PatternFly labels the steps' menu "Wizard toggle", with no prop to change that. Speech input needs the text that it shows. */
function nameToggleByItsText(wizard: HTMLElement | null): void {
  wizard?.querySelector(".pf-v6-c-wizard__toggle")?.removeAttribute("aria-label");
}

export function ProtectWizard({ zone, given }: { zone: Schema["Zone"]; given: Partial<Form> }) {
  const [close, navigate] = [useClose(), useNavigate()];
  const [form, setForm] = useState<Form>({ ...EMPTY, sourceCluster: zone.clusters[0] ?? "", ...given });
  const set = (change: Partial<Form>) => setForm({ ...form, ...change });
  const [isReview, setReview] = useState(false);
  const body = selection(form);
  const preview = useQuery({
    queryKey: ["protection-preview", zone.name, body],
    queryFn: () => answer(api.POST("/zones/{zone}/protections/plan", { params: { path: { zone: zone.name } }, body })),
    enabled: isReview,
    gcTime: 0,
  });
  const plan = preview.isFetching || preview.error ? undefined : preview.data;
  const protect = useMutation({
    mutationFn: () => submit(zone, body, plan?.vms ?? []),
    onError: () => void preview.refetch(),
    onSettled() {
      for (const key of ["unprotected", "rule"]) void queries.invalidateQueries({ queryKey: [key] });
    },
  });
  const onSuccess = (page?: string | null) => {
    close();
    if (page) navigate(page);
  };
  const hasGroup = !nameProblem(form.group) && (!!form.group || !follows(form));
  return (
    <Modal isOpen variant="large" aria-labelledby="protect" onEscapePress={close}>
      <Wizard
        ref={nameToggleByItsText}
        height={680}
        isVisitRequired
        onClose={close}
        onStepChange={(_, step) => setReview(step.id === "review")}
        onSave={() => protect.mutate(undefined, { onSuccess })}
        header={
          <WizardHeader
            titleId="protect"
            title={`Protect VMs in ${zone.name}`}
            onClose={close}
            closeButtonAriaLabel="Close"
          />
        }
      >
        <WizardStep id="vms" name="VMs" footer={{ isNextDisabled: !hasVms(form) }}>
          <ProtectSelection zone={zone} form={form} set={set} />
        </WizardStep>
        <WizardStep id="group" name="Group and restarts" footer={{ isNextDisabled: !hasGroup }}>
          <Terms zone={zone.name} form={form} set={set} />
        </WizardStep>
        <WizardStep
          id="review"
          name="Review"
          footer={{
            nextButtonText: verb(form, plan),
            isNextDisabled: !plan || plan.blockers.length > 0 || protect.isPending,
          }}
        >
          <div className="plan" aria-live="polite" aria-busy={preview.isFetching}>
            <Failure error={protect.error ?? preview.error} />
            {!preview.error && <ProtectReview zone={zone} form={form} plan={plan} />}
          </div>
        </WizardStep>
      </Wizard>
    </Modal>
  );
}

function verb(form: Form, plan?: Schema["ProtectionPreview"]) {
  if (plan?.vms.length) return `Protect ${count(plan.vms.length, "VM")}`;
  return follows(form) ? "Save the rule" : "Protect";
}

function Terms({ zone, form, set }: { zone: string; form: Form; set: (change: Partial<Form>) => void }) {
  const exists = useBoard().groups.some((group) => group.zone === zone && group.name === form.group);
  return (
    <div className="pf-v6-c-form">
      <Field
        label={follows(form) ? "Group" : "Group (optional)"}
        help={exists ? "This group exists." : "The VMs of a group fail over together. A new group is created."}
        problem={nameProblem(form.group)}
        value={form.group}
        onChange={(group) => set({ group })}
      />
      {form.by !== "name" && (
        <Tick
          label="Follow the rule"
          help="The group keeps the rule, so VMs that match later join it too. Without a rule, you can protect only a few VMs at once."
          value={form.follow}
          onChange={(follow) => set({ follow })}
        />
      )}
      {follows(form) ? (
        <Choice
          label="Protecting a running VM restarts it once. Restart it"
          value={form.restart}
          onChange={(restart) => set({ restart })}
          options={RESTARTS}
        />
      ) : (
        <Choice label="First sync" value={form.syncMode} onChange={(syncMode) => set({ syncMode })} options={MODES} />
      )}
      {follows(form) && form.restart === "InWindow" && (
        <div className="pair">
          <Field
            label="The window opens"
            help="A cron expression in UTC. 0 22 * * 6 is Saturday at 22:00."
            value={form.schedule}
            onChange={(schedule) => set({ schedule })}
          />
          <Field label="It stays open for" value={form.duration} onChange={(duration) => set({ duration })} />
        </div>
      )}
      <Tick
        label="Copy dependencies"
        help="Secrets, Services, network policies and routes. Without them a VM may not start, or run unguarded."
        value={form.copyDependencies}
        onChange={(copyDependencies) => set({ copyDependencies })}
      />
    </div>
  );
}
