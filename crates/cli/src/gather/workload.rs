//! What is collected of a workload cluster. Of namespaces without a VM of the zone, nothing is.

use std::collections::BTreeSet;

use farshore_common::Seen;
use farshore_common::object::{items, name, namespace, text};
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, components, labels};
use farshore_site_recovery_core::explain::ClusterObjects;
use futures::future::join_all;
use futures::{StreamExt, stream};
use serde_json::Value;

use super::hub::Zone;
use super::logs;
use super::reader::{
    APPS, CONCURRENCY, CORE, LEASES, MUTATING_WEBHOOKS, NODES, OURS, Reader, STORAGE_CLASSES,
    WEBHOOKS,
};
use crate::install::component::{AGENT, MANAGER};
use crate::rest::all_typed;

/// What is read in each namespace: API, resource, file.
const NAMESPACED: [(&str, &str, &str); 6] = [
    ("/apis/kubevirt.io/v1", "virtualmachines", "vms.yaml"),
    (
        "/apis/kubevirt.io/v1",
        "virtualmachineinstances",
        "vmis.yaml",
    ),
    (CORE, "persistentvolumeclaims", "pvc.yaml"),
    (
        "/apis/snapshot.storage.k8s.io/v1",
        "volumesnapshots",
        "volumesnapshots.yaml",
    ),
    (
        "/apis/networking.k8s.io/v1",
        "networkpolicies",
        "networkpolicies.yaml",
    ),
    (CORE, "events", "events.yaml"),
];

/// Collects the clusters of a zone, and adds what they hold to its world.
pub async fn collect(hub: &Reader<'_>, zone_name: &str, zone: &mut Zone) {
    let namespaces = &zone.namespaces;
    let sites = zone.clients.iter().map(|(cluster, client)| async move {
        let folder = format!("workload/{zone_name}/{cluster}");
        let advice = format!(
            "To read it with your own context, add --cluster {zone_name}/{cluster}=CONTEXT"
        );
        let site = match hub.open(client, folder, &advice).await {
            Ok(reader) => site(&reader, namespaces.clone()).await,
            Err(cause) => Seen::Unknown(cause),
        };
        (cluster.clone(), site)
    });
    let sites = join_all(sites).await;
    if let Some(objects) = &mut zone.objects {
        objects.sites.extend(sites);
    }
}

async fn site(site: &Reader<'_>, mut namespaces: BTreeSet<String>) -> Seen<ClusterObjects> {
    let crs = site.below("crs");
    let resources = crs.copy_each(&format!("{OURS}/drbdresources")).await;
    crs.copy_each(&format!("{OURS}/protectiongroups")).await;
    let nodes = site.copy_list(NODES).await;
    if let Some(nodes) = &nodes {
        let taints = nodes.iter().map(|node| {
            (
                name(node),
                Value::from_iter(items(&node["spec"]["taints"]).cloned()),
            )
        });
        site.keep("taints.yaml", taints.collect());
    }
    // They hold the agents' reports.
    let leases = format!("{LEASES}/namespaces/{WORKLOAD_NAMESPACE}/leases");
    site.copy_each(&leases).await;
    namespaces.extend(resources.iter().flatten().map(|r| namespace(r).to_owned()));
    namespaces.insert(WORKLOAD_NAMESPACE.into());
    machines(site, &namespaces).await;
    stack(site).await;
    match (resources.map(all_typed), nodes.map(all_typed)) {
        (Some(Ok(resources)), Some(Ok(nodes))) => {
            Seen::Present(ClusterObjects { resources, nodes })
        }
        _ => Seen::Unknown("its nodes or DRBDResources could not be read".into()),
    }
}

/// The VMs and their storage.
async fn machines(site: &Reader<'_>, namespaces: &BTreeSet<String>) {
    for (api, plural, file) in NAMESPACED {
        let lists = stream::iter(namespaces).map(|namespace| async move {
            let url = format!("{api}/namespaces/{namespace}/{plural}");
            // A cluster need not have snapshots.
            site.list_served(&url).await
        });
        let lists: Vec<_> = lists.buffered(CONCURRENCY).collect().await;
        if lists.iter().any(Option::is_some) {
            site.keep_list(file, &Vec::from_iter(lists.into_iter().flatten().flatten()));
        }
    }
    if let Some(mut volumes) = site.list(&format!("{CORE}/persistentvolumes")).await {
        volumes
            .retain(|volume| namespaces.contains(text(&volume["spec"]["claimRef"]["namespace"])));
        site.keep_list("pv.yaml", &volumes);
    }
    site.copy_list(STORAGE_CLASSES).await;
}

/// What the zone runs on the cluster.
async fn stack(site: &Reader<'_>) {
    let home = format!("namespaces/{WORKLOAD_NAMESPACE}");
    for (url, file) in [
        (
            format!("{CORE}/{home}"),
            format!("namespace-{WORKLOAD_NAMESPACE}.yaml").as_str(),
        ),
        (
            format!("{WEBHOOKS}/site-recovery-workload"),
            "webhooks.yaml",
        ),
        (
            format!("{MUTATING_WEBHOOKS}/site-recovery-workload"),
            "mutating-webhooks.yaml",
        ),
        (format!("{APPS}/{home}/{MANAGER}"), "deployment.yaml"),
        (format!("{APPS}/{home}/{AGENT}"), "daemonset.yaml"),
    ] {
        site.copy(&url, file).await;
    }
    let ours = format!("labelSelector={}", labels::ZONE);
    site.copy_list(&format!("/apis/batch/v1/jobs?{ours}")).await;
    let pods = site.copy_list(&format!("{CORE}/pods?{ours}")).await;
    let pods = pods
        .iter()
        .flatten()
        .filter(|pod| namespace(pod) == WORKLOAD_NAMESPACE);
    stream::iter(pods)
        .for_each_concurrent(CONCURRENCY, |pod| pod_logs(site, pod))
        .await;
}

/// The logs of our own processes only: a hook may print anything.
async fn pod_logs(site: &Reader<'_>, pod: &Value) {
    let node = text(&pod["spec"]["nodeName"]);
    match pod["metadata"]["labels"][labels::COMPONENT].as_str() {
        Some(components::DRBD_NODE_AGENT) if !node.is_empty() => {
            let report = logs::collect(site, pod, &format!("logs/agent/{node}")).await;
            let folder = format!("{}/drbd/{node}", site.folder);
            let Some(report) = report else {
                return site.bundle.gap(&format!(
                    "{folder}: the node agent's log has no DRBD report. The agent logs one at least every 10 minutes, at level info"
                ));
            };
            site.bundle.text(
                &format!("{folder}/timestamp"),
                &format!("{:.0}\n", report.at),
            );
            for (file, text) in &report.files {
                site.bundle.text(&format!("{folder}/{file}"), text);
            }
        }
        Some(component @ components::WORKLOAD_CONTROL_PLANE) => {
            logs::collect(site, pod, &format!("logs/{component}/{}", name(pod))).await;
        }
        _ => {}
    }
}
