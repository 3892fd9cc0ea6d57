//! The claims of a protected VM, on a workload cluster: they are not deleted, and nothing else writes to a backing claim.
//! Claims carry no mark that a selector could use, so what cannot be read is allowed: it is most likely not ours.

use farshore_common::kubevirt::InstanceSpec;
use farshore_common::object::{Object, name, namespace, owners, path, phase, text};
use farshore_common::text::shell;
use farshore_common::{Seen, quantity};
use farshore_site_recovery_api::{DRBDResource, names};
use serde_json::Value;

use super::{Asked, Change, Denial, Reviewed, Verdict, deletion};
use crate::drbd::options::staged_disk;
use crate::placement::has_refused;
use crate::protection::manifest::{disks, volumes};
use crate::vm::{self, Source};

/// A deletion of a claim, with the DRBDResources of its namespace.
pub fn deleted(claim: &dyn Object, resources: &Seen<Vec<DRBDResource>>) -> Verdict {
    let all = resources.present().into_iter().flatten();
    // A standby that waits for a node has no data yet, and an old claim may be what ties it to a lost one.
    let all = all.filter(|r| r.spec.node_name.is_some() || r.spec.initial_source);
    // A lost claim has no volume left to keep.
    let mut staying = all.filter(|r| !r.is_leaving() && phase(claim) != "Lost");
    let Some((resource, part)) = staying.find_map(|r| Some((r, part(claim, r)?))) else {
        return Verdict::default();
    };
    let message = format!(
        "PersistentVolumeClaim {} is the {part} of VirtualMachine {}, which is protected by Site Recovery; delete its ProtectionRequest on the hub first, in namespace {}, or remove the disk and restart the VM",
        path(claim),
        resource.spec.vm_ref.name,
        names::zone_namespace(&resource.spec.zone)
    );
    let object = format!("-n {} pvc {}", shell(namespace(claim)), shell(name(claim)));
    super::verdict(Err(deletion::refuse(message, &object)), Vec::new())
}

/// A change of a claim. Kubernetes would refuse to enlarge a frontend too, but without naming the claim that can grow.
pub fn resized(asked: &Asked<Value>) -> Verdict {
    let Change::Update { old, new } = &asked.change else {
        return Verdict::default();
    };
    let size =
        |claim: &Value| quantity::bytes(text(&claim["spec"]["resources"]["requests"]["storage"]));
    let is_ours = owners(old).iter().any(|owner| owner.kind == "DRBDResource");
    let backing = name(old).strip_suffix(&names::frontend_pvc(""));
    let Some(backing) = backing.filter(|_| is_ours && size(new) > size(old)) else {
        return Verdict::default();
    };
    let is_state = owners(old)
        .iter()
        .any(|owner| volumes::state_backing(owner.name) == backing);
    // The frontend of a claim with a very long name has only the start of that name.
    let more = if backing.len() > 200 { "..." } else { "" };
    let advice = if is_state {
        "replicated TPM and EFI state has a fixed size".to_owned()
    } else {
        format!(
            "to enlarge the disk, raise the request of PersistentVolumeClaim {backing:.200}{more} on the VM's primary cluster"
        )
    };
    let message = format!(
        "PersistentVolumeClaim {} is a DRBD device of Site Recovery; {advice}",
        path(old)
    );
    let denial = Denial::forbidden("spec.resources.requests.storage", message);
    super::verdict(Err(denial), Vec::new())
}

/// What a claim is to a resource. Another's claim that only has the name of one of ours is in the way, and may go.
fn part(claim: &dyn Object, resource: &DRBDResource) -> Option<&'static str> {
    let (named, uid) = (name(claim), resource.metadata.uid.as_deref());
    let owned = owners(claim).iter().any(|owner| Some(owner.uid) == uid);
    let of = super::name(&resource.metadata);
    resource.spec.all_volumes().find_map(|volume| {
        if named == volume.pvc_name {
            (!has_refused(resource, named)).then_some("replicated disk")
        } else if owned && named == names::metadata_pvc(of, volume.index) {
            Some("DRBD metadata")
        } else {
            (owned && named == names::frontend_pvc(&volume.pvc_name)).then_some("DRBD device")
        }
    })
}

/// The pod or VM, and the claims to which this change lets it write.
pub fn taken(asked: &Asked<Value>) -> Option<(&Value, Vec<&str>)> {
    fn written(object: &Value) -> Vec<&str> {
        let spec = object
            .pointer("/spec/template/spec")
            .unwrap_or(&object["spec"]);
        // A pod names its claims as an instance does.
        let writable = InstanceSpec(spec).volumes().filter(|v| !v.is_read_only());
        writable.filter_map(|v| v.claim()).collect()
    }
    let (before, new) = match &asked.change {
        Change::Create { new } => (Vec::new(), new),
        Change::Update { old, new } => (written(old), new),
        Change::Delete { .. } => return None,
    };
    let mut claims = written(new);
    claims.retain(|claim| !before.contains(claim));
    (!claims.is_empty()).then_some((new, claims))
}

/// The resource that one of these claims backs.
pub fn backed<'a>(
    claims: &[&'a str],
    resources: &'a [DRBDResource],
) -> Option<(&'a str, &'a DRBDResource)> {
    resources.iter().filter(|r| !r.is_leaving()).find_map(|r| {
        let volume = r.spec.all_volumes().find(|v| {
            claims.contains(&v.pvc_name.as_str())
                && staged_disk(r) != Some(*v)
                && !has_refused(r, &v.pvc_name)
        })?;
        Some((volume.pvc_name.as_str(), r))
    })
}

/// A pod or VM that takes a backing claim, with the protected VM. Until that VM has switched to the DRBD device, and after
/// it has switched back, its own pods use the claim.
pub fn used(user: &Value, claim: &str, protected: &Seen<Value>) -> Verdict {
    let switched = |vm: &&Value| {
        let volumes = vm::volumes(vm);
        let has = |claim: String| {
            volumes
                .iter()
                .any(|v| matches!(&v.source, Source::Claim(c) if *c == claim))
        };
        // A disk that was taken out of the manifest is replicated until the running VM has let go of it.
        let is_removed = disks::unprotected_volumes(vm) != volumes && !has(claim.into());
        is_removed || has(names::frontend_pvc(claim))
    };
    let Some(protected) = protected.present().filter(switched) else {
        return Verdict::default();
    };
    // A change of the protected VM itself has rules of its own.
    if user["kind"] == protected["kind"] && name(user) == name(protected) {
        return Verdict::default();
    }
    let message = format!(
        "PersistentVolumeClaim {}/{claim} is the replicated disk of VirtualMachine {}, which is protected by Site Recovery: a {} that writes to it would bypass DRBD and corrupt the replica. Use it read-only, or first remove the disk from that VM and restart it",
        namespace(protected),
        name(protected),
        text(&user["kind"])
    );
    super::verdict(Err(Denial::forbidden("", message)), Vec::new())
}
