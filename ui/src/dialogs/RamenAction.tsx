import { useState } from "react";
import { useBoard } from "../api/board";
import { answer, api, type Schema } from "../api/client";
import { Choice, Field, Select } from "../parts/Field";
import { sitesOf } from "../subjects";
import { toOperation } from "./Dialog";
import { PlanDialog } from "./PlanDialog";

export function RamenAction({
  application,
  to,
  initialAction,
}: {
  application: Schema["Application"];
  to: string;
  initialAction: Schema["Action"];
}) {
  const board = useBoard();
  const [action, setAction] = useState(initialAction);
  const [targetCluster, setTarget] = useState(to);
  const body = { action, targetCluster };
  const { group } = application;
  const [verb, name] = [action === "Failover" ? "Fail over" : "Relocate", group ?? application.name];
  const members = group ? board.applications.filter((row) => row.group === group) : [application];
  const sites = sitesOf(board, application);
  const target = { label: "Target cluster", value: targetCluster, onChange: setTarget };
  return (
    <PlanDialog
      title={`${verb} ${group ? "group " : ""}${name} to ${targetCluster || "…"}`}
      verb={verb}
      name={name}
      terms={[application.id, body]}
      plan={(signal) =>
        answer(api.POST("/ramen/applications/{namespace}/{name}/plan", { params: { path: application }, body, signal }))
      }
      submit={async (plan) => {
        const applications =
          plan?.workloads.map((row) => row.name) ?? members.map((row) => `${row.namespace}/${row.name}`);
        const accepted = await answer(api.POST("/ramen/actions", { body: { ...body, applications } }));
        return group ? "/ramen" : toOperation(accepted);
      }}
    >
      <Choice
        label="Action"
        value={action}
        onChange={setAction}
        options={{
          Relocate: ["Relocate", "Needs both sites and loses no data."],
          Failover: ["Failover", "Does not wait for the old site. Unreplicated writes are lost."],
        }}
      />
      {sites.length > 0 ? (
        <Select {...target} options={sites.map((site) => [site.name, site.name])} />
      ) : (
        <Field {...target} />
      )}
    </PlanDialog>
  );
}
