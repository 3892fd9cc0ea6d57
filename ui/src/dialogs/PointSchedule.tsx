// Sets the schedule of recovery points, or takes one now.

import { Alert, Spinner } from "@patternfly/react-core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { answer, api, queries, type Schema } from "../api/client";
import { pointParams } from "../api/points";
import { Field, Tick } from "../parts/Field";
import { Failure, Sentences } from "../parts/Message";
import { pageOf } from "../subjects";
import { Dialog, Opener, toOperation } from "./Dialog";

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

function Schedule({ subject, schedule }: Props) {
  const [typed, setTyped] = useState<Record<string, string>>(schedule ? {} : { every: "1h", keep: "30d" });
  const [off, setOff] = useState(false);
  const given = Object.fromEntries(Object.entries(typed).map(([key, text]) => [key, text.trim() || null]));
  const request = { params: pointParams(subject.id), body: { ...given, off } };
  const { data, error, isPending } = useQuery({
    queryKey: ["point-schedule", request],
    queryFn: () => answer(api.POST("/points/{kind}/{namespace}/{name}/schedule/plan", request)),
    gcTime: 0,
  });
  const warnings = data ? [...data.dataAtRisk, ...data.cautions] : [];
  return (
    <Dialog
      isWide
      title={`Recovery points of ${subject.name}`}
      verb="Save"
      isReady={!!data}
      terms={JSON.stringify(request)}
      confirm={data?.destructive ? subject.name : undefined}
      submit={() => answer(api.PUT("/points/{kind}/{namespace}/{name}/schedule", request)).then(() => backTo(subject))}
    >
      {schedule && <Tick label="Turn points off" value={off} onChange={setOff} />}
      {!off &&
        Object.entries(DURATIONS).map(([key, label]) => (
          <Field
            key={key}
            label={label}
            placeholder={schedule ? "Unchanged" : "Default"}
            value={typed[key] ?? ""}
            onChange={(text) => setTyped({ ...typed, [key]: text })}
          />
        ))}
      <div className="plan" aria-live="polite" aria-busy={isPending}>
        {isPending && <Spinner size="md" aria-label="Checking" />}
        <Failure error={error} />
        {warnings.length > 0 && (
          <Alert isInline variant="warning" component="h2" title="Before you continue">
            <Sentences of={warnings} />
          </Alert>
        )}
        {data && <Sentences of={data.steps} />}
      </div>
    </Dialog>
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
        <Field label="Keep it for" help="By default, the group's retention, or 7d." value={keep} onChange={setKeep} />
      )}
    </Dialog>
  );
}
