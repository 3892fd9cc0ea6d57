// Fails over everything that was active on a lost cluster, after one plan and one confirmation.

import { Alert, Checkbox, Spinner } from "@patternfly/react-core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { useBoard } from "../api/board";
import { answer, api, type Schema } from "../api/client";
import { type Permission, useMissingPermissions } from "../api/session";
import { Field } from "../parts/Field";
import { byId, Listing } from "../parts/Listing";
import { Failure, Sentences } from "../parts/Message";
import { Exposure } from "../parts/Verdict";
import { nameOf, namespaceOf, subjects } from "../subjects";
import { count, few } from "../units";
import { Dialog, DialogButton } from "./Dialog";

type Planned = Schema["PlannedRecovery"];

/** For the page that follows: why each recovery was not started, by its id; null if it was. */
export type Refusals = Partial<Record<string, string | null>>;

const PERMISSIONS: Record<Schema["Engine"], Permission> = {
  siteRecovery: "failOver",
  testudo: "operate",
  ramen: "place",
  plans: "startRun",
};

const KINDS: Record<Schema["Engine"], string> = {
  siteRecovery: "Protection group",
  testudo: "Testudo instance",
  ramen: "Ramen",
  plans: "Recovery plan",
};

export const workloadCount = (all: Schema["Recovery"][]) => all.reduce((sum, one) => sum + one.workloads.length, 0);

/** What a recovery is, and what it contains if that is more than itself. */
export function describe({ id, engine, workloads }: Pick<Schema["Recovery"], "id" | "engine" | "workloads">) {
  if (id.startsWith("protectionrequests/")) return `VM in ${namespaceOf(id)}`;
  return workloads.includes(id)
    ? `${KINDS[engine]} in ${namespaceOf(id)}`
    : `${engine === "ramen" ? "Global group" : KINDS[engine]}: ${few(workloads.map(nameOf))}`;
}

export function SiteFailoverButton({ outage }: { outage: Schema["Outage"] }) {
  const pending = outage.recoveries.filter((one) => !one.running);
  const possible = pending.filter((one) => !one.blocker);
  const lack = useMissingPermissions(
    possible.map((one) => [
      PERMISSIONS[one.engine],
      namespaceOf(one.engine === "plans" ? one.id : (one.workloads[0] ?? "")),
    ]),
  );
  if (pending.length === 0) return null;
  return (
    <DialogButton
      variant="danger"
      dialog={<SiteFailover cluster={outage.id} />}
      unavailable={possible.length ? lack : (pending[0]?.blocker ?? undefined)}
    >
      Fail over {count(workloadCount(possible.length ? possible : pending), "workload")}
    </DialogButton>
  );
}

const isBlocked = (one: Planned) => !!one.plan?.blockers.length;

function SiteFailover({ cluster }: { cluster: string }) {
  const params = { path: { cluster } };
  const { data, error, isPending } = useQuery({
    queryKey: ["site-plan", cluster],
    queryFn: () => answer(api.GET("/outages/{cluster}/plan", { params, signal: AbortSignal.timeout(30_000) })),
    gcTime: 0,
    refetchInterval: 5000,
  });
  const [cleared, setCleared] = useState<string[]>([]);
  const [reason, setReason] = useState("");
  const plan = error ? undefined : data;
  const all = plan?.recoveries ?? [];
  const chosen = all.filter((one) => !isBlocked(one) && !cleared.includes(one.id));
  const blocked = all.filter(isBlocked);
  const recoveries = chosen.map(({ id, targetCluster, planGeneration }) => ({
    id,
    targetCluster: targetCluster ?? "",
    planGeneration,
  }));
  async function submit() {
    const body = { recoveries, reason: reason.trim() || null };
    const outcomes = await answer(api.POST("/outages/{cluster}/failover", { params, body }));
    const refusal = ({ id, plan }: Planned) => {
      const outcome = outcomes.find(({ entry }) => entry === id);
      return outcome ? (outcome.error?.message ?? null) : plan?.blockers.join("\n") || "You left it out.";
    };
    const state: Refusals = Object.fromEntries(all.map((one) => [one.id, refusal(one)]));
    return { to: `/outages/${cluster}`, state };
  }
  const choose = (one: Planned) => (
    <Checkbox
      id={one.id}
      label={<strong className="name">{one.name}</strong>}
      description={describe(one)}
      isChecked={chosen.includes(one)}
      isDisabled={isBlocked(one)}
      onChange={(_, ticked) => setCleared(ticked ? cleared.filter((id) => id !== one.id) : [...cleared, one.id])}
    />
  );
  return (
    <Dialog
      isWide
      title={`Fail over everything on ${cluster}`}
      verb={chosen.length ? `Fail over ${count(workloadCount(chosen), "workload")}` : "Fail over"}
      confirm={cluster}
      terms={JSON.stringify(recoveries)}
      isReady={chosen.length > 0}
      submit={submit}
      blockers={blocked.map(({ name, plan }) => ({ message: `${name}: ${plan?.blockers[0]}` }))}
      isPartial
      risk={chosen.length > 0 && chosen.map((one) => <DataAtRisk key={one.id} of={one} />)}
    >
      <div className="plan" aria-busy={isPending}>
        {isPending && (
          <p>
            <Spinner size="md" aria-label="Checking" /> Checking. This takes up to 10 seconds.
          </p>
        )}
        <Failure error={error} />
        {plan && (
          <Alert isInline role="alert" variant="warning" component="h2" title="Before you continue">
            <Sentences of={plan.cautions} />
          </Alert>
        )}
        {plan && (
          <div>
            <Listing
              of="failovers"
              hint="Everything that was active on this cluster is already failing over."
              perPage={10}
              rows={[...blocked, ...all.filter((one) => !isBlocked(one))]}
              id={byId}
              columns={{
                "Fail over": choose,
                To: (one) => <span className="unbroken">{one.targetCluster}</span>,
                Steps: (one) => <Effect of={one} />,
              }}
            />
          </div>
        )}
      </div>
      <Field label="Reason (optional)" value={reason} onChange={setReason} />
    </Dialog>
  );
}

function DataAtRisk({ of: { plan, workloads, name } }: { of: Planned }) {
  const board = useBoard();
  if (plan?.dataAtRisk.length) return <Sentences of={plan.dataAtRisk.map((risk) => `${name}: ${risk}`)} />;
  const own = workloads.length === 1 && subjects(board).find((subject) => subject.id === workloads[0]);
  return (
    <p>
      {name}: {own ? <Exposure of={own} /> : "Unknown"}
    </p>
  );
}

function Effect({ of: { plan, name } }: { of: Planned }) {
  if (!plan) return <p>Not checked in time. The operator checks it when it starts.</p>;
  if (plan.blockers.length > 0) return <Sentences of={plan.blockers} />;
  return (
    <details>
      <summary>
        {plan.steps.length > 0 ? count(plan.steps.length, "step") : "Steps unknown"}
        {plan.cautions.length > 0 && `, ${count(plan.cautions.length, "warning")}`}
        <span className="pf-v6-screen-reader"> for {name}</span>
      </summary>
      <Sentences of={[...plan.cautions, ...(plan.downtime ? [`Expected downtime: ${plan.downtime}`] : [])]} />
      <ol className="pf-v6-c-list">
        {[...new Set(plan.steps)].map((step) => (
          <li key={step}>{step}</li>
        ))}
      </ol>
    </details>
  );
}
