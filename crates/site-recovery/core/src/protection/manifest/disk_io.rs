//! `io: threads` on the replicated disks of a strict VM, and of one with a witness.
//!
//! A suspended DRBD device blocks the thread that submits a request. With `io: native`, KubeVirt's choice for a block
//! device, that is QEMU's main loop, which also serves the monitor, the console and the guest agent.

use farshore_common::Problem;
use farshore_common::kubevirt::{InstanceSpec, Vmi};
use farshore_common::object::{has_finished, items, text};
use farshore_common::words;
use farshore_site_recovery_api::meta::annotations::DISK_IO;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::volumes;
use crate::protection::context::RequestContext;
use crate::vm;

const THREADS: &str = "threads";
const DISKS: [&str; 6] = ["spec", "template", "spec", "domain", "devices", "disks"];

/// Content of the annotation `disk-io`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    /// The disks that got `io`.
    threads: Vec<String>,
    /// The entries of `disks` that the owner had left to KubeVirt.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    added: Vec<String>,
}

/// Sets or removes `io` as the policy asks, where neither the owner nor the preference chose one. KubeVirt applies it at
/// the next start. While the preference is unknown, the VM stays as it is.
pub(crate) fn follow(ctx: &RequestContext, machine: &mut Value) {
    if !ctx.seen.is_strict() && !ctx.seen.has_witness {
        return restore(machine);
    }
    let Some(preference) = ctx.s.preference() else {
        return;
    };
    let is_preferred = !text(&preference["devices"]["preferredDiskIO"]).is_empty();
    restore(machine);
    let spec = &machine["spec"]["template"]["spec"];
    let devices = &spec["domain"]["devices"];
    let mut disks = Vec::from_iter(items(&devices["disks"]).cloned());
    let listed = disks.len();
    // KubeVirt appends a disk for each volume without one. Their order decides the boot disk and the guest's device names.
    // It drops the volume of a finished memory dump, and refuses an instance with a disk that has no volume.
    for volume in items(&spec["volumes"]).filter(|volume| volume["memoryDump"].is_null()) {
        let mut known = items(&devices["disks"]).chain(items(&devices["filesystems"]));
        if known.all(|device| device["name"] != volume["name"]) {
            disks.push(json!({"name": volume["name"]}));
        }
    }
    let (mut record, mut needed) = (Record::default(), listed);
    let replicated = replicated(ctx);
    for (index, disk) in disks.iter_mut().enumerate() {
        // A preference does not apply to a CD-ROM.
        let is_chosen = !text(&disk["io"]).is_empty() || is_preferred && disk["cdrom"].is_null();
        if !is_chosen && replicated.iter().any(|name| disk["name"] == *name) {
            disk["io"] = json!(THREADS);
            record.threads.push(text(&disk["name"]).into());
            needed = needed.max(index + 1);
        }
    }
    if !record.threads.is_empty() {
        disks.truncate(needed);
        record.added = disks[listed..]
            .iter()
            .map(|disk| text(&disk["name"]).to_owned())
            .collect();
        vm::set(machine, &DISKS, Value::Array(disks));
        vm::annotate(machine, DISK_IO, Some(&json!(record).to_string()));
    }
}

/// Removes what [`follow`] added, unless the owner has changed it since.
pub(crate) fn restore(machine: &mut Value) {
    let Some(stored) = vm::annotation(machine, DISK_IO) else {
        return;
    };
    let record: Record = serde_json::from_str(stored).unwrap_or_default();
    vm::annotate(machine, DISK_IO, None);
    let Some(devices) = machine.pointer_mut("/spec/template/spec/domain/devices") else {
        return;
    };
    let Some(Value::Array(disks)) = devices.get_mut("disks") else {
        return;
    };
    for disk in disks.iter_mut().filter(|disk| disk["io"] == THREADS) {
        if record.threads.iter().any(|name| disk["name"] == *name) {
            vm::remove(disk, &["io"]);
        }
    }
    // Only from the end, so that no disk changes its place.
    for name in record.added.iter().rev() {
        if disks.last() == Some(&json!({"name": name})) {
            disks.pop();
        }
    }
    if disks.is_empty() {
        vm::remove(devices, &["disks"]);
    }
}

/// Records on a standby that has its primary's disks which of their settings are not the owner's.
pub(crate) fn copy_record(standby: &mut Value, primary: &Value) {
    vm::annotate(standby, DISK_IO, vm::annotation(primary, DISK_IO));
}

/// The disks on which a suspension would block QEMU's main loop, and what changes that.
pub(crate) fn problem(ctx: &RequestContext) -> Option<Problem> {
    let spec = &ctx.s.vm.present()?["spec"]["template"]["spec"];
    let instance = ctx.s.vmi.present().filter(|vmi| !has_finished(*vmi));
    let mut blocking = replicated(ctx);
    blocking.retain(|name| {
        InstanceSpec(spec).disk(name)["io"] == "native"
            || instance.is_some_and(|vmi| Vmi(vmi).spec().disk(name)["io"] != THREADS)
    });
    if blocking.is_empty() {
        return None;
    }
    let advice = match blocking
        .iter()
        .all(|name| InstanceSpec(spec).disk(name)["io"] == THREADS)
    {
        true => "The VM has it from its next start. Restart it while it can write",
        false => {
            "Set it in the VM's spec.template.spec.domain.devices.disks, then restart the VM while it can write"
        }
    };
    let fact = "While writes wait, the VM's console, guest agent and probes hang too";
    let cause = match blocking.as_slice() {
        [one] => format!("disk {one} lacks io: threads"),
        all => format!("disks {} lack io: threads", words::list(all)),
    };
    let command = format!(
        "virtctl --context {} -n {} restart {}",
        ctx.source, ctx.vm.namespace, ctx.vm.name
    );
    Some(Problem::new(fact, cause).advise(advice).run(command))
}

fn replicated<'a>(ctx: &RequestContext<'a>) -> Vec<&'a str> {
    let disks = ctx
        .seen
        .request
        .all_volumes()
        .filter(|v| !volumes::is_state(v));
    disks.map(|v| v.name.as_str()).collect()
}
