//! Deletions of our CRDs, and of the namespaces and credentials that the zone needs.

use farshore_common::Seen;
use farshore_common::object::name;
use farshore_runtime::frame::Own;
use farshore_site_recovery_api::{
    DRBDReplicationPolicy, DRBDVolume, FailoverRequest, ProtectionGroup, ProtectionRequest,
    ProtectionZone, RPOEvent, ReplicationGroupStatus, RestoreRequest, TestFailover,
};
use farshore_site_recovery_core::admission::{Asked, Verdict, deletion};
use kube::CustomResourceExt;
use serde_json::Value;

use super::Look;

async fn count<K: Own>(look: &Look) -> Seen<usize> {
    let all = look.hub.objects::<K>();
    all.look_some("", |_| Some(())).await.map(Vec::len)
}

pub(super) async fn definition(look: &Look, asked: Asked<Value>) -> Verdict {
    let Some(old) = deletion::judged(&asked, &look.ours) else {
        return Verdict::default();
    };
    macro_rules! guard {
        ($($kind:ty),+) => { $(
            if name(old) == <$kind>::crd_name() {
                return deletion::definition(old, &count::<$kind>(look).await);
            }
        )+ };
    }
    guard!(
        DRBDReplicationPolicy,
        DRBDVolume,
        FailoverRequest,
        ProtectionGroup,
        ProtectionRequest,
        ProtectionZone,
        RPOEvent,
        ReplicationGroupStatus,
        RestoreRequest,
        TestFailover
    );
    Verdict::default()
}

/// The chart's selector lets only the zone's namespace and the zone controller's come here.
pub(super) async fn namespace(look: &Look, asked: Asked<Value>) -> Verdict {
    let Some(old) = deletion::judged(&asked, &look.ours) else {
        return Verdict::default();
    };
    let requests = count::<ProtectionRequest>(look).await;
    deletion::hub_namespace(old, &look.hub.zone, &requests)
}

/// The chart's selector lets only the kubeconfig Secrets of the zone's namespace come here.
pub(super) async fn credential(look: &Look, asked: Asked<Value>) -> Verdict {
    let Some(old) = deletion::judged(&asked, &look.ours) else {
        return Verdict::default();
    };
    let requests = count::<ProtectionRequest>(look).await;
    deletion::credential(old, &look.zone().await, &requests)
}
