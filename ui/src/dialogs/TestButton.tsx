// Test failovers and drills.

import { useState } from "react";
import { useBoard } from "../api/board";
import { answer, api, type Schema } from "../api/client";
import { ofPoint, ofTest } from "../obstacles";
import { Field, Select, Tick } from "../parts/Field";
import { duration, moment, pointTime } from "../units";
import { Dialog, Opener, toOperation } from "./Dialog";

interface Props {
  subject: Schema["Group"] | Schema["Instance"] | Schema["Application"];
  /** A recovery point to start instead of the present state. */
  point?: Schema["Point"];
  isSmall?: boolean;
}

const asOf = (point?: Schema["Point"]) => (point ? ` as of ${moment(pointTime(point))}` : "");

export function TestButton({ subject, point, isSmall }: Props) {
  const board = useBoard();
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
      unavailable={point ? ofPoint(board, subject, point) : ofTest(board, subject)}
      dialog={dialog}
      aria-label={`${verb}: ${(point ?? subject).name}`}
    >
      {verb}
    </Opener>
  );
}

function Lifetime({ value, onChange }: { value: string; onChange: (seconds: string) => void }) {
  return (
    <Select
      label="Clean up automatically after"
      value={value}
      onChange={onChange}
      options={[900, 3600, 14_400, 86_400].map((seconds) => [String(seconds), duration(seconds)])}
    />
  );
}

function TestFailover({ group, point }: { group: Schema["Group"]; point?: Schema["Point"] }) {
  const [ttl, setTtl] = useState("3600");
  const [isolated, setIsolated] = useState(true);
  const request = {
    params: { path: { zone: group.zone, group: group.name } },
    body: { ttlSeconds: Number(ttl), networkIsolation: isolated ? undefined : "None", point: point?.name },
  } as const;
  return (
    <Dialog
      title={`Test failover of ${group.name}${asOf(point)}`}
      verb="Start the test"
      confirm={isolated ? undefined : group.name}
      submit={() => answer(api.POST("/zones/{zone}/groups/{group}/test-failover", request)).then(toOperation)}
    >
      <p>
        Test VMs for the group's {group.contents} start from snapshots on {point?.site ?? group.standbyCluster}, in a
        separate namespace. Production keeps running.
      </p>
      <Lifetime value={ttl} onChange={setTtl} />
      <Tick
        label="Isolate the test VMs from the network"
        help="Without isolation they can reach production, with the identities of the original VMs."
        value={isolated}
        onChange={setIsolated}
      />
    </Dialog>
  );
}

function ApplicationTest({ application }: { application: Schema["Application"] }) {
  const [ttl, setTtl] = useState("3600");
  const [isolated, setIsolated] = useState(true);
  const request = {
    params: { path: { namespace: application.namespace, name: application.name } },
    body: { ttlSeconds: Number(ttl), networkIsolation: isolated ? undefined : "None" },
  } as const;
  return (
    <Dialog
      title={`Test failover of ${application.name}`}
      verb="Start the test"
      confirm={isolated ? undefined : application.name}
      submit={() => answer(api.POST("/ramen/applications/{namespace}/{name}/tests", request)).then(toOperation)}
    >
      <p>A copy starts from snapshots on {application.standbyCluster}, in new namespaces. Production keeps running.</p>
      <p>VolSync must replicate every PVC. Without captured resources, only the volumes are tested.</p>
      <Lifetime value={ttl} onChange={setTtl} />
      <Tick
        label="Isolate the copy from the network"
        help="Without isolation it can reach production, with the application's Secrets."
        value={isolated}
        onChange={setIsolated}
      />
    </Dialog>
  );
}

function Drill({ instance, point }: { instance: Schema["Instance"]; point?: Schema["Point"] }) {
  const [namespaceMapping, setMapping] = useState(
    Object.fromEntries(instance.namespaces.map((name) => [name, `${name}-drill`])),
  );
  const site = point?.site ?? instance.standbyCluster;
  const backups = point ? "point's" : "latest";
  const [isolated, setIsolated] = useState(true);
  return (
    <Dialog
      title={`Drill of ${instance.name}${asOf(point)}`}
      verb="Start the drill"
      confirm={isolated ? undefined : instance.name}
      submit={() =>
        answer(
          api.POST("/testudo/instances/{namespace}/{name}/drills", {
            params: { path: instance },
            body: { namespaceMapping, networkIsolation: isolated ? undefined : "None", point: point?.name },
          }),
        ).then(toOperation)
      }
    >
      <p>
        The {backups} backups are restored into new namespaces on {site} and started there. The drill runs until you
        clean it up.
      </p>
      {Object.entries(namespaceMapping).map(([from, to]) => (
        <Field
          key={from}
          label={`Drill namespace for ${from}`}
          value={to}
          onChange={(name) => setMapping({ ...namespaceMapping, [from]: name })}
        />
      ))}
      <Tick
        label="Isolate the copy from the network"
        help="The cluster must enforce NetworkPolicies. Without isolation the copy can reach production, with the application's Secrets."
        value={isolated}
        onChange={setIsolated}
      />
    </Dialog>
  );
}
