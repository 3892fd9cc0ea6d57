import { useBoard } from "../api/board";
import { lostSites, type Subject } from "../subjects";
import { Opener } from "./Dialog";
import { GroupFailover } from "./GroupFailover";
import { firstOperation, InstanceOperation, VERBS } from "./InstanceOperation";
import { RamenMove } from "./RamenMove";

/** The first of three clicks. The dialog keeps the direction that the button had. */
export function MoveButton({ subject, isSmall }: { subject: Subject; isSmall?: boolean }) {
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
    // A move whose target has died is called off by a failover to where it came from.
    const isStranded = !!subject.action && subject.target !== from && lost.includes(subject.target);
    const dialog = (
      <RamenMove
        application={subject}
        to={isStranded ? from : (to ?? "")}
        wish={isLost || isStranded ? "Failover" : "Relocate"}
      />
    );
    return (
      <Opener
        {...looks(isStranded ? "Go back" : isLost ? "Fail over" : "Move")}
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
