import { useLive } from "../api/board";
import type { Schema } from "../api/client";
import { byId, Listing } from "../parts/Listing";
import { Facts, Screen, Section } from "../parts/Screen";
import { Verdict } from "../parts/Verdict";
import { ENGINES, worstFirst } from "../subjects";
import { Findings } from "../tables/Findings";
import { Named } from "../tables/Subjects";

export function Clusters({ of }: { of: Schema["Pair"][] }) {
  const sites = of.flatMap((pair) => pair.sites.map((site) => ({ ...site, pair, id: `${pair.id}/${site.name}` })));
  return (
    <Listing
      of="clusters"
      rows={worstFirst(sites)}
      id={byId}
      columns={{
        Cluster: (site) => site.name,
        State: (site) => <Verdict verdict={site.verdict} />,
        "Zone or policy": (site) => <Named id={site.pair.id} />,
        Details: (site) => site.facts.join(", ") || null,
      }}
    />
  );
}

export function Links({ of }: { of: Schema["Pair"][] }) {
  return (
    <Listing
      of="links"
      rows={worstFirst(of.map((pair) => ({ ...pair, verdict: pair.link })))}
      id={byId}
      columns={{
        Between: (pair) => pair.sites.map((site) => site.name).join(" and "),
        State: (pair) => <Verdict verdict={pair.link} />,
        "Zone or policy": (pair) => <Named id={pair.id} />,
        Engine: (pair) => ENGINES[pair.engine],
      }}
    />
  );
}

export function Health() {
  const { board, engines } = useLive();
  const pairs = board?.pairs ?? [];
  return (
    <Screen title="Health" about="The clusters, links and operators that a failover depends on.">
      <Facts of={{ "Engines on this hub": engines.map((engine) => ENGINES[engine]).join(", ") || "None found" }} />
      <Section title="Clusters">
        <Clusters of={pairs} />
      </Section>
      <Section title="Links">
        <Links of={pairs} />
      </Section>
      <Section title="Operators on the hub">
        <Listing
          of="operators"
          hint="No operator has run yet: none holds a Lease."
          rows={worstFirst(board?.components ?? [])}
          id={byId}
          columns={{
            Operator: (row) => row.name,
            State: (row) => <Verdict verdict={row.verdict} />,
            Namespace: (row) => row.namespace,
            Engine: (row) => ENGINES[row.engine],
          }}
        />
      </Section>
      <Findings />
    </Screen>
  );
}
