//! Reads what the agent decides on.

use std::net::{IpAddr, SocketAddr};

use farshore_common::CauseKind;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::drbd::DiskState;
use farshore_site_recovery_api::drbd_resource::Endpoint;
use farshore_site_recovery_api::{DRBDResource, names};
use farshore_site_recovery_core::drbd::model::ResourceState;
use farshore_site_recovery_core::drbd::node::{
    Left, Observed, VolumeSeen, config, kernel_name, leftovers, roles,
};
use futures::future::join_all;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;

use crate::context::Agent;
use crate::frontend::{self, Frontend};
use crate::kernel::KernelError;
use crate::memory::key;
use crate::{claims, disks};

/// Key of the shared secret in its Secret.
const SECRET_KEY: &str = "secret";

/// Reads the world around a DRBDResource of this node.
pub(crate) async fn observe(
    agent: &Agent,
    resource: DRBDResource,
) -> Result<Observed, ReconcileError> {
    let (Agent { kernel, memory, .. }, now) = (agent, agent.now());
    let (namespace, name) = key(&resource);
    let kernel_names: Vec<String> = resource
        .spec
        .all_volumes()
        .map(|v| kernel_name(&resource, v))
        .collect();
    let (states, kernel_error) = match kernel.status().await {
        Ok(states) => (states, None),
        Err(error) => (Vec::new(), Some(error)),
    };
    let readable = kernel_error.is_none().then_some(&states[..]);
    let interruption = memory.interruption(&resource, readable, agent.now());
    let applied = memory.applied(&kernel_names);
    let witness = memory.terms.report(&resource, &states, &applied);
    let in_the_way = states
        .iter()
        .filter(|s| leftovers::is_in_the_way(s, &resource));
    let leftovers = unwanted(agent, in_the_way.cloned().collect()).await?;
    let own = states
        .into_iter()
        .filter(|s| !leftovers::is_anothers(s, &resource));
    let states: Vec<ResourceState> = own.map(ResourceState::without_traffic).collect();
    let left = left(agent, &resource, &states).await?;
    let mut seen = Observed {
        left,
        leftovers,
        interruption,
        series: kernel.series(),
        module_version: kernel.version(),
        tls_obstacle: None,
        anchor: None,
        secret: None,
        volumes: Vec::new(),
        node_verifies: states.iter().any(|s| s.verifying),
        stalled_since: memory.stalled_since(&states, now),
        kernel: states
            .into_iter()
            .filter(|s| kernel_names.contains(&s.name))
            .map(|s| (s.name.clone(), s))
            .collect(),
        no_module: matches!(kernel_error, Some(KernelError::NoModule(_))),
        kernel_error: kernel_error.map(|e| e.to_string()),
        state_copied: memory.state_copied(&resource),
        applied,
        witness,
        found: memory.found(&resource, now),
        others: memory.claimed_before(&resource),
        held: memory.held(&(namespace.clone(), name.clone())),
        failure: None,
        last_write: memory.last_write(&(namespace.clone(), name.clone())),
        resource,
    };
    if seen.needs_tls() {
        seen.tls_obstacle = kernel.tls_obstacle().await;
    }
    if roles::must_reconfirm(&seen) {
        seen.found = memory.found_again(&seen.resource, now);
    }
    let states = seen.kernel.values().cloned().collect();
    agent.recent.begin(&seen.resource, states);
    if seen.resource.metadata.deletion_timestamp.is_some() {
        return Ok(seen);
    }
    let anchor = disks::first_anchor(agent, &seen.resource).await?;
    seen.anchor = anchor.as_ref().map(|pod| pod.anchor.clone());

    let secrets = agent.own::<Secret>(&namespace);
    let secret_name = match &seen.resource.spec.net.shared_secret_ref {
        Some(named) => named.name.clone(),
        None => names::shared_secret(&name),
    };
    let secret = match agent.recent.of(secrets).get(&secret_name).await {
        // The hub restores a deleted Role, as it does a deleted Secret. A configured resource changes its role without either.
        Err(error) if error.0.kind == CauseKind::Forbidden => None,
        found => found?,
    };
    seen.secret = secret.and_then(|s| {
        let bytes = s.data?.remove(SECRET_KEY)?.0;
        Some(String::from_utf8(bytes).ok()?.into())
    });

    // A demotion needs no volume, and must not wait for storage that hangs. The look after it finds them.
    let anchor = anchor.filter(|pod| pod.anchor.running && !roles::must_demote(&seen));
    let mut probes = disks::Probes::default();
    for volume in seen.resource.spec.all_volumes() {
        let frontend = frontend::look(agent, &seen.resource, volume).await?;
        let mut known = VolumeSeen {
            frontend: matches!(frontend, Frontend::Ready | Frontend::Unlabelled),
            frontend_unlabelled: frontend == Frontend::Unlabelled,
            frontend_replaced: frontend == Frontend::Replaced,
            ..VolumeSeen::default()
        };
        if let Some(anchor) = &anchor {
            disks::find(agent, &seen, volume, anchor, &mut known, &mut probes).await?;
        }
        seen.volumes.push(known);
    }
    if seen.options().staged {
        check_network(agent, &mut seen).await;
        return Ok(seen);
    }
    if let Some((volume, local)) = seen.staged_disk().zip(seen.resource.spec.local.as_ref())
        && let (Ok(address), Ok(port)) =
            (local.address.parse::<IpAddr>(), u16::try_from(volume.port))
    {
        let minor = names::minor(volume.port);
        let conflict = kernel.conflict((address, port).into(), minor).await;
        if let Some(known) = seen.volumes.last_mut() {
            known.conflict = conflict;
        }
    }
    for at in 0..seen.volumes.len() - usize::from(seen.staged_disk().is_some()) {
        let volume = seen.resource.spec.all_volumes().nth(at);
        let Some((volume, config)) = volume.and_then(|v| Some((v, config(&seen, v)?))) else {
            continue;
        };
        // The metadata of an attached device cannot be read, and need not be.
        let state = seen.kernel.get(&config.name);
        if state.is_none_or(|s| s.disk_state == DiskState::Diskless) && seen.kernel_error.is_none()
        {
            match kernel.has_metadata(&config).await {
                Ok(has) => seen.volumes[at].has_metadata = Some(has),
                Err(error) => seen.volumes[at].error = Some(error.to_string()),
            }
        }
        // A standby that has lost its claims gets new ones, and with them a full resync.
        if seen.volumes[at].has_metadata == Some(false) && !seen.is_unused(volume) {
            for claim in [
                volume.pvc_name.clone(),
                names::metadata_pvc(&name, volume.index),
            ] {
                if let Some(claim) = claims::get(agent, &seen.resource, &claim).await?
                    && let Some(why) = claims::refusal(agent, &seen.resource, &claim).await?
                {
                    seen.volumes[at].error = Some(why);
                }
            }
        }
    }
    Ok(seen)
}

/// Those of the kernel's resources that no DRBDResource asks for.
async fn unwanted(
    agent: &Agent,
    states: Vec<ResourceState>,
) -> Result<Vec<String>, ReconcileError> {
    if states.is_empty() {
        return Ok(Vec::new());
    }
    let bound = bound_to(agent).await?;
    Ok(leftovers::among(&states, &bound))
}

/// The DRBDResources of a node.
pub(crate) async fn bound_to(agent: &Agent) -> Result<Vec<DRBDResource>, ReconcileError> {
    let keep = |r: DRBDResource| (r.spec.node_name.as_ref() == Some(&agent.node)).then_some(r);
    agent.own("").unwatched().filter_map("", keep).await
}

/// What is here of a disk that the resource does not have any more: in the kernel, and of what the VM used.
async fn left(
    agent: &Agent,
    resource: &DRBDResource,
    states: &[ResourceState],
) -> Result<Option<Left>, ReconcileError> {
    let name = resource.name_any();
    let held: Vec<i32> = resource.spec.all_volumes().map(|v| v.index).collect();
    let mut all = states
        .iter()
        .filter_map(|s| Some((names::index_in_kernel(&name, &s.name)?, s)));
    if let Some((index, state)) = all.find(|(index, _)| !held.contains(index)) {
        return Ok(Some(Left {
            index,
            kernel: Some(state.name.clone()),
            open: state.open,
            going: false,
        }));
    }
    let told = resource.status.as_ref().and_then(|s| s.joining.as_ref());
    let Some(told) = told.filter(|t| !held.contains(&t.index)) else {
        return Ok(None);
    };
    let going = frontend::is_going(agent, resource, told.index).await?;
    Ok(going.map(|going| Left {
        index: told.index,
        going,
        ..Left::default()
    }))
}

/// What only a staged resource is checked for: its place on this node, and the way to its peer.
async fn check_network(agent: &Agent, seen: &mut Observed) {
    let spec = &seen.resource.spec;
    let address = |end: &Option<Endpoint>| end.as_ref()?.address.parse::<IpAddr>().ok();
    let (Some(local), peer) = (address(&spec.local), address(&spec.peer)) else {
        return;
    };
    let volumes = spec.volumes.iter().zip(&mut seen.volumes);
    join_all(volumes.map(|(volume, known)| async move {
        let Ok(port) = u16::try_from(volume.port) else {
            return;
        };
        let minor = names::minor(volume.port);
        known.conflict = agent.kernel.conflict((local, port).into(), minor).await;
        if let Some(peer) = peer.filter(|_| known.conflict.is_none()) {
            known.unreachable = unreachable(agent, local, (peer, port).into()).await;
        }
    }))
    .await;
}

/// A peer that listens already logs each probe, and waits a moment before it connects. So a result is kept for a while.
async fn unreachable(agent: &Agent, from: IpAddr, to: SocketAddr) -> Option<String> {
    if let Some(result) = agent.memory.probed(to) {
        return result;
    }
    let result = agent.kernel.probe(Some(from), to).await.err();
    agent.memory.set_probed(to, result.clone());
    result
}
