//! VRGs, and what they have left on a site.
//!
//! Up to release 0.3.0 the hub sent `spec.primaryReport` as JSON in two annotations. That is no [step](super::STEPS): the hub is
//! the only writer of a VRG's spec, and may be upgraded before or after a site. So the VRG is only opened in memory, and the hub
//! sends each site the form that it reads.

use farshore_common::Seen;
use farshore_common::meta::annotation;
use farshore_common::projection::Claim;
use farshore_common::storage::mark::{Mark, Owner, Role};
use farshore_ramen_api::VolumeReplicationGroup;
use farshore_ramen_api::vrg::{PrimaryReport, VolumeReplicationGroupStatus};
use serde_json::{Value, json};

const NEEDS: &str = "ramendr.openshift.io/needs";
const INVENTORY: &str = "ramendr.openshift.io/inventory";

/// A VRG with `spec.primaryReport` in place of the annotations. These stay as empty ones, which [`vrg_for_site`] looks for.
pub fn open_vrg(mut vrg: VolumeReplicationGroup) -> VolumeReplicationGroup {
    let report = PrimaryReport {
        needs: serde_json::from_str(annotation(&vrg.metadata, NEEDS)).ok(),
        objects: serde_json::from_str(annotation(&vrg.metadata, INVENTORY)).ok(),
    };
    if report != PrimaryReport::default() {
        vrg.spec.primary_report.get_or_insert(report);
    }
    for (key, value) in vrg.metadata.annotations.iter_mut().flatten() {
        if [NEEDS, INVENTORY].contains(&key.as_str()) {
            value.clear();
        }
    }
    vrg
}

/// A VRG as it is sent to the site that has `shown` this one. An API server whose CRD lacks `spec.primaryReport` would refuse
/// it, and a failover with it. So the field goes only to a site that reports `status.observedSpec`, which came with it.
pub fn vrg_for_site(
    wanted: &VolumeReplicationGroup,
    shown: Option<&VolumeReplicationGroup>,
) -> VolumeReplicationGroup {
    let mut vrg = wanted.clone();
    let annotations = vrg.metadata.annotations.get_or_insert_default();
    // Open Cluster Management's agent removes no annotation.
    let present = shown.and_then(|it| it.metadata.annotations.as_ref());
    for key in [NEEDS, INVENTORY] {
        if present.is_some_and(|all| all.contains_key(key)) {
            annotations.insert(key.into(), String::new());
        }
    }
    let status = VolumeReplicationGroupStatus::or_empty(shown);
    if status.observed_spec.is_empty()
        && let Some(report) = vrg.spec.primary_report.take()
    {
        let needs = report.needs.map(|it| json!(it).to_string());
        let objects = report.objects.map(|it| json!(it).to_string());
        annotations.insert(NEEDS.into(), needs.unwrap_or_default());
        annotations.insert(INVENTORY.into(), objects.unwrap_or_default());
    }
    vrg
}

/// Gives a replica the mark of a standby if it has none, and returns whether it had none. Release 0.3.0 gave a replica only the
/// labels of its VRG, so its syncs must show which volume is its own.
pub(crate) fn mark_replica(replica: &mut Claim, owner: Owner) -> bool {
    if Mark::read(&*replica).is_some() {
        return false;
    }
    let mark = Mark {
        owner,
        role: Role::Standby,
        volume: None,
    };
    let annotations = replica.metadata.annotations.get_or_insert_default();
    annotations.extend(mark.annotations());
    true
}

/// Whether a Recipe beside the operator is the one with which the last capture was made. Up to release 0.3.0 it had no limits
/// there, and it keeps its reach: no user can write the stores, and admission guards the parameters.
pub(crate) fn recipe_keeps_reach(recipe: &Seen<Value>, captured: &Seen<Value>) -> bool {
    let both = recipe.present().zip(captured.present());
    both.is_some_and(|(recipe, captured)| recipe["spec"] == captured["spec"])
}
