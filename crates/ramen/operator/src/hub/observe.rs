//! Reads what the decision about a DRPC needs.

use std::sync::Arc;

use farshore_common::object::has_finalizer;
use farshore_common::{Seen, meta};
use farshore_ramen_api::meta::{finalizers, labels};
use farshore_ramen_api::{DRCluster, DRPlacementControl, DRPolicy};
use farshore_ramen_core::drpc::{Delivery, Namespace, Observed, Placement, Site};
use farshore_ramen_core::policy::policy_of;
use farshore_ramen_core::vrg::Reading;
use farshore_ramen_core::{kinds, migrate};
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
        all: Vec::new(),
        drpc,
    };
    let (namespace, name) = meta::namespace_and_name(&o.drpc.metadata);
    // Without the finalizer nothing would remove the views that reading makes.
    let held = meta::has_finalizer(&o.drpc.metadata, finalizers::DRPC);
    if o.reads_application_sets() {
        o.application_sets = frame
            .unwatched()
            .local(kinds::APPLICATION_SET, namespace)
            .list_if_served("")
            .await?;
    }
    let Some(vrg_namespace) = o.namespace().filter(|_| held).map(str::to_owned) else {
        return Ok(o);
    };
    for cluster in o.policy.iter().flat_map(|policy| &policy.spec.dr_clusters) {
        let site = Box::pin(site(cx, &o, cluster, &vrg_namespace)).await?;
        o.sites.push(site);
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
    if o.reads_all() {
        o.all = cx.state.polling.drpcs().await?;
    }
    if o.reads_neighbours() {
        o.neighbours = neighbours(cx, namespace, &o.config.ramen_ops_namespace).await?;
    }
    if !o.is_being_unprotected() {
        Box::pin(namespaces(cx, &mut o)).await;
    }
    if let Some(group) = o.group() {
        cx.state.peers.follow(group);
    }
    if let Some(group) = o.asks_group() {
        o.peers = cx.state.peers.members(frame, &group, &o.drpc).await?;
    }
    Ok(o)
}

async fn site(cx: &Context, o: &Observed, cluster: &str, namespace: &str) -> Result<Site> {
    let (link, drpc) = (cx.to(cluster), &o.drpc.metadata);
    let object = RemoteObject::vrg(drpc, namespace);
    let mut shown = link.view(&object).await;
    // A cluster that may have a newer hub is not acted on.
    if shown.seen.unknown().is_none()
        && let Err(why) = Box::pin(link.read_claim()).await
    {
        shown.seen = Seen::Unknown(why);
    }
    let sent = decoded(link.sent(&object, &shown).await).map_into(migrate::open_vrg);
    let mut delivery = link.delivery(&object).await;
    // The VRG's own error would only say that its namespace is missing.
    if shown.seen.is_absent()
        && let Some(why) = link
            .refusal(&RemoteObject::namespace(drpc, namespace))
            .await
    {
        delivery = Delivery::Refused(why);
    }
    let site = Site {
        name: cluster.into(),
        cluster: dr_cluster(cx, cluster).await?,
        sent,
        view: decoded(shown.seen).map_into(migrate::open_vrg),
        pending: shown.pending,
        delivery: match delivery {
            // Each healthy step passes through this state, which is not worth a status write.
            Delivery::Pending(_) if o.is_recent(cx.frame.now()) => Delivery::Done,
            delivery => delivery,
        },
        namespaces: Default::default(),
    };
    Ok(site.confirmed())
}

/// This process writes its status. Only its fence can be taken away by a user, while a failover rests on it.
async fn dr_cluster(cx: &Context, name: &str) -> Result<Option<DRCluster>> {
    match cx.frame.cached().own::<DRCluster>("").get(name).await? {
        Some(cluster) if cluster.spec.cluster_fence.is_some() => cx.frame.own("").get(name).await,
        cached => Ok(cached),
    }
}

async fn namespaces(cx: &Context, o: &mut Observed) {
    let names = o.protected_namespaces();
    // Each read of a lost cluster would take its whole timeout.
    for site in (o.sites.iter_mut()).filter(|site| !matches!(site.view, Seen::Unknown(_))) {
        let link = cx.to(&site.name);
        for name in &names {
            let object = RemoteObject::namespace(&o.drpc.metadata, name);
            let namespace = Namespace {
                shown: link.view(&object).await.seen,
                sent: link.enforced(&object).await,
                refusal: link.refusal(&object).await,
            };
            site.namespaces.insert(name.clone(), namespace);
        }
    }
}

pub(super) async fn policy(cx: &Context, drpc: &DRPlacementControl) -> Result<Option<DRPolicy>> {
    match drpc.spec.dr_policy_ref.name.as_deref() {
        None | Some("") => Ok(None),
        Some(name) => cx.frame.cached().own("").get(name).await,
    }
}

/// As with RamenDR, the name alone is enough.
async fn placement(cx: &Context, drpc: &DRPlacementControl) -> Result<Placement> {
    let (reference, namespace) = (&drpc.spec.placement_ref, meta::namespace(&drpc.metadata));
    let objects = |kind| cx.frame.local::<Value>(kind, namespace);
    let [kind, name] =
        [&reference.kind, &reference.name].map(|part| part.as_deref().unwrap_or_default());
    let mut order = [kinds::PLACEMENT, kinds::PLACEMENT_RULE];
    order.sort_by_key(|one| one.kind != kind);
    let mut found = None;
    for kind in order.into_iter().filter(|_| !name.is_empty()) {
        // Every patch of it carries its resourceVersion.
        let cached = cx.frame.cached().local::<Value>(kind, namespace);
        let placement = match cached.get_if_served(name).await? {
            Some(held) if has_finalizer(&held, finalizers::DRPC) => Some(held),
            _ => objects(kind).get_if_served(name).await?,
        };
        match placement {
            // The one that was taken stays, if another of its name appears.
            Some(held) if has_finalizer(&held, finalizers::DRPC) => {
                found = Some((kind, held));
                break;
            }
            other => found = found.or(other.map(|other| (kind, other))),
        }
    }
    let by_hand = cx.state.transport == Transport::Direct && kind.is_empty();
    Ok(match found {
        Some((kinds::PLACEMENT, placement)) => {
            let selector = format!("{}={name}", labels::PLACEMENT);
            let decisions = objects(kinds::PLACEMENT_DECISION).list(&selector).await?;
            Placement::Decided(placement, decisions)
        }
        Some((_, rule)) => Placement::Rule(rule),
        None if by_hand && (name.is_empty() || migrate::needs_no_placement(drpc)) => {
            Placement::Manual
        }
        None => Placement::Missing,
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
    let with_clusters = |drpc: DRPlacementControl| {
        let clusters = policy_of(&drpc, &policies).map(|it| it.spec.dr_clusters.clone());
        (drpc, clusters.unwrap_or_default())
    };
    Ok(drpcs.into_iter().map(with_clusters).collect())
}
