//! Reads what the decision about a DRPC needs.

use std::sync::Arc;

use farshore_common::meta::{self};
use farshore_ramen_api::meta::{finalizers, labels};
use farshore_ramen_api::{DRCluster, DRPlacementControl, DRPolicy};
use farshore_ramen_core::drpc::{Observed, Placement, Site};
use farshore_ramen_core::kinds;
use farshore_ramen_core::vrg::Reading;
use kube::ResourceExt;
use serde_json::Value;

use super::Context;
use super::transport::{RemoteObject, Transport, decoded};
use crate::Result;

pub(super) async fn drpc(cx: &Context, drpc: DRPlacementControl) -> Result<Observed> {
    let frame = &cx.frame;
    let mut o = Observed {
        config: cx.config().await?,
        policy: policy(cx, &drpc).await?,
        placement: placement(cx, &drpc).await?,
        last_error: cx.frame.failed_steps(),
        application_sets: Vec::new(),
        neighbours: Vec::new(),
        sites: Vec::new(),
        stores: Vec::new(),
        peers: Arc::default(),
        drpc,
    };
    let (namespace, name) = meta::namespace_and_name(&o.drpc.metadata);
    // Without the finalizer nothing would remove the views that reading makes.
    let held = o
        .drpc
        .finalizers()
        .iter()
        .any(|finalizer| finalizer == finalizers::DRPC);
    let Some(vrg_namespace) = o.namespace().filter(|_| held).map(str::to_owned) else {
        o.application_sets = frame
            .unwatched()
            .local(kinds::APPLICATION_SET, namespace)
            .list_if_served("")
            .await?;
        return Ok(o);
    };
    let object = RemoteObject::vrg(&o.drpc.metadata, &vrg_namespace);
    for cluster in o.policy.iter().flat_map(|policy| &policy.spec.dr_clusters) {
        let link = cx.to(cluster);
        let shown = link.view(&object).await;
        let wish = link.sent(&object, &shown).await;
        let site = Site {
            name: cluster.clone(),
            cluster: frame.own::<DRCluster>("").get(cluster).await?,
            sent: decoded(wish),
            view: decoded(shown.seen),
            pending: shown.pending,
        };
        o.sites.push(site.confirmed());
    }
    if o.reads_stores() {
        o.stores = cx
            .store(&o.config)
            .read(
                &o.s3_profiles(),
                &format!("{vrg_namespace}/{name}"),
                Reading::Heads,
            )
            .await;
    }
    if o.drpc
        .status
        .as_ref()
        .is_none_or(|status| status.primary.is_none())
    {
        o.neighbours = neighbours(cx, namespace, &o.config.ramen_ops_namespace).await?;
    }
    if let Some(group) = o.group() {
        cx.state.peers.follow(group);
    }
    if let Some(group) = o.asks_group() {
        o.peers = cx.state.peers.members(frame, &group, &o.drpc).await?;
    }
    Ok(o)
}

async fn policy(cx: &Context, drpc: &DRPlacementControl) -> Result<Option<DRPolicy>> {
    match drpc.spec.dr_policy_ref.name.as_deref() {
        None | Some("") => Ok(None),
        Some(name) => cx.frame.own("").get(name).await,
    }
}

async fn placement(cx: &Context, drpc: &DRPlacementControl) -> Result<Placement> {
    let (reference, namespace) = (&drpc.spec.placement_ref, meta::namespace(&drpc.metadata));
    let objects = |kind| cx.frame.local::<Value>(kind, namespace);
    let [kind, name] =
        [&reference.kind, &reference.name].map(|part| part.as_deref().unwrap_or_default());
    Ok(match kind {
        "" if cx.transport == Transport::Direct => Placement::Manual,
        _ if name.is_empty() => Placement::Missing,
        "" | "Placement" => match objects(kinds::PLACEMENT).get(name).await? {
            Some(placement) => Placement::Decided(
                placement,
                objects(kinds::PLACEMENT_DECISION)
                    .list(&format!("{}={name}", labels::PLACEMENT))
                    .await?,
            ),
            None => Placement::Missing,
        },
        "PlacementRule" => objects(kinds::PLACEMENT_RULE)
            .get(name)
            .await?
            .map_or(Placement::Missing, Placement::Rule),
        _ => Placement::Missing,
    })
}

/// Only a DRPC in the ops namespace can reach into the namespace of another.
async fn neighbours(
    cx: &Context,
    own: &str,
    ops: &str,
) -> Result<Vec<(DRPlacementControl, Vec<String>)>> {
    if ops.is_empty() {
        return Ok(Vec::new());
    }
    let frame = cx.frame.unwatched();
    let drpcs = frame
        .own::<DRPlacementControl>(if own == ops { "" } else { ops })
        .list("")
        .await?;
    let policies = frame.own::<DRPolicy>("").list("").await?;
    let clusters = |drpc: &DRPlacementControl| {
        let policy = policies
            .iter()
            .find(|policy| policy.metadata.name == drpc.spec.dr_policy_ref.name);
        policy
            .map(|policy| policy.spec.dr_clusters.clone())
            .unwrap_or_default()
    };
    Ok(drpcs
        .into_iter()
        .map(|drpc| (clusters(&drpc), drpc))
        .map(|(clusters, drpc)| (drpc, clusters))
        .collect())
}
