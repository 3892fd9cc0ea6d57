//! The restore of a backup from snapshots. Its files came through pods that mounted clones. On the target these pods mount
//! the application's PVCs, and are placed as the application's pods would be. All checks of a restore then apply as they are.

use farshore_common::hub::only;
use farshore_common::object::{Object, annotation, find, items, label, name, namespace, text};
use farshore_testudo_api::app_restore::{AppRestoreSpec, Part, VolumeState, reason};
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::snapshots::SNAPSHOT_OF;
use serde_json::{Value, json};

use super::plan::{Contents, Plan, mapped, only_for, spare_from_hooks, takes};
use crate::kinds::{PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM as CLAIM, POD};
use crate::modifiers::system::{patch, rule, volume_name_cleanup};
use crate::readiness::Fault;
use crate::volumes::entry;

/// Annotation of a clone's pod: the fields of the application's pod that a restore goes by.
const ORIGINAL: &str = "testudo.softcdata.com/original";
const METADATA: [&str; 2] = ["labels", "ownerReferences"];
const SPEC: [&str; 3] = ["volumes", "affinity", "topologySpreadConstraints"];
/// Label and scheduling gate of a pod of the application whose PVCs are restored through another.
const REPLACED: &str = "testudo.softcdata.com/replaced";

/// Whether a pod mounts clones for this backup. One that an earlier run has left has older data.
pub(crate) fn is_pod_of(pod: &dyn Object, backup: &str) -> bool {
    !label(pod, SNAPSHOT_OF).is_empty() && label(pod, labels::TRAFFICLESS_RUN) == backup
}

/// Stores in a clone's pod what [`as_original`] needs. `volumes` are those that it gets on the target.
pub(crate) fn note_original(pod: &mut Value, original: &Value, volumes: &Value) {
    let mut noted = fields(original);
    noted["spec"]["volumes"] = volumes.clone();
    pod["metadata"]["annotations"][ORIGINAL] = noted.to_string().into();
}

/// A clone's pod with the application's PVCs, labels and placement.
pub(crate) fn as_original(pod: &Value) -> Value {
    let noted: Value = serde_json::from_str(annotation(pod, ORIGINAL)).unwrap_or_default();
    let mut changed = pod.clone();
    changed["spec"] = only(&pod["spec"], |field| !SPEC.contains(&field));
    json_patch::merge(&mut changed, &fields(&noted));
    changed
}

fn fields(pod: &Value) -> Value {
    let metadata = only(&pod["metadata"], |field| METADATA.contains(&field));
    let spec = only(&pod["spec"], |field| SPEC.contains(&field));
    json!({"metadata": metadata, "spec": spec})
}

/// The plan for any backup.
pub fn plan(spec: &AppRestoreSpec, mut contents: Contents) -> Result<Plan, Fault> {
    let backup = &spec.backup_source;
    let pods = contents.objects.entry(POD.plural).or_default();
    // A PVC without files is restored through the first of its pods.
    pods.sort_by_key(|pod| !is_pod_of(pod, backup));
    for pod in pods.iter_mut().filter(|pod| is_pod_of(&**pod, backup)) {
        if spec.standby.is_none() && takes(&spec.template, POD, pod) {
            let why = "the backup is from snapshots, and the application's pods would start on empty volumes. Copy the spec of an AppRestore of its DataSync, and set backupSource";
            return Err(Fault::new(reason::BUILD_RESTORE_SPEC_FAILED, why));
        }
        *pod = as_original(pod);
    }
    Ok(Plan::of(spec, contents))
}

/// Adds to a restore what a backup from snapshots needs.
pub fn adapt(spec: &mut AppRestoreSpec, plan: &Plan) {
    let pods = plan.contents.of(POD);
    if spec.standby != Some(Part::Data)
        || !pods.iter().any(|pod| is_pod_of(pod, &spec.backup_source))
    {
        return;
    }
    // Velero knows of no files for these PVs, so it would restore a retained one as it is, with the source's storage.
    if (plan.contents.of(CLAIM).iter()).any(|claim| is_retained(claim, spec, plan)) {
        spec.template.include_cluster_resources = Some(false);
        // First, so that a user's rule can still name a PV of the standby.
        spec.resource_modifier_rules
            .insert(0, volume_name_cleanup(&[]));
    }
    // Restore hooks would find the volumes of these pods empty.
    let replaced = Vec::from_iter(pods.iter().filter(|pod| is_replaced(pod, spec, plan)));
    spare_from_hooks(spec, REPLACED, &replaced);
    let gates = json!([{"name": REPLACED}]).to_string();
    for pod in replaced {
        let gated = rule("pods", vec![patch("add", "/spec/schedulingGates", &gates)]);
        spec.resource_modifier_rules.push(only_for(pod, gated));
    }
}

fn is_retained(claim: &Value, spec: &AppRestoreSpec, plan: &Plan) -> bool {
    let planned = entry(
        &plan.volumes,
        mapped(&spec.template, namespace(claim)),
        name(claim),
    );
    let volume = find(
        plan.contents.of(PERSISTENT_VOLUME),
        "",
        text(&claim["spec"]["volumeName"]),
    );
    planned.is_some_and(|it| it.state != VolumeState::Excluded)
        && volume.is_some_and(|it| it["spec"]["persistentVolumeReclaimPolicy"] != "Delete")
}

fn is_replaced(pod: &Value, spec: &AppRestoreSpec, plan: &Plan) -> bool {
    let volumes = || items(&pod["spec"]["volumes"]);
    volumes().any(|it| it["persistentVolumeClaim"].is_object())
        && volumes().all(|it| plan.contents.copy(pod, text(&it["name"])).is_none())
        && (plan.volumes_through(pod, mapped(&spec.template, namespace(pod)))).is_empty()
}
