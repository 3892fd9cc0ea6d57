// Recovery plans: whether each would work now, and when that was last tested.

import { Spinner } from "@patternfly/react-core";
import { Fragment, useState } from "react";
import { useBoard, useLive } from "../api/board";
import type { Schema } from "../api/client";
import { Offers } from "../dialogs/ActionButton";
import { Opener } from "../dialogs/Dialog";
import { DeletePlan } from "../dialogs/Removal";
import { label, PointRunButton, requestFor, StartRunButton } from "../dialogs/StartRun";
import { ApprovalTerms } from "../parts/Approval";
import { Select } from "../parts/Field";
import { Graph } from "../parts/Graph";
import { LinkButton } from "../parts/LinkButton";
import { Failure } from "../parts/Message";
import { Prediction } from "../parts/Prediction";
import { Facts, Missing, Screen, Section, useNamed } from "../parts/Screen";
import { Ago } from "../parts/Time";
import { State, Verdict } from "../parts/Verdict";
import { nameOf } from "../subjects";
import { Checks, RESULTS } from "../tables/Checks";
import { PlanList } from "../tables/PlanList";
import { RunList } from "../tables/RunList";
import { RunSteps, useDryRun } from "../tables/RunSteps";
import { Named } from "../tables/Subjects";
import { moment } from "../units";

export function Plans() {
  const { plans, runs } = useBoard();
  const isInstalled = useLive().engines.includes("plans");
  return (
    <Screen
      title="Recovery plans"
      about="A plan recovers a service or a site in order, across the engines."
      actions={isInstalled && <LinkButton to="/plans/new">Create a plan</LinkButton>}
    >
      <div>
        <PlanList
          rows={plans}
          hint={
            isInstalled
              ? "Use the button above to create one from what is protected."
              : "Install the chart plan-operator on the hub."
          }
        />
      </div>
      {runs.length > 0 && (
        <Section title="Runs">
          <RunList rows={runs} />
        </Section>
      )}
    </Screen>
  );
}

export function PlanPage() {
  const board = useBoard();
  const plan = useNamed(board.plans);
  if (!plan) return <Missing what="plan" />;
  const runs = board.runs.filter((run) => run.plan === plan.id);
  const running = runs.filter((run) => !run.ended);
  const actions = (
    <>
      <Offers of={plan} />
      <StartRunButton plan={plan} />
      <PointRunButton plan={plan} />
      <LinkButton variant="secondary" to={`/plans/${plan.namespace}/${plan.name}/edit`}>
        Edit
      </LinkButton>
      <Opener needs={["deletePlan", plan.namespace]} dialog={<DeletePlan {...plan} />} variant="link">
        Delete
      </Opener>
    </>
  );
  return (
    <Screen title={plan.name} about={`Recovery plan in ${plan.namespace}`} actions={actions}>
      <div role="status">
        <Verdict verdict={plan.verdict} />
      </div>
      <Facts
        of={{
          "Primary site": plan.primaryCluster,
          "Recovery site": plan.recoveryCluster,
          "Predicted time": <Prediction of={plan.prediction} />,
          "In progress": running.length
            ? running.map((run) => (
                <div key={run.id}>
                  <Named id={run.id} text={run.title} /> <State verdict={run.verdict} />
                </div>
              ))
            : null,
        }}
      />
      <div className="beside">
        <Section title="Steps">
          <Steps of={plan} />
        </Section>
        <div className="screen">
          <Section title="Verification">
            <Verification of={plan} runs={runs} />
          </Section>
          <Section title={plan.targetCluster ? `Readiness to fail over to ${plan.targetCluster}` : "Readiness"}>
            <Checks of={plan.checks} hint="The plan operator has reported none." />
          </Section>
        </div>
      </div>
      {plan.choices.length > 0 && <Preview of={plan} />}
      <Section title="Runs">
        <RunList rows={runs} hint="Start a test to verify the plan and to measure its time." />
      </Section>
    </Screen>
  );
}

/** For those who read a plan and may not start it, too. A dry run reads every workload, so it waits to be asked for. */
function Preview({ of: plan }: { of: Schema["RecoveryPlan"] }) {
  const [chosen, choose] = useState("");
  const choice = plan.choices.find((one) => label(one) === chosen);
  return (
    <Section title="What a run does">
      <div className="inline-form">
        <Select
          label="Type of run"
          value={choice ? chosen : ""}
          onChange={choose}
          options={[["", "Choose one"], ...plan.choices.map((one): [string, string] => [label(one), label(one)])]}
        />
      </div>
      {choice && <PreviewSteps plan={plan} choice={choice} />}
    </Section>
  );
}

function PreviewSteps({ plan, choice }: { plan: Schema["RecoveryPlan"]; choice: Schema["RunChoice"] }) {
  const { data, error } = useDryRun(plan, requestFor(choice));
  if (error) return <Failure error={error} />;
  return data ? <RunSteps of={data.steps} /> : <Spinner size="md" aria-label="Dry run" />;
}

function Verification({ of: plan, runs }: { of: Schema["RecoveryPlan"]; runs: Schema["Run"][] }) {
  const last = plan.lastVerified;
  const changes = plan.changes.map(({ step, message }) => (
    <div key={step} className="message">
      <strong>{step}:</strong> {message}
    </div>
  ));
  return (
    <>
      <Verdict verdict={plan.verification} />
      <Facts
        of={{
          "Last verified": <Ago time={last?.time ?? null} otherwise="Never" />,
          "By test": last && (runs.some((run) => run.id === last.run) ? <Named id={last.run} /> : nameOf(last.run)),
          "Changed since": last && (changes.length > 0 ? changes : "Nothing"),
          "Next test": plan.nextTestTime ? moment(plan.nextTestTime) : "Not scheduled",
        }}
      />
    </>
  );
}

function Steps({ of: plan }: { of: Schema["RecoveryPlan"] }) {
  // The members of a Testudo group are checked as `<step>.<member>`.
  const worst = (step: Schema["PlanStep"]) =>
    plan.checks.find((check) => check.step.split(".")[0] === step.name && check.result !== "Passed")?.result;
  return (
    <Graph
      label="Steps"
      steps={plan.steps}
      tone={(step) => {
        const result = worst(step);
        return result && RESULTS[result];
      }}
      state={(step) => {
        const result = worst(step);
        return result && <State verdict={{ health: RESULTS[result], state: result }} />;
      }}
      details={(step) => (
        <div>
          {step.description}
          {step.workloads.map((id, index) => (
            <Fragment key={id}>
              {index > 0 ? ", " : " "}
              <Named id={id} />
            </Fragment>
          ))}
          <ApprovalTerms of={step.approval} />
          {step.modes.length > 0 && <div>Only in: {step.modes.join(", ")}</div>}
        </div>
      )}
    />
  );
}
