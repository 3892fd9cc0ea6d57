// Test failovers and drills.

import { useState } from "react";
import { useBoard } from "../api/board";
import { answer, api, type Schema } from "../api/client";
import { ofTest } from "../obstacles";
import { Field, Select, Tick } from "../parts/Field";
import { duration } from "../units";
import { Dialog, Opener, toOperation } from "./Dialog";

export function TestButton({ subject, isSmall }: { subject: Schema["Group"] | Schema["Instance"]; isSmall?: boolean }) {
  const [verb, right, dialog] =
    "members" in subject
      ? (["Test failover", "test", <TestFailover key="test" group={subject} />] as const)
      : (["Drill", "drill", <Drill key="drill" instance={subject} />] as const);
  return (
    <Opener
      isSmall={isSmall}
      needs={[right, subject.namespace]}
      unavailable={ofTest(useBoard(), subject)}
      dialog={dialog}
      aria-label={`${verb}: ${subject.name}`}
    >
      {verb}
    </Opener>
  );
}

function TestFailover({ group }: { group: Schema["Group"] }) {
  const [ttl, setTtl] = useState("3600");
  const [isolated, setIsolated] = useState(true);
  const request = {
    params: { path: { zone: group.zone, group: group.name } },
    body: { ttlSeconds: Number(ttl), networkIsolation: isolated ? "Isolated" : "None" },
  } as const;
  return (
    <Dialog
      title={`Test failover of ${group.name}`}
      verb="Start the test"
      confirm={isolated ? undefined : group.name}
      submit={() => answer(api.POST("/zones/{zone}/groups/{group}/test-failover", request)).then(toOperation)}
    >
      <p>
        Test VMs for the group's {group.contents} start from snapshots on {group.standbyCluster}, in a separate
        namespace. Production keeps running.
      </p>
      <Select
        label="Clean up automatically after"
        value={ttl}
        onChange={setTtl}
        options={[900, 3600, 14_400, 86_400].map((seconds) => [String(seconds), duration(seconds)])}
      />
      <Tick
        label="Isolate the test VMs from the network"
        help="Without isolation they can reach production, with the identities of the original VMs."
        value={isolated}
        onChange={setIsolated}
      />
    </Dialog>
  );
}

function Drill({ instance }: { instance: Schema["Instance"] }) {
  const [namespaceMapping, setMapping] = useState(
    Object.fromEntries(instance.namespaces.map((name) => [name, `${name}-drill`])),
  );
  return (
    <Dialog
      title={`Drill of ${instance.name}`}
      verb="Start the drill"
      submit={() =>
        answer(
          api.POST("/testudo/instances/{namespace}/{name}/drills", {
            params: { path: instance },
            body: { namespaceMapping },
          }),
        ).then(toOperation)
      }
    >
      <p>
        The latest backups are restored into new namespaces on {instance.standbyCluster} and started there. The drill is
        not isolated from the network, and runs until you clean it up.
      </p>
      {Object.entries(namespaceMapping).map(([from, to]) => (
        <Field
          key={from}
          label={`Drill namespace for ${from}`}
          value={to}
          onChange={(name) => setMapping({ ...namespaceMapping, [from]: name })}
        />
      ))}
    </Dialog>
  );
}
