//! Reads what the decision about a VRG needs.

use std::time::Duration;

use farshore_common::meta::path;
use farshore_common::object::{items, name, text};
use farshore_ramen_api::meta::labels::{CONSISTENCY_GROUP, VGR_OWNER};
use farshore_ramen_api::{DRClusterConfig, VolumeReplicationGroup};
use farshore_ramen_core::kinds;
use farshore_ramen_core::vrg::{self, Observed, Reading};
use farshore_runtime::frame::Frame;
use serde_json::{Value, json};

use super::{Context, config};
use crate::Result;

/// Time between two comparisons of all that is stored of a VRG. Just under that between two looks at one.
const VERIFY_EVERY: Duration = Duration::from_mins(9);

pub(super) async fn vrg(cx: &Context, vrg: VolumeReplicationGroup) -> Result<Observed> {
    let frame = &cx.frame;
    let own = path(&vrg.metadata);
    let mut o = Observed::new(vrg, &frame.process().namespace, cx.config().await?);
    o.last_error = cx.frame.failed_steps();
    let namespaces: Vec<String> = o.namespaces().into_iter().map(Into::into).collect();
    for namespace in &namespaces {
        o.claims.extend(
            frame
                .local::<Value>(kinds::PERSISTENT_VOLUME_CLAIM, namespace)
                .list("")
                .await?,
        );
    }
    if o.is_primary() && !o.is_deleted() {
        o.classes = config::replication_classes(frame).await?;
    }
    let reading = match o.reads_stores() {
        Reading::Heads if frame.is_due(VERIFY_EVERY) => Reading::All,
        reading => reading,
    };
    o.stores = cx
        .store(&o.config)
        .read(&o.vrg.spec.s3_profiles, &own, reading)
        .await;
    for name in Vec::from_iter(o.volume_names().into_iter().map(str::to_owned)) {
        o.volumes.extend(
            frame
                .local::<Value>(kinds::PERSISTENT_VOLUME, "")
                .get(&name)
                .await?,
        );
    }
    match o.global().map(str::to_owned) {
        Some(group) => {
            o.siblings = cx.state.siblings.members(frame, &group, &o.vrg).await?;
            // A sibling that decided before these were as they are has now written what it was going to.
            drop(cx.state.vgr_lock.lock().await);
            shared(frame, &mut o).await?;
        }
        None => own_replications(frame, &mut o, &namespaces).await?,
    }
    if o.is_deleted() {
        let configs = frame.own::<DRClusterConfig>("").list("").await?;
        o.leaving = configs
            .iter()
            .any(|config| config.spec.leaving_vrgs.contains(&own));
    } else if !o.is_primary() && o.members().next().is_some() {
        users(frame, &mut o, &namespaces).await?;
    }
    Ok(o)
}

/// Reads the shared VGR.
pub(super) async fn shared(frame: &Frame, o: &mut Observed) -> Result<()> {
    let vgr = frame
        .local::<Value>(kinds::VGR, &o.operator_namespace)
        .get(o.global().unwrap_or_default())
        .await?;
    o.replications = vgr.into_iter().collect();
    Ok(())
}

async fn own_replications(frame: &Frame, o: &mut Observed, namespaces: &[String]) -> Result<()> {
    for namespace in namespaces {
        for kind in [kinds::VR, kinds::VGR] {
            o.replications.extend(
                frame
                    .local::<Value>(kind, namespace)
                    .list_if_served("")
                    .await?,
            );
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

async fn users(frame: &Frame, o: &mut Observed, namespaces: &[String]) -> Result<()> {
    for namespace in namespaces {
        o.pods.extend(mounting_pods(frame, namespace).await?);
    }
    // While a pod is there its attachments add nothing, and they can only be listed for the whole cluster.
    if !vrg::users(&Vec::from_iter(o.members().cloned()), &o.pods, &[]).is_empty() {
        return Ok(());
    }
    let volumes = o.volume_names();
    let mut all = frame
        .unwatched()
        .local::<Value>(kinds::VOLUME_ATTACHMENT, "")
        .list("")
        .await?;
    all.retain(|attachment| {
        volumes.contains(text(&attachment["spec"]["source"]["persistentVolumeName"]))
    });
    for attachment in all {
        // By name, to be woken by these alone.
        o.attachments.extend(
            frame
                .local::<Value>(kinds::VOLUME_ATTACHMENT, "")
                .get(name(&attachment))
                .await?,
        );
    }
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

/// Names and PVCs of the pods that have one. The rest of a pod is large, and may hold secrets.
async fn mounting_pods(frame: &Frame, namespace: &str) -> Result<Vec<Value>> {
    let mut pods = Vec::new();
    let mut keep = |pod: Value| {
        let claims = items(&pod["spec"]["volumes"])
            .filter(|volume| volume["persistentVolumeClaim"].is_object());
        let (volumes, meta) = (Vec::from_iter(claims), &pod["metadata"]);
        if !volumes.is_empty() {
            pods.push(json!({"metadata": {"namespace": meta["namespace"], "name": meta["name"]}, "spec": {"volumes": volumes}}));
        }
        Ok(())
    };
    frame
        .local::<Value>(kinds::POD, namespace)
        .each("", &mut keep)
        .await?;
    Ok(pods)
}
