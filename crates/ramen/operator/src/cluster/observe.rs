//! Reads what the decision about a VRG needs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::meta::path;
use farshore_common::object::{self, namespace};
use farshore_common::projection::Pod;
use farshore_common::snapshot::SNAPSHOT;
use farshore_common::storage::Snapshot;
use farshore_ramen_api::meta::labels::{CONSISTENCY_GROUP, VGR_OWNER};
use farshore_ramen_api::{DRClusterConfig, VolumeReplicationGroup};
use farshore_ramen_core::kinds::{self, Kind};
use farshore_ramen_core::stored::{Pv, Pvc};
use farshore_ramen_core::vrg::{self, Observed, Reading};
use farshore_runtime::frame::{Frame, Index};
use serde_json::Value;

use super::{Context, config};
use crate::Result;

/// Time between two comparisons of all that is stored of a VRG. Just under that between two looks at one.
const VERIFY_EVERY: Duration = Duration::from_mins(9);

const ATTACHMENT_BY_VOLUME: Index = Index::of(&["/spec/source/persistentVolumeName"]);

pub(super) async fn vrg(cx: &Context, vrg: VolumeReplicationGroup) -> Result<Observed> {
    let frame = &cx.frame;
    let own = path(&vrg.metadata);
    let mut o = Observed::new(vrg, &frame.process().namespace, cx.config().await?);
    Box::pin(super::kube_objects::observe(cx, &mut o)).await?;
    o.last_error = cx.frame.failed_steps();
    let namespaces: Vec<String> = o.namespaces().into_iter().map(Into::into).collect();
    for namespace in &namespaces {
        o.claims.extend(
            frame
                .local::<Pvc>(kinds::PERSISTENT_VOLUME_CLAIM, namespace)
                .list("")
                .await?,
        );
    }
    let owned = o.owned().unwrap_or_default();
    for former in marked_in(frame, &o, &[kinds::PERSISTENT_VOLUME_CLAIM]).await? {
        if !namespaces.contains(&former) {
            let claims = frame.local::<Pvc>(kinds::PERSISTENT_VOLUME_CLAIM, &former);
            o.claims.extend(claims.list(&owned).await?);
        }
    }
    // A stale range only delays a report or a mover. Only a copy must rest on what is true now.
    o.cluster_namespaces = cluster_namespaces(&frame.cached(), &o).await?;
    if o.may_copy_ranges() {
        o.cluster_namespaces = cluster_namespaces(frame, &o).await?;
    }
    o.deleted_namespaces = deleted(frame, o.namespaces_to_check()).await?;
    if o.is_primary() && !o.is_deleted() {
        o.classes = config::replication_classes(&frame.cached()).await?;
        if o.lacks_peer_class() {
            o.classes.snapshot = config::classes_of(frame, kinds::SNAPSHOT_CLASS).await?;
        }
    }
    if o.reads_volsync() {
        Box::pin(super::volsync::observe(frame, &mut o)).await?;
        for namespace in o.volsync_namespaces() {
            if o.is_primary() && o.has_replica_in(&namespace) {
                o.pods.extend(mounting_pods(frame, &namespace).await?);
            }
        }
    }
    let reading = match o.reads_stores() {
        Reading::Heads if frame.is_due(VERIFY_EVERY) => Reading::All,
        Reading::Nothing if o.is_standby() && frame.is_due(VERIFY_EVERY) => Reading::Any,
        reading => reading,
    };
    let store = cx.store(&o.config);
    o.stores = store.read(&o.vrg.spec.s3_profiles, &own, reading).await;
    o.former_stores = store.read(&o.former_profiles(), &own, Reading::All).await;
    let checked = Box::pin(super::needs::observe(cx, &mut o)).await;
    o.needs.error = checked.err();
    Box::pin(super::needs::compare(cx, &mut o)).await;
    for name in o.volume_names() {
        o.volumes.extend(
            frame
                .local::<Pv>(kinds::PERSISTENT_VOLUME, "")
                .get(&name)
                .await?,
        );
    }
    let mut replicated = marked_in(frame, &o, &[kinds::VR, kinds::VGR]).await?;
    match o.global().map(str::to_owned) {
        Some(group) => {
            o.siblings = cx.state.siblings.members(frame, &group, &o.vrg).await?;
            // A sibling that decided before these were as they are has now written what it was going to.
            drop(cx.state.vgr_lock.lock().await);
            shared(frame, &mut o).await?;
        }
        None => replicated.extend(namespaces),
    }
    own_replications(frame, &mut o, &replicated).await?;
    if o.is_deleted() {
        if o.global().is_none() && !owned.is_empty() && o.contents.is_empty() {
            let contents = frame.local(kinds::VGR_CONTENT, "").unwatched();
            o.contents = contents.list_if_served(&owned).await?;
        }
        let configs = frame.own::<DRClusterConfig>("").list("").await?;
        o.leaving = configs
            .iter()
            .any(|config| config.spec.leaving_vrgs.contains(&own));
    } else if !o.is_primary() && o.members().next().is_some() {
        users(frame, &mut o).await?;
    }
    if o.reads_outsiders() {
        Box::pin(outsiders(frame, &mut o)).await?;
    }
    if o.reads_ceph_configs() {
        Box::pin(ceph_configs(frame, &mut o)).await?;
    }
    Box::pin(unreplicated(frame, &mut o)).await?;
    Box::pin(super::relocation::observe(frame, &mut o)).await?;
    Ok(o)
}

/// A ConfigMap that cannot be read maps nothing, which leaves a doubt and holds up no demotion.
async fn ceph_configs(frame: &Frame, o: &mut Observed) -> Result<()> {
    let frame = frame.unwatched();
    let classes = frame.cached().local::<Value>(kinds::STORAGE_CLASS, "");
    o.classes.storage = classes.list("").await?;
    for (namespace, name) in o.ceph_configs_to_read() {
        let maps = frame.live().local::<Value>(kinds::CONFIG_MAP, &namespace);
        o.ceph_configs.extend(maps.get(name).await.ok().flatten());
    }
    Ok(())
}

async fn cluster_namespaces(frame: &Frame, o: &Observed) -> Result<Vec<Value>> {
    let objects = frame
        .local::<Value>(kinds::NAMESPACE, "")
        .wake_on(&["/metadata/annotations"]);
    if o.reads_all_namespaces() {
        return objects.list("").await;
    }
    let mut own = Vec::new();
    for name in o.namespaces() {
        own.extend(objects.get(name).await?);
    }
    Ok(own)
}

/// Those of these namespaces that are being deleted.
async fn deleted(frame: &Frame, names: BTreeSet<String>) -> Result<BTreeSet<String>> {
    let (frame, mut deleted) = (frame.unwatched(), BTreeSet::new());
    for name in names {
        let found = frame
            .local::<Value>(kinds::NAMESPACE, "")
            .get(&name)
            .await?;
        if found.as_ref().is_some_and(object::is_deleted) {
            deleted.insert(name);
        }
    }
    Ok(deleted)
}

/// Reads the volumes on a global group's storage that no member protects, and their pods.
async fn outsiders(frame: &Frame, o: &mut Observed) -> Result<()> {
    let frame = frame.unwatched();
    let classes = frame.local::<Value>(kinds::STORAGE_CLASS, "");
    let claims = frame.local::<Pvc>(kinds::PERSISTENT_VOLUME_CLAIM, "");
    let volumes = frame.local::<Pv>(kinds::PERSISTENT_VOLUME, "");
    let (classes, claims) = (classes.list("").await?, claims.list("").await?);
    o.find_outsiders(&classes, &claims, &volumes.list("").await?);
    let with_pvc = o.outsiders.iter().flatten().filter(|it| it.has_pvc);
    for within in BTreeSet::from_iter(with_pvc.map(|it| namespace(&it.claim).to_owned())) {
        o.pods.extend(mounting_pods(&frame, &within).await?);
    }
    Ok(())
}

/// Reads the snapshots of a former primary's volumes, and the classes for new ones.
async fn unreplicated(frame: &Frame, o: &mut Observed) -> Result<()> {
    let cached = frame.cached();
    if o.may_resync() {
        o.classes.storage = cached.local(kinds::STORAGE_CLASS, "").list("").await?;
        o.classes.snapshot = config::classes_of(&cached, kinds::SNAPSHOT_CLASS).await?;
    }
    o.unreplicated = saved_snapshots(&cached, o).await?;
    if o.resync_rests_on_snapshots() {
        o.unreplicated = saved_snapshots(frame, o).await?;
    }
    Ok(())
}

async fn saved_snapshots(frame: &Frame, o: &Observed) -> Result<Vec<Snapshot>> {
    let (selector, mut all) = (o.unreplicated_selector(), Vec::new());
    for namespace in o.unreplicated_namespaces() {
        let snapshots = frame.local::<Snapshot>(SNAPSHOT, &namespace);
        all.extend(snapshots.list_if_served(&selector).await?);
    }
    Ok(all)
}

/// The namespaces in which the VRG has marked or made objects of these kinds, whatever its spec says now.
async fn marked_in(frame: &Frame, o: &Observed, kinds: &[Kind]) -> Result<BTreeSet<String>> {
    let Some(owned) = o.owned() else {
        return Ok(BTreeSet::new());
    };
    // What a cache misses, a later look finds. Only a deletion has none.
    let frame = match o.is_deleted() {
        true => frame.unwatched(),
        false => frame.unwatched().cached(),
    };
    let mut namespaces = BTreeSet::new();
    for kind in kinds {
        let objects = frame.local::<Value>(*kind, "");
        let place = |object: Value| Some(namespace(&object).to_owned());
        namespaces.extend(objects.filter_map_if_served(&owned, place).await?);
    }
    Ok(namespaces)
}

/// Reads the shared VGR.
pub(super) async fn shared(frame: &Frame, o: &mut Observed) -> Result<()> {
    let (namespace, name) = (&o.operator_namespace, o.global().unwrap_or_default());
    let vgr = frame
        .local::<Value>(kinds::VGR, namespace)
        .get(name)
        .await?;
    let shared = format!("{namespace}/{name}");
    o.replications.retain(|old| object::path(old) != shared);
    o.replications.extend(vgr);
    Ok(())
}

async fn own_replications(
    frame: &Frame,
    o: &mut Observed,
    namespaces: &BTreeSet<String>,
) -> Result<()> {
    for namespace in namespaces {
        let volumes = frame.local::<Value>(kinds::VR, namespace);
        o.replications.extend(volumes.list_if_served("").await?);
        // Most namespaces have no VGR. Only this process creates those of a VRG, so its cache would have one.
        let cached = frame.cached().local::<Value>(kinds::VGR, namespace);
        if o.is_deleted() || !cached.is_cached() || !cached.list_if_served("").await?.is_empty() {
            let groups = frame.local::<Value>(kinds::VGR, namespace);
            o.replications.extend(groups.list_if_served("").await?);
        }
    }
    for replication in &o.replications {
        if let Some(content) = replication["spec"]["volumeGroupReplicationContentName"]
            .as_str()
            .filter(|name| !name.is_empty())
        {
            o.contents.extend(
                frame
                    .local::<Value>(kinds::VGR_CONTENT, "")
                    .get(content)
                    .await?,
            );
        }
    }
    Ok(())
}

async fn users(frame: &Frame, o: &mut Observed) -> Result<()> {
    let namespaces = BTreeSet::from_iter(o.members().map(|claim| namespace(claim).to_owned()));
    for namespace in &namespaces {
        o.pods.extend(mounting_pods(frame, namespace).await?);
    }
    // While each PVC has a pod their attachments add nothing, and live they can only be listed for the whole cluster.
    let members = Vec::from_iter(o.members().cloned());
    if vrg::users(&members, &o.pods, &[]).len() == members.len() {
        return Ok(());
    }
    let attachments = frame.local::<Value>(kinds::VOLUME_ATTACHMENT, "");
    let attachments = attachments.by(ATTACHMENT_BY_VOLUME, o.volume_names());
    o.attachments = attachments.list("").await?;
    Ok(())
}

/// What uses any PVC of a global group, now.
pub(super) async fn group_users(frame: &Frame, group: &str) -> Result<Vec<String>> {
    let frame = frame.unwatched();
    let selector = format!("{CONSISTENCY_GROUP},{VGR_OWNER}={group}");
    let claims = frame
        .local(kinds::PERSISTENT_VOLUME_CLAIM, "")
        .list(&selector)
        .await?;
    let pods = mounting_pods(&frame, "").await?;
    let attachments = frame.local(kinds::VOLUME_ATTACHMENT, "").list("").await?;
    Ok(vrg::users(&claims, &pods, &attachments))
}

/// Names, volumes and phases of the pods that have a PVC. A live list has every pod of the cluster.
pub(super) async fn mounting_pods(frame: &Frame, namespace: &str) -> Result<Vec<Pod>> {
    let mounting = |pod: Arc<Pod>| {
        pod.claims().next()?;
        let mut kept = Pod::default();
        kept.metadata.namespace.clone_from(&pod.metadata.namespace);
        kept.metadata.name.clone_from(&pod.metadata.name);
        kept.spec.volumes.clone_from(&pod.spec.volumes);
        kept.status.phase.clone_from(&pod.status.phase);
        Some(kept)
    };
    let pods = frame.local(kinds::POD, namespace).shared();
    pods.filter_map("", mounting).await
}
