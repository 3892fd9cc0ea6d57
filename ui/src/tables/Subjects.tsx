// What is shown of anything that is protected.

import type { ReactNode } from "react";
import { Link } from "react-router";
import { useBoard } from "../api/board";
import { Offers } from "../dialogs/ActionButton";
import { LastTest } from "../parts/LastTest";
import { byId, Listing } from "../parts/Listing";
import { Facts } from "../parts/Screen";
import { Exposure, Verdict } from "../parts/Verdict";
import { ENGINES, nameOf, pageOf, type Subject, worstFirst } from "../subjects";

/** The name of a row, which leads to its page. */
export function Named({ id, text = nameOf(id) }: { id: string; text?: string }) {
  const page = pageOf(id);
  return page ? (
    <Link to={page} className="name">
      {text}
    </Link>
  ) : (
    text
  );
}

interface Props<T> {
  of: string;
  rows: T[];
  more?: Record<string, (row: T) => ReactNode>;
  hint?: ReactNode;
  perPage?: number;
}

export function Subjects<T extends Subject>({ rows, more, ...rest }: Props<T>) {
  const lost = useBoard().outages.map(byId);
  // The banner has the cause of a lost site, and the dialog that of a split brain.
  const isTold = ({ verdict, activeCluster, standbyCluster }: T) =>
    verdict.state === "SplitBrain" ||
    (verdict.state.endsWith(" unreachable") && lost.some((name) => name === activeCluster || name === standbyCluster));
  const verdictOf = (row: T) => (isTold(row) ? { ...row.verdict, message: null } : row.verdict);
  return (
    <Listing
      {...rest}
      rows={worstFirst(rows)}
      id={byId}
      text={(row) => [row.verdict.state, row.activeCluster, ENGINES[row.engine]]}
      columns={{
        Name: (row) => (
          <>
            <Named id={row.id} />
            <div className="subtle">
              <span className="unbroken">{ENGINES[row.engine]} ·</span> <span className="unbroken">{row.contents}</span>
              <br />
              {row.namespace}
            </div>
          </>
        ),
        // A healthy workload has a message only as a caution, which `brief` would leave out.
        State: (row) => <Verdict verdict={verdictOf(row)} brief={row.verdict.health !== "ok"} />,
        "Active on": (row) => row.activeCluster,
        "Data at risk": (row) => <Exposure of={row} />,
        ...more,
        Action: (row) => <Offers of={row} isBrief />,
      }}
    />
  );
}

/** The top of a subject's own page. */
export function Summary({ of, more }: { of: Subject; more: Record<string, ReactNode> }) {
  return (
    <>
      <div role="status">
        <Verdict verdict={of.verdict} />
      </div>
      <Facts
        of={{
          "Active on": of.activeCluster,
          Standby: of.standbyCluster,
          "Data at risk": <Exposure of={of} />,
          ...more,
          "Last tested": <LastTest of={of} />,
        }}
      />
    </>
  );
}
