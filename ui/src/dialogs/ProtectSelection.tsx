// The first step of the protect wizard: which VMs.

import { Alert, Button, Checkbox, Spinner } from "@patternfly/react-core";
import { useQuery } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { answer, api, type Schema } from "../api/client";
import { Choice, Field, Select } from "../parts/Field";
import { Listing } from "../parts/Listing";
import { Message } from "../parts/Message";
import { count } from "../units";
import { type Form, listed } from "./protectForm";

const WAYS: Record<Form["by"], [string, string]> = {
  label: ["By label", "The VMs that match a selector."],
  all: ["All", "Every VM of some namespaces."],
  name: ["By name", "A few VMs, restarted at once."],
};

/** The most suggestions under a field. */
const SUGGESTED = 8;

const path = (vm: Schema["Candidate"]) => `${vm.namespace}/${vm.name}`;

const toggled = (all: string[], one: string) => (all.includes(one) ? all.filter((it) => it !== one) : [...all, one]);

interface Props {
  zone: Schema["Zone"];
  form: Form;
  set: (change: Partial<Form>) => void;
  /** Under the fields. */
  children: ReactNode;
}

export function ProtectSelection({ zone, form, set, children }: Props) {
  const params = { path: { zone: zone.name, cluster: form.sourceCluster } };
  const { data, error, isPending } = useQuery({
    queryKey: ["candidates", params],
    queryFn: () => answer(api.GET("/zones/{zone}/clusters/{cluster}/vms", { params })),
    gcTime: 0,
  });
  const [names, namespaces] = [listed(form.names), listed(form.namespaces)];
  const inNamespaces = data?.filter((vm) => namespaces.includes(vm.namespace)) ?? [];
  return (
    <div className="pf-v6-c-form">
      <Select
        label="Source cluster"
        name="sourceCluster"
        value={form.sourceCluster}
        options={zone.clusters.map((name) => [name, name])}
        onChange={(sourceCluster) => set({ sourceCluster, names: "" })}
      />
      <Choice label="Select" value={form.by} onChange={(by) => set({ by })} options={WAYS} />
      {error && (
        <Alert isInline variant="info" component="p" title={`Cannot list the VMs of ${form.sourceCluster}.`}>
          <Message text={error.message} />
        </Alert>
      )}
      {form.by === "name" && (
        <>
          <Field
            label="VMs"
            name="vms"
            value={form.names}
            onChange={(names) => set({ names })}
            help="Each as namespace/name."
          />
          {data && <Candidates all={data} chosen={names} choose={(vms) => set({ names: vms.join(", ") })} />}
        </>
      )}
      {form.by !== "name" && (
        <div>
          <Field
            label="Namespaces"
            name="namespaces"
            value={form.namespaces}
            onChange={(namespaces) => set({ namespaces })}
          />
          <Suggestions
            of={data?.map((vm) => vm.namespace) ?? []}
            pick={(name) => set({ namespaces: toggled(namespaces, name).join(", ") })}
          />
        </div>
      )}
      {form.by === "label" && (
        <div>
          <Field
            label="Label selector"
            name="selector"
            placeholder="Such as tier=gold, or app in (db, web)"
            value={form.selector}
            onChange={(selector) => set({ selector })}
          />
          <Suggestions
            of={inNamespaces.flatMap((vm) => Object.entries(vm.labels).map((label) => label.join("=")))}
            pick={(selector) => set({ selector })}
          />
        </div>
      )}
      {children}
      {isPending && <Spinner size="md" aria-label="Listing the VMs" />}
    </div>
  );
}

/** The commonest values. `of` has one for each unprotected VM that has it. */
function Suggestions({ of, pick }: { of: string[]; pick: (value: string) => void }) {
  const counts = new Map<string, number>();
  for (const value of of) counts.set(value, (counts.get(value) ?? 0) + 1);
  const first = [...counts].sort((a, b) => b[1] - a[1]).slice(0, SUGGESTED);
  return (
    first.length > 0 && (
      <div className="suggestions">
        <span className="subtle">Unprotected:</span>
        {first.map(([value, vms]) => (
          <Button key={value} variant="link" isInline onClick={() => pick(value)}>
            {value} ({count(vms, "VM")})
          </Button>
        ))}
      </div>
    )
  );
}

function Candidates(props: { all: Schema["Candidate"][]; chosen: string[]; choose: (vms: string[]) => void }) {
  const { all, chosen, choose } = props;
  return (
    <div>
      <Listing
        of="unprotected VMs"
        perPage={10}
        rows={all}
        id={path}
        columns={{
          VM: (vm) => (
            <Checkbox
              id={path(vm)}
              label={path(vm)}
              isChecked={chosen.includes(path(vm))}
              onChange={() => choose(toggled(chosen, path(vm)))}
            />
          ),
          State: (vm) => vm.state,
        }}
      />
    </div>
  );
}
