//! The zone's admission webhooks on the hub: what each verdict of `farshore_site_recovery_core::admission` depends on
//! is read here, and nothing else. All reads are live, but see `moving`; what could not be read stays unknown.

mod deletion;
mod failover_request;
mod moving;
mod policy;
mod protection_group;
mod protection_request;
mod restore_request;
mod strict;
mod test_failover;
mod zone;

use std::sync::Arc;

use farshore_common::Seen;
use farshore_runtime::frame::{Frame, Index, Own};
use farshore_runtime::webhook::{FACT_LIMIT, Webhooks};
use farshore_site_recovery_api::{
    ProtectionGroup, ProtectionRequest, ProtectionZone, VmRef, names,
};
use farshore_site_recovery_core::admission::{self, Asked, OwnIdentities, Verdict, unasked};
use farshore_site_recovery_core::group;
use farshore_site_recovery_core::kinds::VM;
use k8s_openapi::api::coordination::v1::Lease;
use kube::ResourceExt;
use serde_json::Value;

use crate::hub::Hub;
use crate::reads;

/// Namespace of the zone controller, whose default policy is not refused.
const CONTROLLER_NAMESPACE: &str = "CONTROLLER_NAMESPACE";
const DEFAULT_CONTROLLER_NAMESPACE: &str = "site-recovery-system";

/// What is asked at which path. The paths stand in the chart's ValidatingWebhookConfiguration.
pub fn webhooks(hub: &Hub) -> Webhooks {
    let told = hub
        .process()
        .env
        .get(CONTROLLER_NAMESPACE)
        .map(|n| n.trim());
    let told = told.filter(|n| !n.is_empty());
    let controller = told.unwrap_or(DEFAULT_CONTROLLER_NAMESPACE);
    let look = Arc::new(Look {
        hub: hub.with(|frame: &Frame| frame.with_read_timeout(FACT_LIMIT)),
        ours: OwnIdentities::on_hub(&hub.namespace, controller),
    });
    macro_rules! with {
        ($answer:path) => {{
            let look = look.clone();
            move |asked| {
                let look = look.clone();
                async move { $answer(&look, asked).await }
            }
        }};
    }
    Webhooks::new()
        .on("/protectionrequests", with!(protection_request::answer))
        .on("/protectiongroups", with!(protection_group::answer))
        .on("/failoverrequests", with!(failover_request::answer))
        .on("/restorerequests", with!(restore_request::answer))
        .on("/testfailovers", with!(test_failover::answer))
        .on("/drbdreplicationpolicies", with!(policy::answer))
        .on("/protectionzones", with!(zone::answer))
        .on("/strictpolicies", with!(strict::policy))
        .on("/customresourcedefinitions", with!(deletion::definition))
        .on("/namespaces", with!(deletion::namespace))
        .on("/secrets", with!(deletion::credential))
        .on("/rpoevents", rpo_event)
}

/// RPOEvents depend on no fact.
async fn rpo_event(asked: Asked<farshore_site_recovery_api::RPOEvent>) -> Verdict {
    admission::rpo_event::judge(&asked)
}

/// Looks at the hub, and at the workload clusters through it.
struct Look {
    hub: Hub,
    ours: OwnIdentities,
}

impl Look {
    async fn one<K: Own>(&self, name: &str) -> Seen<K> {
        self.hub.objects().look(name).await
    }

    async fn all<K: Own>(&self) -> Seen<Vec<K>> {
        self.hub.objects().look_all("").await
    }

    async fn some<K: Own>(&self, matters: impl Fn(&K) -> bool + Send + Sync) -> Seen<Vec<K>> {
        self.hub
            .objects()
            .look_some("", |object| matters(&object).then_some(object))
            .await
    }

    /// The requests for a VM. They are searched in the cache, or creating requests would take the square of their number;
    /// the reconciler refuses one that this misses.
    async fn requests_for(&self, vm: &VmRef) -> Seen<Vec<ProtectionRequest>> {
        let cached = self.hub.with(Frame::cached);
        let found = match reads::requests_for(&cached, &[vm].into(), &[]).await {
            Ok(found) => found,
            Err(error) => return Seen::Unknown(error.0),
        };
        let names = found.iter().map(|request| request.name_any());
        self.hub.objects().by(Index::NAME, names).look_all("").await
    }

    async fn zone(&self) -> Seen<ProtectionZone> {
        self.one(&self.hub.zone).await
    }

    /// The FailoverRequest that may move a group now.
    async fn failover(&self, group: &str) -> Seen<String> {
        // The lock first: a failover that ends in between is seen as holding it, never the other way.
        let lease = match self.one::<Lease>(&names::failover_lock(group)).await {
            Seen::Present(lease) => Some(lease),
            Seen::Absent => None,
            Seen::Unknown(why) => return Seen::Unknown(why),
        };
        let failovers = match reads::failovers(&self.hub, group, lease.as_ref()).await {
            Ok(failovers) => failovers,
            Err(error) => return Seen::Unknown(error.0),
        };
        let now = self.hub.now();
        match group::hub::locked_by(lease.as_ref(), &failovers, now) {
            Some(failover) => Seen::Present(failover),
            None => Seen::Absent,
        }
    }

    /// The FailoverRequest that may move a group of this request now.
    async fn failover_of(
        &self,
        request: &ProtectionRequest,
        groups: &Seen<Vec<ProtectionGroup>>,
    ) -> Seen<String> {
        let groups = match groups {
            Seen::Present(groups) => groups,
            Seen::Absent => return Seen::Absent,
            Seen::Unknown(why) => return Seen::Unknown(why.clone()),
        };
        for group in groups.iter().filter(|g| group::hub::contains(g, request)) {
            match self.failover(&group.name_any()).await {
                Seen::Absent => {}
                found => return found,
            }
        }
        Seen::Absent
    }

    /// A VM on a cluster of the zone.
    async fn vm(&self, zone: &Seen<ProtectionZone>, cluster: &str, vm: &VmRef) -> Seen<Value> {
        let zone = match zone {
            Seen::Present(zone) => zone,
            Seen::Absent => return Seen::Unknown("there is no zone that names its cluster".into()),
            Seen::Unknown(why) => return Seen::Unknown(why.clone()),
        };
        let Some(cluster) = zone.cluster(cluster) else {
            return Seen::Unknown(format!("the zone has no cluster {cluster}").into());
        };
        self.hub
            .cluster_to_read(zone, cluster)
            .await
            .json(VM, &vm.namespace)
            .look(&vm.name)
            .await
    }
}
