import { useState } from "react";
import { answer, api, type Schema } from "../api/client";
import { Choice } from "../parts/Field";
import { toOperation } from "./Dialog";
import { PlanDialog } from "./PlanDialog";

export function RamenMove({
  application,
  to,
  isLost,
  wish,
}: {
  application: Schema["Application"];
  to: string;
  isLost?: boolean;
  wish?: Schema["Action"];
}) {
  const [action, setAction] = useState<Schema["Action"]>(wish ?? (isLost ? "Failover" : "Relocate"));
  const body = { action, targetCluster: to };
  const [verb, name] = [action === "Failover" ? "Fail over" : "Relocate", application.group ?? application.name];
  // Those that the plan has shown, and no member that has joined since.
  const asked = (plan?: Schema["Plan"]) =>
    plan?.workloads.map((workload) => workload.name) ?? [`${application.namespace}/${application.name}`];
  return (
    <PlanDialog
      title={`${verb} ${application.group ? "the group " : ""}${name} to ${to}`}
      verb={verb}
      name={name}
      terms={[application.id, body]}
      plan={() =>
        answer(api.POST("/ramen/applications/{namespace}/{name}/plan", { params: { path: application }, body }))
      }
      submit={async (plan) => {
        const accepted = await answer(api.POST("/ramen/actions", { body: { ...body, applications: asked(plan) } }));
        return application.group ? "/ramen" : toOperation(accepted);
      }}
    >
      <Choice
        label="Action"
        value={action}
        onChange={setAction}
        options={{
          Relocate: ["Relocate", "Needs both sites, and loses nothing."],
          Failover: ["Failover", "Does not wait for the old site. What was not replicated is lost."],
        }}
      />
    </PlanDialog>
  );
}
