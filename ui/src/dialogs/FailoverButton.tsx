import { useBoard } from "../api/board";
import { lostSites, type Subject } from "../subjects";
import { Opener } from "./Dialog";
import { GroupFailover } from "./GroupFailover";
import { firstOperation, InstanceOperation, VERBS } from "./InstanceOperation";
import { RamenAction } from "./RamenAction";

/** Opens the failover, failback or relocation of a subject. The dialog keeps the direction that the button had. */
export function FailoverButton({ subject, isSmall }: { subject: Subject; isSmall?: boolean }) {
  const lost = lostSites(useBoard(), subject);
  const { namespace, activeCluster: from, standbyCluster: to } = subject;
  if (!from || "vm" in subject) return null;
  const isLost = lost.includes(from);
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
    const dialog = (
      <RamenAction
        application={subject}
        to={isStranded ? from : (to ?? "")}
        initialAction={isLost || isStranded ? "Failover" : "Relocate"}
      />
    );
    return (
      <Opener
        {...looks(isStranded ? "Fail back" : isLost ? "Fail over" : "Relocate")}
        needs={["place", namespace]}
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
        dialog={<GroupFailover group={subject} to={to} isLost={isLost} failback={failback} />}
      />
    );
  }
  const type = firstOperation(subject, isLost);
  return (
    <Opener
      {...looks(VERBS[type] ?? type)}
      needs={["operate", namespace]}
      dialog={<InstanceOperation instance={subject} type={type} isLost={isLost} />}
    />
  );
}
