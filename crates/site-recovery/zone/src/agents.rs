//! The node agents' Leases: their reports, and the target of their probes.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use farshore_runtime::frame::{ClusterClient, lock};
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations};
use farshore_site_recovery_api::names;
use farshore_site_recovery_core::drbd::node_report::{EXPIRY, NodeReport};
use farshore_site_recovery_core::zone::nodes::Node;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use kube::ResourceExt;
use serde_json::json;

use crate::Result;

/// By node, the last renewal of its agent's Lease, and when that was first seen here.
type Renewed = BTreeMap<String, (Option<MicroTime>, Timestamp)>;

/// The renewals that were seen, by UID of the cluster.
#[derive(Default)]
pub struct Renewals(Mutex<BTreeMap<String, Renewed>>);

impl Renewals {
    /// Gives each node the report of its agent, and returns the Leases of those that are alive.
    pub async fn read(
        &self,
        client: &ClusterClient,
        cluster_uid: &str,
        nodes: &mut [Node],
        now: Timestamp,
    ) -> Result<Vec<Lease>> {
        let leases = client
            .cached()
            .unwatched()
            .objects::<Lease>(WORKLOAD_NAMESPACE);
        let mut found = BTreeMap::from_iter(
            leases
                .filter_map("", |it| Some((it.name_any(), it)))
                .await?,
        );
        let mut all = lock(&self.0);
        let renewed = all.entry(cluster_uid.into()).or_default();
        let before = std::mem::take(renewed);
        let mut alive = Vec::new();
        for node in nodes {
            let Some(lease) = found.remove(&names::agent_lease(&node.name)) else {
                continue;
            };
            let time = lease.spec.as_ref().and_then(|spec| spec.renew_time.clone());
            let same = before.get(&node.name).filter(|(seen, _)| *seen == time);
            let since = same.map_or(now, |(_, since)| *since);
            renewed.insert(node.name.clone(), (time, since));
            if Duration::try_from(now.duration_since(since)).unwrap_or_default() < EXPIRY {
                node.report = NodeReport::of(&lease);
                alive.push(lease);
            }
        }
        Ok(alive)
    }
}

/// Gives the agents the target of their probes.
pub async fn set_probe_target(
    client: &ClusterClient,
    leases: &[Lease],
    target: &str,
) -> Result<()> {
    let objects = client.unwatched().objects::<Lease>(WORKLOAD_NAMESPACE);
    for seen in leases {
        if seen
            .annotations()
            .get(annotations::PROBE_TARGET)
            .is_some_and(|t| t == target)
        {
            continue;
        }
        // Read again: its agent has probably renewed it since.
        let Some(mut lease) = objects.get(&seen.name_any()).await? else {
            continue;
        };
        lease
            .annotations_mut()
            .insert(annotations::PROBE_TARGET.into(), target.into());
        match objects.replace(&json!(lease), None).await {
            Err(error) if !error.is_conflict() => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
