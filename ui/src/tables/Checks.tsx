// The checks of a recovery plan.

import type { Schema } from "../api/client";
import { Listing } from "../parts/Listing";
import { Message } from "../parts/Message";
import { State } from "../parts/Verdict";

export const RESULTS: Record<Schema["CheckResult"], Schema["Health"]> = {
  Failed: "critical",
  Unknown: "unknown",
  Warning: "warning",
  Passed: "ok",
};

export function Checks({ of, hint }: { of: Schema["Check"][]; hint?: string }) {
  return (
    <Listing
      of="checks"
      hint={hint}
      rows={of}
      id={(check) => `${check.step} ${check.name}`}
      text={(check) => [check.result, check.message]}
      columns={{
        Step: (check) => <span className="unbroken">{check.step || "Whole plan"}</span>,
        Check: (check) => check.name,
        Result: (check) => <State verdict={{ health: RESULTS[check.result], state: check.result }} />,
        ...(of.some((check) => check.message) && {
          "Cause and fix": (check: Schema["Check"]) => (check.message ? <Message text={check.message} /> : null),
        }),
      }}
    />
  );
}
