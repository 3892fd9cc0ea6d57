// Shows an action as a button. The back end decides which actions a row has, and whether they are possible now.

import { useBoard, useOffers } from "../api/board";
import { answer, api, type Schema } from "../api/client";
import { pointParams } from "../api/points";
import { LinkButton } from "../parts/LinkButton";
import { nameOf, pageOf, pageOfOperation } from "../subjects";
import { few } from "../units";
import { ActionDialog } from "./ActionDialog";
import { DialogButton, Opener, toOperation, useClose } from "./Dialog";
import { GroupEditor } from "./GroupEditor";
import { PlanDialog } from "./PlanDialog";
import { Resolve } from "./SplitBrain";

type Action = Schema["NextAction"];
type Offer = Schema["Offer"];

/** For the action of a blocker, which has no label of its own. */
const LABELS: Partial<Record<Action["verb"], string>> = {
  failback: "Fail back",
  reprotect: "Reprotect",
  restore: "Restore",
  resolve: "Resolve",
  createGroup: "Create a group",
};

/** The buttons of a row. `isBrief` shows only the first, as in a table. */
export function Offers({ of, isBrief }: { of: { id: string }; isBrief?: boolean }) {
  const offers = useOffers(of.id).slice(0, isBrief ? 1 : undefined);
  return offers.map((offer, index) => (
    <ActionButton key={index} offer={offer} about={of.id} isSmall={isBrief} isPrimary={!isBrief && index === 0} />
  ));
}

interface Props {
  offer: Pick<Offer, "label" | "action"> & Partial<Offer>;
  /** The id of the row that the button is in. */
  about?: string;
  isSmall?: boolean;
  isPrimary?: boolean;
}

export function ActionButton({ offer, about, isSmall, isPrimary }: Props) {
  const { label, action, right, namespace } = offer;
  const [dialog, close] = [useDialog(offer), useClose()];
  const isUrgent = action.verb === "resolve" || ("unplanned" in action && action.unplanned);
  const variant = isPrimary || isUrgent ? "primary" : "secondary";
  if (!dialog)
    return (
      <LinkButton variant={variant} size={isSmall ? "sm" : "default"} to={pageFor(action)} onFollow={close}>
        {label}
      </LinkButton>
    );
  const name = about && `${about.startsWith("recoveryplans/") ? "plan " : ""}${nameOf(about)}`;
  const button = {
    isSmall,
    variant,
    dialog,
    unavailable: offer.unavailable ?? undefined,
    "aria-label": name && `${label}: ${name}`,
    children: label,
  } as const;
  return right && namespace ? <Opener {...button} needs={[right, namespace]} /> : <DialogButton {...button} />;
}

function remedy(action: Action) {
  let label = LABELS[action.verb] ?? "Open";
  if (action.verb === "failover")
    label = action.force ? "Force a failover" : action.unplanned ? "Make it unplanned" : "Fail over";
  return <ActionButton isSmall offer={{ label, action }} />;
}

/** Null for an action that is done on a page. */
function useDialog({ action, label }: Props["offer"]) {
  const board = useBoard();
  // One dialog can replace another, and must not inherit its input.
  const key = JSON.stringify(action);
  switch (action.verb) {
    case "failover":
    case "failback":
    case "reprotect":
    case "operate":
      return <ActionDialog key={key} action={action} label={label} remedy={remedy} />;
    case "restore":
      return <Restore key={key} action={action} />;
    case "resolve": {
      const subject = board.groups.find(({ id }) => id === action.id) ?? board.vms.find(({ id }) => id === action.id);
      return subject && <Resolve key={key} subject={subject} />;
    }
    case "createGroup": {
      const zone = board.zones.find(({ namespace }) => namespace === action.namespace);
      return zone && <GroupEditor key={key} zone={zone.name} first={action.vm} />;
    }
    default:
      return null;
  }
}

function pageFor(action: Action) {
  if (action.verb === "failoverSite") return `/outages/${action.cluster}`;
  const id = "id" in action && action.id;
  return id ? pageOf(id) || pageOfOperation(id) : "/";
}

/** The restore that replaces a failover whose replica is unusable. */
function Restore({ action }: { action: Extract<Action, { verb: "restore" }> }) {
  const { id, point, unplanned, force, skipUndoPoint, vms } = action;
  const params = pointParams(id);
  const body = { point, unplanned, force, vms, skipUndoPoint, stay: false, copy: null, createOnly: false };
  return (
    <PlanDialog
      title={`Restore ${nameOf(id)} to ${point}`}
      verb="Restore"
      name={nameOf(id)}
      terms={[id, body]}
      plan={(signal) => answer(api.POST("/points/{kind}/{namespace}/{name}/plan", { params, body, signal }))}
      submit={() => answer(api.POST("/points/{kind}/{namespace}/{name}/restore", { params, body })).then(toOperation)}
    >
      {vms.length > 0 && <p>Only these VMs are restored: {few(vms)}.</p>}
    </PlanDialog>
  );
}
