// Deletes a group or a plan, or stops protecting a VM or an instance, after showing what depends on it.

import { Alert, Spinner } from "@patternfly/react-core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { answer, api, type Schema } from "../api/client";
import { Tick } from "../parts/Field";
import { Failure, Sentences } from "../parts/Message";
import { Dialog, type DialogProps } from "./Dialog";
import { usePreview } from "./PlanDialog";

interface Props extends Pick<DialogProps, "title" | "verb" | "confirm" | "submit" | "children"> {
  id: string;
  dependents: (signal: AbortSignal) => Promise<string[]>;
  /** Shown if there are none. */
  none?: string;
}

function Removal({ id, dependents, none = "No plan or recovery point depends on it.", children, ...rest }: Props) {
  const { data, error, isPending } = useQuery({
    queryKey: ["dependents", id],
    queryFn: () => dependents(AbortSignal.timeout(20_000)),
    gcTime: 0,
  });
  const warnings = error ? [`Cannot tell what depends on it. ${error.message}`] : data;
  return (
    <Dialog {...rest} isReady={!isPending}>
      {children}
      <div aria-live="polite" aria-busy={isPending}>
        {isPending && <Spinner size="md" aria-label="Checking what depends on it" />}
        {warnings?.length === 0 && <p>{none}</p>}
        {!!warnings?.length && (
          <Alert isInline variant="warning" component="h2" title="What depends on it">
            <Sentences of={warnings} />
          </Alert>
        )}
      </div>
    </Dialog>
  );
}

export function DeleteGroup({ group }: { group: Schema["Group"] }) {
  const params = { path: { zone: group.zone, group: group.name } };
  return (
    <Removal
      id={group.id}
      title={`Delete group ${group.name}`}
      verb="Delete"
      confirm={group.name}
      dependents={(signal) => answer(api.GET("/zones/{zone}/groups/{group}/dependents", { params, signal }))}
      submit={() => answer(api.DELETE("/zones/{zone}/groups/{group}", { params })).then(() => "/groups")}
    >
      <p>
        Replication of its {group.contents} continues, but a VM cannot fail over until it is in a group again. The start
        order and the hooks are lost.
      </p>
    </Removal>
  );
}

export function DeletePlan({ id, namespace, name }: { id: string; namespace: string; name: string }) {
  const params = { path: { namespace, name } };
  return (
    <Removal
      id={id}
      title={`Delete plan ${name}`}
      verb="Delete"
      confirm={name}
      none="None of its runs is under way."
      dependents={(signal) => answer(api.GET("/plans/{namespace}/{name}/dependents", { params, signal }))}
      submit={() => answer(api.DELETE("/plans/{namespace}/{name}", { params })).then(() => "/plans")}
    >
      <p>The plan and its copies on the sites are deleted. Its workloads stay protected.</p>
    </Removal>
  );
}

interface UnprotectionProps extends Pick<DialogProps, "title" | "verb" | "confirm" | "submit"> {
  preview: ReturnType<typeof usePreview<Schema["Plan"]>>;
  children?: DialogProps["children"];
}

function Unprotection({ preview: { plan, error, isPending }, children, ...rest }: UnprotectionProps) {
  const [risks, warnings] = [plan ? [...plan.dataAtRisk, ...plan.cautions] : [], plan?.dependents ?? []];
  return (
    <Dialog
      {...rest}
      isReady={!isPending}
      blockers={plan?.problems}
      risk={risks.length > 0 && <Sentences of={risks} />}
    >
      {children}
      <div className="plan" aria-live="polite" aria-busy={isPending}>
        {isPending && <Spinner size="md" aria-label="Checking what depends on it" />}
        <Failure error={error} />
        {plan && <Sentences of={plan.steps} />}
        {warnings.length > 0 && (
          <Alert isInline variant="warning" component="h2" title="What depends on it">
            <Sentences of={warnings} />
          </Alert>
        )}
      </div>
    </Dialog>
  );
}

export function Unprotect({ vm }: { vm: Schema["Vm"] }) {
  const params = { path: { zone: vm.zone, name: vm.name } };
  const [body, setBody] = useState({ retire: false });
  const preview = usePreview(["unprotect", vm.id, body], (signal) =>
    answer(api.POST("/zones/{zone}/vms/{name}/unprotection/plan", { params, body, signal })),
  );
  return (
    <Unprotection
      title={`Stop protecting ${vm.vm}`}
      verb={body.retire ? "Retire" : "Stop protecting"}
      confirm={vm.name}
      preview={preview}
      submit={() => answer(api.POST("/zones/{zone}/vms/{name}/unprotection", { params, body })).then(() => "/vms")}
    >
      <Tick
        label="Retire the VM"
        help="For a VM that you are going to delete. It is not started again."
        value={body.retire}
        onChange={(retire) => setBody({ retire })}
      />
    </Unprotection>
  );
}

export function UnprotectInstance({ instance: { id, namespace, name } }: { instance: Schema["Instance"] }) {
  const params = { path: { namespace, name } };
  const preview = usePreview(["unprotect", id], (signal) =>
    answer(api.GET("/testudo/instances/{namespace}/{name}/removal", { params, signal })),
  );
  return (
    <Unprotection
      title={`Stop protecting ${name}`}
      verb="Stop protecting"
      confirm={name}
      preview={preview}
      submit={() => answer(api.DELETE("/testudo/instances/{namespace}/{name}", { params })).then(() => "/testudo")}
    />
  );
}
