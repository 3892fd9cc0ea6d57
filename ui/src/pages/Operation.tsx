// One operation, live: its steps as a timeline, and each VM.

import { Progress, ProgressStep, type ProgressStepProps, ProgressStepper, Skeleton } from "@patternfly/react-core";
import { useParams } from "react-router";
import { useBoard } from "../api/board";
import { answer, api, type Schema } from "../api/client";
import { useDetails } from "../api/details";
import { StopButton } from "../dialogs/StopButton";
import { byName, Listing } from "../parts/Listing";
import { Failure, Message } from "../parts/Message";
import { ReportLinks } from "../parts/ReportLinks";
import { Conditions, Facts, Screen, Section } from "../parts/Screen";
import { Verdict } from "../parts/Verdict";
import { nameOf, rank } from "../subjects";
import { Took } from "../tables/OperationList";
import { PointLink } from "../tables/Points";
import { Named } from "../tables/Subjects";
import { duration, moment } from "../units";

export function OperationPage() {
  const { kind = "", namespace = "", name = "" } = useParams();
  const id = `${kind}/${namespace}/${name}`;
  const version = useBoard().operations.find((row) => row.id === id)?.version;
  const { data, error } = useDetails(id, version, () =>
    answer(api.GET("/operations/{kind}/{namespace}/{name}", { params: { path: { kind, namespace, name } } })),
  );
  if (!data)
    return (
      <Screen title={name}>
        {error ? <Failure error={error} /> : <Skeleton height="12rem" screenreaderText="Loading" />}
      </Screen>
    );
  const actions = (
    <>
      <StopButton operation={data} />
      <ReportLinks of={`operations/${data.id}`} name={data.name} />
    </>
  );
  return (
    <Screen
      title={`${data.title} of ${nameOf(data.subject)}`}
      about={`${data.name} in ${data.namespace}`}
      actions={actions}
    >
      <Failure error={error} />
      <div role="status">
        <Verdict verdict={data.verdict} />
      </div>
      <div className="columns">
        {data.steps.length > 0 && (
          <Section title="Steps">
            <Timeline steps={data.steps} />
            {data.predictedFrom && <p className="subtle message">{data.predictedFrom}</p>}
          </Section>
        )}
        <div className="screen">
          {data.workloads.length > 0 && <Workloads of={data} />}
          <Facts
            of={{
              Workload: <Named id={data.subject} />,
              From: data.sourceCluster,
              To: data.targetCluster,
              "Requested by": data.requestedBy,
              Started: data.startTime && moment(data.startTime),
              Duration: <Took of={data} />,
              ...Object.fromEntries(data.facts.map((fact) => [fact.name, fact.value])),
              ...(data.point && { "Recovery point": <PointLink of={data.subject} name={data.point} /> }),
              ...(data.undoPoint && { "Undo point": <PointLink of={data.subject} name={data.undoPoint} /> }),
            }}
          />
        </div>
      </div>
      <Conditions of={data.checks} title="Checks" />
    </Screen>
  );
}

const VARIANTS: Record<Schema["StepState"], ProgressStepProps["variant"]> = {
  pending: "pending",
  running: "info",
  done: "success",
  skipped: "warning",
  failed: "danger",
};

function Timeline({ steps }: { steps: Schema["Step"][] }) {
  return (
    <ProgressStepper isVertical aria-label="Steps">
      {steps.map((step, index) => (
        <ProgressStep
          key={index}
          variant={VARIANTS[step.state]}
          isCurrent={step.state === "running"}
          aria-label={`${step.title}: ${step.state}`}
          description={
            <>
              <Times of={step} />
              <Message text={step.message} />
            </>
          }
        >
          {step.title}
        </ProgressStep>
      ))}
    </ProgressStepper>
  );
}

function Times({ of: step }: { of: Schema["Step"] }) {
  const predicted = step.predictedSeconds !== null && duration(step.predictedSeconds);
  if (!step.startTime) return predicted && <div>Predicted {predicted}</div>;
  return (
    <div>
      {moment(step.startTime).slice(11)}, <Took of={step} />
      {step.state === "skipped" ? ", skipped" : predicted && `, predicted ${predicted}`}
    </div>
  );
}

function Workloads({ of }: { of: Schema["Details"] }) {
  const [all, there] = [of.workloads.length, of.workloads.filter((row) => row.verdict.health === "ok").length];
  const seconds = (value: number | null) => (value === null ? null : duration(value));
  return (
    <Section title={of.engine === "siteRecovery" ? "Virtual machines" : "Application"}>
      {all > 1 && (
        <Progress
          size="sm"
          max={all}
          value={there}
          label={`${there} of ${all}`}
          valueText={`${there} of ${all}`}
          measureLocation="outside"
          aria-label="Running on the target"
        />
      )}
      <Listing
        of="workloads"
        perPage={10}
        rows={of.workloads.toSorted((a, b) => rank(a.verdict) - rank(b.verdict))}
        id={byName}
        columns={{
          Name: byName,
          State: (row) => <Verdict verdict={row.verdict} brief />,
          RTO: (row) => seconds(row.rtoSeconds),
          RPO: (row) => seconds(row.rpoSeconds) ?? (row.rpoNote && "not measured"),
        }}
      />
      {[...new Set(of.workloads.map((row) => row.rpoNote))].map(
        (note) =>
          note && (
            <p key={note} className="subtle">
              {note}
            </p>
          ),
      )}
    </Section>
  );
}
