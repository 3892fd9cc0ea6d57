//! Reads what a VM needs beside its disks: the objects that it refers to, its Services and its revisions.

use std::sync::Arc;

use farshore_common::digest;
use farshore_common::inventory::Inventory;
use farshore_common::kind::{Kind, SERVICE, kind};
use farshore_common::{Seen, object};
use farshore_runtime::frame::ClusterClient;
use farshore_site_recovery_core::kinds::VM;
use farshore_site_recovery_core::needs::Need;
use farshore_site_recovery_core::protection::manifest::networks::Translation;
use farshore_site_recovery_core::protection::manifest::revisions;
use farshore_site_recovery_core::protection::{Observed, Revision, Side, copies_all, not_read};
use futures::future::join_all;
use serde_json::Value;

use crate::hub::Clusters;
use crate::services::Selecting;

pub const REVISION: Kind = kind("apps/v1", "ControllerRevision", "controllerrevisions");

/// Looks for all of it on the standby side, and on the source for what can be compared with that. The Services of a
/// request that copies all are among the VM's other surroundings.
pub async fn observe(seen: &mut Observed, clusters: &Clusters) {
    let (source, namespace) = (
        &seen.request.spec.source_cluster,
        &seen.request.spec.vm_namespace,
    );
    let Some((vm, client)) = seen
        .sides
        .get(source)
        .and_then(|s| s.vm.present())
        .zip(clusters.get(source))
    else {
        return;
    };
    let services = if copies_all(&seen.request) {
        not_read()
    } else {
        services(client, vm).await
    };
    let target = seen.sides.keys().find(|cluster| *cluster != source);
    let translation = Translation {
        from: source,
        to: target.unwrap_or(source),
        mappings: seen.network_mappings(),
    };
    let mut all = translation.needs(vm);
    all.extend(
        services
            .present()
            .into_iter()
            .flatten()
            .map(|(name, copyable)| Need::service(namespace, name, *copyable)),
    );
    for (cluster, side) in &mut seen.sides {
        let Some(client) = clusters.get(cluster) else {
            continue;
        };
        let wanted = all
            .iter()
            .filter(|need| cluster != source || need.is_portable());
        let looks =
            wanted.map(|need| async { (need.title(), crate::needs::look_at(client, need).await) });
        side.needs = join_all(looks).await.into_iter().collect();
        side.services = services.clone();
        read_revisions(side, client, namespace).await;
    }
}

/// Reads the revisions of the instance type and preference of a side's VM.
pub async fn read_revisions(side: &mut Side, client: &ClusterClient, namespace: &str) {
    for (field, name) in side.vm.present().map(revisions::names).unwrap_or_default() {
        let found = client.json(REVISION, namespace).look(name).await;
        let revision = |found: &Value| Revision {
            name: name.into(),
            digest: digest::of(&found["data"]["spec"]),
            spec: found["data"]["spec"].clone(),
        };
        side.revisions.insert(field.into(), found.map(revision));
    }
}

async fn services(cluster: &ClusterClient, vm: &Value) -> Seen<Vec<(String, bool)>> {
    let labels = Inventory::pod_labels(VM.kind, vm);
    // Whether a load balancer is public is in annotations that belong to its site.
    let selecting = |service: Arc<Selecting>| {
        (service.selects(&labels)).then(|| (service.name.clone(), !service.is_load_balancer))
    };
    let all = cluster.view::<Selecting>(SERVICE, object::namespace(vm));
    let all = all.wake_on(&["/spec"]).shared();
    all.look_some("", selecting).await
}
