// The one preview of a failover, failback, relocation or reprotection, for all engines and for plans.

import { Alert } from "@patternfly/react-core";
import { type ReactNode, useState } from "react";
import { answer, api, type Schema } from "../api/client";
import { useMissingPermission } from "../api/session";
import { Choice, Field, Tick } from "../parts/Field";
import { nameOf, namespaceOf } from "../subjects";
import { toOperation } from "./Dialog";
import { PreviewDialog, usePreview } from "./PlanDialog";

type Action = Schema["NextAction"];

export type PreviewedAction = Extract<Action, { verb: "failover" | "failback" | "reprotect" | "operate" }>;

interface Edits {
  unplanned?: boolean;
  force?: boolean;
}

/** The options are those of the verb `failover`, so a failback with one has that verb. `ignorePlans` is sent beside it. */
function edited(action: PreviewedAction, { unplanned, force }: Edits): PreviewedAction {
  if (action.verb === "failover")
    return {
      ...action,
      unplanned: unplanned ?? action.unplanned,
      force: force ?? action.force,
      ignorePlans: undefined,
    };
  if (action.verb === "operate") return { ...action, force: force ?? action.force };
  if (action.verb === "failback" && (unplanned || force))
    return {
      verb: "failover",
      id: action.id,
      failback: true,
      to: null,
      vms: [],
      unplanned: !!unplanned,
      force: !!force,
    };
  return action;
}

interface Props {
  action: PreviewedAction;
  /** The label of the button that opened it. */
  label: string;
  /** Shows the action that helps against a blocker. */
  remedy: (action: Action) => ReactNode;
}

export function ActionDialog({ action: offered, label, remedy }: Props) {
  const [edits, setEdits] = useState<Edits>({});
  const [ignorePlans, setIgnorePlans] = useState(offered.verb === "failover" && !!offered.ignorePlans);
  const [queue, setQueue] = useState(false);
  const [lossless, setLossless] = useState(true);
  const [reason, setReason] = useState("");
  const asked = {
    action: edited(offered, edits),
    ignorePlans,
    queue,
    skipPreview: false,
    lossless: lossless ? undefined : false,
  };
  const preview = usePreview([asked], (signal) => answer(api.POST("/actions/plan", { body: asked, signal })));
  const { plan } = preview;
  // The controls stay while the preview of a change is loading, so that they keep the focus.
  const [last, setLast] = useState(plan);
  if (plan && plan !== last) setLast(plan);
  const has = (option: Schema["ActionOption"]) => !!last?.options.includes(option);
  const action = plan?.action ?? asked.action;
  const noForce = useMissingPermission(namespaceOf(offered.id), "force");
  const forceLack = last?.action && "id" in last.action && last.action.id?.startsWith("protectiongroups/") && noForce;
  const submit = () => {
    // The dialog submits these only with your consent.
    const skipPreview = !plan || plan.problems.length > 0;
    const body = { ...asked, action, skipPreview, planGeneration: plan?.planGeneration, reason: reason.trim() || null };
    return answer(api.POST("/actions", { body })).then(toOperation);
  };
  const remedies = new Map(plan?.problems.flatMap(({ action }) => (action ? [[JSON.stringify(action), action]] : [])));
  return (
    <PreviewDialog
      title={last?.title ?? `${label}: ${nameOf(offered.id)}`}
      verb={last?.verb ?? label}
      name={nameOf(("id" in action && action.id) || offered.id)}
      preview={preview}
      submit={submit}
      remedies={[...remedies].map(([key, helps]) => <span key={key}>{remedy(helps)}</span>)}
      after={
        has("reason") && (
          <Field
            label="Reason"
            name="reason"
            help="Optional. It appears in the report."
            value={reason}
            onChange={setReason}
          />
        )
      }
    >
      {(last?.replaces || ignorePlans) && (
        <Alert isInline variant="info" component="h2" title={`${nameOf(offered.id)} is part of a recovery plan`}>
          <Tick
            label="Without the plan"
            help="Skips the plan's other workloads, its order, approvals, Jobs and DNS steps."
            value={ignorePlans}
            onChange={(ignore) => {
              // The plan and the workload have different options, and a hidden one must not be sent.
              setIgnorePlans(ignore);
              setQueue(false);
              setLossless(true);
            }}
          />
        </Alert>
      )}
      {has("unplanned") && (
        <Choice
          label="Failover type"
          value={"unplanned" in action && action.unplanned ? "unplanned" : "planned"}
          onChange={(type) => setEdits({ unplanned: type === "unplanned", force: false })}
          options={{
            planned: ["Planned", "Needs both sites, and stops the workload first."],
            unplanned: ["Unplanned", "Does not wait for the source. If that is only disconnected, both sites write."],
          }}
        />
      )}
      {(has("lossless") || has("queue") || has("force")) && (
        <div className="pair">
          {has("lossless") && (
            <Tick
              label="Lossless"
              help="Sync once more after the application has stopped. No write is lost, and the downtime is longer."
              value={lossless}
              onChange={setLossless}
            />
          )}
          {has("queue") && (
            <Tick
              label="Queue"
              help="If another group blocks this failover, wait for it."
              value={queue}
              onChange={setQueue}
            />
          )}
          {has("force") && (
            <Tick
              label="Force"
              help={forceLack || "Override the safety checks. The preview shows what that risks."}
              isDisabled={!!forceLack && !("force" in action && action.force)}
              value={"force" in action && action.force}
              onChange={(force) => setEdits({ ...edits, force })}
            />
          )}
        </div>
      )}
    </PreviewDialog>
  );
}
