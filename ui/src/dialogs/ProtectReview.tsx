// The last step of the protect wizard. It fits on one screen for any number of VMs.

import { Alert, Spinner } from "@patternfly/react-core";
import type { Schema } from "../api/client";
import { Exceptions } from "../parts/Exceptions";
import { Sentences } from "../parts/Message";
import { Facts } from "../parts/Screen";
import { bytes, count, duration, few } from "../units";
import { type Form, follows } from "./protectForm";

interface Props {
  zone: Schema["Zone"];
  form: Form;
  /** Absent until it has arrived. */
  plan?: Schema["ProtectionPreview"];
}

export function ProtectReview({ zone, form, plan }: Props) {
  if (!plan) {
    return (
      <p>
        <Spinner size="md" aria-label="Checking" /> Checking each VM.
      </p>
    );
  }
  const { totals } = plan;
  const refused = plan.refused.reduce((sum, { vms }) => sum + vms.length, 0);
  return (
    <>
      {plan.blockers.length > 0 && (
        <Alert isInline variant="danger" component="h2" title="This cannot start">
          <Sentences of={plan.blockers} />
        </Alert>
      )}
      {totals && (
        <p>
          <strong>
            {count(totals.matching, "VM")} selected: {plan.vms.length} to protect, {totals.requested} already protected
            or begun, {refused} left out.
          </strong>
        </p>
      )}
      <Facts
        of={{
          VMs: few(plan.vms) || null,
          Replication: `From ${form.sourceCluster} to ${zone.clusters.find((name) => name !== form.sourceCluster)}`,
          Group: form.group ? `${form.group}${follows(form) ? ", by rule" : ""}` : "None",
          Restarts: <Restarts form={form} totals={totals} />,
          "Start order": (follows(form) && form.startOrder.trim()) || null,
          ...(totals && plan.vms.length > 0 && times(form, totals)),
        }}
      />
      {plan.cautions.length > 0 && (
        <Alert isInline variant="warning" component="h2" title="Before you continue">
          <Sentences of={plan.cautions} />
        </Alert>
      )}
      <Exceptions title="Left out" variant="danger" of={plan.refused} />
      <Exceptions title="Warnings" variant="warning" of={plan.warnings} />
      <details>
        <summary>A protected VM cannot live-migrate, and its snapshots and backups have limits.</summary>
        <ul className="pf-v6-c-list">
          {plan.sideEffects.map((effect) => (
            <li key={effect}>{`${effect.charAt(0).toUpperCase()}${effect.slice(1)}.`}</li>
          ))}
        </ul>
      </details>
    </>
  );
}

function Restarts({ form, totals }: { form: Form; totals: Schema["ProtectionTotals"] | null }) {
  const vms = totals ? count(totals.restarts, "VM") : "Each running VM";
  if (!follows(form)) return `${vms}, now`;
  if (form.restart === "AtNextStop") return "None: a running VM waits for its next stop";
  const when = form.restart === "Now" ? "now" : `in windows of ${form.duration} (${form.schedule})`;
  return `${vms}, ${totals?.atATime ?? "a few"} at a time, ${when}`;
}

/** Beyond two minutes, an estimate has no seconds. */
const estimate = (seconds: number) =>
  `About ${duration(seconds < 120 ? Math.ceil(seconds / 5) * 5 : Math.ceil(seconds / 60) * 60)}`;

function times(form: Form, totals: Schema["ProtectionTotals"]) {
  const waits = follows(form) && totals.restarts > 0 ? form.restart : "Now";
  const about = estimate(totals.secondsUntilProtected);
  const until = { Now: about, InWindow: `${about} of open windows`, AtNextStop: "When each has been stopped once" };
  const rate = totals.linkBytesPerSecond;
  const noted = (value: string, note: string) => (
    <>
      {value}
      <div className="subtle">{note}</div>
    </>
  );
  return {
    "Longest downtime":
      totals.restarts > 0 && waits !== "AtNextStop"
        ? noted(estimate(totals.longestDowntimeSeconds), "Plus the guest's boot")
        : null,
    "Until all are protected": noted(
      until[waits],
      `${bytes(totals.syncBytes)} to sync, ${rate ? `at ${bytes(rate)}/s` : "at an assumed rate"}`,
    ),
  };
}
