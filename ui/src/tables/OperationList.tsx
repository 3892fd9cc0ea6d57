import { Link } from "react-router";
import { useBoard } from "../api/board";
import type { Schema } from "../api/client";
import { StopButton } from "../dialogs/StopButton";
import { byId, Listing } from "../parts/Listing";
import { Section } from "../parts/Screen";
import { Age, Ago } from "../parts/Time";
import { Verdict } from "../parts/Verdict";
import { nameOf, newestFirst, pageOfOperation } from "../subjects";
import { between } from "../units";
import { Named } from "./Subjects";

export function Took({ of }: { of: Pick<Schema["Operation"], "startTime" | "endTime"> }) {
  if (!of.startTime) return "–";
  return of.endTime ? between(of.startTime, of.endTime) : <Age of={of.startTime} />;
}

type Row = Schema["Operation"] | Schema["Run"];

const subjectOf = (row: Row) => ("plan" in row ? row.plan : row.subject);

export function OperationList({ of, rows, hint }: { of: string; rows: Row[]; hint?: string }) {
  return (
    <Listing
      of={of}
      hint={hint}
      perPage={10}
      rows={newestFirst(rows, (row) => row.creationTime)}
      id={byId}
      text={(row) => [row.title, subjectOf(row), row.verdict.state, row.requestedBy]}
      columns={{
        Operation: (row) => (
          <>
            <Link to={pageOfOperation(row.id)} className="name">
              {row.title}
            </Link>
            <div className="subtle">{row.name}</div>
          </>
        ),
        Workload: (row) => <Named id={subjectOf(row)} text={"plan" in row ? `Plan ${nameOf(row.plan)}` : undefined} />,
        To: (row) => row.targetCluster,
        State: (row) => <Verdict verdict={row.verdict} brief />,
        Requested: (row) => (
          <>
            <Ago time={row.creationTime} />
            <div className="subtle message">{row.requestedBy}</div>
          </>
        ),
        Duration: (row) => <Took of={row} />,
        ...(rows.some((row) => "stoppable" in row && row.stoppable) && {
          Action: (row: Row) => "stoppable" in row && <StopButton operation={row} isSmall />,
        }),
      }}
    />
  );
}

/** All that was done to one subject. */
export function OperationsOf({ subject }: { subject: string }) {
  return (
    <Section title="Operations">
      <OperationList of="operations" rows={useBoard().operations.filter((row) => row.subject === subject)} />
    </Section>
  );
}
