//! Asks the clusters beforehand what their admission would refuse once the VM is stopped.

use std::collections::BTreeMap;

use farshore_common::kind::POD;
use farshore_common::storage::Quota;
use farshore_common::{CauseKind, Seen};
use farshore_site_recovery_core::failover::guest::{self, Guest};
use farshore_site_recovery_core::kinds::{QUOTA, VM};
use farshore_site_recovery_core::protection::unprotect::own_disks;
use farshore_site_recovery_core::protection::{DryRun, Observed, Side};

use crate::hub::{Clusters, Hub};

/// Tries a pod of the VM's size on the target. A namespace that is yet to be created has no quota.
pub async fn pod(seen: &mut Observed, clusters: &Clusters) {
    let (source, name) = (&seen.request.spec.source_cluster, seen.request.vm());
    let shape = seen.sides.get(source).and_then(|side| {
        let template = || Some(&side.vm.present()?["spec"]["template"]);
        side.vmi.present().or_else(template).map(Guest::of)
    });
    let guests = BTreeMap::from_iter(shape.map(|guest| (name.clone(), guest)));
    for (cluster, side) in seen
        .sides
        .iter_mut()
        .filter(|(cluster, _)| *cluster != source)
    {
        let (Some(client), Seen::Present(_)) = (clusters.get(cluster), &side.namespace) else {
            continue;
        };
        for mut probe in guest::probes(&guests) {
            // A missing class is reported as a dependency.
            probe.pod.spec.priority_class_name = None;
            let refusal = client
                .json(POD, &name.namespace)
                .dry_run_create(&probe.pod)
                .await
                .err();
            side.pod_refusal = match refusal {
                None => Seen::Absent,
                Some(cause) if cause.kind == CauseKind::Forbidden => Seen::Present(cause),
                Some(cause) => Seen::Unknown(cause),
            };
        }
    }
}

/// The ResourceQuotas of the VM's namespace, by cluster.
pub async fn quotas(seen: &Observed, clusters: &Clusters) -> BTreeMap<String, Seen<Vec<Quota>>> {
    let mut all = BTreeMap::new();
    for (name, cluster) in clusters {
        let quotas = cluster.view(QUOTA, &seen.request.spec.vm_namespace);
        all.insert(name.clone(), quotas.look_all("").await);
    }
    all
}

/// Tries giving the VMs their own disks back.
pub async fn restore(hub: &Hub, seen: &mut Observed, clusters: &Clusters) {
    let name = seen.request.vm();
    for (cluster, client) in clusters {
        let Some([whole, without_templates]) = own_disks::dry_run_patches(seen, cluster, hub.now())
        else {
            continue;
        };
        let machines = client.json(VM, &name.namespace);
        let Some(side) = seen.sides.get_mut(cluster) else {
            continue;
        };
        let Err(cause) = machines.dry_run_merge(&name.name, &whole).await else {
            side.restore = Seen::Present(DryRun::Accepted);
            continue;
        };
        let second = machines.dry_run_merge(&name.name, &without_templates).await;
        match (cause.kind, second) {
            (CauseKind::Forbidden | CauseKind::Other, Ok(())) if whole != without_templates => {
                side.restore = Seen::Present(DryRun::WithoutTemplates(cause))
            }
            (CauseKind::Forbidden | CauseKind::Other, _) => {
                side.restore = Seen::Present(DryRun::Refused(cause))
            }
            _ => *side = Side::unreachable(cause),
        }
    }
}

/// Tries moving the VM onto its replicated disks.
pub async fn swap(hub: &Hub, seen: &mut Observed, clusters: &Clusters) {
    let (name, source) = (seen.request.vm(), &seen.request.spec.source_cluster);
    let Some((patch, client)) = own_disks::swap_patch(seen, hub.now()).zip(clusters.get(source))
    else {
        return;
    };
    let refusal = client
        .json(VM, &name.namespace)
        .dry_run_merge(&name.name, &patch)
        .await
        .err();
    if let Some(side) = seen.sides.get_mut(source) {
        side.swap_refusal = refusal.map_or(Seen::Absent, Seen::Present);
    }
}
