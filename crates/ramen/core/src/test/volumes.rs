//! The PVCs of a copy: clones of the newest received snapshots. A label on each snapshot records the choice, and keeps it.

use farshore_common::converge::{Decided, Pending, Reads, Write, after, together};
use farshore_common::object::{annotation, find, is_deleted, label, name, namespace, path, phase};
use farshore_common::projection::{Claim, Pod};
use farshore_common::quantity;
use farshore_common::snapshot::{self, MANAGED_BY, SELECTED_NODE, SNAPSHOT, SNAPSHOT_CONTENT};
use farshore_common::storage::{Content, Snapshot, Volume};
use farshore_ramen_api::test::HOLD_PREFIX;
use serde_json::{Value, json};

use super::namespaces;
use super::subject::{Observed, short_hash};
use crate::kinds::{
    PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM as CLAIM, POD, SNAPSHOT_CLASS, STORAGE_CLASS,
};
use crate::stored::Pvc;
use crate::vrg;
use crate::vrg::volsync::Received;

fn hold(o: &Observed) -> String {
    format!("{HOLD_PREFIX}{}", o.id())
}

/// The size of the PVCs that a standby receives.
pub(super) fn bytes(vrg: &vrg::Observed) -> i64 {
    let all = vrg.received_pvcs();
    let sizes = all.iter().filter_map(|it| quantity::bytes(it.request()));
    sizes.fold(0, i64::saturating_add)
}

/// Ends when each PVC is bound to a clone.
pub(super) fn create(o: &Observed, vrg: &vrg::Observed, reads: &Reads) -> Decided<()> {
    let mut vrg = vrg.clone();
    for original in o.status.namespaces.keys() {
        vrg.claims.extend(reads.list::<Pvc>(CLAIM, original, "")?);
        (vrg.volsync.snapshots).extend(reads.list::<Snapshot>(SNAPSHOT, original, "")?);
    }
    let received = vrg.received_pvcs();
    let (mut chosen, mut holds) = (Vec::new(), Vec::new());
    for wanted in &o.status.volumes {
        let failed = |why: &str| Pending::Failed(format!("PVC {wanted} {why}"));
        let pvc = received.iter().find(|it| it.pvc.path() == *wanted);
        let pvc = pvc.ok_or_else(|| failed("is no longer replicated"))?;
        let held = pvc
            .ready
            .iter()
            .find(|it| !label(**it, &hold(o)).is_empty());
        let snapshot = *(held.or(pvc.ready.last()))
            .ok_or_else(|| failed("has no ready snapshot on this cluster"))?;
        if held.is_none() {
            let patch = json!({"metadata": {"labels": {hold(o): "true"}}});
            holds.push(Write::patch(SNAPSHOT, snapshot, patch));
        }
        chosen.push((pvc, snapshot));
    }
    after(holds)?;
    namespaces::create(o, reads)?;
    // Each step is one batch for all PVCs.
    let (mut due, mut steps) = (Vec::new(), Vec::new());
    for (pvc, snapshot) in chosen {
        match clone(o, reads, pvc, snapshot) {
            Err(Pending::Write(writes)) => due.extend(writes),
            step => steps.push(step),
        }
    }
    match together(steps) {
        Ok(_) | Err(Pending::Waiting(_)) if !due.is_empty() => after(due),
        decided => decided.map(drop),
    }
}

fn clone(o: &Observed, reads: &Reads, pvc: &Received, source: &Snapshot) -> Decided<()> {
    let within = (o.status.namespaces.get(&pvc.pvc.namespace)).map_or("", String::as_str);
    let import = format!("{}-{}", o.name(), short_hash(&pvc.pvc.path()));
    let claims = reads.list::<Claim>(CLAIM, within, "")?;
    if let Some(claim) = find(&claims, within, &pvc.pvc.name) {
        return bound(o, reads, claim);
    }
    let snapshots = reads.list::<Snapshot>(SNAPSHOT, within, &o.selector())?;
    let Some(imported) = find(&snapshots, within, &import) else {
        let content = reads.get::<Content>(SNAPSHOT_CONTENT, "", source.content_name())?;
        let content = content.unwrap_or_default();
        let handle = &content.status.snapshot_handle;
        if handle.is_empty() {
            let why = format!("VolumeSnapshot {} has no content", path(source));
            return Err(Pending::Failed(why));
        }
        let managed_by = label(&content, MANAGED_BY);
        let original = snapshot::Import {
            driver: &content.spec.driver,
            handle,
            class: content.spec.volume_snapshot_class_name.as_deref(),
            managed_by: (!managed_by.is_empty()).then_some(managed_by),
            volume_mode: pvc.volume_mode(),
        };
        let (metadata, classes) = (
            o.metadata(within, &import),
            reads.list(SNAPSHOT_CLASS, "", "")?,
        );
        let [content, snapshot] = original.manifests(&metadata, &classes, pvc.volume_mode());
        return after([
            Write::Create(SNAPSHOT_CONTENT, content),
            Write::Create(SNAPSHOT, snapshot),
        ]);
    };
    if !imported.is_ready() {
        let error = imported.error().map(|it| format!(": {it}"));
        let (path, error) = (path(imported), error.unwrap_or_default());
        return Err(Pending::Waiting(format!(
            "VolumeSnapshot {path} is not ready{error}"
        )));
    }
    let mut claim = json!({
        "metadata": {"namespace": within, "name": pvc.pvc.name, "labels": pvc.pvc.labels, "annotations": pvc.pvc.annotations},
        "spec": pvc.clone_spec(source),
    });
    claim["spec"]["dataSource"] = snapshot::data_source(&import);
    if let Some(node) = node(reads, pvc)? {
        claim["metadata"]["annotations"][SELECTED_NODE] = json!(node);
    }
    Err(Write::Create(CLAIM, CLAIM.manifest(claim)).into())
}

/// The node for a class that waits for a pod: the one on which VolSync receives. Local storage has the snapshot only there.
fn node(reads: &Reads, pvc: &Received) -> Decided<Option<String>> {
    let classes = reads.list::<Value>(STORAGE_CLASS, "", "")?;
    let class = find(&classes, "", &pvc.pvc.storage_class_name);
    if class.is_none_or(|it| it["volumeBindingMode"] != "WaitForFirstConsumer") {
        return Ok(None);
    }
    let pods = reads.list::<Pod>(POD, &pvc.pvc.namespace, "")?;
    let movers = (pods.iter()).filter(|pod| pvc.replica.is_some_and(|it| pod.uses(name(it))));
    // A replica that was the application's volume has no annotation.
    let first = pvc.replica.map(|it| annotation(it, SELECTED_NODE));
    let mut nodes = movers.map(|it| it.spec.node_name.as_str()).chain(first);
    match nodes.find(|it| !it.is_empty()) {
        Some(node) => Ok(Some(node.into())),
        None => Err(Pending::Waiting(format!(
            "no pod of VolSync receives PVC {}, so its node is unknown",
            pvc.pvc.path()
        ))),
    }
}

fn bound(o: &Observed, reads: &Reads, claim: &Claim) -> Decided<()> {
    match volume(reads, claim)? {
        Some(volume) if !volume.is_provisioned_for(claim) => Err(Pending::Failed(format!(
            "PVC {} is bound to PersistentVolume {}, which was not provisioned from the snapshot. Reserve the unused volumes of its StorageClass with a claimRef",
            path(claim),
            claim.spec.volume_name
        ))),
        Some(_) if phase(claim) == "Bound" => Ok(()),
        _ => Err(Pending::Waiting(format!(
            "PVC {} is not bound. Run: {}",
            path(claim),
            o.kubectl(namespace(claim), &format!("describe pvc {}", name(claim)))
        ))),
    }
}

fn volume(reads: &Reads, claim: &Claim) -> Decided<Option<Volume>> {
    reads.get(PERSISTENT_VOLUME, "", &claim.spec.volume_name)
}

/// Before the namespaces go. A clone must not fill the pool, and a volume that was bound by mistake must keep its data.
pub(super) fn set_reclaim_policies(o: &Observed, reads: &Reads) -> Decided<()> {
    let mut due = Vec::new();
    for within in namespaces::existing(o, reads)? {
        for claim in reads.list::<Claim>(CLAIM, name(&within), "")? {
            let Some(volume) = volume(reads, &claim)? else {
                continue;
            };
            // A claim can name any volume.
            if !volume.is_held_by(&claim) {
                continue;
            }
            let wanted = match volume.is_provisioned_for(&claim) {
                true => "Delete",
                false => "Retain",
            };
            if volume.spec.persistent_volume_reclaim_policy != wanted {
                let patch = json!({"spec": {"persistentVolumeReclaimPolicy": wanted}});
                due.push(Write::patch(PERSISTENT_VOLUME, &volume.metadata, patch));
            }
        }
    }
    after(due)
}

/// After the namespaces have gone: deletes the imports, and leaves the snapshots to replication again.
pub(super) fn release(o: &Observed, reads: &Reads) -> Decided<()> {
    let contents = reads.list::<Value>(SNAPSHOT_CONTENT, "", &o.selector())?;
    let live = contents.iter().filter(|it| !is_deleted(*it));
    after(live.map(|it| Write::delete(SNAPSHOT_CONTENT, it)))?;
    let held = reads.list::<Snapshot>(SNAPSHOT, "", &hold(o))?;
    let patch = json!({"metadata": {"labels": {hold(o): null}}});
    after(
        held.iter()
            .map(|it| Write::patch(SNAPSHOT, it, patch.clone())),
    )
}
