//! Which of a VM's volumes are replicated, and whether their claims allow it. Ports are chosen afterwards.

use std::collections::BTreeMap;

use farshore_common::kubevirt::{Vm, Vmi};
use farshore_common::storage::mark::Engine;
use farshore_common::{Cause, ObjectRef, Seen, spelling};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd_resource::VolumeMode;
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;
use serde_json::Value;

use super::verdict::{Verdict, cannot, known, not_yet, refuse, wait};
use crate::MOST_DISKS;
use crate::protection::context::RequestContext;
use crate::protection::manifest::volumes::{self, Fate, Planned};
use crate::protection::pair::{backing, block_tracking, join_checks, node_storage};

/// Where CDI notes on a claim how far the pod is that fills it: DRBD would not see what that writes.
const IMPORT_PHASE: &str = "cdi.kubevirt.io/storage.pod.phase";

/// The volumes to replicate for a new protection.
pub(crate) fn all(ctx: &RequestContext, vm: &Value) -> Result<Vec<ProtectedVolume>, Verdict> {
    let planned = volumes::plan(vm);
    supported(ctx, vm, &planned)?;
    if volumes::has_declared_state(vm) {
        let problem = cannot(volumes::DECLARED_STATE.to_owned()).advise(
            "Nothing was changed. Use tpm.persistent and efi.persistent instead of that field",
        );
        return refuse(condition::UNSUPPORTED_VOLUME_TYPE, problem);
    }
    let has_state = volumes::has_persistent_state(vm)
        || block_tracking::is_on(vm)
        || backing::state_claims(ctx.s, &ctx.vm.name).next().is_some();
    count(
        ctx,
        planned.iter().filter(|p| p.claim.is_some()).count(),
        has_state,
    )?;
    let legacy = format!("{}-{}", backing::STATE_LABEL, ctx.vm.name);
    if ctx.s.claim(&legacy).is_some() && backing::state_claims(ctx.s, &ctx.vm.name).next().is_none()
    {
        let problem = cannot(format!("its TPM and EFI state is in PersistentVolumeClaim {legacy}, which KubeVirt finds by name and not by label"))
            .advise("Restart the VM on KubeVirt 1.4 or later, which adds the label");
        return refuse(condition::UNSUPPORTED_VOLUME_TYPE, problem);
    }
    let mut replicated = Vec::new();
    for volume in &planned {
        let Some(claim) = &volume.claim else { continue };
        let pvc = match volume.fate {
            Fate::Copied => volumes::copy_backing(&ctx.resource, claim),
            _ => claim.clone(),
        };
        replicated.push(disk(ctx, &volume.name, claim, &pvc)?);
        block_size(ctx, vm, &volume.name, claim)?;
    }
    if has_state {
        let pvc = volumes::state_backing(&ctx.resource);
        replicated.push(volumes::protected(
            volumes::STATE,
            &pvc,
            backing::STATE_BYTES,
            0,
        ));
    }
    match block_tracking::problem(vm, &replicated) {
        Some(problem) => refuse(condition::CHANGED_BLOCK_TRACKING, problem),
        None => Ok(replicated),
    }
}

/// `matchVolume` gives an image the block size of its file system, and the DRBD device over that image has 512 bytes.
fn block_size(ctx: &RequestContext, vm: &Value, name: &str, claim: &str) -> Result<(), Verdict> {
    if ctx.s.claim(claim).map(backing::mode) != Some(VolumeMode::Filesystem) {
        return Ok(());
    }
    if let Some(why) = ctx.s.revisions.get("preference").and_then(Seen::unknown) {
        return wait(condition::CLUSTER_UNREACHABLE, not_yet(why));
    }
    let own = Vm(vm).template().disk(name);
    let preference = ctx.s.preference().filter(|_| own["cdrom"].is_null());
    let running = ctx.s.vmi.present().map(|vmi| Vmi(vmi).spec().disk(name));
    let sizes = [
        Some(&own["blockSize"]),
        preference.map(|it| &it["devices"]["preferredDiskBlockSize"]),
        running.map(|disk| &disk["blockSize"]),
    ];
    let size = sizes.into_iter().flatten().find(|size| size.is_object());
    let matching = size.map(|size| &size["matchVolume"]);
    if matching.is_none_or(|it| it.is_null() || it["enabled"] == false) {
        return Ok(());
    }
    let cause = format!(
        "disk {name} has blockSize.matchVolume on the Filesystem claim {claim}, so its sector size would change to 512 bytes"
    );
    let advice = "Nothing was changed. Give the disk blockSize.custom instead, with the logical and physical size that the guest sees now, usually 4096";
    refuse(
        condition::UNSUPPORTED_VOLUME_TYPE,
        cannot(cause).advise(advice),
    )
}

/// The volume for a disk that was added to a protected VM, and gets this index.
pub(crate) fn added(
    ctx: &RequestContext,
    name: &str,
    index: i32,
) -> Result<ProtectedVolume, Verdict> {
    let vm = ctx.s.vm.present().unwrap_or(&Value::Null);
    let planned = volumes::plan(vm).into_iter().find(|p| p.name == name);
    let Some(Planned {
        claim: Some(claim),
        fate,
        ..
    }) = planned
    else {
        return wait(condition::VOLUME_NOT_READY, not_yet("it has no claim"));
    };
    if let Some(why) = refusal(ctx, name, &claim, &fate)? {
        return refuse(condition::UNSUPPORTED_VOLUME_TYPE, cannot(why));
    }
    let pvc = match fate {
        Fate::Copied => volumes::added_copy_backing(&ctx.resource, &claim, index),
        _ => claim.clone(),
    };
    if !node_storage::is_reported(ctx.s) {
        let cause = format!(
            "the node agent on {} has not reported its disks",
            ctx.source
        );
        return wait(condition::VOLUME_NOT_READY, not_yet(cause));
    }
    if join_checks::is_reserved(ctx, &claim) {
        let cause = format!(
            "PersistentVolumeClaim {claim} is ReadWriteOncePod, and cannot be checked while the VM uses it. Stop the VM"
        );
        return wait(condition::VOLUME_NOT_READY, not_yet(cause));
    }
    block_size(ctx, vm, name, &claim)?;
    disk(ctx, name, &claim, &pvc)
}

/// Why an added disk cannot be replicated, as a clause.
pub(crate) fn as_clause(verdict: Verdict) -> String {
    match verdict {
        Verdict::Invalid(_, why) => why,
        Verdict::Refuse(_, problem) | Verdict::Wait(_, problem) => match &problem.advice {
            Some(advice) => format!("{}. {}", problem.cause, advice.trim_end_matches('.')),
            None => problem.cause.into(),
        },
    }
}

/// Why a volume cannot be replicated, by its kind or because of other VMs.
fn refusal(
    ctx: &RequestContext,
    name: &str,
    claim: &str,
    fate: &Fate,
) -> Result<Option<String>, Verdict> {
    if let Fate::Refused(why) = fate {
        return Ok(Some(format!("volume {name} {why}")));
    }
    let others = known(&ctx.s.claim_users, "the other users of its claims")?;
    let others = others
        .into_iter()
        .flatten()
        .filter(|user| user.claim == claim && (user.writes || *fate != Fate::Copied));
    let others: Vec<&str> = others.map(|user| user.vm.as_str()).collect();
    Ok((!others.is_empty()).then(|| {
        format!(
            "volume {name} shares PersistentVolumeClaim {claim} with VM {}, and only a claim that all VMs use read-only can be shared",
            others.join(", ") ) }))
}

/// Refuses all volumes that cannot be replicated, at once.
fn supported(ctx: &RequestContext, vm: &Value, planned: &[Planned]) -> Result<(), Verdict> {
    let mut refused = Vec::new();
    let mut used = BTreeMap::new();
    for Planned { name, claim, fate } in planned {
        let Some(claim) = claim else {
            if let Fate::Refused(why) = fate {
                refused.push(format!("volume {name} {why}"));
            }
            continue;
        };
        if let Some(why) = refusal(ctx, name, claim, fate)? {
            refused.push(why);
        } else if let Some(first) = used.insert(claim, name) {
            refused.push(format!(
                "volumes {first} and {name} use the same PersistentVolumeClaim {claim}"
            ));
        }
    }
    let running = ctx.s.vmi.present().map(Vmi);
    for volume in running.into_iter().flat_map(Vmi::volumes) {
        let name = volume.name();
        if volume.is_hotpluggable() && planned.iter().all(|p| p.name != name) {
            refused.push(format!(
                "volume {name} is hotplugged and not in the manifest, so a restart would lose it"
            ));
        }
    }
    if volumes::has_persistent_state(vm) && planned.iter().any(|p| p.name == volumes::STATE) {
        refused.push(format!(
            "volume {} has the name that the replicated TPM and EFI state needs",
            volumes::STATE
        ));
    }
    if refused.is_empty() {
        return Ok(());
    }
    let problem = cannot(refused.join("; "))
        .advise("Nothing was changed. Give the VM disks of its own, or detach these");
    refuse(condition::UNSUPPORTED_VOLUME_TYPE, problem)
}

fn count(ctx: &RequestContext, disks: usize, has_state: bool) -> Result<(), Verdict> {
    let most = MOST_DISKS - usize::from(has_state);
    if disks == 0 {
        let problem = cannot("it has no disk to replicate")
            .advise("Add a persistentVolumeClaim or dataVolume volume");
        return refuse(condition::NO_REPLICATED_DISKS, problem);
    }
    if disks <= most {
        return Ok(());
    }
    let beside = if has_state {
        " beside persistent TPM or EFI state"
    } else {
        ""
    };
    let cause = format!(
        "VirtualMachine {} has {disks} disks; at most {most} are supported{beside}",
        ctx.vm
    );
    let advice = format!(
        "Nothing was changed. Detach {}, or put their data on fewer disks",
        disks - most
    );
    refuse(
        condition::TOO_MANY_DISKS,
        cannot(ctx.about_vm(ctx.source, cause)).advise(advice),
    )
}

/// The volume on the backing claim `pvc` for the VM's `claim`. Its size is the claim's until the node agent has measured it.
fn disk(
    ctx: &RequestContext,
    name: &str,
    claim: &str,
    pvc: &str,
) -> Result<ProtectedVolume, Verdict> {
    let object = ObjectRef::new("PersistentVolumeClaim", &ctx.vm.namespace, claim).on(ctx.source);
    let not_ready = |state: &str| {
        let cause = Cause::of(object.clone(), format!("of volume {name} {state}"));
        wait(condition::VOLUME_NOT_READY, not_yet(cause))
    };
    let Some(found) = ctx.s.claim(claim) else {
        return not_ready("does not exist");
    };
    has_no_other_engine(ctx.source, found)?;
    let import = found.annotations().get(IMPORT_PHASE);
    if import.is_some_and(|phase| phase != "Succeeded") {
        return not_ready("is still being imported");
    }
    if found.metadata.deletion_timestamp.is_some() {
        return not_ready("is being deleted");
    }
    let must_be_read = claim != pvc || backing::mode(found) == VolumeMode::Filesystem;
    if must_be_read
        && backing::has_access_mode(found, "ReadWriteOncePod")
        && ctx.s.vmi.present().is_some()
    {
        return not_ready(
            "is ReadWriteOncePod, and cannot be checked while the VM runs. Stop the VM",
        );
    }
    class(ctx, found, &object)?;
    let capacity = backing::capacity(found).filter(|_| backing::mode(found) == VolumeMode::Block);
    match capacity
        .or(backing::requested(found))
        .filter(|bytes| *bytes > 0)
    {
        Some(bytes) => Ok(volumes::protected(name, pvc, bytes, 0)),
        None => not_ready("has no size until it is bound"),
    }
}

/// Refuses a claim that another engine protects.
pub(super) fn has_no_other_engine(
    cluster: &str,
    claim: &PersistentVolumeClaim,
) -> Result<(), Verdict> {
    let Some(engine) = Engine::SiteRecovery.other_than(&claim.metadata) else {
        return Ok(());
    };
    let path = farshore_common::object::path(&claim.metadata);
    protected_by(engine, format!("PersistentVolumeClaim {path} on {cluster}"))
}

/// Two engines would overwrite each other's replicas, and each could start the VM on another cluster.
pub(super) fn protected_by<T>(engine: Engine, object: String) -> Result<T, Verdict> {
    let problem = cannot(format!("{object} is protected by {engine}")).advise(format!(
        "Nothing was changed. Remove it from the protection of {engine} first"
    ));
    refuse(condition::VM_ALREADY_PROTECTED, problem)
}

/// Whether the other side has a class for the claim.
fn class(
    ctx: &RequestContext,
    claim: &PersistentVolumeClaim,
    object: &ObjectRef,
) -> Result<(), Verdict> {
    let class = backing::class(claim);
    let mapped = class.and_then(|class| backing::mapped_class(ctx, class));
    let class = class.unwrap_or_default();
    let Some(mapped) = mapped else {
        let policy = ctx
            .policy
            .and_then(|p| p.metadata.name.as_deref())
            .unwrap_or_default();
        let problem = cannot(format!(
            "StorageClass \"{class}\" of {object} is not mapped"
        ))
        .advise("Add it to spec.storageClassMappings")
        .run(format!(
            "kubectl -n {} edit drbdreplicationpolicy {policy}",
            ctx.namespace()
        ));
        return refuse(condition::STORAGE_CLASS_NOT_MAPPED, problem);
    };
    let classes = known(&ctx.t.storage_classes, "the storage classes")?;
    if classes.is_some_and(|all| all.contains(&mapped)) {
        return Ok(());
    }
    let target = ctx.target;
    let hint = spelling::hint(&mapped, classes.into_iter().flatten());
    let problem = cannot(format!("StorageClass \"{class}\" of {object} maps to \"{mapped}\", which does not exist on cluster {target}{hint}"))
        .advise("Create it, or map the class to another")
        .run(format!("kubectl --context {target} get storageclass"));
    refuse(condition::STORAGE_CLASS_NOT_MAPPED, problem)
}
