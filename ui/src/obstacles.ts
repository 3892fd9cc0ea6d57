// Why an action cannot work now. What only might not work is left to its plan, which you can overrule.

import type { Board } from "./api/board";
import type { Schema } from "./api/client";
import { lostSites, type Subject, splitVms } from "./subjects";

type Obstacle = string | undefined;

/** The first of these clusters that the hub cannot reach. */
function unreachable(board: Board, subject: Subject, ...needed: (string | null)[]): Obstacle {
  const lost = lostSites(board, subject).find((name) => needed.includes(name));
  return lost && `Cluster ${lost} is unreachable.`;
}

/** Only an unplanned failover replaces a planned one, and only the loss of the source calls for that. */
function failingOver(board: Board, subject: Subject): Obstacle {
  const isLost = !!unreachable(board, subject, subject.activeCluster);
  const running = board.operations.find(
    (one) => one.subject === subject.id && one.sort === "failover" && !one.ended && (one.unplanned || !isLost),
  );
  return running && `${running.title} ${running.name} has not ended.`;
}

export function ofTest(board: Board, subject: Schema["Group"] | Schema["Instance"] | Schema["Application"]): Obstacle {
  const shared = unreachable(board, subject, subject.standbyCluster) ?? failingOver(board, subject);
  if (shared) return shared;
  if (!("members" in subject)) {
    // The console answers the request with the reason why an application cannot be tested.
    if (!("operations" in subject)) return undefined;
    const canDrill = subject.operations.includes("pause") || subject.operations.includes("undo");
    return canDrill ? undefined : `A drill is not possible in the state ${subject.verdict.state}.`;
  }
  if (subject.members.length === 0) return "The group has no member yet.";
  if (splitVms(board, subject).length > 0) return "Resolve the split brain first.";
  return subject.exposure.lost === "everything" ? "The standby has no usable replica." : undefined;
}

/** A recovery point is tested and restored on its own site, whatever the state of the replica. */
export const ofPoint = (board: Board, subject: Subject, point: Schema["Point"]): Obstacle =>
  unreachable(board, subject, point.site) ?? failingOver(board, subject);

/** Protecting needs both clusters of a pair. */
export function ofProtection(pair: Schema["Pair"] | undefined): Obstacle {
  const lost = pair?.sites.find((site) => site.verdict.health === "critical");
  return lost && `Cluster ${lost.name} is unreachable.`;
}
