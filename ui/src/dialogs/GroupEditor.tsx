import { Checkbox, TextInput } from "@patternfly/react-core";
import { useState } from "react";
import { useBoard } from "../api/board";
import { answer, api, type Schema } from "../api/client";
import { Field } from "../parts/Field";
import { byId, Listing } from "../parts/Listing";
import { pageOf } from "../subjects";
import { count, few } from "../units";
import { Dialog } from "./Dialog";

type Place = { startOrder: string; startDelaySeconds: string };

/** Creates a group in a zone, or changes `group`. */
export function GroupEditor({ zone, group }: { zone: string; group?: Schema["Group"] }) {
  const vms = useBoard().vms.filter((vm) => vm.zone === zone && (!vm.group || vm.group === group?.name));
  const [name, setName] = useState("");
  const [objective, setObjective] = useState(`${group?.rpoTargetSeconds ?? 0}s`);
  const [places, setPlaces] = useState(
    () =>
      new Map<string, Place>(
        group?.members.flatMap(({ request, startOrder, startDelaySeconds }) =>
          request ? [[request, { startOrder: String(startOrder), startDelaySeconds: String(startDelaySeconds) }]] : [],
        ),
      ),
  );
  const change = (request: string, place?: Place) => {
    const next = new Map(places);
    if (place) next.set(request, place);
    else next.delete(request);
    setPlaces(next);
  };
  const number = (field: keyof Place, label: string, max: number) => (vm: Schema["Vm"]) => {
    const place = places.get(vm.name);
    return (
      place && (
        <TextInput
          type="number"
          min={0}
          max={max}
          aria-label={`${label} of ${vm.vm}`}
          value={place[field]}
          onChange={(_, value) => change(vm.name, { ...place, [field]: value })}
        />
      )
    );
  };
  const members = [...places].map(([request, place]) => ({
    request,
    startOrder: Number(place.startOrder),
    startDelaySeconds: Number(place.startDelaySeconds),
  }));
  const send = (body: { members: typeof members; rpoTargetSeconds: number }) =>
    group
      ? api.PUT("/zones/{zone}/groups/{group}", {
          params: { path: { zone, group: group.name } },
          body: { ...body, generation: group.generation ?? 0 },
        })
      : api.POST("/zones/{zone}/groups", { params: { path: { zone } }, body: { ...body, name } });
  const submit = async () => {
    const text = /^\d*$/.test(objective) ? `0${objective}s` : objective;
    const { seconds } = await answer(api.POST("/typed/duration", { body: { text } }));
    const { id } = await answer(send({ members, rpoTargetSeconds: seconds }));
    return pageOf(id) ?? "/groups";
  };
  const leaving =
    group?.members.filter(({ request }) => !request || !places.has(request)).map((member) => member.vm) ?? [];
  return (
    <Dialog
      isWide
      title={group ? `Edit group ${group.name}` : `Create a group in ${zone}`}
      verb={group ? "Save" : "Create"}
      isReady={members.length > 0 && (!!group || name !== "")}
      submit={submit}
      footer={
        <p>
          {count(members.length, "VM")}.{" "}
          {leaving.length > 0 && `${few(leaving)} will no longer fail over with the group.`}
        </p>
      }
    >
      {!group && <Field label="Name" value={name} onChange={setName} />}
      <Field label="RPO target" help="Such as 30s or 5m." value={objective} onChange={setObjective} />
      <div>
        <p className="subtle">Lower waves start first and stop last.</p>
        <Listing
          of="VMs without a group"
          hint="Protect a VM first."
          perPage={10}
          rows={vms}
          id={byId}
          text={(vm) => [vm.vm]}
          columns={{
            Member: (vm) => (
              <Checkbox
                id={vm.id}
                label={vm.vm}
                isChecked={places.has(vm.name)}
                onChange={(_, ticked) =>
                  change(vm.name, ticked ? { startOrder: "0", startDelaySeconds: "0" } : undefined)
                }
              />
            ),
            "Active on": (vm) => vm.activeCluster,
            Wave: number("startOrder", "Wave", 99),
            "Delay in seconds": number("startDelaySeconds", "Delay", 120),
          }}
        />
      </div>
    </Dialog>
  );
}
