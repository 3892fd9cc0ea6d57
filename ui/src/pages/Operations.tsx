import { useBoard } from "../api/board";
import type { Schema } from "../api/client";
import { TestButton } from "../dialogs/TestButton";
import { LastTest } from "../parts/LastTest";
import { byId, Listing } from "../parts/Listing";
import { Screen, Section } from "../parts/Screen";
import { ENGINES } from "../subjects";
import { OperationList } from "../tables/OperationList";
import { Named } from "../tables/Subjects";

export function Operations() {
  const board = useBoard();
  const operations = [...board.runs, ...board.operations];
  return (
    <Screen title="Operations" about="Operations continue when you close this page.">
      <Section title="Running">
        <OperationList of="running operations" rows={operations.filter((row) => !row.ended)} />
      </Section>
      <Section title="Past">
        <OperationList of="past operations" rows={operations.filter((row) => row.ended)} />
      </Section>
    </Screen>
  );
}

export function Tests() {
  const { operations, runs, groups, instances, applications } = useBoard();
  const age = ({ lastTest }: Schema["Subject"]) =>
    lastTest?.passed && !lastTest.pointOnly ? Date.parse(lastTest.time) : 0;
  return (
    <Screen
      title="Test failovers"
      about="Test workloads start on the standby site while production keeps running. Testudo calls them drills."
    >
      <Section title="Tests and drills">
        <OperationList
          of="tests"
          rows={[...runs.filter((run) => run.mode === "Test"), ...operations.filter((row) => row.sort === "test")]}
        />
      </Section>
      <Section title="Least recently tested">
        <Listing
          of="workloads"
          perPage={10}
          rows={[...groups, ...instances, ...applications].sort((a, b) => age(a) - age(b))}
          id={byId}
          columns={{
            Name: (row) => <Named id={row.id} />,
            Engine: (row) => ENGINES[row.engine],
            "Last tested": (row) => <LastTest of={row} brief />,
            Action: (row) => <TestButton subject={row} isSmall />,
          }}
        />
      </Section>
    </Screen>
  );
}
