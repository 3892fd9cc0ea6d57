//! The reconciler of DRClusters.

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::meta::label;
use farshore_ramen_api::cluster::{MaintenanceModeSpec, Mode};
use farshore_ramen_api::meta::{NO_S3, finalizers, labels};
use farshore_ramen_api::{DRCluster, DRClusterConfig, DRPlacementControl, DRPolicy};
use farshore_ramen_core::cluster::{self, Observed, decide};
use farshore_ramen_core::kinds;
use farshore_runtime::frame::{Frame, Own};
use farshore_runtime::reconcile::Requeue;
use kube::ResourceExt;
use serde_json::json;

use super::Context;
use super::transport::{ClusterLink, RemoteObject, decoded};
use crate::Result;

/// Time between two looks: no watch tells of a store, or of a kubeconfig.
const EVERY: Duration = Duration::from_secs(60);

pub(super) async fn reconcile(cx: &Context, mut object: DRCluster) -> Result<Requeue> {
    let (frame, name) = (&cx.frame, object.name_any());
    let link = cx.to(&name);
    let mut policies = frame.own::<DRPolicy>("").list("").await?;
    policies.retain(|policy| policy.spec.dr_clusters.contains(&name));
    if object.metadata.deletion_timestamp.is_some() && policies.is_empty() {
        remove(&link, &name).await?;
        frame.disconnect(&name);
        return frame
            .remove_finalizer(&mut object, finalizers::CLUSTER)
            .await
            .map(|()| Requeue::Change);
    }
    frame
        .add_finalizer(&mut object, finalizers::CLUSTER)
        .await?;
    keep_in_backup(frame, &mut object).await?;
    let (leaving, required) = cluster::asked(
        &name,
        &policies,
        &frame.own::<DRPlacementControl>("").list("").await?,
    );
    let mut modes = Vec::new();
    for mode in required {
        let seen = decoded(link.view(&RemoteObject::mode(&mode.target_id)).await.seen);
        modes.push((mode, seen));
    }
    let config = RemoteObject::config(&name);
    let o = Observed {
        identity: link.identity().await,
        store: store(cx, &object.spec.s3_profile_name).await?,
        config: decoded::<DRClusterConfig>(link.view(&config).await.seen),
        cluster: object.clone(),
        policies,
        leaving,
        modes,
    };
    let decision = decide(&o, frame.now());
    frame.write_status(&mut object, &decision.status).await?;
    let Some(spec) = decision.config else {
        return Ok(Requeue::After(EVERY));
    };
    link.send(&config, json!({"spec": spec})).await?;
    let mut wanted = BTreeSet::new();
    for (mode, _) in &o.modes {
        let spec = MaintenanceModeSpec {
            storage_provisioner: mode.storage_provisioner.clone(),
            target_id: mode.target_id.clone(),
            modes: vec![Mode::Failover],
        };
        let object = RemoteObject::mode(&mode.target_id);
        link.send(&object, json!({"spec": spec})).await?;
        wanted.insert(object.name);
    }
    link.retain(kinds::MAINTENANCE_MODE, &wanted).await?;
    for (kind, names) in o
        .config
        .present()
        .and_then(|config| config.status.as_ref())
        .into_iter()
        .flat_map(cluster::offered)
    {
        link.retain(kind, &names.iter().cloned().collect()).await?;
    }
    Ok(Requeue::After(EVERY))
}

/// Takes back what was sent to a cluster. One that is lost keeps it.
async fn remove(link: &ClusterLink<'_>, name: &str) -> Result<()> {
    let config = RemoteObject::config(name);
    if let Err(error) = link
        .withdraw(&config)
        .await
        .and(link.retain(kinds::MAINTENANCE_MODE, &BTreeSet::new()).await)
    {
        tracing::warn!(cluster = name, %error, "could not delete the DRClusterConfig");
    }
    for (kind, _) in cluster::offered(&Default::default()) {
        link.retain(kind, &BTreeSet::new()).await?;
    }
    link.forget(&config).await
}

async fn store(cx: &Context, profile: &str) -> Result<Result<(), (&'static str, String)>> {
    if profile == NO_S3 {
        return Ok(Ok(()));
    }
    let listed = match cx.store(&cx.config().await?).bucket(profile).await {
        Ok(bucket) => bucket.exists().await.map_err(|why| ("s3ListFailed", why)),
        Err(why) => Err(("s3ConnectionFailed", why)),
    };
    let found = listed.and_then(|exists| {
        exists.then_some(()).ok_or((
            "s3BucketNotFound",
            "its bucket does not exist. Create it.".into(),
        ))
    });
    Ok(found.map_err(|(reason, why)| {
        (
            reason,
            format!("S3 profile {profile} cannot be read: {why}"),
        )
    }))
}

/// Labels an object so that Open Cluster Management's backup of the hub takes it.
pub(super) async fn keep_in_backup<K: Own>(frame: &Frame, object: &mut K) -> Result<()> {
    if label(object.meta(), labels::BACKUP).is_empty() {
        let (objects, name) = (frame.unwatched().own::<K>(""), object.name_any());
        objects
            .merge(
                &name,
                &json!({"metadata": {"labels": {labels::BACKUP: "ramen"}}}),
            )
            .await?;
        *object = objects.require(&name).await?;
    }
    Ok(())
}
