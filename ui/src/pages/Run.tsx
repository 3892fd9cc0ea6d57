// One run of a recovery plan, live.

import { Label, Skeleton } from "@patternfly/react-core";
import { useParams } from "react-router";
import { useBoard } from "../api/board";
import type { Schema } from "../api/client";
import { useRun } from "../api/details";
import { Approvals } from "../dialogs/Approvals";
import { RunControls } from "../dialogs/RunControls";
import { ApprovalTerms } from "../parts/Approval";
import { byName, Listing } from "../parts/Listing";
import { Failure, Message } from "../parts/Message";
import { Prediction } from "../parts/Prediction";
import { ReportLinks } from "../parts/ReportLinks";
import { Facts, Screen, Section } from "../parts/Screen";
import { Age } from "../parts/Time";
import { State, Verdict } from "../parts/Verdict";
import { nameOf } from "../subjects";
import { Checks } from "../tables/Checks";
import { Took } from "../tables/OperationList";
import { RunPoints } from "../tables/RunSteps";
import { Named } from "../tables/Subjects";
import { duration, few, moment, stepTime } from "../units";

export function RunPage() {
  const { namespace = "", name = "" } = useParams();
  const id = `recoveryruns/${namespace}/${name}`;
  const row = useBoard().runs.find((run) => run.id === id);
  const { data: run, error } = useRun(namespace, name, row?.version);
  if (!run)
    return (
      <Screen title={name}>
        {error ? <Failure error={error} /> : <Skeleton height="12rem" screenreaderText="Loading" />}
      </Screen>
    );
  // Only the board knows that a status is stale.
  const verdict = row?.verdict.health === "unknown" ? row.verdict : run.verdict;
  // The banner has the same message.
  const isRepeated = run.waitingSteps.length > 0 && verdict.message?.startsWith("Waiting for approval");
  const measured = (seconds: number | null) => (seconds === null ? "Not measured" : duration(seconds));
  return (
    <Screen
      title={`${run.title} of ${nameOf(run.plan)}`}
      about={`${run.name} in ${run.namespace}`}
      actions={run.ended ? <ReportLinks of={`runs/${namespace}/${name}`} name={name} /> : <RunControls run={run} />}
    >
      <Failure error={error} />
      <div role="status">
        <Verdict verdict={isRepeated ? { ...verdict, message: null } : verdict} />
      </div>
      {/* The banner shows those of the runs on the board. */}
      {!row && <Approvals row={run} />}
      {run.steps.length > 0 && <Steps of={run.steps} mode={run.mode} />}
      <Facts
        of={{
          Plan: <Named id={run.plan} />,
          To: run.targetCluster,
          Started: run.startTime && moment(run.startTime),
          Duration: <Took of={run} />,
          "Measured RTO": run.ended ? measured(run.rtoSeconds) : null,
          "Measured RPO": run.ended ? measured(run.rpoSeconds) : null,
          "Predicted RTO": run.prediction && <Prediction of={run.prediction} />,
          "Requested by": run.requestedBy,
          Reason: run.reason,
        }}
      />
      <RunPoints of={run.points} />
      {run.checks.length > 0 && (
        <Section title="Checks that did not pass">
          <Checks of={run.checks} />
        </Section>
      )}
    </Screen>
  );
}

const TONES: Record<Schema["State"], Schema["Health"] | undefined> = {
  Pending: undefined,
  Running: "busy",
  Completed: "ok",
  Unchanged: "ok",
  NotTested: "warning",
  Skipped: "warning",
  Failed: "critical",
};

function Steps({ of, mode }: { of: Schema["RunStep"][]; mode: Schema["Mode"] }) {
  return (
    <div>
      <Listing
        of="steps of the run"
        rows={of}
        id={byName}
        perPage={of.length}
        columns={{
          Step: (step) => <strong className="name">{step.name}</strong>,
          State: (step) => {
            const [health, state] = [TONES[step.state], step.state === "NotTested" ? "Not tested" : step.state];
            return health ? <State verdict={{ health, state }} /> : <Label variant="outline">{state}</Label>;
          },
          Time: (step) => <Times of={step} />,
          Details: (step) => (
            <>
              {step.state === "Pending" && (
                <div className="subtle">
                  {step.stage === "Finish"
                    ? "After all others"
                    : step.dependsOn.length > 0 && `After ${few(step.dependsOn)}`}
                  <ApprovalTerms of={step.approval} />
                </div>
              )}
              {!(step.approval && step.state === "Running") && <Message text={step.message} />}
              {step.dataLoss && step.dataLoss.seconds !== 0 && (
                <div>
                  {mode === "Test" ? "Not in the copy" : "Missing on the target"}:{" "}
                  <Message text={step.dataLoss.message} />
                </div>
              )}
            </>
          ),
        }}
      />
    </div>
  );
}

function Times({ of: step }: { of: Schema["RunStep"] }) {
  const running = step.state === "Running" && step.startTime && <Age of={step.startTime} />;
  const took = running || stepTime(step.milliseconds);
  const predicted = stepTime(step.predictedMilliseconds);
  return (
    <div>
      {took}
      {predicted && (took ? `, predicted ${predicted}` : `Predicted ${predicted}`)}
    </div>
  );
}
