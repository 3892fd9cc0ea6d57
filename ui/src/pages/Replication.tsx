import { useState } from "react";
import { useBoard } from "../api/board";
import { Disks } from "../parts/Disks";
import { Select } from "../parts/Field";
import { byId, Listing } from "../parts/Listing";
import { RpoChart } from "../parts/RpoChart";
import { Screen, Section } from "../parts/Screen";
import { Exposure, Verdict } from "../parts/Verdict";
import { ENGINES, subjects, worstFirst } from "../subjects";
import { Findings } from "../tables/Findings";
import { Named } from "../tables/Subjects";
import { bytes, duration } from "../units";
import { Links } from "./Health";

export function Replication() {
  const board = useBoard();
  const charted = worstFirst([...board.groups, ...board.instances]);
  const [chosen, choose] = useState(charted[0]?.id);
  const shown = charted.find((one) => one.id === chosen) ?? charted[0];
  const faulty = board.pairs.filter((pair) => pair.link.health !== "ok");
  return (
    <Screen
      title="Replication"
      about="How far the replicas lag. The RPO is the span of writes that a disaster would lose."
    >
      {faulty.length > 0 && (
        <Section title="Links that are not healthy">
          <Links of={faulty} />
        </Section>
      )}
      {shown && (
        <Section title="RPO over time">
          <div className="inline-form">
            <Select
              label="Workload"
              value={shown.id}
              onChange={choose}
              options={charted.map((one) => [one.id, `${one.name} (${one.namespace})`])}
            />
          </div>
          <RpoChart key={shown.id} of={shown} />
        </Section>
      )}
      <Section title="Current state">
        <Listing
          of="protected workloads"
          perPage={10}
          rows={worstFirst(subjects(board))}
          id={byId}
          columns={{
            Name: (row) => <Named id={row.id} />,
            Engine: (row) => ENGINES[row.engine],
            State: (row) => <Verdict verdict={row.verdict} />,
            "Data at risk": (row) => <Exposure of={row} />,
            "RPO target": (row) => ("members" in row ? duration(row.rpoTargetSeconds) : null),
            "Out of sync": (row) => ("members" in row ? bytes(row.outOfSyncBytes) : null),
          }}
        />
      </Section>
      <Findings />
      {board.vms.length > 0 && (
        <Section title="Disks">
          <Disks of={board.vms} />
        </Section>
      )}
    </Screen>
  );
}
