import { Checkbox, TextInput } from "@patternfly/react-core";
import { useId, useState } from "react";
import { useBoard } from "../api/board";
import { answer, api, Problem, type Schema } from "../api/client";
import { Field, Note, useProblem } from "../parts/Field";
import { byId, Listing } from "../parts/Listing";
import { pageOf } from "../subjects";
import { count, few, nameProblem } from "../units";
import { Dialog } from "./Dialog";

type Place = { startOrder: string; startDelaySeconds: string };

const NUMBERS: (keyof Place)[] = ["startOrder", "startDelaySeconds"];

interface NumberProps {
  /** Its field in the request. */
  name: string;
  label: string;
  value: string;
  onChange: (value: string) => void;
}

function NumberCell({ name, label, value, onChange }: NumberProps) {
  const [id, problem] = [useId(), useProblem(name, label)];
  return (
    <>
      <TextInput
        type="number"
        min={0}
        aria-label={label}
        aria-describedby={problem && `${id}-help`}
        validated={problem ? "error" : "default"}
        value={value}
        onChange={(_, text) => onChange(text)}
      />
      <Note id={id} problem={problem} />
    </>
  );
}

const FIRST_WAVE: Place = { startOrder: "0", startDelaySeconds: "0" };

/** Creates a group in a zone, or changes `group`. `first` is a VM that is already chosen, as namespace/name. */
export function GroupEditor({ zone, group, first }: { zone: string; group?: Schema["Group"]; first?: string }) {
  const vms = useBoard().vms.filter((vm) => vm.zone === zone && (!vm.group || vm.group === group?.name));
  const [name, setName] = useState("");
  const [objective, setObjective] = useState(`${group?.rpoTargetSeconds ?? 0}s`);
  const [places, setPlaces] = useState(
    () =>
      new Map<string, Place>(
        group?.members.flatMap(({ request, startOrder, startDelaySeconds }) =>
          request ? [[request, { startOrder: String(startOrder), startDelaySeconds: String(startDelaySeconds) }]] : [],
        ) ?? vms.filter(({ vm }) => vm === first).map(({ name }) => [name, FIRST_WAVE]),
      ),
  );
  const change = (request: string, place?: Place) => {
    const next = new Map(places);
    if (place) next.set(request, place);
    else next.delete(request);
    setPlaces(next);
  };
  const requests = [...places.keys()];
  const fieldOf = (request: string, field: keyof Place) => `members[${requests.indexOf(request)}].${field}`;
  const number = (field: keyof Place, label: string) => (vm: Schema["Vm"]) => {
    const place = places.get(vm.name);
    return (
      place && (
        <NumberCell
          name={fieldOf(vm.name, field)}
          label={`${label} of ${vm.vm}`}
          value={place[field]}
          onChange={(value) => change(vm.name, { ...place, [field]: value })}
        />
      )
    );
  };
  // The request has no way to carry these. The server checks the ranges.
  const blockers = [...places].flatMap(([request, place]) =>
    NUMBERS.filter((field) => !/^-?\d{1,9}$/.test(place[field])).map((field) => ({
      field: fieldOf(request, field),
      message: `Enter a whole number for ${request}.`,
    })),
  );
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
    const { seconds } = await answer(api.POST("/typed/duration", { body: { text } })).catch((error: Problem) => {
      throw error.code === 400 ? new Problem(error.code, error.message, "rpoTargetSeconds") : error;
    });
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
      isReady={members.length > 0 && (!!group || (name !== "" && !nameProblem(name)))}
      submit={submit}
      blockers={blockers}
      risk={leaving.length > 0 && <p>{few(leaving)} will no longer fail over with the group.</p>}
    >
      {!group && <Field label="Name" name="name" problem={nameProblem(name)} value={name} onChange={setName} />}
      <Field
        label="RPO target"
        name="rpoTargetSeconds"
        help="Such as 30s or 5m."
        value={objective}
        onChange={setObjective}
      />
      <div>
        <p className="subtle">{count(members.length, "VM")}. Lower waves start first and stop last.</p>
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
                onChange={(_, ticked) => change(vm.name, ticked ? FIRST_WAVE : undefined)}
              />
            ),
            "Active on": (vm) => vm.activeCluster,
            Wave: number("startOrder", "Wave"),
            "Delay in seconds": number("startDelaySeconds", "Delay"),
          }}
        />
      </div>
    </Dialog>
  );
}
