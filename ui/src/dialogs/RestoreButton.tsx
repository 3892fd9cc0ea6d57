// Makes a recovery point production.

import { useState } from "react";
import { useBoard } from "../api/board";
import { answer, api, type Schema } from "../api/client";
import { pointParams } from "../api/points";
import { ofPoint } from "../obstacles";
import { Field, Tick } from "../parts/Field";
import { moment } from "../units";
import { Opener, toOperation } from "./Dialog";
import { PlanDialog } from "./PlanDialog";

interface Props {
  subject: Schema["Group"] | Schema["Instance"];
  point: Schema["Point"];
}

export function RestoreButton({ subject, point }: Props) {
  return (
    <Opener
      isSmall
      needs={["members" in subject ? "failOver" : "operate", subject.namespace]}
      unavailable={ofPoint(useBoard(), subject, point)}
      dialog={<Restore subject={subject} point={point} />}
      aria-label={`Restore: ${point.name}`}
    >
      Restore
    </Opener>
  );
}

function Restore({ subject, point }: Props) {
  const [unplanned, setUnplanned] = useState(false);
  const [force, setForce] = useState(false);
  const [reason, setReason] = useState("");
  const params = pointParams(subject.id);
  const body = { point: point.name, unplanned, force };
  const request = { params, body: { ...body, reason: reason.trim() || null } };
  const isGroup = "members" in subject;
  return (
    <PlanDialog
      title={`Restore ${subject.name} to ${moment(point.time)}`}
      verb="Restore"
      name={subject.name}
      terms={[subject.id, body]}
      plan={(signal) => answer(api.POST("/points/{kind}/{namespace}/{name}/plan", { params, body, signal }))}
      submit={() => answer(api.POST("/points/{kind}/{namespace}/{name}/restore", request)).then(toOperation)}
      after={isGroup && <Field label="Reason" help="Optional." value={reason} onChange={setReason} />}
    >
      <Tick label="Unplanned" help={`Needs only ${point.site}.`} value={unplanned} onChange={setUnplanned} />
      {isGroup && (
        <Tick
          label="Force"
          help="Override the safety check. VMs and disks that the point lacks keep their present data."
          value={force}
          onChange={setForce}
        />
      )}
    </PlanDialog>
  );
}
