//! Finds that a stopped workload has run while Testudo did not look, as when you start a standby without the hub.
//!
//! Its pods leave no trace, but a start and a stop each raise its generation. So a PVC notes the generations of its stopped
//! workloads, on the site, where that outlasts the hub. Velero raises them too, so a note holds until the next restore.

use farshore_common::object::{annotation, label, name, namespace, uid};
use farshore_common::projection::Claim;
use farshore_common::storage::mark;
use farshore_testudo_api::velero::RESTORE_NAME;
use serde_json::{Value, json};

use super::kind::WorkloadKind;
use super::workload::{mounts, replicas};
use crate::claim_marks::{ClaimPatch, STOPPED_AT};
use crate::kinds::Kind;

/// A single change, such as a controller's answer to a restore, has not both started and stopped a workload.
const START_AND_STOP: i64 = 2;

/// A workload with its kind.
pub(crate) type Listed<'a> = (Kind, &'a Value);

/// The Deployments and StatefulSets that mount a PVC. The generation of a custom resource can count its status too.
fn users<'a>(claim: &Claim, workloads: &[Listed<'a>]) -> Vec<Listed<'a>> {
    let mut all = workloads.to_vec();
    all.retain(|(kind, workload)| {
        WorkloadKind::SCALED.map(WorkloadKind::api).contains(kind)
            && namespace(*workload) == namespace(claim)
            && mounts(workload, name(claim))
    });
    all
}

/// What a workload's entry in the note begins with.
fn key(workload: &Value) -> String {
    format!("{}/{}=", uid(workload), label(workload, RESTORE_NAME))
}

fn generation(workload: &Value) -> i64 {
    workload["metadata"]["generation"].as_i64().unwrap_or(0)
}

/// Whether a workload of this PVC may have run since the note. A consent to overwrite it settles that.
pub(crate) fn was_started(claim: &Claim, workloads: &[Listed]) -> bool {
    let has_advanced = |(_, workload): &Listed| {
        let (key, mut entries) = (key(workload), annotation(claim, STOPPED_AT).split(','));
        let noted = entries.find_map(|it| it.strip_prefix(&key)?.parse::<i64>().ok());
        noted.is_some_and(|noted| generation(workload).saturating_sub(noted) >= START_AND_STOP)
    };
    !mark::has_consent(claim) && users(claim, workloads).iter().any(has_advanced)
}

/// The patch that renews a PVC's note, unless that is current or one of its workloads runs.
pub(crate) fn note(claim: &Claim, workloads: &[Listed]) -> Option<ClaimPatch> {
    let mut entries = Vec::new();
    for (kind, workload) in users(claim, workloads) {
        if replicas(kind, workload) > 0 {
            return None;
        }
        entries.push(format!("{}{}", key(workload), generation(workload)));
    }
    let note = entries.join(",");
    if note.is_empty() || note == annotation(claim, STOPPED_AT) {
        return None;
    }
    let metadata = json!({"uid": uid(claim), "annotations": {STOPPED_AT: note}});
    Some(ClaimPatch::new(claim, json!({"metadata": metadata})))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::DEPLOYMENT;
    use crate::typed;

    #[test]
    fn two_changes_are_a_start_unless_a_restore_has_come_between() {
        let web = |generation: i64, restore: &str| {
            let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "web"}}]);
            json!({
                "metadata": {"namespace": "shop", "uid": "w", "generation": generation, "labels": {RESTORE_NAME: restore}},
                "spec": {"replicas": 0, "template": {"spec": {"volumes": volumes}}},
            })
        };
        let mut claim = json!({"metadata": {"namespace": "shop", "name": "web", "uid": "c"}});
        let noted = note(&typed(&claim), &[(DEPLOYMENT, &web(5, "first"))]).unwrap();
        json_patch::merge(&mut claim, &noted.patch);
        let claim: Claim = typed(claim);
        assert_eq!(note(&claim, &[(DEPLOYMENT, &web(5, "first"))]), None);
        for (workload, expected) in [
            (web(6, "first"), false),
            (web(7, "first"), true),
            (web(7, "second"), false),
        ] {
            assert_eq!(
                was_started(&claim, &[(DEPLOYMENT, &workload)]),
                expected,
                "{workload}"
            );
        }
    }
}
