import { useBoard } from "../api/board";
import type { Schema } from "../api/client";
import { Offers } from "../dialogs/ActionButton";
import { Opener } from "../dialogs/Dialog";
import { ProtectButton } from "../dialogs/ProtectWizard";
import { Unprotect } from "../dialogs/Removal";
import { Disks, Synced } from "../parts/Disks";
import { byId, Listing } from "../parts/Listing";
import { Missing, Screen, Section, useNamed } from "../parts/Screen";
import { Verdict } from "../parts/Verdict";
import { worstFirst } from "../subjects";
import { Named, Summary } from "../tables/Subjects";
import { NO_ZONE } from "./Zones";

const groupOf = (vm: Schema["Vm"]) => vm.group && <Named id={`protectiongroups/${vm.namespace}/${vm.group}`} />;

export function Vms() {
  const { zones, vms } = useBoard();
  const actions = zones.map((zone) => <ProtectButton key={zone.id} zone={zone} />);
  return (
    <Screen title="Virtual machines" about="VMs whose disks are replicated to the standby site." actions={actions}>
      <div>
        <Listing
          of="protected VMs"
          hint={zones.length ? "Use the button above to protect a VM." : NO_ZONE}
          rows={worstFirst(vms)}
          id={byId}
          text={(vm) => [vm.vm, vm.group, vm.verdict.state, vm.activeCluster, vm.node]}
          columns={{
            VM: (vm) => <Named id={vm.id} text={vm.vm} />,
            Protection: (vm) => <Verdict verdict={vm.verdict} brief />,
            Zone: (vm) => vm.zone,
            Group: groupOf,
            "Active on": (vm) => [vm.activeCluster, vm.node].filter(Boolean).join(", "),
            Synced: (vm) => <Synced percent={vm.syncPercent} of={vm.vm} />,
          }}
        />
      </div>
    </Screen>
  );
}

export function VmPage() {
  const vm = useNamed(useBoard().vms);
  if (!vm) return <Missing what="protected VM" />;
  return (
    <Screen
      title={vm.vm}
      about={`ProtectionRequest ${vm.name} in ${vm.namespace}`}
      actions={
        <>
          <Offers of={vm} />
          <Opener needs={["protect", vm.namespace]} dialog={<Unprotect vm={vm} />}>
            Stop protecting
          </Opener>
        </>
      }
    >
      <Summary of={vm} more={{ Group: groupOf(vm), State: vm.state, Node: vm.node, "Standby node": vm.standbyNode }} />
      <Section title="Disks">
        <Disks of={[vm]} />
      </Section>
    </Screen>
  );
}
