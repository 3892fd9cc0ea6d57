import { useState } from "react";
import { answer, api, type Schema } from "../api/client";
import { useMissingPermission } from "../api/session";
import { Choice, Field, Tick } from "../parts/Field";
import { toOperation } from "./Dialog";
import { PlanDialog } from "./PlanDialog";

export function GroupFailover({
  group,
  to,
  isLost,
  failback,
}: {
  group: Schema["Group"];
  to: string;
  isLost: boolean;
  failback: boolean;
}) {
  const [failoverType, setType] = useState<Schema["FailoverType"]>(isLost ? "unplanned" : "planned");
  const [force, setForce] = useState(false);
  const [queue, setQueue] = useState(false);
  const [reason, setReason] = useState("");
  const noForce = useMissingPermission(group.namespace, "force");
  const params = { path: { zone: group.zone, group: group.name } };
  const terms = { targetCluster: to, failoverType, force, queue, failback };
  const verb = failback ? "Fail back" : "Fail over";
  return (
    <PlanDialog
      title={`${verb} ${group.name} to ${to}`}
      verb={verb}
      name={group.name}
      terms={[group.id, terms]}
      plan={(signal) => answer(api.POST("/zones/{zone}/groups/{group}/plan", { params, body: terms, signal }))}
      submit={() =>
        answer(
          api.POST("/zones/{zone}/groups/{group}/failover", { params, body: { ...terms, reason: reason || null } }),
        ).then(toOperation)
      }
      after={<Field label="Reason (shown in the report)" value={reason} onChange={setReason} />}
    >
      <Choice
        label="Failover type"
        value={failoverType}
        onChange={setType}
        options={{
          planned: ["Planned", "Needs both sites and loses no data."],
          unplanned: [
            "Unplanned",
            `Continues without ${group.activeCluster}. If that site is only disconnected, its VMs keep running and both sites write.`,
          ],
        }}
      />
      <div className="pair">
        <Tick
          label="Queue"
          help="If another group blocks this failover, wait for it."
          value={queue}
          onChange={setQueue}
        />
        <Tick
          label="Force"
          help={noForce ?? "Override the safety check. If unplanned, also accept outdated or inconsistent disks."}
          isDisabled={!!noForce}
          value={force}
          onChange={setForce}
        />
      </div>
    </PlanDialog>
  );
}
