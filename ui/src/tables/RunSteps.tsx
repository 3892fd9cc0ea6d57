// The steps that a run would have, from the same decision that lays out a real one.

import { skipToken, useQuery } from "@tanstack/react-query";
import { answer, api, type Schema } from "../api/client";
import { ApprovalTerms } from "../parts/Approval";
import { byName, Listing } from "../parts/Listing";
import { few, moment, stepTime } from "../units";

/** It changes nothing, so it needs only the permission to read. */
export function useDryRun({ id, namespace, name }: Schema["RecoveryPlan"], choice?: Schema["DryRunRequest"]) {
  const params = { path: { namespace, name } };
  const ask = (body: Schema["DryRunRequest"]) =>
    answer(api.POST("/plans/{namespace}/{name}/dry-run", { params, body, signal: AbortSignal.timeout(60_000) }));
  return useQuery({
    queryKey: ["dry-run", id, choice],
    queryFn: choice ? () => ask(choice) : skipToken,
    gcTime: 0,
    refetchInterval: 5000,
  });
}

/** The recovery point of each step of a run for a time, and the steps `without` one. */
export function RunPoints({ of, without = [] }: { of: Schema["DryRun"]["points"]; without?: string[] }) {
  const rows = [...without, ...Object.keys(of)].map((name) => ({ name, point: of[name] }));
  if (rows.length === 0) return null;
  return (
    <Listing
      of="recovery points"
      rows={rows}
      id={byName}
      columns={{
        Step: byName,
        "Recovery point": ({ point }) => point?.name ?? "None",
        Time: ({ point }) => point && moment(point.time),
      }}
    />
  );
}

export function RunSteps({ of }: { of: Schema["RunStep"][] }) {
  return (
    <Listing
      of="steps"
      rows={of}
      id={byName}
      columns={{
        Step: (step) => (
          <>
            <span className="name">{step.name}</span>
            <div className="subtle">
              <ApprovalTerms of={step.approval} />
            </div>
          </>
        ),
        After: (step) => (step.stage === "Finish" ? "all others" : few(step.dependsOn) || null),
        Predicted: (step) => stepTime(step.predictedMilliseconds),
      }}
    />
  );
}
