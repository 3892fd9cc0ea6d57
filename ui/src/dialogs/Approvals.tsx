import { Alert } from "@patternfly/react-core";
import type { Schema } from "../api/client";
import { ApprovalTerms } from "../parts/Approval";
import { Message } from "../parts/Message";
import { nameOf } from "../subjects";
import { ApproveButton } from "./RunControls";

/** The steps of a run that wait for an approval, each with its button. */
export function Approvals({ run }: { run: Schema["RunProgress"] }) {
  return run.approvals.map((approval) => (
    <Alert
      key={approval.step}
      isInline
      variant="warning"
      component="h2"
      title={`Step ${approval.step} of ${nameOf(run.plan)} needs an approval`}
      actionLinks={<ApproveButton run={run} approval={approval} />}
    >
      <Message text={[approval.message, approval.refusal].filter(Boolean).join("\n")} />
      <ApprovalTerms of={run.steps.find(({ name }) => name === `approval/${approval.step}`)?.approval} />
    </Alert>
  ));
}
