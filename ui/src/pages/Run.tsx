// One run of a recovery plan, live.

import { Alert, Label, Skeleton } from "@patternfly/react-core";
import { useParams } from "react-router";
import { useBoard } from "../api/board";
import { answer, api, type Schema } from "../api/client";
import { useDetails } from "../api/details";
import { ApproveButton, RunControls } from "../dialogs/RunControls";
import { ApprovalTerms } from "../parts/Approval";
import { Graph } from "../parts/Graph";
import { Failure, Message } from "../parts/Message";
import { Prediction } from "../parts/Prediction";
import { ReportLinks } from "../parts/ReportLinks";
import { Facts, Screen, Section } from "../parts/Screen";
import { Age } from "../parts/Time";
import { State, Verdict } from "../parts/Verdict";
import { nameOf } from "../subjects";
import { Checks } from "../tables/Checks";
import { Took } from "../tables/OperationList";
import { Named } from "../tables/Subjects";
import { duration, moment, stepTime } from "../units";

export function RunPage() {
  const { namespace = "", name = "" } = useParams();
  const id = `recoveryruns/${namespace}/${name}`;
  const row = useBoard().runs.find((run) => run.id === id);
  const { data: run, error } = useDetails(id, row?.version, () =>
    answer(api.GET("/runs/{namespace}/{name}", { params: { path: { namespace, name } } })),
  );
  if (!run)
    return (
      <Screen title={name}>
        {error ? <Failure error={error} /> : <Skeleton height="12rem" screenreaderText="Loading" />}
      </Screen>
    );
  // Only the board knows that a status is stale.
  const verdict = row?.verdict.health === "unknown" ? row.verdict : run.verdict;
  // The alert below has the same message.
  const isRepeated = run.approvals.length > 0 && verdict.message?.startsWith("Waiting for approval");
  const measured = (seconds: number | null) => (seconds === null ? "Not measured" : duration(seconds));
  const afterwards = run.steps.filter((step) => step.stage === "Finish");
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
      {run.approvals.map((approval) => (
        <Alert
          key={approval.step}
          isInline
          variant="warning"
          component="h2"
          title={`Step ${approval.step} needs an approval`}
          actionLinks={<ApproveButton run={run} approval={approval} />}
        >
          <Message text={[approval.message, approval.refusal].filter(Boolean).join("\n")} />
          <ApprovalTerms of={run.steps.find(({ name }) => name === `approval/${approval.step}`)?.approval} />
        </Alert>
      ))}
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
      {run.steps.length > 0 && (
        <Steps title="Steps" of={run.steps.filter((step) => step.stage !== "Finish")} mode={run.mode} />
      )}
      {afterwards.length > 0 && <Steps title="Afterwards" of={afterwards} mode={run.mode} />}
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

function Steps({ title, of, mode }: { title: string; of: Schema["RunStep"][]; mode: Schema["Mode"] }) {
  return (
    <Section title={title}>
      <Graph
        label={title}
        steps={of}
        tone={(step) => TONES[step.state]}
        state={(step) => {
          const [health, state] = [TONES[step.state], step.state === "NotTested" ? "Not tested" : step.state];
          return health ? <State verdict={{ health, state }} /> : <Label variant="outline">{state}</Label>;
        }}
        details={(step) => (
          <>
            <Times of={step} />
            {step.state === "Pending" && <ApprovalTerms of={step.approval} />}
            <Message text={step.message} />
            {step.dataLoss && step.dataLoss.seconds !== 0 && (
              <div>
                {mode === "Test" ? "Not in the copy" : "Data lost"}: <Message text={step.dataLoss.message} />
              </div>
            )}
          </>
        )}
      />
    </Section>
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
