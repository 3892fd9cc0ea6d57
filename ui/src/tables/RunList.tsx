import type { Schema } from "../api/client";
import { byId, Listing } from "../parts/Listing";
import { Ago } from "../parts/Time";
import { Verdict } from "../parts/Verdict";
import { newestFirst } from "../subjects";
import { duration } from "../units";
import { Named } from "./Subjects";

export function RunList({ rows, hint }: { rows: Schema["Run"][]; hint?: string }) {
  return (
    <Listing
      of="runs"
      hint={hint}
      perPage={10}
      rows={newestFirst(rows, (row) => row.creationTime)}
      id={byId}
      text={(row) => [row.title, row.verdict.state, row.requestedBy]}
      columns={{
        Run: (row) => (
          <>
            <Named id={row.id} text={row.title} />
            <div className="subtle message">{row.name}</div>
          </>
        ),
        To: (row) => row.targetCluster,
        State: (row) => <Verdict verdict={row.verdict} brief />,
        Requested: (row) => (
          <>
            <Ago time={row.creationTime} />
            <div className="subtle message">{row.requestedBy}</div>
          </>
        ),
        RTO: (row) => (row.rtoSeconds === null ? null : duration(row.rtoSeconds)),
      }}
    />
  );
}
