//! Reads the points of a group, in the order that `core::points::work::Observed` asks for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use farshore_common::kind::{CONFIG_MAP, NODE};
use farshore_common::meta;
use farshore_common::object::{annotation, label, name, resource_version, uid};
use farshore_common::projection::Node;
use farshore_common::snapshot::{SNAPSHOT, SNAPSHOT_CLASS};
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, labels};
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, VmRef, names};
use farshore_site_recovery_core::points::record::{
    self, NAMESPACE, POINT, Record, State, VmRecord,
};
use farshore_site_recovery_core::points::work::{Classes, Decision, Observed, Stored};
use farshore_site_recovery_core::points::{group_snapshot, limits};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::ResourceExt;
use serde_json::Value;
use tokio::time::Instant;

use super::{access, intact};
use crate::indexes::BY_VM;

type Resources = BTreeMap<VmRef, Arc<DRBDResource>>;
type Result<T> = std::result::Result<T, ReconcileError>;

/// How old the classes and the state of a ready point may be while points are taken.
const RECENT: Duration = Duration::from_secs(10);
const CLASSES_VALID: Duration = Duration::from_secs(300);

/// The DRBDResources of a mirror's members.
pub(super) async fn resources(frame: &Frame, mirror: &ProtectionGroup) -> Result<Resources> {
    let members = Vec::from_iter(
        mirror
            .spec
            .members
            .iter()
            .filter_map(|it| it.vm_ref.as_ref()),
    );
    resources_of(frame, mirror, &members).await
}

/// Reads the DRBDResources of the VMs that a decision would record again, live. Returns whether there are any.
pub(super) async fn confirm(
    frame: &Frame,
    seen: &mut Observed,
    decision: &Decision,
) -> Result<bool> {
    let vms = Vec::from_iter(decision.vm_records().map(|(_, vm)| vm));
    if !vms.is_empty() {
        let live = resources_of(&frame.live().unwatched(), &seen.mirror, &vms).await?;
        seen.resources.retain(|vm, _| !vms.contains(&vm));
        seen.resources.extend(live);
    }
    Ok(!vms.is_empty())
}

async fn resources_of(
    frame: &Frame,
    mirror: &ProtectionGroup,
    vms: &[&VmRef],
) -> Result<Resources> {
    let places = Vec::from_iter(vms.iter().map(|vm| (vm.namespace.clone(), vm.name.clone())));
    let zone = meta::label(&mirror.metadata, labels::ZONE);
    let ours = |it: Arc<DRBDResource>| (it.spec.zone == zone).then(|| (it.vm(), it));
    let all = frame
        .own::<DRBDResource>("")
        .wake_on(&["/spec/role", "/status/conditions"]);
    let all = all.shared().by_each(BY_VM, places);
    Ok(BTreeMap::from_iter(all.filter_map("", ours).await?))
}

/// What is not read again in each round. A site's points take minutes, at two rounds a second.
#[derive(Default)]
pub(super) struct Reader {
    classes: Arc<Classes>,
    classes_read: Option<Instant>,
    /// The VM records of the points that are taken or deleted, by the UIDs of those. Only this task creates them.
    vms: BTreeMap<String, BTreeMap<String, VmRecord>>,
    /// When a ready point was found intact, by its resourceVersion.
    intact: BTreeMap<String, Instant>,
}

impl Reader {
    /// A round that may be the last for a while must read everything, so that any change wakes it.
    pub fn begin_round(&mut self, is_busy: bool) {
        self.intact.retain(|_, at| is_busy && at.elapsed() < RECENT);
        if !is_busy {
            self.vms.clear();
        }
    }

    pub async fn observe(
        &mut self,
        frame: &Frame,
        cluster: &str,
        mirror: Arc<ProtectionGroup>,
        resources: Resources,
    ) -> Result<Observed> {
        let points = self.points(frame, &mirror.name_any()).await?;
        self.read_classes(frame, CLASSES_VALID).await?;
        let mut seen = Observed {
            cluster: cluster.into(),
            points,
            renewed: BTreeMap::new(),
            resources,
            mirror,
            classes: self.classes.clone(),
            free: BTreeMap::new(),
            costs: None,
        };
        if seen.is_standby() {
            let nodes = frame.cached().local::<Node>(NODE, "").unwatched().shared();
            for pool in limits::pools(&seen).into_keys() {
                let free = nodes
                    .get(&pool.node)
                    .await?
                    .and_then(|it| annotation(&*it, &pool.annotation).parse::<i64>().ok());
                seen.free.extend(free.map(|bytes| (pool, bytes)));
            }
        }
        let turns = seen
            .points
            .iter()
            .flat_map(|it| it.record.turns.begun.keys());
        let turns = BTreeSet::from_iter(turns);
        let in_turn = seen
            .resources
            .iter()
            .filter(|(vm, _)| turns.contains(&vm.to_string()));
        let nodes = BTreeSet::from_iter(in_turn.filter_map(|(_, it)| it.spec.node_name.clone()));
        // A stale Lease only delays a point.
        let leases = frame.cached().own::<Lease>(WORKLOAD_NAMESPACE).unwatched();
        for node in nodes {
            let lease = leases.get(&names::agent_lease(&node)).await?;
            seen.renewed
                .extend(lease.and_then(|it| Some((node, it.spec?.renew_time?.0))));
        }
        Ok(seen)
    }

    /// The records come from a cache: each write of one carries its resourceVersion.
    pub async fn points(&mut self, frame: &Frame, group: &str) -> Result<Vec<Stored>> {
        let records = frame.cached().local::<Value>(CONFIG_MAP, NAMESPACE);
        let mut points = Vec::new();
        for object in records.list(&record::of_group(group)).await? {
            record::check_format(&object).map_err(ReconcileError::new)?;
            // A damaged record is left alone, with its snapshots.
            let Some(record) = record::read::<Record>(&object) else {
                continue;
            };
            let mut point = Stored::new(object, record);
            if point.record.has_ended() {
                self.vms.remove(uid(&point.object));
                self.judge(frame, &mut point).await?;
            } else {
                self.read_parts(frame, &mut point).await?;
            }
            points.push(point);
        }
        Ok(points)
    }

    async fn judge(&mut self, frame: &Frame, point: &mut Stored) -> Result<()> {
        let version = resource_version(&point.object).to_owned();
        if self.intact.contains_key(&version) {
            point.usable = point.record.snapshots;
            return Ok(());
        }
        intact::judge(frame, point).await?;
        if !point.has_lost_snapshots() {
            self.intact.insert(version, Instant::now());
        }
        Ok(())
    }

    /// The snapshots come from a cache. One that it shows as cut was cut before anything that is read later.
    async fn read_parts(&mut self, frame: &Frame, point: &mut Stored) -> Result<()> {
        self.read_classes(frame, RECENT).await?;
        let (id, live) = (name(&point.object), frame.live().unwatched());
        let selector = format!("{POINT}={id}");
        point.vms = match self.vms.remove(uid(&point.object)) {
            Some(known) => known,
            None => BTreeMap::from_iter(
                live.local::<Value>(CONFIG_MAP, NAMESPACE)
                    .filter_map(&selector, brief)
                    .await?,
            ),
        };
        let snapshots = frame.cached().local::<Value>(SNAPSHOT, "");
        point.snapshots = snapshots.list_if_served(&selector).await?;
        if point.record.state == State::Taking || !point.snapshots.is_empty() {
            self.vms
                .insert(uid(&point.object).into(), point.vms.clone());
        }
        let Some(kind) = self.classes.group_version.map(group_snapshot::group_kind) else {
            return Ok(());
        };
        let groups = live
            .local::<Value>(kind, "")
            .list_if_served(&selector)
            .await?;
        if point.record.state == State::Taking {
            for home in group_snapshot::namespaces_with_new_members(&groups, &point.snapshots) {
                let member = |it: Value| {
                    groups
                        .iter()
                        .any(|group| group_snapshot::is_member(&it, group))
                        .then_some(it)
                };
                let found = live
                    .local::<Value>(SNAPSHOT, home)
                    .filter_map(&format!("!{POINT}"), member)
                    .await?;
                point.new_members.extend(found);
            }
        }
        point.groups = groups.into_iter().map(|it| (kind, it)).collect();
        Ok(())
    }

    /// Reads back the VM records that a decision has tried to write. Even a write that has failed may have been stored.
    pub async fn learn(&mut self, frame: &Frame, points: &[Stored], decision: &Decision) {
        let records = frame
            .live()
            .unwatched()
            .local::<Value>(CONFIG_MAP, NAMESPACE);
        let tried = Vec::from_iter(decision.vm_records());
        for (object, _) in tried {
            let point = points
                .iter()
                .find(|it| name(&it.object) == label(object, POINT));
            let key = point.map_or("", |it| uid(&it.object));
            if let Some(mut known) = self.vms.remove(key)
                && let Ok(found) = records.get(name(object)).await
            {
                known.extend(found.and_then(brief));
                self.vms.insert(key.into(), known);
            }
        }
    }

    async fn read_classes(&mut self, frame: &Frame, valid: Duration) -> Result<()> {
        if self.classes_read.is_some_and(|at| at.elapsed() < valid) {
            return Ok(());
        }
        access::require_all(frame).await?;
        let live = frame.live().unwatched();
        let mut classes = Classes {
            storage: live.own::<StorageClass>("").list("").await?,
            snapshots: live
                .local::<Value>(SNAPSHOT_CLASS, "")
                .list_if_served("")
                .await?,
            ..Classes::default()
        };
        for version in group_snapshot::VERSIONS {
            let found = live
                .local::<Value>(group_snapshot::class_kind(version), "")
                .look_if_served("")
                .await;
            // An optional kind that cannot be read, as without its conversion webhook, must not end all points.
            if found.unknown().is_some() {
                (classes.groups, classes.group_version) =
                    (self.classes.groups.clone(), self.classes.group_version);
            } else if let Some(all) = found.present() {
                (classes.groups, classes.group_version) =
                    (all.clone(), (!all.is_empty()).then_some(version));
                break;
            }
        }
        (self.classes, self.classes_read) = (Arc::new(classes), Some(Instant::now()));
        Ok(())
    }
}

/// A VM's record without its manifests, and the name of its ConfigMap.
fn brief(found: Value) -> Option<(String, VmRecord)> {
    let mut vm = record::read::<VmRecord>(&found)?;
    vm.manifest = Value::Null;
    for disk in &mut vm.disks {
        disk.claim = Value::Null;
    }
    Some((name(&found).to_owned(), vm))
}
