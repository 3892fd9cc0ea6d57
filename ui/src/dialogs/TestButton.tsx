// Test failovers and drills.

import { useState } from "react";
import { answer, api, type Schema } from "../api/client";
import { Field, Select, Tick } from "../parts/Field";
import { duration, moment, pointTime } from "../units";
import { Opener, toOperation } from "./Dialog";
import { PlanDialog } from "./PlanDialog";

interface Props {
  subject: Schema["Group"] | Schema["Instance"] | Schema["Application"];
  /** A recovery point to start instead of the present state. */
  point?: Schema["Point"];
  isSmall?: boolean;
}

const asOf = (point?: Schema["Point"]) => (point ? ` as of ${moment(pointTime(point))}` : "");

export function TestButton({ subject, point, isSmall }: Props) {
  const [verb, right, dialog] =
    "members" in subject
      ? (["Test failover", "test", <TestFailover key="test" group={subject} point={point} />] as const)
      : "operations" in subject
        ? (["Drill", "drill", <Drill key="drill" instance={subject} point={point} />] as const)
        : (["Test failover", "testApplication", <ApplicationTest key="test" application={subject} />] as const);
  return (
    <Opener
      isSmall={isSmall}
      needs={[right, subject.namespace]}
      dialog={dialog}
      aria-label={`${verb}: ${(point ?? subject).name}`}
    >
      {verb}
    </Opener>
  );
}

function useLifetime() {
  const [seconds, setSeconds] = useState("3600");
  const control = (
    <Select
      label="Clean up automatically after"
      name="ttlSeconds"
      value={seconds}
      onChange={setSeconds}
      options={[900, 3600, 14_400, 86_400].map((option) => [String(option), duration(option)])}
    />
  );
  return [Number(seconds), control] as const;
}

function useIsolation(label: string) {
  const [isolated, setIsolated] = useState(true);
  const control = <Tick label={label} name="networkIsolation" value={isolated} onChange={setIsolated} />;
  return [isolated ? undefined : "None", control] as const;
}

function TestFailover({ group, point }: { group: Schema["Group"]; point?: Schema["Point"] }) {
  const [ttlSeconds, lifetime] = useLifetime();
  const [networkIsolation, isolation] = useIsolation("Isolate the test VMs from the network");
  const request = {
    params: { path: { zone: group.zone, group: group.name } },
    body: { ttlSeconds, networkIsolation, point: point?.name },
  };
  return (
    <PlanDialog
      title={`Test failover of ${group.name}${asOf(point)}`}
      verb="Start the test"
      name={group.name}
      terms={["test", group.id, request.body]}
      plan={(signal) => answer(api.POST("/zones/{zone}/groups/{group}/test-plan", { ...request, signal }))}
      submit={() => answer(api.POST("/zones/{zone}/groups/{group}/test-failover", request)).then(toOperation)}
    >
      {lifetime}
      {isolation}
    </PlanDialog>
  );
}

function ApplicationTest({ application }: { application: Schema["Application"] }) {
  const [ttlSeconds, lifetime] = useLifetime();
  const [networkIsolation, isolation] = useIsolation("Isolate the copy from the network");
  const request = {
    params: { path: { namespace: application.namespace, name: application.name } },
    body: { ttlSeconds, networkIsolation },
  };
  return (
    <PlanDialog
      title={`Test failover of ${application.name}`}
      verb="Start the test"
      name={application.name}
      terms={["test", application.id, request.body]}
      plan={(signal) => answer(api.POST("/ramen/applications/{namespace}/{name}/test-plan", { ...request, signal }))}
      submit={() => answer(api.POST("/ramen/applications/{namespace}/{name}/tests", request)).then(toOperation)}
    >
      {lifetime}
      {isolation}
    </PlanDialog>
  );
}

function Drill({ instance, point }: { instance: Schema["Instance"]; point?: Schema["Point"] }) {
  const [typed, setTyped] = useState<Record<string, string>>({});
  const [networkIsolation, isolation] = useIsolation("Isolate the copy from the network");
  const namespaceMapping = Object.fromEntries(Object.entries(typed).filter(([, to]) => to !== ""));
  const request = {
    params: { path: { namespace: instance.namespace, name: instance.name } },
    body: { namespaceMapping, networkIsolation, point: point?.name },
  };
  return (
    <PlanDialog
      title={`Drill of ${instance.name}${asOf(point)}`}
      verb="Start the drill"
      name={instance.name}
      terms={["test", instance.id, request.body]}
      plan={(signal) => answer(api.POST("/testudo/instances/{namespace}/{name}/test-plan", { ...request, signal }))}
      submit={() => answer(api.POST("/testudo/instances/{namespace}/{name}/drills", request)).then(toOperation)}
    >
      {instance.namespaces.map((from) => (
        <Field
          key={from}
          label={`Drill namespace for ${from}`}
          name={`namespaceMapping.${from}`}
          placeholder={`${from}-drill`}
          value={typed[from] ?? ""}
          onChange={(to) => setTyped((all) => ({ ...all, [from]: to }))}
        />
      ))}
      {isolation}
    </PlanDialog>
  );
}
