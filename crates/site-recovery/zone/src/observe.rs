//! Reads a zone's surroundings on the hub, and its clusters.

use std::collections::BTreeMap;

use farshore_common::object;
use farshore_runtime::frame::ClusterClient;
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_core::kinds::POLICY;
use farshore_site_recovery_core::zone::{Claim, Cluster, Observed};
use futures::future::try_join_all;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Namespace;
use kube::ResourceExt;
use serde_json::Value;

use crate::context::Zones;
use crate::counts::Requests;
use crate::{Result, migrate, probe};

/// A zone as it was seen. The maps are by name of the cluster.
pub struct Seen {
    pub observed: Observed,
    /// Of those clusters that have one.
    pub clients: BTreeMap<String, ClusterClient>,
    /// Of the agents that are alive.
    pub leases: BTreeMap<String, Vec<Lease>>,
}

impl Seen {
    /// A cluster, if it has a client.
    pub fn connected(&self, name: &str) -> Option<(&Cluster, &ClusterClient)> {
        let cluster = self.observed.clusters.iter().find(|c| c.name == name);
        cluster.zip(self.clients.get(name))
    }
}

impl Zones {
    pub(crate) async fn observe(&self, zone: ProtectionZone) -> Result<Seen> {
        let (name, namespace) = (zone.name_any(), zone.namespace().unwrap_or_default());
        let mut observed = Observed::of(zone);
        let own: Namespace = self.own("").require(&namespace).await?;
        observed.namespace_uid = own.uid().unwrap_or_default();
        let noted = own.annotations().get(annotations::ZONE_IDENTITY);
        observed.noted_identity = noted.filter(|identity| !identity.is_empty()).cloned();
        observed.hub_uid = self.namespace_uid("kube-system").await?;
        observed.controller = self.state.values.of_controller.clone();
        let spec =
            |mut policy: Value| Some((object::name(&policy).to_owned(), policy["spec"].take()));
        let policies = self.cached().local(POLICY, &namespace);
        let policies = policies.wake_on(&["/spec"]);
        observed.policies = BTreeMap::from_iter(policies.filter_map_if_served("", spec).await?);
        observed.uses_tls = self.uses_tls(&observed).await?;
        let requests = Requests::read(&self.unwatched(), &namespace).await?;
        observed.requested = requests.0.iter().map(|request| request.vm()).collect();
        (observed.protected_vms, observed.ports) = (requests.protected(), requests.ports());
        let (zone, uid) = (&observed.zone, &observed.namespace_uid);
        let probes = zone
            .spec
            .clusters
            .iter()
            .map(|spec| probe::look(self, zone, spec, uid));
        let (mut clients, mut leases) = (BTreeMap::new(), BTreeMap::new());
        for (mut cluster, client) in try_join_all(probes).await? {
            migrate::open_claim(&observed.zone, &mut cluster);
            if let Some(client) = client {
                if cluster.claim() == Some(&Claim::Held) {
                    let (uid, details) = (
                        cluster.uid.as_deref().unwrap_or_default(),
                        &mut cluster.details,
                    );
                    let read = async {
                        details.replicas =
                            probe::replicas(&client.cached().unwatched(), &name).await?;
                        let alive =
                            self.state
                                .renewals
                                .read(&client, uid, &mut details.nodes, self.now());
                        leases.insert(cluster.name.clone(), alive.await?);
                        Result::<()>::Ok(())
                    };
                    if let Err(error) = read.await {
                        tracing::warn!(cluster = cluster.name, %error, "cannot read the agents' reports and the replicas");
                    }
                }
                clients.insert(cluster.name.clone(), client);
            }
            observed.clusters.push(cluster);
        }
        let held = (observed.clusters.iter()).filter(|it| it.claim() == Some(&Claim::Held));
        let held = held.map(|it| it.details.record.epoch).max().unwrap_or(0);
        observed.hub_epoch = self.hub_at_least(held.into()).await?.epoch;
        Ok(Seen {
            observed,
            clients,
            leases,
        })
    }
}
