import { useBoard } from "../api/board";
import { TestButton } from "../dialogs/TestButton";
import { byId, Listing } from "../parts/Listing";
import { Screen, Section } from "../parts/Screen";
import { Ago } from "../parts/Time";
import { ENGINES } from "../subjects";
import { OperationList } from "../tables/OperationList";
import { Named } from "../tables/Subjects";

export function Operations() {
  const { operations } = useBoard();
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
  const { operations, groups, instances } = useBoard();
  const age = (tested: string | null) => (tested ? Date.parse(tested) : 0);
  return (
    <Screen
      title="Test failovers"
      about="Test workloads start on the standby site while production keeps running. Testudo calls them drills."
    >
      <Section title="Tests and drills">
        <OperationList of="tests" rows={operations.filter((row) => row.sort === "test")} />
      </Section>
      <Section title="Least recently tested">
        <Listing
          of="groups or instances"
          hint="Ramen has no test failover."
          perPage={10}
          rows={[...groups, ...instances].sort((a, b) => age(a.tested) - age(b.tested))}
          id={byId}
          columns={{
            Name: (row) => <Named id={row.id} />,
            Engine: (row) => ENGINES[row.engine],
            "Last passed": (row) => <Ago time={row.tested} otherwise="never" />,
            Action: (row) => <TestButton subject={row} isSmall />,
          }}
        />
      </Section>
    </Screen>
  );
}
