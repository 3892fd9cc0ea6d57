import type { Schema } from "../api/client";
import { duration, moment } from "../units";

/** Who has to approve a step, and how soon. */
export function ApprovalTerms({ of }: { of: Schema["ApprovalTerms"] | null | undefined }) {
  if (!of) return null;
  return (
    <>
      <div className="message">Owner: {of.owners.join(", ") || "the user who starts the run"}</div>
      <div>Times out {of.deadline ? `at ${moment(of.deadline)}` : `after ${duration(of.timeoutSeconds)}`}</div>
    </>
  );
}
