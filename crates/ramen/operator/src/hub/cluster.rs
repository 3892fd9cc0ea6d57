//! The reconciler of DRClusters.

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::meta::{self, annotation, label};
use farshore_common::{Cause, CauseKind, credential};
use farshore_ramen_api::cluster::{DRClusterConfigSpec, Fence, MaintenanceModeSpec, Mode};
use farshore_ramen_api::conditions::CIDRS_VALIDATED;
use farshore_ramen_api::hub_copy::{RECOVERING, SUPERSEDED_BY};
use farshore_ramen_api::meta::{annotations, finalizers, labels};
use farshore_ramen_api::{DRCluster, DRClusterConfig, DRPlacementControl, DRPolicy};
use farshore_ramen_core::cluster::{self, Observed, ObservedMode, decide};
use farshore_ramen_core::cluster_config::{detected, offered};
use farshore_ramen_core::fence::State;
use farshore_ramen_core::hub_copy::{self, Carrier, Kept};
use farshore_ramen_core::{cidrs, kinds};
use farshore_runtime::frame::{Frame, Own};
use farshore_runtime::metrics::{self, Figures};
use farshore_runtime::reconcile::Requeue;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::transport::{ClusterLink, RemoteObject, decoded};
use super::{Context, copy, fence, volsync_key};
use crate::Result;

/// Time between two looks: no watch tells of a store, or of a kubeconfig.
const EVERY: Duration = Duration::from_secs(60);

pub(super) async fn reconcile(cx: &Context, mut object: DRCluster) -> Result<Requeue> {
    if !annotation(&object.metadata, RECOVERING).is_empty() {
        return Ok(Requeue::Change);
    }
    let (frame, name) = (&cx.frame, object.name_any());
    let link = cx.to(&name);
    let mut policies = frame.own::<DRPolicy>("").list("").await?;
    policies.retain(|policy| policy.spec.dr_clusters.contains(&name));
    frame
        .add_finalizer(&mut object, finalizers::CLUSTER)
        .await?;
    // Its deletion goes on: nothing is withdrawn from a cluster that has a newer hub.
    if !policies.is_empty() && is_superseded(cx, &mut object, &policies).await? {
        return Ok(Requeue::After(EVERY));
    }
    // First, because it must be heard while the cluster and its store are gone.
    let (fence, mut failed) = Box::pin(fence::reconcile(cx, &mut object, &policies)).await?;
    let unfences = object.spec.cluster_fence == Some(Fence::Unfenced)
        && matches!(fence.state, State::Unfencing | State::Cleaning);
    if object.metadata.deletion_timestamp.is_some() && policies.is_empty() && !unfences {
        remove(cx, &object).await?;
        frame.disconnect(&name);
        return frame
            .remove_finalizer(&mut object, finalizers::CLUSTER)
            .await
            .map(|()| Requeue::Change);
    }
    keep_in_backup(frame, &mut object).await?;
    // Their states are this process's own writes.
    let drpcs = frame
        .cached()
        .own::<DRPlacementControl>("")
        .list("")
        .await?;
    let (leaving, required) = cluster::asked(&name, &policies, &drpcs);
    let keeps_modes = cluster::awaits_takeover(&name, &drpcs);
    let copy_interval = copy::interval(drpcs.len());
    drop(drpcs);
    let mut modes = Vec::new();
    for required in required {
        let mode = RemoteObject::mode(&required.target_id);
        modes.push(ObservedMode {
            seen: decoded(link.view(&mode).await.seen),
            refusal: link.refusal(&mode).await,
            required,
        });
    }
    let (identity, remote) = (link.identity().await, RemoteObject::config(&name));
    let shown = link.view(&remote).await;
    if shown.seen.present().is_some()
        && link.read_claim().await.is_ok()
        && is_superseded(cx, &mut object, &policies).await?
    {
        return Ok(Requeue::After(EVERY));
    }
    let sent = link.sent(&remote, &shown).await;
    let config = decoded::<DRClusterConfig>(shown.seen.clone());
    if let (Some(config), Ok(id)) = (config.present(), &identity)
        && config.status.is_some()
        && cluster::is_same(&object, id).is_ok()
    {
        fence::annotate(
            frame,
            &mut object,
            annotations::DETECTED_CIDRS,
            &detected(config),
        )
        .await?;
    }
    let mut o = Observed {
        store: match identity {
            // The store may be lost with the cluster, and each timeout would delay the next step of the fence.
            Ok(_) if fence.state == State::Fencing => cluster::last_store(&object),
            Ok(_) => store(cx, &object.spec.s3_profile_name).await,
            // The cluster's own fault is the one that is reported.
            Err(_) => Ok(()),
        },
        refusal: link.refusal(&remote).await,
        missing_permissions: match identity {
            Ok(_) => Box::pin(cx.state.roles.check(&link, &object)).await,
            Err(_) => None,
        },
        cluster: object.clone(),
        access: link.access(),
        identity,
        config,
        copied: None,
        fence,
        policies,
        leaving,
        modes,
    };
    let spec = decide(&o, frame.now()).config;
    let mut requeue = EVERY;
    if let Some(spec) = &spec {
        let config = Carrier {
            site: &name,
            shown: &shown.seen,
            sent: &sent,
        };
        let is_sent = sent
            .present()
            .is_some_and(|sent| sent["spec"] == json!(spec));
        let kept = match copy_interval {
            Some(interval) if is_sent && !frame.is_due(interval) => {
                requeue = interval;
                Kept::default()
            }
            _ => {
                // A failover does not wait for a new copy.
                let read = Box::pin(copy::read(cx, &o.policies)).await;
                let read =
                    (read.as_ref().map(|(hub, objects)| (hub, objects))).map_err(|it| it.0.clone());
                hub_copy::keep(read, config, frame.now())
            }
        };
        o.copied = kept.condition;
        failed = Box::pin(send(&link, &mut o, spec, kept.annotations))
            .await
            .or(failed);
    }
    frame
        .write_status(&mut object, &decide(&o, frame.now()).status)
        .await?;
    if spec.is_some() {
        if !keeps_modes {
            let wanted = o
                .modes
                .iter()
                .map(|mode| RemoteObject::mode(&mode.required.target_id).name);
            link.retain(kinds::MAINTENANCE_MODE, &wanted.collect())
                .await?;
        }
        if let Some(config) = o.config.present().filter(|config| config.status.is_some()) {
            for (kind, names) in offered(Some(config)) {
                link.retain(kind, &names.into_iter().collect()).await?;
            }
        }
    }
    failed.map_or(Ok(Requeue::After(requeue)), |why| Err(why.into()))
}

/// Whether the cluster or a peer is known to have a newer hub, which is then reported.
async fn is_superseded(
    cx: &Context,
    object: &mut DRCluster,
    policies: &[DRPolicy],
) -> Result<bool> {
    let (frame, name) = (&cx.frame, object.name_any());
    let peers = policies.iter().flat_map(|it| it.spec.dr_clusters.clone());
    let sites = Vec::from_iter([name.clone()].into_iter().chain(peers));
    let Some(newer) = cx.state.claims.newer_hub(frame, &sites).await? else {
        return Ok(false);
    };
    if newer.cluster == name {
        fence::annotate(frame, object, SUPERSEDED_BY, &newer.claimed.to_string()).await?;
    }
    let status = newer.cluster_status(object, frame.now());
    frame.write_status(object, &status).await?;
    Ok(true)
}

/// Sends the DRClusterConfig and the MaintenanceModes, notes what is refused, and returns the last error.
async fn send(
    link: &ClusterLink<'_>,
    o: &mut Observed,
    spec: &DRClusterConfigSpec,
    annotations: Option<Value>,
) -> Option<Cause> {
    let config = RemoteObject::config(meta::name(&o.cluster.metadata));
    let modes = o.modes.iter_mut().map(|mode| {
        let spec = MaintenanceModeSpec {
            storage_provisioner: mode.required.storage_provisioner.clone(),
            target_id: mode.required.target_id.clone(),
            modes: vec![Mode::Failover],
        };
        (
            RemoteObject::mode(&spec.target_id),
            json!({"spec": spec}),
            &mut mode.refusal,
        )
    });
    let manifest = annotations.map(|annotations| match annotations == json!({}) {
        true => json!({"spec": spec}),
        false => json!({"metadata": {"annotations": annotations}, "spec": spec}),
    });
    let config = manifest.map(|manifest| (config, manifest, &mut o.refusal));
    let all = Vec::from_iter(config.into_iter().chain(modes));
    let mut failed = None;
    for (object, manifest, refusal) in all {
        if let Err(error) = link.send(&object, manifest).await {
            if matches!(error.0.kind, CauseKind::Forbidden | CauseKind::Other) {
                *refusal = Some(error.0.clone());
            }
            failed = Some(error.0);
        }
    }
    failed
}

/// Takes back what was sent to a cluster. One that is lost keeps it. A fence stays: the cluster may still run.
async fn remove(cx: &Context, cluster: &DRCluster) -> Result<()> {
    let (name, none) = (meta::name(&cluster.metadata), BTreeSet::new());
    let (link, config) = (cx.to(name), RemoteObject::config(name));
    let (uid, shown) = (cx.frame.hub_identity().await?, link.view(&config).await);
    let withdrawn = match hub_copy::may_delete(cluster, Some(&uid), &shown.seen) {
        true => link.withdraw(&config).await,
        false => link.abandon(&config).await,
    };
    if let Err(error) = withdrawn.and(link.retain(kinds::MAINTENANCE_MODE, &none).await) {
        tracing::warn!(cluster = name, %error, "could not delete the DRClusterConfig");
    }
    for (kind, _) in offered(None) {
        link.retain(kind, &none).await?;
    }
    link.retain(kinds::NETWORK_FENCE, &none).await?;
    let peer = annotation(&cluster.metadata, annotations::FENCED_FROM);
    if !peer.is_empty() {
        tracing::warn!(
            cluster = name,
            peer,
            "the NetworkFences of the deleted DRCluster stay on its peer"
        );
        cx.to(peer).retain(kinds::NETWORK_FENCE, &none).await?;
    }
    volsync_key::abandon(cx, name).await?;
    link.forget(&config).await
}

async fn store(cx: &Context, profile: &str) -> Result<(), (&'static str, String)> {
    match cx.config().await {
        Ok(config) => cx.store(&config).check(profile).await,
        Err(error) => Err(("ConfigMapGetFailed", error.to_string())),
    }
}

/// Adds the metrics of the DRClusters' CIDRs.
pub(super) async fn measure(frame: &Frame, figures: &mut Figures) -> Result<()> {
    let clusters = frame.own::<DRCluster>("").list("").await?;
    let series = |is: fn(&str, &str) -> bool| {
        clusters.iter().filter_map(move |cluster| {
            let valid = cluster.condition(CIDRS_VALIDATED)?;
            let name = meta::name(&cluster.metadata);
            let labels = metrics::labels([("obj_type", "DRCluster"), ("obj_name", name)]);
            Some((labels, i64::from(is(&valid.status, &valid.reason))))
        })
    };
    figures.gauge(
        "ramen_invalid_cidrs_detected",
        "1 if a DRCluster's spec.cidrs are malformed, or lack a client that the storage has detected",
        series(|status, _| status == "False"),
    );
    figures.gauge(
        "ramen_undetected_cidrs_found",
        "1 if the storage has detected no client in one of a DRCluster's spec.cidrs",
        series(|_, reason| reason == cidrs::UNDETECTED),
    );
    figures.gauge(
        "ramen_cluster_credential_problem",
        "1 if a DRCluster rejects the hub's credential, or that expires within 30 days",
        clusters.iter().map(|cluster| {
            let name = meta::name(&cluster.metadata);
            let labels = metrics::labels([("obj_type", "DRCluster"), ("obj_name", name)]);
            (
                labels,
                i64::from(cluster.condition(credential::CONDITION).is_some()),
            )
        }),
    );
    Ok(())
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
