import { useState } from "react";
import { answer, api, type Schema } from "../api/client";
import { Tick } from "../parts/Field";
import { toOperation } from "./Dialog";
import { PlanDialog } from "./PlanDialog";

/** The operations that the console offers. */
export const VERBS: Partial<Record<Schema["OperationType"], string>> = {
  failover: "Fail over",
  reprotect: "Reprotect",
  undo: "Undo the failover",
  cancel: "Cancel the failover",
  reset: "Reset",
  pause: "Pause",
  resume: "Resume",
  synconce: "Sync now",
};

const FORCIBLE: Schema["OperationType"][] = ["failover", "undo", "cancel"];

/** What a person most likely wants. A reprotect from a site that is lost would destroy the last copy. */
export function firstOperation({ operations }: Schema["Instance"], isLost: boolean) {
  const afterFailover = isLost ? "undo" : "reprotect";
  return operations.includes(afterFailover) && !operations.includes("failover") ? afterFailover : "failover";
}

export function InstanceOperation({
  instance,
  type,
  isLost = false,
}: {
  instance: Schema["Instance"];
  type: Schema["OperationType"];
  isLost?: boolean;
}) {
  const [force, setForce] = useState(isLost && FORCIBLE.includes(type));
  const [wantsLossless, setLossless] = useState(true);
  // A forced failover is for a source that cannot be synced.
  const lossless = type === "failover" && wantsLossless && !force;
  const request = {
    params: { path: instance },
    body: {
      operationType: type,
      primaryCluster: instance.activeCluster ?? "",
      force,
      lossless: wantsLossless ? undefined : false,
    },
  };
  const verb = VERBS[type] ?? type;
  return (
    <PlanDialog
      title={
        type === "failover" ? `${verb} ${instance.name} to ${instance.standbyCluster}` : `${verb}: ${instance.name}`
      }
      verb={verb}
      name={instance.name}
      terms={[instance.id, request.body]}
      plan={(signal) => answer(api.POST("/testudo/instances/{namespace}/{name}/plan", { ...request, signal }))}
      submit={() => answer(api.POST("/testudo/instances/{namespace}/{name}/operations", request)).then(toOperation)}
    >
      {type === "failover" && (
        <Tick
          label="Lossless"
          help="Sync once more after the application has stopped. No write is lost, and the downtime is longer."
          value={lossless}
          isDisabled={force}
          onChange={setLossless}
        />
      )}
      {FORCIBLE.includes(type) && (
        <Tick
          label="Force"
          help="Continue if the cluster that the application leaves cannot be synced or stopped. If it is only disconnected, the application runs on both."
          value={force}
          onChange={setForce}
        />
      )}
    </PlanDialog>
  );
}
