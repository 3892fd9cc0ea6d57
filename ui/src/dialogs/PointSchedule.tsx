// Sets the schedule of recovery points, or takes one now.

import { Spinner } from "@patternfly/react-core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { answer, api, queries, type Schema } from "../api/client";
import { pointParams } from "../api/points";
import { Field, Tick } from "../parts/Field";
import { Failure } from "../parts/Message";
import { pageOf } from "../subjects";
import { Dialog, Opener, toOperation } from "./Dialog";
import { PlanDialog } from "./PlanDialog";

interface Props {
  subject: Schema["Group"] | Schema["Instance"];
  /** The present schedule in words; null if points are off. */
  schedule: string | null;
}

export function PointActions({ subject, schedule }: Props) {
  const isGroup = "members" in subject;
  return (
    <div className="actions">
      <Opener
        needs={[isGroup ? "group" : "protectNamespace", subject.namespace]}
        dialog={<Schedule subject={subject} schedule={schedule} />}
      >
        {schedule ? "Change the schedule" : "Keep points"}
      </Opener>
      <Opener
        needs={[isGroup ? "group" : "operate", subject.namespace]}
        unavailable={isGroup || schedule ? undefined : "Turn points on first."}
        dialog={<Take subject={subject} />}
      >
        Take a point
      </Opener>
    </div>
  );
}

function backTo({ id }: Props["subject"]) {
  void queries.invalidateQueries({ queryKey: ["points", id] });
  return pageOf(id) ?? "/";
}

const DURATIONS = {
  every: "Take a point every",
  keep: "Keep points for",
  keepAll: "Keep every point for",
  keepHourly: "Keep one an hour for",
  keepDaily: "Keep one a day for",
};

type Durations = Partial<Record<keyof typeof DURATIONS, string>>;

function Schedule({ subject, schedule }: Props) {
  const params = pointParams(subject.id);
  const present = useQuery({
    queryKey: ["present-schedule", subject.id],
    queryFn: () => answer(api.GET("/points/{kind}/{namespace}/{name}/schedule", { params })),
    enabled: !!schedule,
    gcTime: 0,
  });
  const [typed, setTyped] = useState<Durations>(schedule ? {} : { every: "1h", keep: "30d" });
  const [off, setOff] = useState(false);
  const keys = Object.keys(DURATIONS) as (keyof Durations)[];
  // Only changes are sent, so that a cron expression stays unless its field is edited.
  const changed = keys.filter((key) => typed[key]?.trim() && typed[key].trim() !== present.data?.[key]);
  const given: Durations = off ? {} : Object.fromEntries(changed.map((key) => [key, typed[key]?.trim()]));
  const request = { params, body: { ...given, off } };
  return (
    <PlanDialog
      title={`Recovery points of ${subject.name}`}
      verb="Save"
      name={subject.name}
      terms={["schedule", subject.id, request.body]}
      plan={(signal) => answer(api.POST("/points/{kind}/{namespace}/{name}/schedule/plan", { ...request, signal }))}
      submit={() => answer(api.PUT("/points/{kind}/{namespace}/{name}/schedule", request)).then(() => backTo(subject))}
    >
      {schedule && <Tick label="Turn points off" name="off" value={off} onChange={setOff} />}
      {present.isLoading && <Spinner size="md" aria-label="Reading the schedule" />}
      <Failure error={present.error} />
      {!off &&
        keys.map((key) => (
          <Field
            key={key}
            label={DURATIONS[key]}
            name={key}
            placeholder={present.data?.[key] ?? "Default"}
            value={typed[key] ?? present.data?.[key] ?? ""}
            onChange={(text) => setTyped((all) => ({ ...all, [key]: text }))}
          />
        ))}
    </PlanDialog>
  );
}

function Take({ subject }: Pick<Props, "subject">) {
  const [keep, setKeep] = useState("");
  const isGroup = "members" in subject;
  const submit = async () => {
    const request = { params: pointParams(subject.id), body: { keep: keep.trim() || null } };
    const accepted = await answer(api.POST("/points/{kind}/{namespace}/{name}", request));
    return isGroup ? backTo(subject) : toOperation(accepted);
  };
  return (
    <Dialog title={`Take a recovery point of ${subject.name}`} verb="Take the point" submit={submit}>
      <p>Production keeps running. Wait until the point is listed before you rely on it.</p>
      {isGroup && (
        <Field
          label="Keep it for"
          name="keep"
          help="By default, the group's retention, or 7d."
          value={keep}
          onChange={setKeep}
        />
      )}
    </Dialog>
  );
}
