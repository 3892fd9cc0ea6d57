//! Reads what a protection needs. The VM is read before its instance: "halted, and no instance"
//! cannot be the moment before an instance appears then.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::{Seen, conditions};
use farshore_runtime::controller::ReconcileError;
use farshore_runtime::list;
use farshore_runtime::remote::{LOOK_LIMIT, look, look_list};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::zone::ZoneCluster;
use farshore_site_recovery_api::{
    DRBDReplicationPolicy, DRBDResource, DRBDVolume, FailoverRequest, ProtectionGroup,
    ProtectionRequest, VmRef, names,
};
use farshore_site_recovery_core::failover::terms;
use farshore_site_recovery_core::group;
use farshore_site_recovery_core::needs::{self, Need};
use farshore_site_recovery_core::protection::{Observed, Side, disks, roles};
use farshore_site_recovery_core::vm::Source;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Namespace, PersistentVolumeClaim, Secret};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{DynamicObject, ListParams};
use kube::{Api, Client, ResourceExt};
use serde_json::Value;

use crate::hub::Hub;
use crate::{kubevirt, nodes};

/// Clients of the clusters that could be reached.
pub type Remotes = BTreeMap<String, Client>;

/// What has to be looked at in the request's phase.
struct Needs {
    /// The disks are being checked and ports chosen.
    validating: bool,
    /// Something is being created or removed.
    building: bool,
    deleting: bool,
    /// The pair is settled: whether the source's disks were grown is looked at.
    settled: bool,
    /// A disk was added to the settled pair.
    added: bool,
    /// Whether the nodes report: an unplanned failover answers for the roles, or a side does not replicate.
    nodes: bool,
}

impl Needs {
    fn of(request: &ProtectionRequest) -> Self {
        use ProtectionPhase::{CreatingDRBD, Degraded, Failed, Protected, Validating};
        let phase = request.status.as_ref().and_then(|s| s.phase);
        let deleting = request.metadata.deletion_timestamp.is_some();
        let settled = matches!(phase, Some(Protected | Degraded));
        let joins = request.status.as_ref().is_some_and(|s| s.joining.is_some());
        let told = request.status.as_ref().map(|s| &s.conditions);
        let added =
            told.is_some_and(|all| conditions::is_true(all, condition::UNREPLICATED_VOLUME));
        Self {
            added: settled && (added || joins) && !deleting,
            validating: !deleting && matches!(phase, Some(Validating | Failed)),
            building: deleting || phase == Some(CreatingDRBD),
            deleting,
            settled,
            nodes: phase == Some(Degraded)
                || roles::declared(
                    request,
                    roles::epoch_with(request, &request.spec.source_cluster),
                ),
        }
    }
}

/// The other requests for the same VM, the ports of all other requests, and the VMs whose DRBDResources are being created.
pub async fn others(
    hub: &Hub,
    own: &ProtectionRequest,
) -> Result<
    (
        Vec<ProtectionRequest>,
        Vec<i32>,
        Vec<farshore_site_recovery_api::VmRef>,
    ),
    ReconcileError,
> {
    let (vm, mut ports, mut starting) = (own.vm(), Vec::new(), Vec::new());
    let rival = |other: ProtectionRequest| {
        if other.metadata.name == own.metadata.name {
            return None;
        }
        ports.extend(other.all_volumes().map(|v| v.port));
        if Needs::of(&other).building && other.metadata.deletion_timestamp.is_none() {
            starting.push(other.vm());
        }
        (other.vm() == vm).then_some(other)
    };
    let rivals = hub.read_some(rival).await?;
    Ok((rivals, ports, starting))
}

/// Reads everything about the request of this name; `None` when it is gone.
pub async fn observe(
    hub: &Hub,
    name: &str,
    trouble: Option<String>,
) -> Result<Option<(Observed, Remotes)>, ReconcileError> {
    let Some(request) = hub.read::<ProtectionRequest>(name).await? else {
        return Ok(None);
    };
    let zone = hub.read_zone().await?;
    let needs = Needs::of(&request);
    let policies = hub.read_all::<DRBDReplicationPolicy>().await?;
    let drbd_volumes = drbd_volumes(hub, &request).await?;
    let (others, taken_ports, starting) = if needs.validating || needs.added {
        others(hub, &request).await?
    } else {
        Default::default()
    };
    let locked_by = if needs.deleting {
        locked_by(hub, &request).await?
    } else {
        None
    };

    let mut seen = Observed {
        zone_namespace_uid: hub.namespace_uid().await?.to_owned(),
        request,
        zone,
        policies,
        others,
        taken_ports,
        starting,
        drbd_volumes,
        locked_by,
        sides: BTreeMap::new(),
        trouble,
    };
    let mut remotes = Remotes::new();
    if let Some(zone) = &seen.zone {
        if !worth_looking(&seen) {
            let dark = |c: &ZoneCluster| (c.name.clone(), Side::unreachable("not looked at yet"));
            seen.sides = zone.spec.clusters.iter().map(dark).collect();
            return Ok(Some((seen, remotes)));
        }
        let looks = zone
            .spec
            .clusters
            .iter()
            .map(|cluster| side(hub, &seen, &needs, cluster));
        let found = futures::future::join_all(looks).await;
        for (cluster, (side, client)) in zone.spec.clusters.iter().zip(found) {
            seen.sides.insert(cluster.name.clone(), side);
            remotes.extend(client.map(|c| (cluster.name.clone(), c)));
        }
        let gone = seen.sides.values().any(|s| s.resource.is_absent());
        if needs.validating || needs.building || needs.deleting || gone {
            claims(&mut seen, &remotes, needs.added, |_| true).await;
            if needs.deleting {
                made(&mut seen, &remotes).await;
            }
            if needs.validating {
                sites(&mut seen, &remotes, &hub.zone).await;
            }
        } else if needs.settled {
            let source = seen.request.spec.source_cluster.clone();
            let on = |cluster: &str| needs.added || cluster == source;
            claims(&mut seen, &remotes, needs.added, on).await;
            references(&mut seen, &remotes).await;
        }
    }
    Ok(Some((seen, remotes)))
}

/// The DRBDVolumes of the request, by their names: for a list by label, an API server goes through those of all VMs.
async fn drbd_volumes(
    hub: &Hub,
    request: &ProtectionRequest,
) -> Result<Vec<DRBDVolume>, ReconcileError> {
    let resource = names::drbd_resource(hub.namespace_uid().await?, &request.vm());
    let names: Vec<String> = (0..)
        .zip(request.all_volumes())
        .map(|(index, _)| names::drbd_volume(&resource, index))
        .collect();
    let found = futures::future::try_join_all(names.iter().map(|name| hub.read(name))).await?;
    // An earlier request for the VM had volumes of the same names.
    let own = |v: &DRBDVolume| {
        v.labels().get(labels::PROTECTION_REQUEST) == request.metadata.name.as_ref()
    };
    Ok(found.into_iter().flatten().filter(own).collect())
}

/// Whether the workload clusters matter: not before the zone is validated, and not for a request
/// that has only just been made.
fn worth_looking(seen: &Observed) -> bool {
    let phase = seen.request.status.as_ref().and_then(|s| s.phase);
    phase.is_some_and(|p| p != ProtectionPhase::Pending)
        || seen.request.metadata.deletion_timestamp.is_some()
}

/// The FailoverRequest that holds a group of this request.
async fn locked_by(
    hub: &Hub,
    request: &ProtectionRequest,
) -> Result<Option<String>, ReconcileError> {
    let groups: Vec<ProtectionGroup> = hub.read_all().await?;
    for found in groups.iter().filter(|g| group::hub::contains(g, request)) {
        let name = found.name_any();
        let lease: Option<Lease> = hub.read(&names::failover_lock(&name)).await?;
        let failovers = failovers(hub, &name).await?;
        let held = group::hub::locked_by(lease.as_ref(), &failovers, hub.process.clock.now());
        if held.is_some() {
            return Ok(held);
        }
    }
    Ok(None)
}

/// The FailoverRequests of a group.
pub async fn failovers(hub: &Hub, group: &str) -> Result<Vec<FailoverRequest>, ReconcileError> {
    let all: Vec<FailoverRequest> = hub.read_all().await?;
    let held = all.into_iter().map(|f| terms::hold(f).0);
    Ok(held
        .filter(|f| f.spec.protection_group_ref.name == group)
        .collect())
}

fn json(object: DynamicObject) -> Value {
    serde_json::to_value(object).unwrap_or_default()
}

/// Looks at one cluster. When the first look is not answered, no further one is taken.
async fn side(
    hub: &Hub,
    seen: &Observed,
    needs: &Needs,
    cluster: &ZoneCluster,
) -> (Side, Option<Client>) {
    let vm = seen.request.vm();
    let (machine, client) = hub
        .ask(cluster, async |client| {
            let vms = kubevirt::vms(client, &vm.namespace);
            let found = look(vms.get_opt(&vm.name), LOOK_LIMIT).await;
            found.map(|o| json(o.clone()))
        })
        .await;
    let Some(client) = client else {
        let why = machine.unknown().cloned().unwrap_or_default();
        return (Side::unreachable(why), None);
    };
    let vmi = look(
        kubevirt::instances(&client, &vm.namespace).get_opt(&vm.name),
        LOOK_LIMIT,
    )
    .await
    .map(|o| json(o.clone()));
    let name = names::drbd_resource(&seen.zone_namespace_uid, &vm);
    let resources: Api<DRBDResource> = Api::namespaced(client.clone(), &vm.namespace);
    let resource = look(resources.get_opt(&name), LOOK_LIMIT).await;
    // What is not looked at counts as there and in order: nothing is done about it.
    let building = needs.building || resource.is_absent();
    let mut side = Side {
        pvcs: BTreeMap::new(),
        migrations: Seen::Present(Vec::new()),
        storage_classes: Seen::Present(Vec::new()),
        ports: Seen::Present(Vec::new()),
        namespace: Seen::Present(()),
        secret: Seen::Present(()),
        site: None,
        node_lost: false,
        mirrored: Seen::Present(false),
        needs: BTreeMap::new(),
        vm: machine,
        vmi,
        resource,
    };
    if needs.validating {
        side.migrations = migrations(&client, &vm).await;
    }
    if needs.validating || needs.added {
        let classes: Api<StorageClass> = Api::all(client.clone());
        let classes = look_list(classes.list(&ListParams::default()), LOOK_LIMIT).await;
        side.storage_classes = classes.map(|all| all.iter().map(ResourceExt::name_any).collect());
        side.ports = ports(&client, &hub.zone).await;
    }
    let resource = side.resource.present();
    let node = resource.and_then(|r| r.spec.node_name.clone());
    if let Some(node) = node.filter(|_| needs.nodes) {
        side.node_lost = nodes::reports(&client, &node).await == Some(false);
    }
    // A VM that runs where its role is not has to be stopped, by its group or without one.
    let strays = side.vmi.present().is_some() && cluster.name != seen.request.spec.source_cluster;
    if needs.deleting || strays {
        side.mirrored = mirrored(&client, &hub.zone, &vm).await;
    }
    if building && !needs.validating {
        let namespaces: Api<Namespace> = Api::all(client.clone());
        side.namespace = look(namespaces.get_opt(&vm.namespace), LOOK_LIMIT)
            .await
            .map(|_| ());
    }
    if !needs.validating {
        let secrets: Api<Secret> = Api::namespaced(client.clone(), &vm.namespace);
        side.secret = look(
            secrets.get_metadata_opt(&names::shared_secret(&name)),
            LOOK_LIMIT,
        )
        .await
        .map(|_| ());
    }
    (side, Some(client))
}

/// Looks at the PVCs of the disks on these sides: those that were chosen, and before that, or where a disk was `added`,
/// those that the VM names.
async fn claims(seen: &mut Observed, remotes: &Remotes, added: bool, on: impl Fn(&str) -> bool) {
    let chosen = seen.request.all_volumes().map(|v| v.pvc.clone());
    let mut names: BTreeSet<String> = chosen.collect();
    if names.is_empty() || added {
        let machines = seen.sides.values().filter_map(|s| s.vm.present());
        let claim = |v: farshore_site_recovery_core::vm::Volume| match v.source {
            Source::Claim(claim) => Some(claim),
            Source::Hotplugged | Source::Other(_) => None,
        };
        names.extend(
            machines
                .flat_map(disks::unprotected_volumes)
                .filter_map(claim),
        );
    }
    let namespace = seen.request.spec.vm_namespace.clone();
    for (cluster, side) in &mut seen.sides {
        let Some(client) = remotes.get(cluster).filter(|_| on(cluster)) else {
            continue;
        };
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &namespace);
        let looks = names
            .iter()
            .map(|name| look(claims.get_opt(name), LOOK_LIMIT));
        let found = futures::future::join_all(looks).await;
        side.pvcs.extend(names.iter().cloned().zip(found));
    }
}

/// Looks at the nodes and the storage of both clusters.
async fn sites(seen: &mut Observed, remotes: &Remotes, zone: &str) {
    let vm = seen.request.vm();
    for (cluster, side) in &mut seen.sides {
        if let Some(client) = remotes.get(cluster) {
            side.site = Some(super::site::observe(client, zone, &vm, side).await);
        }
    }
}

/// Adds the PVCs with data that were made for the request and that it does not name any more.
async fn made(seen: &mut Observed, remotes: &Remotes) {
    let (meta, namespace) = (&seen.request.metadata, &seen.request.spec.vm_namespace);
    let uid = meta.uid.as_deref().unwrap_or_default();
    let ours = ListParams::default().labels(&format!("{}={uid}", labels::PROTECTION_REQUEST_UID));
    for (cluster, side) in &mut seen.sides {
        let Some(client) = remotes.get(cluster) else {
            continue;
        };
        let all: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
        let found = look_list(all.list(&ours), LOOK_LIMIT).await;
        if let Some(why) = found.unknown() {
            // The request must not go before what was made for it.
            *side = Side::unreachable(why);
            continue;
        }
        // What has an owner goes with it.
        let own = |c: &&PersistentVolumeClaim| c.metadata.owner_references.is_none();
        for claim in found.present().into_iter().flatten().filter(own) {
            let found = Seen::Present(claim.clone());
            side.pvcs.entry(claim.name_any()).or_insert(found);
        }
    }
}

/// Looks for what the VM refers to beside its disks: on the standby side, and on its own where it is copied from.
async fn references(seen: &mut Observed, remotes: &Remotes) {
    let (source, copies) = (
        &seen.request.spec.source_cluster,
        seen.request.spec.copy_dependencies,
    );
    let vm = seen.sides.get(source).and_then(|s| s.vm.present());
    let all = vm.map(needs::of).unwrap_or_default();
    for (cluster, side) in &mut seen.sides {
        let Some(client) = remotes.get(cluster) else {
            continue;
        };
        let wanted = |need: &&Need| cluster != source || (copies && need.is_portable());
        let looks = all.iter().filter(wanted).map(|need| async {
            let found = crate::needs::look_at(client, need).await;
            (need.title(), found)
        });
        side.needs = futures::future::join_all(looks).await.into_iter().collect();
    }
}

/// Names of the VM's migrations that have not ended. A cluster that does not serve the kind has none.
async fn migrations(client: &Client, vm: &VmRef) -> Seen<Vec<String>> {
    let api = kubevirt::migrations(client, &vm.namespace);
    let listed = async {
        match api.list(&ListParams::default()).await {
            Ok(list) => Ok(Some(list.items)),
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(Some(Vec::new())),
            Err(error) => Err(error),
        }
    };
    let all = look(listed, LOOK_LIMIT).await;
    all.map(|all| {
        let open = all.iter().filter(|m| {
            let ended = matches!(
                m.data["status"]["phase"].as_str(),
                Some("Succeeded" | "Failed")
            );
            m.data["spec"]["vmiName"] == vm.name.as_str() && !ended
        });
        open.map(ResourceExt::name_any).collect()
    })
}

/// Ports of the zone's DRBDResources, with who holds each.
async fn ports(client: &Client, zone: &str) -> Seen<Vec<(String, i32)>> {
    let all: Api<DRBDResource> = Api::all(client.clone());
    let of_zone = ListParams::default().labels(&format!("{}={zone}", labels::ZONE));
    let held = |r: DRBDResource| {
        let holder = format!("{}/{}", r.namespace().unwrap_or_default(), r.name_any());
        let ports = r.spec.all_volumes().map(|v| (holder.clone(), v.port));
        Some(ports.collect::<Vec<_>>())
    };
    let found = list::look(&all, &of_zone, LOOK_LIMIT, held).await;
    found.map(|all| all.concat())
}

/// Whether a mirror on this cluster lists the VM.
async fn mirrored(client: &Client, zone: &str, vm: &VmRef) -> Seen<bool> {
    let mirrors: Api<ProtectionGroup> =
        Api::namespaced(client.clone(), &names::zone_namespace(zone));
    let ours = ListParams::default().labels(&format!("{}=true", labels::MIRROR));
    let found = look_list(mirrors.list(&ours), LOOK_LIMIT).await;
    found.map(|all| {
        all.iter()
            .any(|g| g.spec.members.iter().any(|m| m.vm_ref.as_ref() == Some(vm)))
    })
}
