import type { ReactNode } from "react";
import type { Schema } from "../api/client";
import { Offers } from "../dialogs/ActionButton";
import { StartRunButton } from "../dialogs/StartRun";
import { byId, Listing } from "../parts/Listing";
import { predicted } from "../parts/Prediction";
import { Ago } from "../parts/Time";
import { State, Verdict } from "../parts/Verdict";
import { worstFirst } from "../subjects";
import { count } from "../units";
import { Named } from "./Subjects";

export function PlanList({ rows, ...rest }: { rows: Schema["RecoveryPlan"][]; hint?: ReactNode; perPage?: number }) {
  return (
    <Listing
      {...rest}
      of="plans"
      rows={worstFirst(rows)}
      id={byId}
      text={(plan) => [plan.verdict.state, plan.verification.state]}
      columns={{
        Name: (plan) => (
          <>
            <Named id={plan.id} />
            <div className="subtle">
              {count(plan.steps.length, "step")}
              <br />
              <span className="unbroken">{plan.namespace}</span>
            </div>
          </>
        ),
        Readiness: (plan) => <Verdict verdict={plan.verdict} brief />,
        "Last verified": (plan) => (
          <>
            <State verdict={plan.verification} />
            <div className="subtle">
              <Ago time={plan.lastVerified?.time ?? null} otherwise="" />
            </div>
          </>
        ),
        "Predicted time": (plan) => predicted(plan.prediction),
        Action: (plan) => (
          <div className="actions">
            <Offers of={plan} isBrief />
            <StartRunButton plan={plan} isSmall />
          </div>
        ),
      }}
    />
  );
}
