// The steps that a run would have, from the same decision that lays out a real one.

import { useQuery } from "@tanstack/react-query";
import { answer, api, type Schema } from "../api/client";
import { ApprovalTerms } from "../parts/Approval";
import { byName, Listing } from "../parts/Listing";
import { few, stepTime } from "../units";

/** It changes nothing, so it needs only the permission to read. */
export function useDryRun({ id, namespace, name }: Schema["RecoveryPlan"], choice: Schema["RunChoice"]) {
  const params = { path: { namespace, name } };
  return useQuery({
    queryKey: ["dry-run", id, choice],
    queryFn: () =>
      answer(
        api.POST("/plans/{namespace}/{name}/dry-run", { params, body: choice, signal: AbortSignal.timeout(60_000) }),
      ),
    gcTime: 0,
    refetchInterval: 5000,
  });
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
