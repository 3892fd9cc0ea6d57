//! Judges what Ramen needs of a site for the PVCs that VolSync replicates.

use farshore_common::object::{label, name, path};
use farshore_common::words::list_by;
use farshore_ramen_api::meta::labels::{GROUP_REPLICATION_ID, REPLICATION_ID, STORAGE_ID};
use serde_json::Value;

use super::super::finding::{Finding, Place};
use super::super::read::all;
use super::observe::Facts;

/// None unless the site shows a sign of it: a shared class has the same labels as one for VolSync.
pub fn of_site(place: &Place, facts: &Facts) -> Option<Finding> {
    let check = place.check("volsync");
    let is_unmirrored = |class: &&Value| {
        let has = |key| !label(*class, key).is_empty();
        has(STORAGE_ID) && !has(REPLICATION_ID) && !has(GROUP_REPLICATION_ID)
    };
    let has_snapshots = |class: &&Value| {
        all(&facts.snapshot_classes).iter().any(|it| {
            it["driver"] == class["provisioner"]
                && label(it, STORAGE_ID) == label(*class, STORAGE_ID)
        })
    };
    let classes = all(&facts.storage_classes).iter().filter(is_unmirrored);
    let (fit, unfit): (Vec<_>, Vec<_>) = classes.partition(has_snapshots);
    let names = |classes: &[&Value]| list_by(classes, |class| name(*class).to_owned());
    if let Some(cause) = facts.volsync_sources.unknown() {
        return (!fit.is_empty()).then(|| check.unread("VolSync's ReplicationSources", cause));
    }
    if facts.volsync_sources.is_absent() {
        let fact = format!(
            "VolSync is not installed, so Ramen cannot replicate StorageClass {}",
            names(&fit)
        );
        let fix = "Install VolSync, unless both sites share that storage: docs/ramen/volsync.md";
        return (!fit.is_empty()).then(|| check.warning(fact, fix));
    }
    let mut destinations = all(&facts.volsync_destinations).iter();
    let mut sources = all(&facts.volsync_sources).iter();
    if let Some(found) = destinations.find(|it| it["status"]["rsyncTLS"]["address"].is_null()) {
        let fact = format!(
            "ReplicationDestination {} has no address, so it needs a load balancer",
            path(found)
        );
        Some(check.warning(fact, place.describe("replicationdestination", found)))
    } else if let Some(found) =
        sources.find(|it| it["status"]["latestMoverStatus"]["result"] == "Failed")
    {
        let fact = format!(
            "the last transfer of ReplicationSource {} has failed",
            path(found)
        );
        Some(check.warning(fact, place.describe("replicationsource", found)))
    } else if !unfit.is_empty() {
        let fact = format!(
            "StorageClass {} has no VolumeSnapshotClass with its driver and its label {STORAGE_ID}",
            names(&unfit)
        );
        let fix = "Create one, unless both sites share that storage: docs/ramen/volsync.md";
        Some(check.warning(fact, fix))
    } else {
        (!fit.is_empty()).then(|| check.passed(format!("VolSync can replicate {}", names(&fit))))
    }
}
