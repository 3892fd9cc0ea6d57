import { Progress } from "@patternfly/react-core";
import { Link } from "react-router";
import type { Schema } from "../api/client";
import { pageOf } from "../subjects";
import { bytes } from "../units";
import { Listing } from "./Listing";

export function Synced({ percent, of }: { percent: number | null; of: string }) {
  if (percent === null) return "–";
  return percent < 100 ? (
    <Progress size="sm" value={percent} measureLocation="outside" aria-label={`Sync of ${of}`} />
  ) : (
    "100%"
  );
}

/** The disks of these VMs; those that are furthest behind come first. */
export function Disks({ of }: { of: Schema["Vm"][] }) {
  const disks = of.flatMap((vm) => vm.disks.map((disk) => ({ ...disk, vm })));
  const disconnected = (disk: Schema["Disk"]) => Number(disk.connection !== "Connected");
  return (
    <Listing
      of="disks"
      rows={disks.sort(
        (a, b) => (b.outOfSyncBytes ?? 0) - (a.outOfSyncBytes ?? 0) || disconnected(b) - disconnected(a),
      )}
      id={(disk) => `${disk.vm.id}/${disk.name}`}
      text={(disk) => [disk.vm.vm, disk.connection, disk.standbyState]}
      columns={{
        VM: (disk) => <Link to={pageOf(disk.vm.id) ?? ""}>{disk.vm.vm}</Link>,
        Disk: (disk) => disk.name,
        Size: (disk) => bytes(disk.sizeBytes),
        Link: (disk) => disk.connection,
        "Standby disk": (disk) => disk.standbyState,
        "Out of sync": (disk) => bytes(disk.outOfSyncBytes),
        Synced: (disk) => <Synced percent={disk.syncPercent} of={`${disk.vm.vm} ${disk.name}`} />,
      }}
    />
  );
}
