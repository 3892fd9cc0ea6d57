//! A workload cluster's metrics: the replication of each VM as seen from here, and the nodes.

use std::collections::BTreeMap;

use farshore_common::pod::is_ready;
use farshore_runtime::frame::Frame;
use farshore_runtime::metrics::{Figures, Labels, Metrics, labels};
use farshore_runtime::webhook::Webhooks;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState};
use farshore_site_recovery_api::drbd_resource::DRBDVolumeStatusEntry;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, components, labels as keys, taints};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt;

/// The metrics of this cluster, with what its webhooks refused.
pub fn metrics(frame: &Frame, webhooks: &Webhooks) -> Metrics {
    let (frame, webhooks) = (frame.cached(), webhooks.clone());
    Metrics::new(move || {
        let (frame, webhooks) = (frame.clone(), webhooks.clone());
        async move {
            let mut resources: Vec<DRBDResource> = frame.own("").list("").await?;
            let nodes = frame.own("").list("").await?;
            let pods = frame.own(WORKLOAD_NAMESPACE).list("").await?;
            let mut figures = Figures::default();
            let agents = agents(&pods, &resources);
            // Without its agent, a resource has only what that reported last.
            resources.retain(|r| (r.spec.node_name.as_ref()).is_none_or(|node| agents[node]));
            replication(&mut figures, &resources);
            readiness(&mut figures, &nodes);
            figures.gauge(
                "siterecovery_agent_ready",
                "Whether the agent of the node runs",
                (agents.iter()).map(|(node, runs)| (labels([("node", node)]), (*runs).into())),
            );
            webhooks.count(&mut figures);
            Ok(figures)
        }
    })
}

fn replication(figures: &mut Figures, resources: &[DRBDResource]) {
    let of_vm = |r: &DRBDResource| {
        let namespace = r.namespace().unwrap_or_default();
        labels([("namespace", &namespace), ("vm", &r.spec.vm_ref.name)])
    };
    let vms = |value: &dyn Fn(&DRBDResource) -> Option<i64>| {
        let sample = |r: &DRBDResource| Some((of_vm(r), value(r)?));
        resources.iter().filter_map(sample).collect::<Vec<_>>()
    };
    let volumes = |value: &dyn Fn(&DRBDVolumeStatusEntry) -> i64| {
        let mut samples: Vec<(Labels, i64)> = Vec::new();
        for resource in resources {
            for volume in resource.status.iter().flat_map(|s| &s.volumes) {
                let mut volumes = resource.spec.volumes.iter();
                let named = volumes.find(|v| v.index == volume.index);
                let name = named.map_or_else(|| volume.index.to_string(), |v| v.name.clone());
                let mut labels = of_vm(resource);
                labels.push(("volume", name));
                samples.push((labels, value(volume)));
            }
        }
        samples
    };
    figures.gauge(
        "siterecovery_drbd_connected",
        "Whether the volume is connected to its peer",
        volumes(&|v| (v.connection_state == ConnectionState::Connected).into()),
    );
    figures.gauge(
        "siterecovery_drbd_disk_up_to_date",
        "Whether the data of the volume is up to date, on this cluster and on the other as seen from here",
        [
            ("local", volumes(&|v| (v.disk_state == DiskState::UpToDate).into())),
            ("peer", volumes(&|v| (v.peer_disk_state == DiskState::UpToDate).into())),
        ]
        .into_iter()
        .flat_map(|(side, samples)| {
            samples.into_iter().map(move |(mut labels, value)| {
                labels.push(("side", side.into()));
                (labels, value)
            })
        }),
    );
    figures.gauge(
        "siterecovery_drbd_out_of_sync_bytes",
        "Bytes of the volume that differ between the clusters",
        volumes(&|v| v.out_of_sync_bytes),
    );
    figures.gauge(
        "siterecovery_drbd_sync_percent",
        "Progress of a synchronisation",
        volumes(&|v| v.sync_percent.into()),
    );
    let roles = resources.iter().filter_map(|r| {
        let mut labels = of_vm(r);
        labels.push(("role", r.status.as_ref()?.role?.to_string()));
        Some((labels, 1))
    });
    figures.gauge(
        "siterecovery_drbd_role",
        "The role of this cluster in the replication of the VM",
        roles,
    );
    figures.gauge(
        "siterecovery_drbd_split_brain",
        "Whether both clusters wrote to the VM's disks while disconnected",
        vms(&|r| Some(r.status.as_ref()?.split_brain?.into())),
    );
}

fn readiness(figures: &mut Figures, nodes: &[Node]) {
    let ready = |node: &Node| {
        let mut taints = node.spec.iter().flat_map(|s| s.taints.iter().flatten());
        !taints.any(|t| t.key == taints::NOT_READY)
    };
    figures.gauge(
        "siterecovery_node_ready",
        "Whether VMs may run on the node: the agent's startup taint is removed",
        nodes
            .iter()
            .map(|node| (labels([("node", &node.name_any())]), ready(node).into())),
    );
}

/// Whether an agent runs, for each node that has its pod or a replica. Without one no role changes there.
fn agents(pods: &[Pod], resources: &[DRBDResource]) -> BTreeMap<String, bool> {
    let is_agent = |pod: &&Pod| {
        let component = pod.labels().get(keys::COMPONENT);
        component.is_some_and(|c| c == components::DRBD_NODE_AGENT)
    };
    let needed = resources.iter().filter_map(|r| r.spec.node_name.clone());
    let mut all = BTreeMap::from_iter(needed.map(|node| (node, false)));
    for pod in pods.iter().filter(is_agent) {
        if let Some(node) = pod.spec.as_ref().and_then(|spec| spec.node_name.clone()) {
            *all.entry(node).or_default() |= is_ready(pod);
        }
    }
    all
}
