// Resolves a split brain: shows what each side wrote, and keeps one.

import { Alert, Spinner } from "@patternfly/react-core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { useBoard } from "../api/board";
import { answer, api, type Schema } from "../api/client";
import { Choice } from "../parts/Field";
import { byId, Listing } from "../parts/Listing";
import { Failure, Sentences } from "../parts/Message";
import { pageOf, splitVms } from "../subjects";
import { bytes, count } from "../units";
import { Dialog, Opener } from "./Dialog";

type Split = Schema["Group"] | Schema["Vm"];

const setState = (zone: string, group: string, desiredState: Schema["DesiredState"]) =>
  answer(api.PUT("/zones/{zone}/groups/{group}/state", { params: { path: { zone, group } }, body: { desiredState } }));

export function Resolve({ subject }: { subject: Split }) {
  const vms = splitVms(useBoard(), subject);
  const { zone, activeCluster: primary, standbyCluster: standby } = subject;
  const group = "members" in subject ? subject.name : subject.group;
  const params = { path: { zone } };
  const { data, error, isPending } = useQuery({
    queryKey: ["split-brains", zone],
    queryFn: () => answer(api.GET("/zones/{zone}/split-brains", { params })),
    gcTime: 0,
    refetchInterval: 5000,
  });
  const sides = [primary, standby].filter((side) => side !== null);
  const choices = sides.filter((side) => vms.every((vm) => vm.splitBrain?.choices.includes(side)));
  const [picked, pick] = useState(vms[0]?.splitBrain?.kept ?? primary ?? "");
  const keep = choices.includes(picked) ? picked : choices[0];
  const other = (side?: string) => sides.find((name) => name !== side);
  const wrote = (vm: Schema["Vm"], side?: string) =>
    data?.find(({ name, cluster }) => name === vm.name && cluster === side)?.bytes ?? null;
  const total = (side?: string) => {
    const all = vms.map((vm) => wrote(vm, side));
    return all.includes(null)
      ? "the writes"
      : `the ${bytes(all.reduce<number>((sum, one) => sum + (one ?? 0), 0))} written`;
  };
  const isUnread = !isPending && vms.some((vm) => sides.some((side) => wrote(vm, side) === null));
  const stops = keep === standby;
  async function submit() {
    const body = { keep: keep ?? "", vms: vms.map((vm) => vm.name) };
    const outcomes = await answer(api.POST("/zones/{zone}/split-brains", { params, body }));
    const refusals = outcomes.flatMap(({ entry, error }) => (error ? `${entry}: ${error.message}` : []));
    if (refusals.length > 0) {
      const done = `The choice was recorded for ${outcomes.length - refusals.length} of ${count(outcomes.length, "VM")}.`;
      throw new Error([done, ...refusals.slice(0, 3)].join("\n"));
    }
    if (!stops || !group) return pageOf(subject.id) ?? "/";
    await setState(zone, group, "stopped");
    return `/groups/${subject.namespace}/${group}`;
  }
  const describe = (side: string) => `Discards ${total(other(side))} on ${other(side)}.`;
  return (
    <Dialog
      isWide
      title={`Resolve the split brain of ${subject.name}`}
      verb={keep ? `Keep the data of ${keep}` : "Keep"}
      confirm={subject.name}
      terms={JSON.stringify([keep, vms.map(byId)])}
      isReady={!!keep && vms.length > 0 && !isPending}
      submit={submit}
      risk={keep && `${describe(keep)} You cannot undo that.${stops ? " The VMs are stopped." : ""}`}
    >
      <p>
        Both clusters wrote while they were disconnected, and replication has stopped. To save what the other side
        wrote, snapshot its PVCs first.
      </p>
      <div className="plan" aria-busy={isPending}>
        {isPending ? (
          <Spinner size="md" aria-label="Reading both clusters" />
        ) : (
          <Listing
            of="VMs in split brain"
            perPage={5}
            rows={vms}
            id={byId}
            columns={{
              VM: (vm) => vm.vm,
              ...Object.fromEntries(
                sides.map((side) => [
                  `Written on ${side} (${side === primary ? "primary" : "standby"})`,
                  (vm: Schema["Vm"]) => bytes(wrote(vm, side)),
                ]),
              ),
            }}
          />
        )}
        <Failure error={error} />
        {(isUnread || choices.length < sides.length) && (
          <Alert isInline variant="info" component="h2" title="The zone manager reports">
            <Sentences of={vms.slice(0, 5).map((vm) => vm.splitBrain?.message ?? "")} />
          </Alert>
        )}
      </div>
      {keep && (
        <Choice
          label="Data to keep"
          value={keep}
          onChange={pick}
          options={Object.fromEntries(choices.map((side) => [side, [`Keep ${side}`, describe(side)]]))}
        />
      )}
      {stops && (
        <Alert
          isInline
          role="alert"
          variant="warning"
          component="h2"
          title={group ? `This stops all VMs of group ${group}` : "Stop the VM"}
        >
          Cluster {primary} discards its writes only while they are stopped. Start them again when the split brain has
          ended.
        </Alert>
      )}
    </Dialog>
  );
}

/** Starts a stopped group, such as one that was stopped to discard its writes. */
export function StartButton({ group }: { group: Schema["Group"] }) {
  const isDiscarding = splitVms(useBoard(), group).some((vm) => vm.splitBrain?.kept === group.standbyCluster);
  if (!group.staysStopped) return null;
  const dialog = (
    <Dialog
      title={`Start the VMs of ${group.name}`}
      verb="Start"
      submit={() => setState(group.zone, group.name, "running").then(() => pageOf(group.id) ?? "/")}
    >
      <p>
        Its {group.contents} start on {group.activeCluster}, in their order.
      </p>
    </Dialog>
  );
  return (
    <Opener
      variant="primary"
      needs={["group", group.namespace]}
      unavailable={isDiscarding ? "Wait until the split brain has ended." : undefined}
      dialog={dialog}
    >
      Start the VMs
    </Opener>
  );
}
