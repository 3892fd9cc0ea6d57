//! The restores by hand whose volumes cannot be bound and compared first. Those are refused.

use farshore_common::object::{annotation, find, name, namespace, text, volumes_of};
use farshore_common::storage::address;
use farshore_common::words;
use farshore_testudo_api::app_restore::{AppRestoreSpec, reason};
use serde_json::Value;

use super::plan::{class_or_default, mapped, mapped_class, takes, takes_kind};
use super::{Observed, Plan, Target};
use crate::kinds::{PERSISTENT_VOLUME_CLAIM as CLAIM, POD};
use crate::readiness::Fault;
use crate::volumes::entry;

/// Velero's annotations of a PVC in a backup: it has a CSI snapshot, and the data mover has uploaded that.
const SNAPSHOT: &str = "velero.io/volume-snapshot-name";
const UPLOAD: &str = "velero.io/data-upload-name";

/// The PVCs of the backup that a restore by hand creates, and into which it copies no files through a pod.
fn created_without_files<'a>(
    spec: &AppRestoreSpec,
    plan: &'a Plan,
    target: &Target,
) -> Vec<&'a Value> {
    let template = &spec.template;
    if spec.standby.is_some() || !takes_kind(template, CLAIM) {
        return Vec::new();
    }
    let is_created = |saved: &&Value| {
        let (home, claim) = (namespace(*saved), name(*saved));
        let there = mapped(template, home);
        let brings_it = |pod: &Value| {
            namespace(pod) == home
                && volumes_of(pod, claim).next().is_some()
                && takes(template, POD, pod)
        };
        entry(&plan.volumes, there, claim).is_some_and(|it| !it.state.is_carried())
            && find(&target.claims, there, claim).is_none()
            && (takes(template, CLAIM, saved) || plan.contents.of(POD).iter().any(brings_it))
    };
    plan.contents.of(CLAIM).iter().filter(is_created).collect()
}

/// The PVCs of the backup that Velero's data mover fills.
pub(super) fn moved<'a>(spec: &AppRestoreSpec, plan: &'a Plan, target: &Target) -> Vec<&'a Value> {
    let mut all = created_without_files(spec, plan, target);
    all.retain(|saved| {
        spec.template.restore_pvs != Some(false) && !annotation(*saved, UPLOAD).is_empty()
    });
    all
}

/// The data mover writes to a temporary PVC of its own as soon as that binds. So that PVC must get a new volume.
pub(super) fn check_data_mover(
    observed: &Observed,
    plan: &Plan,
    target: &Target,
) -> Result<(), Fault> {
    let spec = &observed.restore.spec;
    for saved in moved(spec, plan, target) {
        let class = class_or_default(mapped_class(spec, saved), &target.storage_classes);
        let mut volumes = target.volumes.iter();
        let available = volumes.find(|it| it.is_available() && it.spec.storage_class_name == class);
        let folder = find(&target.storage_classes, "", class)
            .and_then(|it| address::predicted(it, &observed.velero_namespace, "temporary"));
        let shared = folder.and_then(|folder| {
            let mut used = plan.sources.iter().chain(&target.volumes);
            used.find(|it| address::may_overlap(it, &folder))
        });
        let what = match (available, shared) {
            (Some(volume), _) => format!("the available PV {}", name(volume)),
            (None, Some(volume)) => format!("the folder of PV {}", name(volume)),
            (None, None) => continue,
        };
        let why = format!(
            "Velero's data mover could write PVC {}/{} to {what}. Map the PVC to a StorageClass that only provisions new volumes",
            mapped(&spec.template, namespace(saved)),
            name(saved)
        );
        return Err(Fault::new(reason::TARGET_IN_USE, why));
    }
    Ok(())
}

/// Refuses if a binder would create other PVCs than the restore asks for.
pub(super) fn check_binder(observed: &Observed, plan: &Plan, target: &Target) -> Result<(), Fault> {
    let spec = &observed.restore.spec;
    let refuse = |why: String| Err(Fault::new(reason::BUILD_RESTORE_SPEC_FAILED, why));
    // Velero takes one ConfigMap of modifiers, and the binder needs its own.
    if observed.restore.spec.template.resource_modifier.is_some() {
        return refuse("new PVCs must be bound and checked before they get files, which template.resourceModifier prevents. Move its rules to spec.resourceModifierRules".into());
    }
    // The backup's PVCs do not show which of them have a snapshot of a Velero plugin.
    let has_plugin_snapshots = (target.backup.as_ref())
        .is_some_and(|it| it["status"]["volumeSnapshotsCompleted"].as_i64() > Some(0));
    let mut others = created_without_files(spec, plan, target);
    others.retain(|saved| {
        let source = find(&plan.sources, "", text(&saved["spec"]["volumeName"]));
        has_plugin_snapshots
            || source.is_some_and(|it| it.spec.persistent_volume_reclaim_policy == "Retain")
            || !annotation(*saved, SNAPSHOT).is_empty()
            || !annotation(*saved, UPLOAD).is_empty()
    });
    if others.is_empty() {
        return Ok(());
    }
    let names = Vec::from_iter(others.iter().map(|it| name(*it)));
    refuse(format!(
        "new PVCs must be bound and checked before they get files, which would leave PVC {} without its snapshot or its retained PV. Restore the PVCs first, with template.includedResources [persistentvolumeclaims, persistentvolumes, volumesnapshots]. Then repeat this restore",
        words::list(&names)
    ))
}
