// What a failover of one workload depends on. Each check that does not pass has its cause, and a link toward its fix.

import { Link } from "react-router";
import { type Board, useBoard } from "../api/board";
import type { Schema } from "../api/client";
import { testState } from "../parts/LastTest";
import { byName, Listing } from "../parts/Listing";
import { Message } from "../parts/Message";
import { Section } from "../parts/Screen";
import { State } from "../parts/Verdict";
import { HEALTHS, lostSites, operatorOf, pageOf, pageOfOperation, worstFirst } from "../subjects";
import { duration, few } from "../units";

type Checked = Schema["Group"] | Schema["Instance"] | Schema["Application"];

/** The text and the address of a link. */
type Fix = [string, string];

interface Check {
  name: string;
  health: Schema["Health"];
  state: string;
  message?: string | null;
  fix: Fix;
}

const HEALTH: Fix = ["Check clusters and operators", "/health"];
const REPLICATION: Fix = ["Check replication", "/replication"];

const events = ({ namespace, name }: Checked): Fix => ["Read its events", `/events?about=${namespace}/${name}`];

/** The command that finds the root cause. */
function explain(of: Checked) {
  const kind = "members" in of ? "pg" : "operations" in of ? "di" : "drpc";
  return `Run: kubectl dr -n ${of.namespace} explain ${kind}/${of.name}`;
}

const withCommand = (of: Checked, message = "") => (/\bRun: /.test(message) ? message : `${message} ${explain(of)}`);

function ofCondition(of: Checked, name: string): Check {
  const { status, reason = "Unknown", message } = of.conditions.find(({ type }) => type === name) ?? {};
  const check = { name, message: withCommand(of, message ?? "The operator has not reported this."), fix: events(of) };
  if (status === "True") return { ...check, health: "ok", state: "Yes" };
  return { ...check, health: status === "False" ? "warning" : "unknown", state: reason };
}

function ofReplica(board: Board, of: Checked): Check {
  const check: Check = { name: "Replica", health: "ok", state: "Usable", fix: REPLICATION };
  const lack = (health: Schema["Health"], state: string, message: string) => ({
    ...check,
    health,
    state,
    message: withCommand(of, message),
  });
  if (of.exposure.lost === "everything") return lack("critical", "Not usable", "The standby lacks a complete replica.");
  const lost = lostSites(board, of).find((name) => name === of.standbyCluster);
  if (lost) return lack("unknown", "Unknown", `It is on cluster ${lost}, which is unreachable.`);
  return of.exposure.lost === "unknown" ? lack("unknown", "Unknown", "The age of the replica is unknown.") : check;
}

function ofTest(of: Checked): Check {
  const [check, test] = [{ name: "Last test", ...testState(of) }, of.lastTest];
  if (test && !test.passed && !test.pointOnly)
    return { ...check, message: "The last test did not pass.", fix: ["Open the test", pageOfOperation(test.id)] };
  if (test?.volumesOnly) {
    const message = "The test started no workload. A completed relocation verifies the application.";
    return { ...check, message, fix: ["Relocate it", "/ramen"] };
  }
  const alternative = of.engine === "ramen" ? " A test needs VolSync. A completed relocation also counts." : "";
  const message = test ? test.changes.join("\n") : `No test is on record.${alternative}`;
  const isOfPlan = test?.id.startsWith("recoveryruns/");
  return { ...check, message, fix: isOfPlan ? ["Test the plan", "/plans"] : ["Start a test", "/tests"] };
}

function ofGroup(board: Board, of: Schema["Group"]): Check[] {
  const vms = worstFirst(board.vms.filter(({ pair, group }) => pair === of.pair && group === of.name));
  const ofVms = vms.slice(0, 1).map(({ id, vm, verdict }): Check => {
    const alike = vms.filter((other) => other.verdict.state === verdict.state).map((other) => other.vm);
    const message = `${few(alike)}: ${withCommand(of, verdict.message ?? `${verdict.state}.`)}`;
    return { name: "VMs", ...verdict, message, fix: [`Open ${vm}`, pageOf(id) ?? "/vms"] };
  });
  const state = of.rpoStatus ?? "Unknown";
  const health = state === "Compliant" ? "ok" : /Violated|AtRisk/.test(state) ? "warning" : "unknown";
  const message = withCommand(of, `The target is ${duration(of.rpoTargetSeconds)}.`);
  const zone = board.zones.filter(({ id }) => id === of.pair);
  return [
    ...zone.map(({ id, verdict }): Check => ({ name: "Zone", ...verdict, fix: ["Open the zone", pageOf(id) ?? "/"] })),
    ...ofVms,
    ofCondition(of, "Recoverable"),
    { name: "RPO", health, state, message, fix: REPLICATION },
  ];
}

function checksOf(board: Board, of: Checked): Check[] {
  const pair = board.pairs.find(({ id }) => id === of.pair);
  const operator = operatorOf(board, of.engine, of.namespace);
  const types = "operations" in of ? ["Protected", "Recoverable"] : ["Protected", "PeerReady"];
  const reported = "members" in of ? ofGroup(board, of) : types.map((type) => ofCondition(of, type));
  const isStale = operator?.verdict.health === "critical" || board.gaps.some(({ cause }) => cause === "unreachable");
  const doubt = (check: Check): Check =>
    isStale && check.health === "ok"
      ? { name: check.name, health: "unknown", state: "Unknown", message: "The last status is stale.", fix: HEALTH }
      : check;
  const link = pair && { ...pair.link, message: withCommand(of, pair.link.message ?? `${pair.link.state}.`) };
  return [
    ...(pair?.sites ?? []).map((site) => ({ name: `Cluster ${site.name}`, ...site.verdict, fix: HEALTH })),
    ...(link ? [{ name: "Link", ...link, fix: "members" in of ? REPLICATION : HEALTH }] : []),
    ...(operator ? [{ name: "Operator", ...operator.verdict, fix: HEALTH }] : []),
    ...[ofReplica(board, of), ...reported].map(doubt),
    ofTest(of),
  ];
}

export function Readiness({ of }: { of: Checked }) {
  const checks = checksOf(useBoard(), of);
  return (
    <Section title="Readiness">
      <Listing
        of="readiness checks"
        rows={checks.sort((a, b) => HEALTHS.indexOf(a.health) - HEALTHS.indexOf(b.health))}
        id={byName}
        columns={{
          Check: ({ name }) => <span className="unbroken">{name}</span>,
          Result: (check) => <State verdict={check} />,
          Cause: (check) => (check.health !== "ok" && check.message ? <Message text={check.message} /> : null),
          Fix: ({ health, fix }) => (health === "ok" ? null : <Link to={fix[1]}>{fix[0]}</Link>),
        }}
      />
    </Section>
  );
}
