//! Reads what decides whether a cluster has a node for a VM.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::{Cause, Seen};
use farshore_runtime::frame::ClusterClient;
use farshore_site_recovery_api::meta::WORKLOAD_NAMESPACE;
use farshore_site_recovery_api::{VmRef, names};
use farshore_site_recovery_core::drbd::node_report::NodeReport;
use farshore_site_recovery_core::kinds::DRBD_RESOURCE;
use farshore_site_recovery_core::placement::{Binding, Node, Topology};
use farshore_site_recovery_core::points::{rebind, reclaim};
use farshore_site_recovery_core::protection::{Side, Site};
use futures::future::join_all;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::ResourceExt;

use crate::hub::Hub;
use crate::{point_reads, reads};

/// How long a list of the storage classes serves. All VMs of a batch ask for it.
pub(super) const CLASSES_VALID: Duration = Duration::from_secs(10);

/// The nodes of a cluster, the VMs other than `vm` that are bound to them, and
/// the topologies of its classes and of the claims that `side` shows.
pub async fn observe(
    hub: &Hub,
    cluster: &ClusterClient,
    vm: &VmRef,
    side: &Side,
) -> Result<Site, Cause> {
    let other = |binding: Arc<Binding>| {
        (binding.placed.clone()).filter(|p| p.namespace != vm.namespace || p.name != vm.name)
    };
    let limited = |class: StorageClass| Some((class.name_any(), Topology::of_class(&class)?));
    let (resources, nodes, classes) = (
        cluster
            .cached()
            .view(DRBD_RESOURCE, "")
            .unwatched()
            .shared(),
        cluster.objects::<core::Node>("").shared(),
        cluster.objects("").max_age(CLASSES_VALID),
    );
    let (placed, nodes, agents, classes) = futures::join!(
        resources.look_some("", other),
        nodes.look_all(""),
        reads::agents(hub, cluster),
        classes.look_some("", limited)
    );
    let agents = agents.known()?.unwrap_or_default();
    let mut nodes = Node::all(&nodes.known()?.unwrap_or_default(), &agents);
    let leases = cluster.unwatched().objects::<Lease>(WORKLOAD_NAMESPACE);
    let leases = leases.shared();
    let reports = nodes
        .iter()
        .map(|node| async { leases.look(&names::agent_lease(&node.name)).await });
    let reports = join_all(reports).await;
    for (node, lease) in nodes.iter_mut().zip(reports) {
        // Without a report, the node is checked when its DRBDResource is staged.
        node.inform(
            lease.present().and_then(|it| NodeReport::of(it)).as_ref(),
            None,
        );
    }
    let (mut claims, mut deleted_with_claim) = (BTreeMap::new(), BTreeMap::new());
    let mut has_points = false;
    for claim in side.pvcs.values().filter_map(Seen::present) {
        let name = claim.spec.as_ref().and_then(|s| s.volume_name.as_deref());
        let volume: Option<core::PersistentVolume> = match name.filter(|name| !name.is_empty()) {
            Some(name) => cluster.objects("").look(name).await.known()?,
            None => None,
        };
        if let Some(volume) = &volume
            && let Some(spec) = &volume.spec
            && let Some(policy) = &spec.persistent_volume_reclaim_policy
            && reclaim::own_policy(&volume.metadata, policy) == "Delete"
        {
            deleted_with_claim.insert(claim.name_any(), volume.name_any());
        }
        has_points |= volume
            .iter()
            .any(|it| it.labels().contains_key(reclaim::FOR_POINTS));
        // After a restore, the points are of the volume that it has replaced.
        has_points |= claim.annotations().contains_key(rebind::DISK_SINCE);
        claims.extend(Topology::of_claim(claim, volume.as_ref()).map(|t| (claim.name_any(), t)));
    }
    let stranded_points = match side.resource.present() {
        // This is only for a warning, which must not keep a replica on a failing node.
        Some(replica) if has_points => point_reads::stranded(cluster, replica)
            .await
            .unwrap_or_default(),
        _ => BTreeMap::new(),
    };
    Ok(Site {
        stranded_points,
        deleted_with_claim,
        nodes,
        placed: placed.known()?.unwrap_or_default(),
        claims,
        classes: classes.known()?.into_iter().flatten().collect(),
    })
}
