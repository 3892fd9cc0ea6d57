// The health of a row. Colour is never the only signal: there is also an icon and a word.

import { Label, type LabelProps } from "@patternfly/react-core";
import { InProgressIcon, QuestionCircleIcon } from "@patternfly/react-icons";
import type { Schema } from "../api/client";
import { moment } from "../units";
import { Message } from "./Message";
import { Age } from "./Time";

const LOOKS: Record<Schema["Health"], LabelProps> = {
  critical: { status: "danger" },
  unknown: { color: "purple", icon: <QuestionCircleIcon /> },
  warning: { status: "warning" },
  busy: { color: "blue", icon: <InProgressIcon /> },
  ok: { status: "success", variant: "outline" },
};

export function State({ verdict }: { verdict: Pick<Schema["Verdict"], "health" | "state"> }) {
  return <Label {...LOOKS[verdict.health]}>{verdict.state}</Label>;
}

/** The state with its reason; `brief` cuts that after three lines. */
export function Verdict({ verdict, brief }: { verdict: Schema["Verdict"]; brief?: boolean }) {
  return (
    <div>
      <State verdict={verdict} />
      {verdict.since && verdict.health !== "ok" && (
        <span className="subtle unbroken" aria-live="off">
          {" "}
          for <Age of={verdict.since} />
        </span>
      )}
      {verdict.message && !(brief && verdict.health === "ok") && (
        <div className={brief ? "reason brief" : "reason"}>
          <Message text={verdict.message} />
        </div>
      )}
    </div>
  );
}

const LOSSES = {
  nothing: "None",
  moments: "Writes in flight",
  everything: "No usable replica",
  untold: "Not reported by the storage",
  unknown: "Unknown",
};

/** What a loss of the active cluster would cost. */
export function Exposure({ of }: { of: Schema["Subject"] | Schema["Group"] }) {
  const { exposure, verdict } = of;
  if ("members" in of && of.members.length === 0) return "No VM is protected yet";
  if (exposure.lost !== "since") return LOSSES[exposure.lost];
  // What is down may have stopped writing, so an age that goes on rising would say too much.
  return verdict.health === "critical" ? (
    <span>
      Any writes after <span className="unbroken">{moment(exposure.time)}</span>
    </span>
  ) : (
    <span>
      Writes from the last <Age of={exposure.time} />
    </span>
  );
}
