import { useBoard } from "../api/board";
import { byId, Listing } from "../parts/Listing";
import { Message } from "../parts/Message";
import { Conditions, Facts, Missing, Screen, Section, useNamed } from "../parts/Screen";
import { SiteMap } from "../parts/SiteMap";
import { Verdict } from "../parts/Verdict";
import { subjects, worstFirst } from "../subjects";
import { Findings } from "../tables/Findings";
import { Named, Subjects } from "../tables/Subjects";
import { duration, moment } from "../units";
import { Clusters } from "./Health";

export const NO_ZONE = (
  <Message text="A zone pairs two clusters. To create one, run: kubectl dr zone create NAME --primary CLUSTER --dr CLUSTER" />
);

export function Zones() {
  const { zones, groups, vms } = useBoard();
  return (
    <Screen title="Zones" about="Pairs of clusters between which VMs can fail over.">
      <Listing
        of="zones"
        hint={NO_ZONE}
        rows={worstFirst(zones)}
        id={byId}
        columns={{
          Zone: (zone) => <Named id={zone.id} />,
          State: (zone) => <Verdict verdict={zone.verdict} brief />,
          Clusters: (zone) => zone.clusters.join(", "),
          Groups: (zone) => groups.filter((group) => group.pair === zone.id).length,
          VMs: (zone) => vms.filter((vm) => vm.pair === zone.id).length,
        }}
      />
    </Screen>
  );
}

export function ZonePage() {
  const board = useBoard();
  const zone = useNamed(board.zones);
  if (!zone) return <Missing what="zone" />;
  const pairs = board.pairs.filter((pair) => pair.id === zone.id);
  const own = subjects(board).filter((subject) => subject.pair === zone.id);
  return (
    <Screen title={zone.name} about={`ProtectionZone in ${zone.namespace}`}>
      <Verdict verdict={zone.verdict} />
      <Facts
        of={{
          "Base failover timeout": `${duration(zone.budgetSeconds)}; a group's preview has its deadline`,
          "DRBD ports in use": `${zone.portsInUse ?? 0} of ${zone.ports}`,
          ...Object.fromEntries(zone.expiries.map(({ what, time }) => [what, `expires ${moment(time)}`])),
        }}
      />
      <Section title="Sites">
        <SiteMap pairs={pairs} subjects={own} />
        <Clusters of={pairs} />
      </Section>
      <Findings of={zone.id} />
      <Section title="Protected workloads">
        <Subjects of="protected workloads" perPage={10} rows={own} />
      </Section>
      <Conditions of={zone.conditions} />
    </Screen>
  );
}
