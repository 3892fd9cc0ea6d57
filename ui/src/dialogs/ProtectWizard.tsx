// Protects VMs: a few by name, or any number by a rule on their group. The zone manager carries a rule out, so the page may close.

import { Alert, Modal, Wizard, WizardHeader, WizardStep } from "@patternfly/react-core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { useNavigate } from "react-router";
import { useBoard } from "../api/board";
import { answer, api, Problem, queries, type Schema } from "../api/client";
import { useSettled } from "../api/settled";
import { type Blocker, Choice, Field, FormBlockers, isAbout, Tick, useProblem } from "../parts/Field";
import { Failure, Message } from "../parts/Message";
import { count, few, nameProblem } from "../units";
import { Opener, useClose, useDiscardGuard, useSubmit } from "./Dialog";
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
  const given: Partial<Form> = first ? { sourceCluster: first.cluster, by: "name", names: first.vm } : {};
  return (
    <Opener
      isSmall={!!first}
      variant={first ? "secondary" : "primary"}
      needs={["protect", zone.namespace]}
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
    const { startOrder, replaceRule } = asked;
    const body = { namespaces, selector, sourceCluster, restart, window, copyDependencies, startOrder, replaceRule };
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

/** The fields of the request that each step sets. */
const FIELDS = {
  vms: ["sourceCluster", "vms", "namespaces", "selector"],
  group: ["group", "window", "startOrder", "replaceRule"],
};

/** Each step shows the problems of its own fields. */
const register = () => () => {};

/** The preview of what has been entered up to this step, once typing pauses. */
function usePreview(zone: string, form: Form, step: string) {
  const entered = step === "vms" ? { ...form, group: "", follow: false } : form;
  const text = JSON.stringify(selection(entered));
  const settled = useSettled(text);
  const isComplete = hasVms(entered) && hasGroup(entered);
  const { data, error, isFetching, refetch } = useQuery({
    queryKey: ["protection-preview", zone, text, step],
    queryFn: () =>
      answer(api.POST("/zones/{zone}/protections/plan", { params: { path: { zone } }, body: selection(entered) })),
    enabled: isComplete && (settled === text || step === "review"),
    gcTime: 0,
  });
  const plan = isFetching || error ? undefined : data;
  const blockers: Blocker[] = error instanceof Problem ? [error] : (plan?.problems ?? []);
  return { plan, blockers, error, isFetching, refetch };
}

const hasGroup = (form: Form) => !nameProblem(form.group) && (!!form.group || !follows(form));

export function ProtectWizard({ zone, given }: { zone: Schema["Zone"]; given: Partial<Form> }) {
  const [close, navigate, guard] = [useClose(), useNavigate(), useDiscardGuard()];
  const [form, setForm] = useState<Form>({ ...EMPTY, sourceCluster: zone.clusters[0] ?? "", ...given });
  const set = (change: Partial<Form>) => {
    guard.onEdit();
    setForm({ ...form, ...change });
  };
  const [step, setStep] = useState("vms");
  const { plan, blockers, error, isFetching, refetch } = usePreview(zone.name, form, step);
  const isWrong = (fields: string[]) => blockers.some((blocker) => fields.some((name) => isAbout(blocker, name)));
  const protect = useSubmit(
    () =>
      submit(zone, selection(form), plan?.vms ?? [])
        .catch((refusal) => {
          void refetch();
          throw refusal;
        })
        .finally(() => {
          for (const key of ["unprotected", "rule"]) void queries.invalidateQueries({ queryKey: [key] });
        }),
    (page) => {
      close();
      if (page) navigate(page);
    },
  );
  return (
    <Modal isOpen variant="large" aria-labelledby="protect" onEscapePress={guard.onClose}>
      <FormBlockers value={{ blockers, register }}>
        <Wizard
          ref={nameToggleByItsText}
          height={680}
          isVisitRequired
          onClose={close}
          onStepChange={(_, { id }) => setStep(String(id))}
          onSave={protect.send}
          header={
            <>
              <WizardHeader
                titleId="protect"
                title={`Protect VMs in ${zone.name}`}
                onClose={guard.onClose}
                closeButtonAriaLabel="Close"
              />
              {guard.question}
            </>
          }
        >
          <WizardStep id="vms" name="VMs" footer={{ isNextDisabled: !hasVms(form) || isWrong(FIELDS.vms) }}>
            <ProtectSelection zone={zone} form={form} set={set}>
              {plan?.selectionWarnings.map((text) => (
                <Alert key={text} isInline isPlain variant="warning" component="p" title={<Message text={text} />} />
              ))}
            </ProtectSelection>
          </WizardStep>
          <WizardStep
            id="group"
            name="Group and restarts"
            footer={{ isNextDisabled: !hasGroup(form) || isWrong(FIELDS.group) }}
          >
            <Terms zone={zone.name} form={form} set={set} edited={given.replaces} />
          </WizardStep>
          <WizardStep
            id="review"
            name="Review"
            footer={{
              nextButtonText: verb(form, plan),
              isNextDisabled: !plan || plan.blockers.length > 0 || protect.isPending,
            }}
          >
            <div className="plan" aria-live="polite" aria-busy={isFetching}>
              <Failure error={protect.error ?? error} />
              {!error && <ProtectReview zone={zone} form={form} plan={plan} />}
            </div>
          </WizardStep>
        </Wizard>
      </FormBlockers>
    </Modal>
  );
}

function verb(form: Form, plan?: Schema["ProtectionPreview"]) {
  if (plan?.vms.length) return `Protect ${count(plan.vms.length, "VM")}`;
  return follows(form) ? "Save the rule" : "Protect";
}

interface TermsProps {
  zone: string;
  form: Form;
  set: (change: Partial<Form>) => void;
  /** The group whose rule the wizard was opened for. */
  edited?: string;
}

function Terms({ zone, form, set, edited }: TermsProps) {
  const hasOtherRule = !!useProblem("replaceRule", "Replace its rule");
  const replaces = !!form.group && form.replaces === form.group;
  const exists = useBoard().groups.some((group) => group.zone === zone && group.name === form.group);
  return (
    <div className="pf-v6-c-form">
      <Field
        label={follows(form) ? "Group" : "Group (optional)"}
        name="group"
        help={exists ? "This group exists." : "The VMs of a group fail over together. A new group is created."}
        problem={nameProblem(form.group)}
        value={form.group}
        onChange={(group) => set({ group })}
      />
      {follows(form) && (hasOtherRule || (replaces && form.group !== edited)) && (
        <Tick
          label="Replace its rule"
          name="replaceRule"
          value={replaces}
          onChange={(ticked) => set({ replaces: ticked ? form.group : "" })}
        />
      )}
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
            name="window.schedule"
            help="A cron expression in UTC. 0 22 * * 6 is Saturday at 22:00."
            value={form.schedule}
            onChange={(schedule) => set({ schedule })}
          />
          <Field
            label="It stays open for"
            name="window.duration"
            value={form.duration}
            onChange={(duration) => set({ duration })}
          />
        </div>
      )}
      {follows(form) && (
        <Field
          label="Start order (optional)"
          name="startOrder"
          placeholder="Such as tier=db; tier=app"
          help="The labels of each wave, separated by semicolons. All other VMs start last."
          value={form.startOrder}
          onChange={(startOrder) => set({ startOrder })}
        />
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
