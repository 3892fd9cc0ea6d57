import { Alert, Checkbox, Modal, Spinner, Wizard, WizardHeader, WizardStep } from "@patternfly/react-core";
import { useMutation, useQuery } from "@tanstack/react-query";
import { useEffect, useState } from "react";
import { useBoard } from "../api/board";
import { answer, api, queries, type Schema } from "../api/client";
import { ofProtection } from "../obstacles";
import { Choice, Field, Select, Tick } from "../parts/Field";
import { Listing } from "../parts/Listing";
import { Failure } from "../parts/Message";
import { Facts } from "../parts/Screen";
import { count, few } from "../units";
import { Opener, useClose } from "./Dialog";

const MODES: Record<Schema["SyncMode"], [string, string]> = {
  Offline: ["Offline", "Each VM is stopped until its first sync ends."],
  Online: ["Online", "Each VM keeps running during its first sync, and stops only to swap its disks."],
};

/** The back end takes 30 operations in a row. */
const MOST = 25;

interface Props {
  zone: Schema["Zone"];
  /** A VM that is already chosen, as namespace/name. */
  first?: { cluster: string; vm: string };
}

export function ProtectButton({ zone, first }: Props) {
  const pair = useBoard().pairs.find(({ id }) => id === zone.id);
  return (
    <Opener
      isSmall={!!first}
      variant={first ? "secondary" : "primary"}
      needs={["protect", zone.namespace]}
      unavailable={ofProtection(pair)}
      dialog={<ProtectWizard zone={zone} first={first} />}
      aria-label={first && `Protect: ${first.vm}`}
    >
      {first ? "Protect" : `Protect VMs in ${zone.name}`}
    </Opener>
  );
}

function ProtectWizard({ zone, first }: Props) {
  const close = useClose();
  const [sourceCluster, setCluster] = useState(first?.cluster ?? zone.clusters[0] ?? "");
  const [names, setNames] = useState(first?.vm ?? "");
  const [syncMode, setMode] = useState<Schema["SyncMode"]>("Online");
  const [copyDependencies, setCopy] = useState(false);
  const vms = [...new Set(names.split(/[ ,]+/).filter(Boolean))];
  const [open] = useState(() => new AbortController());
  useEffect(() => () => open.abort(), [open]);
  const protect = useMutation({
    async mutationFn() {
      for (const [done, vm] of vms.entries()) {
        if (open.signal.aborted) return;
        const [vmNamespace = "", vmName = ""] = vm.split("/");
        const body = { vmNamespace, vmName, sourceCluster, syncMode, copyDependencies };
        await answer(api.POST("/zones/{zone}/vms", { params: { path: { zone: zone.name } }, body }));
        // After a refusal, only those are left that have no request yet.
        setNames(vms.slice(done + 1).join(", "));
      }
    },
    onSettled: () => void queries.invalidateQueries({ queryKey: ["unprotected"] }),
  });
  const isValid = vms.length > 0 && vms.length <= MOST && vms.every((vm) => /^[^/]+\/[^/]+$/.test(vm));
  return (
    <Modal isOpen variant="medium" aria-labelledby="protect" onEscapePress={close}>
      <Wizard
        height={560}
        isVisitRequired
        onClose={close}
        onSave={() => protect.mutate(undefined, { onSuccess: close })}
        header={
          <WizardHeader
            titleId="protect"
            title={`Protect VMs in ${zone.name}`}
            onClose={close}
            closeButtonAriaLabel="Close"
          />
        }
      >
        <WizardStep id="vms" name="VMs" footer={{ isNextDisabled: !isValid }}>
          <div className="pf-v6-c-form">
            <Select
              label="Source cluster"
              value={sourceCluster}
              options={zone.clusters.map((name) => [name, name])}
              onChange={(name) => {
                setCluster(name);
                setNames("");
              }}
            />
            <Candidates
              zone={zone.name}
              cluster={sourceCluster}
              chosen={vms}
              choose={(all) => setNames(all.join(", "))}
            />
            <Field label="VMs" value={names} onChange={setNames} help={`Each as namespace/name, up to ${MOST}.`} />
          </div>
        </WizardStep>
        <WizardStep id="copy" name="First sync">
          <div className="pf-v6-c-form">
            <Choice label="Mode" value={syncMode} onChange={setMode} options={MODES} />
            <Tick
              label="Copy dependencies"
              help="Secrets, ConfigMaps and instance types that a VM refers to."
              value={copyDependencies}
              onChange={setCopy}
            />
          </div>
        </WizardStep>
        <WizardStep
          id="review"
          name="Review"
          footer={{
            nextButtonText: `Protect ${count(vms.length, "VM")}`,
            isNextDisabled: !isValid || protect.isPending,
          }}
        >
          <div className="pf-v6-c-form">
            <Alert isInline variant="warning" component="p" title="Protecting a VM restarts it">
              {MODES[syncMode][1]} It can fail over once it is in a group.
            </Alert>
            <Facts
              of={{
                VMs: few(vms),
                Primary: sourceCluster,
                Standby: zone.clusters.find((name) => name !== sourceCluster),
              }}
            />
            <Failure error={protect.error} />
          </div>
        </WizardStep>
      </Wizard>
    </Modal>
  );
}

function Candidates({
  zone,
  cluster,
  chosen,
  choose,
}: {
  zone: string;
  cluster: string;
  chosen: string[];
  choose: (vms: string[]) => void;
}) {
  const { data, error } = useQuery({
    queryKey: ["candidates", zone, cluster],
    queryFn: () => answer(api.GET("/zones/{zone}/clusters/{cluster}/vms", { params: { path: { zone, cluster } } })),
    gcTime: 0,
  });
  if (error) {
    return (
      <Alert isInline variant="info" component="p" title={`Cannot list the VMs of ${cluster}. Type their names.`}>
        {error.message}
      </Alert>
    );
  }
  if (!data) return <Spinner size="lg" aria-label="Listing the VMs" />;
  const path = (vm: Schema["Candidate"]) => `${vm.namespace}/${vm.name}`;
  return (
    <div>
      <Listing
        of="unprotected VMs"
        perPage={5}
        rows={data}
        id={path}
        columns={{
          VM: (vm) => (
            <Checkbox
              id={path(vm)}
              label={path(vm)}
              isChecked={chosen.includes(path(vm))}
              onChange={(_, ticked) =>
                choose(ticked ? [...chosen, path(vm)] : chosen.filter((other) => other !== path(vm)))
              }
            />
          ),
          State: (vm) => vm.state,
        }}
      />
    </div>
  );
}
