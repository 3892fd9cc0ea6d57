// The failover of a lost cluster: what was started, how far it is, and what was not started.

import { Alert, Progress } from "@patternfly/react-core";
import { Link, Navigate, useLocation, useParams } from "react-router";
import { useBoard } from "../api/board";
import type { Schema } from "../api/client";
import { describe, type Requested, workloadCount } from "../dialogs/SiteFailover";
import { Listing } from "../parts/Listing";
import { Screen } from "../parts/Screen";
import { Verdict } from "../parts/Verdict";
import { pageOfOperation, rank, subjects, worstFirst } from "../subjects";
import { count, few } from "../units";

const PENDING: Schema["Verdict"] = { health: "busy", state: "Pending", message: null, since: null };

export function OutagePage() {
  const [board, { cluster }] = [useBoard(), useParams()];
  // The browser's history keeps the results. The hub records only what was started.
  const requested: Requested[] | null = useLocation().state;
  if (!requested) return <Navigate to="/operations" replace />;
  const records = new Map([...board.operations, ...board.runs].map((record) => [record.id, record]));
  const verdictOf = ({ recovery, id, refusal }: Requested): Schema["Verdict"] => {
    if (!id) return { ...PENDING, health: "critical", state: "Not started", message: refusal ?? null };
    // A Ramen application is the record of its own failover.
    const own = (recovery.engine === "ramen" ? recovery.workloads : [id]).flatMap((one) => records.get(one) ?? []);
    return worstFirst(own)[0]?.verdict ?? PENDING;
  };
  const rows = requested.map((one) => ({ ...one, verdict: verdictOf(one) }));
  const failed = rows.filter(({ verdict }) => verdict.health === "critical" || /Failed|Aborted/.test(verdict.state));
  const active = new Map(subjects(board).map((subject) => [subject.id, subject.activeCluster]));
  const moved = requested.flatMap(({ recovery }) =>
    recovery.workloads.filter((id) => active.get(id) === recovery.targetCluster),
  ).length;
  const total = workloadCount(requested.map(({ recovery }) => recovery));
  return (
    <Screen title={`Failover of cluster ${cluster}`} about="The failovers continue when you close this page.">
      <div role="status" className="section">
        {failed.length > 0 && (
          <Alert
            isInline
            variant="danger"
            component="p"
            title={`${failed.length} of ${count(rows.length, "failover")} failed or did not start: ${few(failed.map(({ recovery }) => recovery.name))}`}
          />
        )}
        <Progress
          title="Workloads that are active on their target"
          value={moved}
          max={total}
          label={`${moved} of ${total}`}
          valueText={`${moved} of ${total}`}
        />
      </div>
      <div>
        <Listing
          of="failovers"
          rows={rows.toSorted((a, b) => rank(a.verdict) - rank(b.verdict))}
          id={({ recovery }) => recovery.id}
          text={({ verdict }) => [verdict.state]}
          columns={{
            Failover: ({ recovery, id }) => (
              <>
                {id ? (
                  <Link to={pageOfOperation(id)} className="name">
                    {recovery.name}
                  </Link>
                ) : (
                  <span className="name">{recovery.name}</span>
                )}
                <div className="subtle">{describe(recovery)}</div>
              </>
            ),
            To: ({ recovery }) => recovery.targetCluster,
            State: ({ verdict }) => <Verdict verdict={verdict} />,
          }}
        />
      </div>
    </Screen>
  );
}
