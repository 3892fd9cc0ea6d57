import { useBoard } from "../api/board";
import { hasLostHome, type Subject } from "../subjects";
import { Opener } from "./Dialog";
import { GroupFailover } from "./GroupFailover";
import { InstanceOperation } from "./InstanceOperation";
import { RamenMove } from "./RamenMove";

/** The first of three clicks. The dialog keeps the direction that the button had. */
export function MoveButton({ subject, isSmall }: { subject: Subject; isSmall?: boolean }) {
  const isLost = hasLostHome(useBoard(), subject);
  const { namespace, activeCluster: from, standbyCluster: to } = subject;
  if (!from || !to || "vm" in subject) return null;
  const looks = (verb: string) =>
    ({
      isSmall,
      variant: isLost || !isSmall ? "primary" : "secondary",
      "aria-label": `${verb}: ${subject.name}`,
      children: verb,
    }) as const;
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
  if ("operations" in subject) {
    const [type, verb] = subject.operations.includes("reprotect")
      ? (["reprotect", "Reprotect"] as const)
      : (["failover", "Fail over"] as const);
    return (
      <Opener
        {...looks(verb)}
        needs={["operate", namespace]}
        dialog={<InstanceOperation instance={subject} type={type} isLost={isLost} />}
      />
    );
  }
  return (
    <Opener
      {...looks(isLost ? "Fail over" : "Move")}
      needs={["place", namespace]}
      dialog={<RamenMove application={subject} to={to} isLost={isLost} />}
    />
  );
}
