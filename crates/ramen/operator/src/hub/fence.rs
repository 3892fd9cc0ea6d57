//! The part of a DRCluster's reconcile that fences it. It talks to the peer alone.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::meta::{self, annotation};
use farshore_common::{Cause, CauseKind, Seen};
use farshore_ramen_api::meta::annotations::FENCED_FROM;
use farshore_ramen_api::{DRCluster, DRPolicy};
use farshore_ramen_core::fence::{self, Observed, Peer, Step, Verdict, decide};
use farshore_ramen_core::{cluster, kinds};
use farshore_runtime::frame::Frame;
use serde_json::json;

use super::Context;
use super::transport::RemoteObject;
use crate::Result;

/// Returns what the status is to say, and the error of a step that has to be repeated.
pub(super) async fn reconcile(
    cx: &Context,
    object: &mut DRCluster,
    policies: &[DRPolicy],
) -> Result<(Verdict, Option<Cause>)> {
    let mut o = Observed {
        cluster: object.clone(),
        policies: policies.into(),
        peer: None,
        failed: None,
    };
    if !fence::needs_peer(object) {
        return Ok((decide(&o).verdict, None));
    }
    let (frame, name) = (&cx.frame, meta::name(&o.cluster.metadata).to_owned());
    let all = frame.own::<DRCluster>("").list("").await?;
    let peer = fence::peer(object, policies, &all);
    if let Some(peer) = peer {
        o.peer = Some(Box::pin(observe(cx, &name, peer)).await);
    }
    let link = cx.to(peer.map_or("", |peer| meta::name(&peer.metadata)));
    let unread = decide(&o).unread;
    if let Some(peer) = &mut o.peer {
        for fence in unread {
            let shown = link
                .view(&RemoteObject::class(kinds::NETWORK_FENCE, &fence))
                .await;
            peer.shown.insert(fence, shown.seen);
        }
    }
    let decision = decide(&o);
    let carrier = decision.verdict.carrier.as_deref().unwrap_or_default();
    if peer.is_some() && carrier.is_empty() && !annotation(&object.metadata, FENCED_FROM).is_empty()
    {
        link.retain(kinds::NETWORK_FENCE, &BTreeSet::new()).await?;
    }
    annotate(frame, object, FENCED_FROM, carrier).await?;
    for step in &decision.steps {
        let done = match step {
            Step::Send(fence) => link.send_fence(&name, fence).await,
            Step::Withdraw(fence) => link.withdraw_fence(&name, fence).await,
        };
        match done {
            Err(error) if error.0.kind == CauseKind::Conflict => return Err(error),
            Err(error) => o.failed = Some(error.0),
            Ok(()) => {}
        }
    }
    // The rest of the reconcile may wait for the lost cluster and its store, and a failover waits for this.
    let verdict = decide(&o).verdict;
    let status = verdict.status(object, frame.now());
    frame.write_status(object, &status).await?;
    Ok((verdict, o.failed))
}

async fn observe(cx: &Context, fenced: &str, peer: &DRCluster) -> Peer {
    let name = meta::name(&peer.metadata);
    let link = cx.to(name);
    let sent = match link
        .identity()
        .await
        .and_then(|id| cluster::is_same(peer, &id))
    {
        Ok(()) => link.fences(fenced).await,
        Err(why) => Err(why),
    };
    let classes = match &sent {
        Ok(_) => {
            let wanted = |kind| [kinds::STORAGE_CLASS, kinds::FENCE_CLASS].contains(&kind);
            link.classes(wanted).await
        }
        Err(why) => Seen::Unknown(why.clone()),
    };
    Peer {
        cluster: peer.clone(),
        sent,
        classes,
        shown: BTreeMap::new(),
    }
}

/// Sets an annotation of a DRCluster; an empty value removes it.
pub(super) async fn annotate(
    frame: &Frame,
    object: &mut DRCluster,
    key: &str,
    value: &str,
) -> Result<()> {
    if annotation(&object.metadata, key) == value {
        return Ok(());
    }
    let value = Some(value).filter(|value| !value.is_empty());
    let patch = json!({"metadata": {"annotations": {key: value}}});
    let clusters = frame.own::<DRCluster>("");
    clusters.patch(&mut object.metadata, patch).await
}
