import { useState } from "react";
import { useBoard } from "../api/board";
import type { Schema } from "../api/client";
import { Screen, Section } from "../parts/Screen";
import { SiteMap } from "../parts/SiteMap";
import { HEALTHS, subjects } from "../subjects";
import { OperationList } from "../tables/OperationList";
import { RunList } from "../tables/RunList";
import { Subjects } from "../tables/Subjects";

const TILES: Record<Schema["Health"], string> = {
  critical: "Critical",
  unknown: "Unknown",
  warning: "At risk",
  busy: "In progress",
  ok: "Protected",
};

export function Overview() {
  const board = useBoard();
  const [only, setOnly] = useState<Schema["Health"]>();
  const all = subjects(board);
  const failovers = board.operations.filter((operation) => operation.sort === "failover" && !operation.ended);
  const runs = board.runs.filter((run) => !run.ended && run.mode !== "Test");
  return (
    <Screen title="Overview">
      {all.length > 0 && (
        <fieldset className="tiles" aria-label="Show only">
          {HEALTHS.map((health) => {
            const count = all.filter((subject) => subject.verdict.health === health).length;
            return (
              <button
                key={health}
                type="button"
                className={count ? health : undefined}
                aria-pressed={only === health}
                onClick={() => setOnly(only === health ? undefined : health)}
              >
                <strong>{count}</strong> {TILES[health]}
              </button>
            );
          })}
        </fieldset>
      )}
      <div>
        <Subjects
          of={only ? `workloads that are “${TILES[only]}”` : "protected workloads"}
          perPage={10}
          rows={all.filter((subject) => !only || subject.verdict.health === only)}
          hint={!only && "VM groups, Testudo instances and Ramen applications appear here, worst first."}
        />
      </div>
      {runs.length > 0 && (
        <Section title="Running recovery plans">
          <RunList rows={runs} />
        </Section>
      )}
      {board.pairs.length > 0 && (
        <Section title="Sites">
          <SiteMap pairs={board.pairs} subjects={all} />
        </Section>
      )}
      {failovers.length > 0 && (
        <Section title="Running failovers">
          <OperationList of="failovers" rows={failovers} />
        </Section>
      )}
    </Screen>
  );
}
