//! Reads the points of a group, in the order that `core::points::work::Observed` asks for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use farshore_common::kind::CONFIG_MAP;
use farshore_common::snapshot::{SNAPSHOT, SNAPSHOT_CLASS};
use farshore_common::{meta, object};
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, labels};
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, VmRef, names};
use farshore_site_recovery_core::points::record::{self, Record, State, VmRecord};
use farshore_site_recovery_core::points::work::{Observed, Stored};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::ResourceExt;
use serde_json::Value;

use crate::indexes::BY_VM;

type Resources = BTreeMap<VmRef, Arc<DRBDResource>>;

const CLASSES_VALID: Duration = Duration::from_secs(10);
/// An older Lease only delays a point.
const LEASE_VALID: Duration = Duration::from_secs(2);

/// The DRBDResources of a mirror's members.
pub(super) async fn resources(
    frame: &Frame,
    mirror: &ProtectionGroup,
) -> Result<Resources, ReconcileError> {
    let mut places = Vec::new();
    for member in &mirror.spec.members {
        places.extend(member.vm_ref.clone().map(|vm| (vm.namespace, vm.name)));
    }
    let zone = meta::label(&mirror.metadata, labels::ZONE);
    let ours = |it: Arc<DRBDResource>| (it.spec.zone == zone).then(|| (it.vm(), it));
    let all = frame
        .own::<DRBDResource>("")
        .wake_on(&["/spec/role", "/status/conditions"]);
    let all = all.shared().by_each(BY_VM, places);
    Ok(BTreeMap::from_iter(all.filter_map("", ours).await?))
}

/// The records come from a cache: each write of one carries its resourceVersion.
pub(super) async fn points(frame: &Frame, group: &str) -> Result<Vec<Stored>, ReconcileError> {
    let records = frame.cached().local::<Value>(CONFIG_MAP, record::NAMESPACE);
    let mut points = Vec::new();
    for object in records.list(&record::of_group(group)).await? {
        // A damaged record is left alone, with its snapshots.
        if let Some(record) = record::read::<Record>(&object) {
            points.push(stored(frame, group, object, record).await?);
        }
    }
    Ok(points)
}

pub(super) async fn observe(
    frame: &Frame,
    cluster: &str,
    mirror: Arc<ProtectionGroup>,
    cached: Resources,
) -> Result<Observed, ReconcileError> {
    let (group, live) = (mirror.name_any(), frame.live().unwatched());
    let points = points(frame, &group).await?;
    let is_taking = points.iter().any(|it| it.record.state == State::Taking);
    let mut seen = Observed {
        cluster: cluster.into(),
        points,
        renewed: BTreeMap::new(),
        resources: cached,
        mirror,
        storage_classes: Vec::new(),
        snapshot_classes: Vec::new(),
    };
    if !is_taking {
        return Ok(seen);
    }
    let classes = frame
        .cached()
        .own::<StorageClass>("")
        .max_age(CLASSES_VALID);
    seen.storage_classes = classes.list("").await?;
    let classes = frame
        .cached()
        .local::<Value>(SNAPSHOT_CLASS, "")
        .max_age(CLASSES_VALID);
    seen.snapshot_classes = classes.list_if_served("").await?;
    let nodes = BTreeSet::from_iter(
        seen.resources
            .values()
            .filter_map(|it| it.spec.node_name.clone()),
    );
    let leases = frame
        .cached()
        .own::<Lease>(WORKLOAD_NAMESPACE)
        .max_age(LEASE_VALID);
    for node in nodes {
        let lease = leases.get(&names::agent_lease(&node)).await?;
        seen.renewed
            .extend(lease.and_then(|it| Some((node, it.spec?.renew_time?.0))));
    }
    seen.resources = resources(&live, &seen.mirror).await?;
    let mirrors = live.beside(&*seen.mirror).shared();
    seen.mirror = mirrors.require(&group).await?;
    Ok(seen)
}

async fn stored(
    frame: &Frame,
    group: &str,
    object: Value,
    record: Record,
) -> Result<Stored, ReconcileError> {
    let (mut vms, mut snapshots) = (BTreeMap::new(), Vec::new());
    let selector = record::selector(group, &record.point.name);
    if matches!(record.state, State::Taking | State::Deleting) {
        let live = frame.live().unwatched();
        let brief = |found: Value| {
            let vm = VmRecord {
                manifest: Value::Null,
                ..record::read::<VmRecord>(&found)?
            };
            Some((object::name(&found).to_owned(), vm))
        };
        let records = live.local::<Value>(CONFIG_MAP, record::NAMESPACE);
        vms.extend(records.filter_map(&selector, brief).await?);
        snapshots = live
            .local::<Value>(SNAPSHOT, "")
            .list_if_served(&selector)
            .await?;
    }
    let mut stored = Stored {
        object,
        record,
        vms,
        snapshots,
        usable: 0,
        obstacles: BTreeMap::new(),
    };
    super::intact::judge(frame, &mut stored).await?;
    Ok(stored)
}
