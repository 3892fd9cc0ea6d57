import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { useBoard } from "../api/board";
import { answer, api, type Schema } from "../api/client";
import { ProtectButton } from "../dialogs/ProtectWizard";
import { LastTest } from "../parts/LastTest";
import { Listing } from "../parts/Listing";
import { Screen, Section } from "../parts/Screen";
import { SiteMap } from "../parts/SiteMap";
import { subjects } from "../subjects";
import { OperationList } from "../tables/OperationList";
import { PlanList } from "../tables/PlanList";
import { Return } from "../tables/Return";
import { RunList } from "../tables/RunList";
import { Subjects } from "../tables/Subjects";

type Category = Schema["Category"];

/** The label and the colour of each number. */
export const TILES: Record<Category, [string, Schema["Health"]]> = {
  verified: ["Protected and verified", "ok"],
  notVerified: ["Protected, not verified", "unknown"],
  atRisk: ["At risk", "warning"],
  notProtected: ["Not protected", "warning"],
  inOperation: ["In operation", "busy"],
};

/** The VMs that no engine protects. The hub does not know them, so they are not on the board. */
export function useUnprotected(): Schema["Unprotected"] {
  const { zones, outages } = useBoard();
  const { data, error } = useQuery({
    queryKey: ["unprotected", zones.map((zone) => zone.id + zone.verdict.state), outages.map(({ id }) => id)],
    queryFn: () => answer(api.GET("/unprotected")),
    enabled: zones.length > 0,
    gcTime: 0,
    refetchInterval: 30_000,
  });
  if (zones.length === 0) return { vms: [], unknown: [] };
  return error || !data ? { vms: [], unknown: [error?.message ?? "The clusters are being read."] } : data;
}

/** A count, or what is known of it. */
export function atLeast(count: number, isPartial: boolean) {
  if (!isPartial) return String(count);
  return count ? `${count}+` : "?";
}

export function Overview() {
  const [board, unprotected] = [useBoard(), useUnprotected()];
  const [only, setOnly] = useState<Category>();
  const all = subjects(board);
  const shown = all.filter((subject) => !only || subject.category === only);
  const listsVms = only === "notProtected" && unprotected.vms.length > 0;
  const failovers = board.operations.filter((operation) => operation.sort === "failover" && !operation.ended);
  const runs = board.runs.filter((run) => !run.ended && run.mode !== "Test");
  const tile = (category: Category) => {
    const [[label, tone], isOpen] = [TILES[category], category === "notProtected"];
    const own = all.filter((subject) => subject.category === category);
    const count = own.length + (isOpen ? unprotected.vms.length : 0);
    const isCritical = own.some((subject) => subject.verdict.health === "critical");
    return (
      <button
        key={category}
        type="button"
        className={isCritical ? "critical" : count ? tone : undefined}
        aria-pressed={only === category}
        onClick={() => setOnly(only === category ? undefined : category)}
      >
        <strong>{atLeast(count, isOpen && unprotected.unknown.length > 0)}</strong> {label}
      </button>
    );
  };
  return (
    <Screen title="Overview">
      {board.returns.map((site) => (
        <Return key={site.id} site={site} />
      ))}
      {all.length + board.pairs.length > 0 && (
        <div className="section">
          <fieldset className="tiles" aria-label="Show only">
            {(Object.keys(TILES) as Category[]).map(tile)}
          </fieldset>
          {only === "notProtected" && (
            <p className="subtle">
              {unprotected.unknown.length > 0 && `More VMs may be unprotected. ${unprotected.unknown.join(" ")} `}
              Unprotected namespaces are not counted here; the report lists them.
            </p>
          )}
        </div>
      )}
      {!only && runs.length > 0 && (
        <Section title="Running recovery plans">
          <RunList rows={runs} />
        </Section>
      )}
      {!only && board.plans.length > 0 && (
        <Section title="Recovery plans">
          <PlanList rows={board.plans} perPage={3} />
        </Section>
      )}
      {(shown.length > 0 || !listsVms) && (
        <Section title="Workloads">
          <Subjects
            of={only ? `workloads that are “${TILES[only][0]}”` : "protected workloads"}
            perPage={10}
            rows={shown}
            more={{ "Last tested": (row) => <LastTest of={row} brief /> }}
            hint={!only && "VM groups, Testudo instances and Ramen applications appear here, worst first."}
          />
        </Section>
      )}
      {listsVms && <UnprotectedVms rows={unprotected.vms} />}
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

function UnprotectedVms({ rows }: { rows: Schema["UnprotectedVm"][] }) {
  const { zones } = useBoard();
  const path = (vm: Schema["UnprotectedVm"]) => `${vm.namespace}/${vm.name}`;
  const protect = (vm: Schema["UnprotectedVm"]) => {
    const zone = zones.find(({ name }) => name === vm.zone);
    return zone && <ProtectButton zone={zone} first={{ cluster: vm.cluster, vm: path(vm) }} />;
  };
  return (
    <Section title="VMs that are not replicated">
      <Listing
        of="VMs that are not replicated"
        perPage={10}
        rows={rows}
        id={(vm) => `${vm.cluster}/${path(vm)}`}
        columns={{ VM: path, Cluster: (vm) => vm.cluster, State: (vm) => vm.state, Action: protect }}
      />
    </Section>
  );
}
