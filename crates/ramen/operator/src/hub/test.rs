//! The reconciler of DRTests.

use farshore_common::{Seen, meta};
use farshore_ramen_api::test::{DRTest, FINALIZER};
use farshore_ramen_api::{DRCluster, DRPlacementControl};
use farshore_ramen_core::test::hub::{Observed, Step, decide, place, site_name};
use farshore_runtime::reconcile::Requeue;
use serde_json::json;

use super::transport::{RemoteObject, decoded};
use super::{Context, observe};
use crate::Result;

pub(super) async fn reconcile(cx: &Context, test: DRTest) -> Result<Requeue> {
    let frame = &cx.frame;
    let mut o = Box::pin(observed(cx, test)).await?;
    let decision = decide(&o, frame.now());
    frame.write_status(&mut o.test, &decision.status).await?;
    frame.publish(&o.test, decision.note.as_slice()).await;
    let link = cx.to(&decision.status.cluster);
    let object = RemoteObject::test(&decision.status.vrg_namespace, &site_name(&o.test));
    let done = match decision.step {
        None => Ok(()),
        Some(Step::Hold) => frame.add_finalizer(&mut o.test, FINALIZER).await,
        Some(Step::Send(spec)) => link.send(&object, json!({"spec": spec})).await,
        Some(Step::Withdraw) => link.withdraw(&object).await,
        Some(Step::Release) => {
            if place(&o.test).is_some() {
                link.forget(&object).await?;
            }
            frame.remove_finalizer(&mut o.test, FINALIZER).await
        }
    };
    frame.record_steps(&done);
    done.map(|()| decision.requeue.into())
}

async fn observed(cx: &Context, test: DRTest) -> Result<Observed> {
    let frame = &cx.frame;
    let mut o = Observed {
        test,
        drpc: None,
        policy: None,
        is_registered: false,
        is_view_new: false,
        shown: Seen::Absent,
        sent: Seen::Absent,
        failure: frame.failed_steps(),
    };
    if o.test.status.as_ref().is_none_or(|it| it.phase.is_none()) {
        let drpcs = frame.own::<DRPlacementControl>(meta::namespace(&o.test.metadata));
        o.drpc = drpcs.get(&o.test.spec.drpc_name).await?;
        if let Some(drpc) = &o.drpc {
            o.policy = observe::policy(cx, drpc).await?;
        }
    }
    let Some((cluster, namespace)) = place(&o.test) else {
        return Ok(o);
    };
    let clusters = frame.own::<DRCluster>("");
    let clusters = clusters.wake_on(&["/metadata/deletionTimestamp"]);
    let registered = clusters.get(cluster).await?;
    o.is_registered = registered.is_some_and(|it| it.metadata.deletion_timestamp.is_none());
    let (link, object) = (
        cx.to(cluster),
        RemoteObject::test(namespace, &site_name(&o.test)),
    );
    let shown = link.view(&object).await;
    o.sent = decoded(link.sent(&object, &shown).await);
    o.failure = o.failure.or(link.refusal(&object).await);
    o.is_view_new = shown.pending;
    o.shown = decoded(shown.seen);
    Ok(o)
}
