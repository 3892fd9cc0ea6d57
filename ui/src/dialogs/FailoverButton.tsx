import { useBoard } from "../api/board";
import { ofGroupFailover, ofInstanceOperation, ofRamenAction } from "../obstacles";
import { isAffected, lostSites, type Subject, splitVms } from "../subjects";
import { Opener } from "./Dialog";
import { GroupFailover } from "./GroupFailover";
import { firstOperation, InstanceOperation, VERBS } from "./InstanceOperation";
import { RamenAction } from "./RamenAction";
import { ResolveButton } from "./SplitBrain";

/**
 * Opens the failover, failback or relocation of a subject. The dialog keeps the direction that the button had.
 * A split brain has to be resolved first.
 */
export function FailoverButton({ subject, isSmall }: { subject: Subject; isSmall?: boolean }) {
  const board = useBoard();
  const lost = lostSites(board, subject);
  const { namespace, activeCluster: from, standbyCluster: to } = subject;
  if (!from) return null;
  // Ramen takes minutes to notice a loss, and a relocation cannot work meanwhile.
  const isLost = lost.includes(from) || ("progression" in subject && isAffected(board, subject));
  if ("zone" in subject && !isLost && splitVms(board, subject).length > 0)
    return <ResolveButton subject={subject} isSmall={isSmall} />;
  if ("vm" in subject) return null;
  const looks = (verb: string) =>
    ({
      isSmall,
      variant: isLost || !isSmall ? "primary" : "secondary",
      "aria-label": `${verb}: ${subject.name}`,
      children: verb,
    }) as const;
  if ("progression" in subject) {
    // A relocation or failover whose target is lost is cancelled by a failover to where it came from.
    const isStranded = !!subject.action && subject.target !== from && lost.includes(subject.target);
    const target = isStranded ? from : (to ?? "");
    const dialog = (
      <RamenAction application={subject} to={target} initialAction={isLost || isStranded ? "Failover" : "Relocate"} />
    );
    return (
      <Opener
        {...looks(isStranded ? "Fail back" : isLost ? "Fail over" : "Relocate")}
        needs={["place", namespace]}
        unavailable={ofRamenAction(board, subject, target)}
        dialog={dialog}
      />
    );
  }
  if (!to) return null;
  if ("members" in subject) {
    const failback = subject.canFailBack && !isLost;
    return (
      <Opener
        {...looks(failback ? "Fail back" : "Fail over")}
        needs={["failOver", namespace]}
        unavailable={ofGroupFailover(board, subject)}
        dialog={<GroupFailover group={subject} to={to} isLost={isLost} failback={failback} />}
      />
    );
  }
  const type = firstOperation(subject, isLost);
  return (
    <Opener
      {...looks(VERBS[type] ?? type)}
      needs={["operate", namespace]}
      unavailable={ofInstanceOperation(board, subject, type)}
      dialog={<InstanceOperation instance={subject} type={type} isLost={isLost} />}
    />
  );
}
