// The failover of a lost cluster: what was started, how far it is, and what was not started.

import { Alert, Progress } from "@patternfly/react-core";
import { Link, useLocation, useParams } from "react-router";
import { useBoard } from "../api/board";
import type { Schema } from "../api/client";
import { describe, type Refusals } from "../dialogs/SiteFailover";
import { byId, Listing } from "../parts/Listing";
import { Sentences } from "../parts/Message";
import { Screen, Section } from "../parts/Screen";
import { Verdict } from "../parts/Verdict";
import { nameOf, pageOfOperation, subjects, worstFirst } from "../subjects";
import { Return } from "../tables/Return";
import { Subjects } from "../tables/Subjects";
import { count, few } from "../units";

type Row = Omit<Schema["OutageFailover"], "record" | "dataLost"> & { record?: string; dataLost?: string[] };

/** What is still active on the cluster, and has no failover. Only the tab that sent a request knows why it was refused. */
function notStarted({ recoveries, failovers }: Schema["Outage"], refusals: Refusals): Row[] {
  const started = new Set(failovers.flatMap((one) => one.workloads));
  return recoveries.flatMap((recovery) => {
    const workloads = recovery.workloads.filter((id) => !started.has(id));
    const refusal = refusals[recovery.id];
    const verdict: Schema["Verdict"] =
      refusal === null
        ? { health: "busy", state: "Pending", message: null, since: null }
        : { health: "critical", state: "Not started", message: recovery.blocker ?? refusal ?? UNKNOWN, since: null };
    return workloads.length > 0 ? [{ ...recovery, workloads, verdict }] : [];
  });
}

const UNKNOWN = "It was not requested, or was refused. The button in the banner checks it again.";

function Obstacles({ of: { cordonedNodes, blocked } }: { of: Schema["Obstacles"] }) {
  const cordons = cordonedNodes.map(
    ({ cluster, name }) =>
      `Node ${name} on ${cluster} is cordoned, and a VM has to start on it. Run: kubectl --context ${cluster} uncordon ${name}`,
  );
  return (
    <Alert isInline variant="warning" component="h2" title="Fix this first">
      <Sentences of={[...cordons, ...blocked.map(({ id, cause }) => `${nameOf(id)}: ${cause}`)]} />
    </Alert>
  );
}

export function OutagePage() {
  const [board, { cluster }] = [useBoard(), useParams()];
  const refusals: Refusals = useLocation().state ?? {};
  const outage = board.outages.find(({ id }) => id === cluster);
  const way = board.returns.find(({ id }) => id === cluster);
  const title = `Failover of cluster ${cluster}`;
  if (!outage)
    return (
      <Screen title={title}>
        <p>
          No engine reports this cluster as unreachable now. Its failovers are under{" "}
          <Link to="/operations">Operations</Link>.
        </p>
        {way && <Return site={way} />}
      </Screen>
    );
  const obstacles = board.obstacles.find(({ id }) => id === cluster);
  const rows: Row[] = [...outage.failovers, ...notStarted(outage, refusals)];
  const ended = new Set([...board.runs, ...board.operations].filter((row) => row.ended).map(byId));
  const failed = rows.filter(
    ({ verdict: { health }, record = "" }) => health === "critical" || (health === "warning" && ended.has(record)),
  );
  const all = subjects(board);
  const active = new Map(all.map((subject) => [subject.id, subject.activeCluster]));
  const workloads = [...new Set(rows.flatMap((row) => row.workloads))];
  const [moved, total] = [workloads.filter((id) => (active.get(id) ?? cluster) !== cluster).length, workloads.length];
  const stuck = new Set(failed.flatMap((row) => row.workloads));
  const left = all.filter(({ id, activeCluster }) => stuck.has(id) && activeCluster === cluster);
  return (
    <Screen title={title} about="The failovers continue when you close this page. The banner links back to it.">
      {obstacles && <Obstacles of={obstacles} />}
      <div role="status" className="section">
        {failed.length > 0 && (
          <Alert
            isInline
            variant="danger"
            component="p"
            title={`${failed.length} of ${count(rows.length, "failover")} failed or did not start: ${few(failed.map(({ name }) => name))}`}
          />
        )}
        <Progress
          title="Workloads that are active on their target"
          value={moved}
          max={total || 1}
          label={`${moved} of ${total}`}
          valueText={`${moved} of ${total}`}
        />
      </div>
      <div>
        <Listing
          of="failovers"
          rows={worstFirst(rows)}
          id={byId}
          text={({ verdict }) => [verdict.state]}
          columns={{
            Failover: (row) => (
              <>
                {row.record ? (
                  <Link to={pageOfOperation(row.record)} className="name">
                    {row.name}
                  </Link>
                ) : (
                  <span className="name">{row.name}</span>
                )}
                <div className="subtle">{describe(row)}</div>
              </>
            ),
            To: (row) => row.targetCluster,
            State: ({ verdict }) => <Verdict verdict={verdict} />,
            "Data lost": ({ dataLost = [] }) => (dataLost.length > 0 ? <Sentences of={dataLost} /> : null),
          }}
        />
      </div>
      {left.length > 0 && (
        <Section title={`Still on ${cluster}`}>
          <Subjects of="workloads that are left" perPage={10} rows={left} />
        </Section>
      )}
      <p className="subtle">When {cluster} is back, this page and the overview list the steps to return to it.</p>
    </Screen>
  );
}
