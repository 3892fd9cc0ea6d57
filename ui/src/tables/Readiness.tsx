// What a failover of one workload depends on, each with the page that leads to its fix.

import { Link } from "react-router";
import { type Board, useBoard } from "../api/board";
import type { Schema } from "../api/client";
import { byName, Listing } from "../parts/Listing";
import { Message } from "../parts/Message";
import { Section } from "../parts/Screen";
import { State } from "../parts/Verdict";
import { HEALTHS, operatorOf, pageOf, sitesOf, worstFirst } from "../subjects";

type Checked = Schema["Group"] | Schema["Instance"] | Schema["Application"];

interface Check {
  name: string;
  health: Schema["Health"];
  state: string;
  message?: string | null;
  /** The text and the address of a link. */
  fix?: [string, string];
}

function ofReplica({ exposure }: Checked): Check {
  const check: Check = { name: "Replica", health: "ok", state: "Usable", fix: ["Replication", "/replication"] };
  if (exposure.lost === "everything") return { ...check, health: "critical", state: "Not usable" };
  return exposure.lost === "unknown" ? { ...check, health: "unknown", state: "Unknown" } : check;
}

function ofTest({ lastTest: test, engine }: Checked): Check {
  const check: Check = { name: "Last test", health: "warning", state: "Never tested", fix: ["Start a test", "/tests"] };
  if (!test && engine === "ramen")
    return { ...check, fix: undefined, message: "Ramen has no test failover. A completed relocation counts as one." };
  if (!test) return check;
  if (!test.passed) return { ...check, health: "critical", state: "Did not pass" };
  if (test.changes.length > 0) return { ...check, state: "Changed since", message: test.changes.join(" ") };
  return { ...check, health: "ok", state: "Passed" };
}

function ofEngine(board: Board, of: Checked): Check[] {
  if (!("members" in of)) {
    const types = "operations" in of ? ["Recoverable"] : ["Protected", "PeerReady"];
    return types.map((name) => {
      const { status, reason = "Unknown", message } = of.conditions.find(({ type }) => type === name) ?? {};
      if (status === "True") return { name, health: "ok", state: "Yes" };
      return { name, health: status === "False" ? "warning" : "unknown", state: reason, message };
    });
  }
  const [vm] = worstFirst(board.vms.filter(({ pair, group }) => pair === of.pair && group === of.name));
  const health =
    of.rpoStatus === "Compliant" ? "ok" : /Violated|AtRisk/.test(of.rpoStatus ?? "") ? "warning" : "unknown";
  const rpo: Check = { name: "RPO", health, state: of.rpoStatus ?? "Unknown", fix: ["Replication", "/replication"] };
  return vm ? [{ name: "VMs", ...vm.verdict, fix: [vm.vm, pageOf(vm.id) ?? "/vms"] }, rpo] : [rpo];
}

export function Readiness({ of }: { of: Checked }) {
  const board = useBoard();
  const fix: Check["fix"] = ["Health", "/health"];
  const operator = operatorOf(board, of.engine, of.namespace);
  const checks: Check[] = [
    ...sitesOf(board, of).map((site) => ({ name: `Cluster ${site.name}`, ...site.verdict, fix })),
    ...(operator ? [{ name: "Operator", ...operator.verdict, fix }] : []),
    ofReplica(of),
    ...ofEngine(board, of),
    ofTest(of),
  ];
  return (
    <Section title="Readiness">
      <Listing
        of="readiness checks"
        rows={checks.sort((a, b) => HEALTHS.indexOf(a.health) - HEALTHS.indexOf(b.health))}
        id={byName}
        columns={{
          Check: byName,
          Result: (check) => <State verdict={check} />,
          Cause: (check) => (check.health !== "ok" && check.message ? <Message text={check.message} /> : null),
          Fix: ({ health, fix }) => (health !== "ok" && fix ? <Link to={fix[1]}>{fix[0]}</Link> : null),
        }}
      />
    </Section>
  );
}
