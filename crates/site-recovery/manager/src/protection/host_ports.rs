//! The ports that pods and programs have on the nodes. No cache has all pods, so they are listed only while a disk's port can change.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::kind::POD;
use farshore_common::projection::Pod;
use farshore_common::{Cause, Seen, meta, object};
use farshore_runtime::frame::ClusterClient;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::names;
use farshore_site_recovery_core::drbd::node_report::NodeReport;
use farshore_site_recovery_core::placement::Held;
use farshore_site_recovery_core::protection::{Decision, Observed};
use k8s_openapi::api::coordination::v1::Lease;
use tokio::time::Instant;

use crate::hub::{Clusters, Hub};
use crate::reads;

/// How long a list serves. All VMs of a batch ask for it.
const VALID: Duration = Duration::from_secs(30);

/// What was found last, by cluster.
#[derive(Default)]
pub struct HostPorts(BTreeMap<String, (Instant, Vec<Arc<Held>>)>);

/// Whether a decision has a port that neither the request nor a DRBDResource of its VM had.
pub fn is_any_chosen(seen: &Observed, decision: &Decision) -> bool {
    let resources = seen.sides.values().filter_map(|s| s.resource.present());
    let mut known = Vec::from_iter(resources.flat_map(|r| r.spec.all_volumes().map(|v| v.port)));
    known.extend(seen.request.all_volumes().map(|v| v.port));
    let status = &decision.status;
    (status.volumes.iter().chain(&status.joining)).any(|v| !known.contains(&v.port))
}

impl HostPorts {
    /// Adds them to both sides.
    pub async fn add(&mut self, hub: &Hub, seen: &mut Observed, clusters: &Clusters) {
        self.0.retain(|_, (at, _)| at.elapsed() < VALID);
        for (name, side) in &mut seen.sides {
            if let Some(cluster) = clusters.get(name).filter(|_| !self.0.contains_key(name)) {
                match read(hub, &cluster.unwatched().cached()).await {
                    Ok(found) => _ = self.0.insert(name.clone(), (Instant::now(), found)),
                    Err(cause) => side.host_ports = Seen::Unknown(cause),
                }
            }
            if let Some((_, found)) = self.0.get(name) {
                side.host_ports = Seen::Present(found.clone());
            }
        }
    }
}

async fn read(hub: &Hub, cluster: &ClusterClient) -> Result<Vec<Arc<Held>>, Cause> {
    let pods = cluster.live().view::<Pod>(POD, "");
    let declared = pods.look_some("", |pod| Some(of_pod(&pod))).await;
    let mut all = declared.known()?.unwrap_or_default().concat();
    let leases = cluster.objects::<Lease>(WORKLOAD_NAMESPACE);
    let agents = reads::agents(hub, cluster).await;
    for agent in agents.known()?.unwrap_or_default() {
        let Some(node) = agent.spec.as_ref().and_then(|spec| spec.node_name.clone()) else {
            continue;
        };
        // Without a report, the port is checked when its DRBDResource is staged.
        let lease = leases.look(&names::agent_lease(&node)).await;
        let report = lease.present().and_then(NodeReport::of).unwrap_or_default();
        all.extend((report.listening.into_iter()).map(|port| held(&node, &node, port.into())));
    }
    Ok(all)
}

/// A `hostPort` need not have a socket on the node, so no agent sees it. Its traffic is redirected to the pod all the same.
fn of_pod(pod: &Pod) -> Vec<Arc<Held>> {
    let ports = pod.spec.all_containers().flat_map(|it| &it.ports);
    ports
        .filter(|port| port.host_port > 0 && !object::has_finished(pod))
        .map(|port| {
            held(
                &meta::path(&pod.metadata),
                &pod.spec.node_name,
                port.host_port,
            )
        })
        .collect()
}

fn held(by: &str, node: &str, port: i32) -> Arc<Held> {
    Arc::new(Held {
        by: by.into(),
        node: (!node.is_empty()).then(|| node.into()),
        port,
    })
}
