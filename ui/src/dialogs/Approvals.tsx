import { Alert } from "@patternfly/react-core";
import { Link, useLocation } from "react-router";
import type { Schema } from "../api/client";
import { useRun } from "../api/details";
import { ApprovalTerms } from "../parts/Approval";
import { Message } from "../parts/Message";
import { nameOf, pageOfOperation } from "../subjects";
import { count } from "../units";
import { ApproveButton } from "./RunControls";

/** The steps of a run that wait for an approval, each with its button. Only the run's own page shows more than the first. */
export function Approvals({ row }: { row: Schema["Run"] }) {
  const { data: run } = useRun(row.namespace, row.name, row.version);
  const page = pageOfOperation(row.id);
  const isOwnPage = useLocation().pathname === page;
  const more = row.waitingSteps.length - 1;
  return row.waitingSteps.slice(0, isOwnPage ? undefined : 1).map((step) => {
    const approval = run?.approvals.find((open) => open.step === step);
    return (
      <Alert
        key={step}
        isInline
        variant="warning"
        component="p"
        title={`Step ${step} of ${nameOf(row.plan)} needs an approval`}
      >
        <div className="with-action">
          <div>
            <Message text={[approval?.message, approval?.refusal].filter(Boolean).join("\n")} />
            <div className="terms">
              <ApprovalTerms of={run?.steps.find(({ name }) => name === `approval/${step}`)?.approval} />
              {!isOwnPage && <Link to={page}>See the run{more > 0 && `, and ${count(more, "more approval")}`}</Link>}
            </div>
          </div>
          {run && approval && <ApproveButton run={run} approval={approval} />}
        </div>
      </Alert>
    );
  });
}
