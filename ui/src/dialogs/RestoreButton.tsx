// Makes a recovery point production, or creates VMs from it.

import { useState } from "react";
import { answer, api, type Schema } from "../api/client";
import { pointParams } from "../api/points";
import { Field, Select, Tick } from "../parts/Field";
import { nameOf, namespaceOf } from "../subjects";
import { moment, pointTime } from "../units";
import { Opener, toOperation } from "./Dialog";
import { PlanDialog } from "./PlanDialog";

interface Props {
  id: string;
  /** Absent for a group that was deleted. */
  subject?: Schema["Group"] | Schema["Instance"];
  point: Schema["Point"];
  formerVms: string[];
}

const isGroup = (id: string) => id.startsWith("protectiongroups/");

export function RestoreButton(props: Props) {
  const { id, point } = props;
  return (
    <Opener
      isSmall
      needs={[isGroup(id) ? "failOver" : "operate", namespaceOf(id)]}
      dialog={<Restore {...props} />}
      aria-label={`Restore: ${point.name}`}
    >
      Restore
    </Opener>
  );
}

const GROUP_HELP = {
  force: "Override the safety check. What the point lacks keeps its present data. A deleted VM may get a new TPM.",
  skip: "The replaced disks are deleted, so the restore cannot be undone.",
};

const NO_OPTIONS = { unplanned: false, force: false, skipUndoPoint: false, stay: false };

const STAY_HELP = "Do not fail back to the site that it ran on.";

const INSTANCE_HELP = {
  force: "Accept a partial point, a standby that may not start, and later objects that cannot be deleted.",
  skip: "The old site is not backed up, and there is no standby until you reprotect.",
};

function Restore({ id, subject, point, formerVms }: Props) {
  const [options, setOptions] = useState(NO_OPTIONS);
  const [vm, setVm] = useState("");
  // An emptied name must not turn a copy into a restore of production, so only null means that there is no copy.
  const [copy, setCopy] = useState<string | null>(null);
  const [reason, setReason] = useState("");
  const members = subject && "members" in subject ? subject.members.map((member) => member.vm) : [];
  const vms = [...new Set([...members, ...formerVms])].map((name): [string, string] => [name, name]);
  const help = isGroup(id) ? GROUP_HELP : INSTANCE_HELP;
  const params = pointParams(id);
  const option = (name: keyof typeof NO_OPTIONS) => ({
    name,
    value: options[name],
    onChange: (ticked: boolean) => setOptions((all) => ({ ...all, [name]: ticked })),
  });
  // A copy has none of the options, and what is hidden must not be sent.
  const asCopy = (ticked: boolean) => {
    setOptions(NO_OPTIONS);
    setCopy(ticked ? `${nameOf(vm || id)}-copy` : null);
  };
  const body = { point: point.name, ...options, vms: vm ? [vm] : [], copy, createOnly: false };
  const submit = (plan?: Schema["Plan"]) => {
    const request = {
      params,
      body: { ...body, createOnly: plan?.destructive === false, reason: reason.trim() || null },
    };
    return answer(api.POST("/points/{kind}/{namespace}/{name}/restore", request)).then(toOperation);
  };
  return (
    <PlanDialog
      title={`Restore ${nameOf(id)} to ${moment(pointTime(point))}`}
      verb={copy === null ? "Restore" : "Create the copy"}
      name={nameOf(id)}
      terms={[id, body]}
      plan={(signal) => answer(api.POST("/points/{kind}/{namespace}/{name}/plan", { params, body, signal }))}
      submit={submit}
      after={isGroup(id) && <Field label="Reason" name="reason" help="Optional." value={reason} onChange={setReason} />}
    >
      {isGroup(id) && (
        <>
          <Select label="VM" name="vms" value={vm} onChange={setVm} options={[["", "The whole group"], ...vms]} />
          <Tick
            label="As a copy"
            help="Creates a copy of one VM. Production keeps running."
            value={copy !== null}
            onChange={asCopy}
          />
        </>
      )}
      {copy === null ? (
        <>
          <Tick label="Unplanned" help={`Needs only ${point.site}.`} {...option("unplanned")} />
          <Tick label="Force" help={help.force} {...option("force")} />
          <Tick label="Skip the undo point" help={help.skip} {...option("skipUndoPoint")} />
          <Tick label={`Stay on ${point.site}`} help={STAY_HELP} {...option("stay")} />
        </>
      ) : (
        <Field label="Name of the copy" name="copy" help="A name, or namespace/name." value={copy} onChange={setCopy} />
      )}
    </PlanDialog>
  );
}
