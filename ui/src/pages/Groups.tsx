import { useBoard } from "../api/board";
import type { Schema } from "../api/client";
import { Offers } from "../dialogs/ActionButton";
import { Opener } from "../dialogs/Dialog";
import { GroupEditor } from "../dialogs/GroupEditor";
import { DeleteGroup } from "../dialogs/Removal";
import { StartButton } from "../dialogs/SplitBrain";
import { TestButton } from "../dialogs/TestButton";
import { LastTest } from "../parts/LastTest";
import { Listing } from "../parts/Listing";
import { RpoChart } from "../parts/RpoChart";
import { Conditions, Missing, Screen, Section, useNamed } from "../parts/Screen";
import { Verdict } from "../parts/Verdict";
import { Witness } from "../parts/Witness";
import { OperationsOf } from "../tables/OperationList";
import { Points, PointsOfDeletedGroups } from "../tables/Points";
import { Readiness } from "../tables/Readiness";
import { Rule } from "../tables/Rule";
import { Named, Subjects, Summary } from "../tables/Subjects";
import { bytes, duration } from "../units";
import { NO_ZONE } from "./Zones";

export function Groups() {
  const { zones, groups } = useBoard();
  const actions = zones.map((zone) => (
    <Opener key={zone.id} variant="primary" needs={["group", zone.namespace]} dialog={<GroupEditor zone={zone.name} />}>
      Create a group in {zone.name}
    </Opener>
  ));
  return (
    <Screen title="Protection groups" about="VMs that fail over together." actions={actions}>
      <div>
        <Subjects
          of="groups"
          rows={groups}
          hint={zones.length ? "A protected VM can fail over only in a group." : NO_ZONE}
          more={{ "Last tested": (group) => <LastTest of={group} brief /> }}
        />
      </div>
      {zones.map((zone) => (
        <PointsOfDeletedGroups key={zone.id} zone={zone} />
      ))}
    </Screen>
  );
}

export function GroupPage() {
  const group = useNamed(useBoard().groups);
  if (!group) return <Missing what="group" />;
  const actions = (
    <>
      <StartButton group={group} />
      <Offers of={group} />
      <TestButton subject={group} />
      <Opener needs={["group", group.namespace]} dialog={<GroupEditor zone={group.zone} group={group} />}>
        Edit
      </Opener>
      <Opener needs={["group", group.namespace]} dialog={<DeleteGroup group={group} />} variant="link">
        Delete
      </Opener>
    </>
  );
  return (
    <Screen
      title={group.name}
      about={
        <>
          ProtectionGroup in zone <Named id={group.pair} />
        </>
      }
      actions={actions}
    >
      <Summary
        of={group}
        more={{
          VMs: group.state,
          "RPO target": `${duration(group.rpoTargetSeconds)} (${group.rpoStatus ?? "not evaluated yet"})`,
          "Out of sync": bytes(group.outOfSyncBytes),
          ...(group.witness && { Witness: <Witness of={group.witness} /> }),
        }}
      />
      <Rule key={group.id} of={group} />
      <Section title="Members in start order">
        <Members of={group} />
      </Section>
      <Readiness of={group} />
      <Section title="Hooks">
        <Listing
          of="hooks"
          hint="Define Jobs that run before or after a failover in spec.hooks."
          rows={group.hooks}
          id={(hook) => `${hook.before}/${hook.name}`}
          columns={{
            Hook: (hook) => hook.name,
            Runs: (hook) => (hook.before ? "before the VMs stop" : "after the VMs run"),
            Namespace: (hook) => hook.namespace,
            Timeout: (hook) => duration(hook.timeoutSeconds),
            "If it fails": (hook) => (hook.aborts ? "the failover fails" : "the failover continues"),
          }}
        />
      </Section>
      <Section title="RPO over time">
        <RpoChart key={group.id} of={group} />
      </Section>
      <Points of={group} />
      <OperationsOf subject={group.id} />
      <Conditions of={group.conditions} />
    </Screen>
  );
}

function Members({ of }: { of: Schema["Group"] }) {
  const vms = new Map(
    useBoard()
      .vms.filter((vm) => vm.pair === of.pair)
      .map((vm) => [vm.name, vm]),
  );
  const rows = of.members.map((member) => ({ ...member, row: vms.get(member.request ?? "") }));
  return (
    <Listing
      of="members"
      perPage={10}
      rows={rows.sort((a, b) => a.startOrder - b.startOrder)}
      id={(member) => member.vm}
      columns={{
        VM: ({ vm, row }) => (row ? <Named id={row.id} text={vm} /> : vm),
        Wave: (member) => member.startOrder,
        Delay: (member) => duration(member.startDelaySeconds),
        State: ({ row }) => row?.state,
        Protection: ({ row }) => (row ? <Verdict verdict={row.verdict} brief /> : "None"),
        ...(of.twoSites && { Cluster: ({ row }: (typeof rows)[number]) => row?.activeCluster }),
        Node: ({ row }) => row?.node,
      }}
    />
  );
}
