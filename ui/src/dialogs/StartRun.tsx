// Starts the run of a recovery plan, after its dry run.

import { Alert, Spinner, Title } from "@patternfly/react-core";
import { skipToken, useQuery } from "@tanstack/react-query";
import { type ReactNode, useState } from "react";
import { answer, api, type Schema } from "../api/client";
import { Choice, Field, Tick } from "../parts/Field";
import { Failure, Message, Sentences } from "../parts/Message";
import { Prediction } from "../parts/Prediction";
import { Facts } from "../parts/Screen";
import { Checks } from "../tables/Checks";
import { RunPoints, RunSteps, useDryRun } from "../tables/RunSteps";
import { duration, moment } from "../units";
import { Dialog, Opener, toOperation } from "./Dialog";

type Plan = Schema["RecoveryPlan"];

/** The words before the target, the effect, and the button. */
const MODES: Record<Schema["Mode"], [string, string, string]> = {
  Planned: ["Planned failover to", "Stops the workloads first. Needs both sites, and loses no data.", "Fail over"],
  Unplanned: ["Unplanned failover to", "Does not wait for the source. Unreplicated writes are lost.", "Fail over"],
  Failback: ["Failback to", "A planned failover to the primary site.", "Fail back"],
  Test: ["Test on", "Starts copies, probes them and deletes them. Production keeps running.", "Start the test"],
  Restore: ["Restore on", "Stops the workloads, and discards their writes after the points.", "Restore"],
};

type RunChoice = Schema["RunChoice"];

export function label({ mode, targetCluster, finishes }: RunChoice) {
  const words = `${MODES[mode][0]} ${targetCluster}`;
  return finishes ? `Finish the ${words.charAt(0).toLowerCase()}${words.slice(1)}` : words;
}

const effect = ({ mode, finishes }: RunChoice) =>
  finishes ? "The workloads are there already. Runs the other steps, such as DNS." : MODES[mode][1];

export const requestFor = ({ mode, targetCluster }: RunChoice) => ({ mode, targetCluster });

/** Any type of run. It begins with a test, which changes nothing; the plan's own offer is the button beside it. */
export function StartRunButton({ plan, isSmall }: { plan: Plan; isSmall?: boolean }) {
  const first = plan.choices.find((choice) => choice.mode === "Test") ?? plan.choices[0];
  if (!first) return null;
  return (
    <Opener
      isSmall={isSmall}
      needs={["startRun", plan.namespace]}
      dialog={<StartRun plan={plan} first={first} />}
      aria-label={`Start a run: ${plan.name}`}
    >
      Start a run
    </Opener>
  );
}

function StartRun({ plan, first }: { plan: Plan; first: Schema["RunChoice"] }) {
  const [choice, choose] = useState(first);
  return (
    <RunDialog plan={plan} mode={choice.mode} asked={requestFor(choice)}>
      <Choice
        label="Type"
        value={label(choice)}
        onChange={(picked) => choose(plan.choices.find((other) => label(other) === picked) ?? choice)}
        options={Object.fromEntries(plan.choices.map((other) => [label(other), [label(other), effect(other)]]))}
      />
    </RunDialog>
  );
}

export function PointRunButton({ plan }: { plan: Plan }) {
  return (
    <Opener needs={["startRun", plan.namespace]} dialog={<PointRun plan={plan} />}>
      Recovery points
    </Opener>
  );
}

const STAY_HELP = "Do not fail the workloads back to the site that they ran on.";

/** A test or restore for a time. */
function PointRun({ plan }: { plan: Plan }) {
  const [mode, setMode] = useState<"Test" | "Restore">("Test");
  const [typed, setTyped] = useState("");
  const [skip, setSkip] = useState(false);
  const [stay, setStay] = useState(false);
  const read = () => answer(api.POST("/typed/time", { body: { text: typed } }));
  // It is read once, so that "2h ago" stays the time that the dry run has shown.
  const { data, error } = useQuery({
    queryKey: ["typed-time", typed],
    queryFn: typed ? read : skipToken,
    gcTime: 0,
    staleTime: "static",
  });
  const options = { skipUndoPoint: skip && mode === "Restore", stay: stay && mode === "Restore" };
  const asked = data && { mode, targetCluster: null, before: data.time, ...options };
  const time = data ? moment(data.time) : "this time";
  return (
    <RunDialog plan={plan} mode={mode} asked={asked}>
      <Field
        label="Before"
        placeholder="2h ago, or 2026-03-01 09:30 UTC"
        problem={error?.message}
        help={`Each workload starts from its newest recovery point before ${time}.`}
        value={typed}
        onChange={setTyped}
      />
      <Choice<"Test" | "Restore">
        label="Type"
        value={mode}
        onChange={setMode}
        options={{ Test: ["Test", MODES.Test[1]], Restore: ["Restore", MODES.Restore[1]] }}
      />
      {mode === "Restore" && <Tick label="Skip the undo points" value={skip} onChange={setSkip} />}
      {mode === "Restore" && <Tick label="Stay on the points' site" help={STAY_HELP} value={stay} onChange={setStay} />}
    </RunDialog>
  );
}

interface RunDialogProps {
  plan: Plan;
  mode: Schema["Mode"];
  /** Absent while the form is incomplete. */
  asked?: Schema["DryRunRequest"];
  children: ReactNode;
}

function RunDialog({ plan, mode, asked: chosen, children }: RunDialogProps) {
  const [reason, setReason] = useState("");
  const [force, setForce] = useState(false);
  const mayForce = mode === "Unplanned" || mode === "Restore";
  const asked = chosen && mayForce && force ? { ...chosen, force } : chosen;
  const params = { path: { namespace: plan.namespace, name: plan.name } };
  const { data, error, isLoading } = useDryRun(plan, asked);
  const dryRun = error ? undefined : data;
  const start = () => {
    const run = {
      mode,
      before: asked?.before,
      skipUndoPoint: asked?.skipUndoPoint,
      stay: asked?.stay,
      force: asked?.force,
      targetCluster: dryRun?.targetCluster ?? "",
    };
    const body = { ...run, planGeneration: dryRun?.planGeneration ?? 0, reason: reason.trim() || null };
    return answer(api.POST("/plans/{namespace}/{name}/runs", { params, body })).then(toOperation);
  };
  const canStart = dryRun?.blockers.length === 0;
  return (
    <Dialog
      isWide
      title={`Start a run of ${plan.name}`}
      verb={MODES[mode][2]}
      terms={JSON.stringify([asked, dryRun?.planGeneration, dryRun?.points])}
      isReady={canStart}
      confirm={canStart && dryRun.destructive ? plan.name : undefined}
      submit={start}
      blockers={dryRun?.blockers.map((message) => ({ message }))}
      risk={dryRun && <DataAtRisk of={dryRun} />}
    >
      {children}
      {mayForce && (
        <Tick
          label="Force"
          help="Start on outdated, inconsistent or incomplete data without asking. Otherwise that step waits for an approval."
          value={force}
          onChange={setForce}
        />
      )}
      <div className="plan" aria-busy={isLoading}>
        {isLoading && (
          <p>
            <Spinner size="md" aria-label="Dry run" /> Checking. This takes a few seconds if a site is unreachable.
          </p>
        )}
        <Failure error={error} />
        {dryRun && <DryRun of={dryRun} />}
      </div>
      <Field label="Reason" help="Optional. It appears in the report." value={reason} onChange={setReason} />
    </Dialog>
  );
}

function Part({ title, children }: { title: string; children: ReactNode }) {
  return (
    <div>
      <Title headingLevel="h2" size="md">
        {title}
      </Title>
      {children}
    </div>
  );
}

function DataAtRisk({ of }: { of: Schema["DryRun"] }) {
  const risks = of.dataAtRisk.map(({ step, seconds, message }) => (
    <p key={step}>
      <strong>{step}:</strong> {seconds !== null && `Up to ${duration(seconds)}. `}
      <Message text={message} />
    </p>
  ));
  const without = of.mode === "Unplanned" ? "No workload would move, or none could be read" : "None";
  return risks.length ? risks : of.destructive && of.mode !== "Unplanned" ? "See the checks" : without;
}

function DryRun({ of }: { of: Schema["DryRun"] }) {
  return (
    <>
      {of.cautions.length > 0 && (
        <Alert isInline role="alert" variant="warning" component="h2" title="Before you continue">
          <Sentences of={of.cautions} />
        </Alert>
      )}
      <Facts
        of={{
          "Predicted time": <Prediction of={of.prediction} />,
          "Critical path": of.prediction.criticalPath?.join(" → "),
          Checks: of.checks.length ? null : "All pass",
        }}
      />
      <RunPoints of={of.points} without={of.withoutPoint} />
      {of.checks.length > 0 && (
        <Part title="Checks that do not pass">
          {of.mode === "Unplanned" && <p className="subtle">An unplanned run starts anyway.</p>}
          <Checks of={of.checks} />
        </Part>
      )}
      <Part title="Steps">
        <RunSteps of={of.steps} />
      </Part>
    </>
  );
}
