//! Lists the points of deleted groups in the zone's status, because the CLIs and the console read only the hub.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use farshore_common::Cause;
use farshore_common::kind::{NAMESPACE, PERSISTENT_VOLUME_CLAIM};
use farshore_common::object::{Object, annotation, label};
use farshore_common::projection::Claim;
use farshore_common::snapshot::SNAPSHOT_CONTENT;
use farshore_common::storage::Content;
use farshore_runtime::frame::ClusterClient;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::restore_request::{MANAGER, OrphanedPoints};
use farshore_site_recovery_api::{ProtectionGroup, ProtectionZone};
use farshore_site_recovery_core::group::mirror_selector;
use farshore_site_recovery_core::points::{record, restorable};
use farshore_site_recovery_core::restore_request::orphans;
use kube::ResourceExt;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use crate::hub::Hub;
use crate::point_reads;

/// Shortest and longest time between two looks at the caches.
const REST: Duration = Duration::from_secs(2);
const LONGEST_REST: Duration = Duration::from_secs(60);
/// The records are not watched. They are listed when a mirror comes or goes, and after this time for those that expire.
const REFRESH: Duration = Duration::from_mins(10);

/// The last list of a site.
struct Listed {
    mirrored: BTreeSet<String>,
    at: Instant,
    found: Vec<OrphanedPoints>,
}

/// Never ends. It is no controller, because a process has only one for each kind.
pub async fn follow(hub: &Hub) {
    let mut sites = BTreeMap::new();
    loop {
        sleep(REST).await;
        let (frame, changed) = hub.following("orphaned points");
        if let Err(error) = round(
            &hub.with(|_| frame.with_manager(MANAGER).cached()),
            &mut sites,
        )
        .await
        {
            tracing::warn!(%error, "cannot report the points of deleted groups; retrying");
        }
        timeout(LONGEST_REST, changed).await.unwrap_or_default();
    }
}

async fn round(hub: &Hub, sites: &mut BTreeMap<String, Listed>) -> Result<(), ReconcileError> {
    let zones = hub.objects::<ProtectionZone>().wake_on(&["/spec"]);
    let Some(zone) = zones.get(&hub.zone).await? else {
        return Ok(());
    };
    let old = zone
        .status
        .as_ref()
        .map_or(&[][..], |it| &it.orphaned_points);
    let mut new = Vec::new();
    for cluster in hub.clusters(Some(&zone)).await.values() {
        match of_site(hub, cluster, sites).await {
            Ok(found) => new.extend(found),
            // The points of an unreachable site stay listed.
            Err(_) => new.extend(old.iter().filter(|it| it.site == cluster.name).cloned()),
        }
    }
    if json!(new) == json!(old) {
        return Ok(());
    }
    zones
        .merge_status(&hub.zone, &json!({"status": {"orphanedPoints": new}}))
        .await
}

/// The point and the VM of each snapshot and volume that can be cloned.
async fn usable(cluster: &ClusterClient) -> Result<Vec<(String, String)>, ReconcileError> {
    fn marks(of: &dyn Object) -> (String, String) {
        (
            label(of, record::POINT).into(),
            annotation(of, record::OF_VM).into(),
        )
    }
    let content = |it: Content| it.is_ready().then(|| marks(&it));
    let claim = |it: Claim| restorable::is_usable_claim(&it).then(|| marks(&it));
    let mut all = cluster
        .view(SNAPSHOT_CONTENT, "")
        .filter_map_if_served(record::POINT, content)
        .await?;
    all.extend(
        cluster
            .live()
            .unwatched()
            .view(PERSISTENT_VOLUME_CLAIM, record::NAMESPACE)
            .filter_map(record::POINT, claim)
            .await?,
    );
    Ok(all)
}

async fn of_site(
    hub: &Hub,
    cluster: &ClusterClient,
    sites: &mut BTreeMap<String, Listed>,
) -> Result<Vec<OrphanedPoints>, Cause> {
    // A site without that namespace would refuse the list.
    let namespaces = cluster.json(NAMESPACE, "").wake_on(&["/metadata/uid"]);
    if namespaces.look(record::NAMESPACE).await.known()?.is_none() {
        return Ok(Vec::new());
    }
    let mirrors = hub.mirrors(cluster).wake_on(&["/metadata/uid"]).shared();
    let names = mirrors
        .look_some(&mirror_selector(), |it: Arc<ProtectionGroup>| {
            Some(it.name_any())
        })
        .await
        .known()?;
    let mirrored = BTreeSet::from_iter(names.unwrap_or_default());
    if let Some(last) = sites.get(&cluster.name)
        && last.mirrored == mirrored
        && (last.found.is_empty() || last.at.elapsed() < REFRESH)
    {
        return Ok(last.found.clone());
    }
    let mut records = point_reads::all(cluster).await.known()?.unwrap_or_default();
    // A group lists its own points while it has a mirror.
    records.retain(|(group, _)| !mirrored.contains(group));
    if !records.is_empty() {
        let (site, usable) = (point_reads::site(cluster).await?, usable(cluster).await?);
        orphans::judge(&mut records, &site, usable);
    }
    let found = orphans::of_site(&cluster.name, &records);
    sites.insert(
        cluster.name.clone(),
        Listed {
            mirrored,
            at: Instant::now(),
            found: found.clone(),
        },
    );
    Ok(found)
}
