//! Reads what the agent decides on.

use std::sync::Arc;

use farshore_runtime::controller::{During, ReconcileError};
use farshore_runtime::list;
use farshore_site_recovery_api::drbd::DiskState;
use farshore_site_recovery_api::{DRBDResource, names};
use farshore_site_recovery_core::drbd::model::ResourceState;
use farshore_site_recovery_core::drbd::node::{
    Anchor, Left, Observed, VolumeSeen, config, kernel_name, leftovers,
};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};

use crate::frontend;
use crate::kernel::SharedKernel;
use crate::memory::{Memory, key};

/// Key of the shared secret in its Secret.
const SECRET_KEY: &str = "secret";

/// Reads the world around a DRBDResource of this node.
pub(crate) async fn observe(
    client: &Client,
    kernel: &SharedKernel,
    memory: &Arc<Memory>,
    resource: DRBDResource,
    node: &str,
    now: Timestamp,
) -> Result<Observed, ReconcileError> {
    let (namespace, name) = key(&resource);
    let kernel_names: Vec<String> = resource
        .spec
        .all_volumes()
        .map(|v| kernel_name(&resource, v))
        .collect();
    let (states, kernel_error) = match kernel.status().await {
        Ok(states) => (states, None),
        Err(error) => (Vec::new(), Some(error.to_string())),
    };
    let in_the_way = states
        .iter()
        .filter(|s| leftovers::is_in_the_way(s, &resource));
    let leftovers = unwanted(client, node, in_the_way.cloned().collect()).await?;
    let own = states
        .into_iter()
        .filter(|s| !leftovers::is_anothers(s, &resource));
    let states: Vec<ResourceState> = own.collect();
    let left = left(client, &resource, &states).await?;
    let mut seen = Observed {
        left,
        leftovers,
        series: kernel.series(),
        anchor: None,
        secret: None,
        volumes: Vec::new(),
        drained_since: memory.drained_since(&states, now),
        kernel: states
            .into_iter()
            .filter(|s| kernel_names.contains(&s.name))
            .map(|s| (s.name.clone(), s))
            .collect(),
        kernel_error,
        applied: memory.applied(&kernel_names),
        found: memory.found(&resource, now),
        others: memory.claimed_before(&resource),
        held: memory.held(&(namespace.clone(), name.clone())),
        failure: None,
        last_write: memory.last_write(&(namespace.clone(), name.clone())),
        resource,
    };
    if seen.resource.metadata.deletion_timestamp.is_some() {
        return Ok(seen);
    }
    let pods: Api<Pod> = Api::namespaced(client.clone(), &namespace);
    let anchor = names::anchor_pod(&name);
    let pod = pods
        .get_opt(&anchor)
        .await
        .during(format!("reading pod {namespace}/{anchor}"))?;
    let pod_uid = pod.as_ref().and_then(|p| p.uid()).unwrap_or_default();
    seen.anchor = pod.map(|p| anchor_of(&p, node));
    let running = seen.anchor.as_ref().is_some_and(|a| a.running);

    let secrets: Api<Secret> = Api::namespaced(client.clone(), &namespace);
    let secret_name = match &seen.resource.spec.net.shared_secret_ref {
        Some(named) => named.name.clone(),
        None => names::shared_secret(&name),
    };
    let secret = secrets
        .get_opt(&secret_name)
        .await
        .during(format!("reading Secret {namespace}/{secret_name}"))?;
    seen.secret = secret.and_then(|s| {
        let bytes = s.data?.remove(SECRET_KEY)?.0;
        Some(String::from_utf8(bytes).ok()?.into())
    });

    for volume in seen.resource.spec.all_volumes() {
        let mut known = VolumeSeen {
            frontend: frontend::is_there(client, &seen.resource, volume).await?,
            ..VolumeSeen::default()
        };
        if running {
            let status = seen.resource.status.as_ref();
            let holds = status.and_then(|s| s.backing_uids.get(&volume.pvc_name));
            let data = volume_of(client, &namespace, &volume.pvc_name, holds).await?;
            let meta = names::metadata_pvc(&name, volume.index);
            let meta = volume_of(client, &namespace, &meta, None).await?;
            devices(kernel, &pod_uid, [&data, &meta], &mut known).await;
            if known.data.is_none() {
                // A disk that was added later has a pod of its own, until the first is made anew.
                let own = names::added_anchor_pod(&name, volume.index);
                let pod = pods.get_opt(&own).await;
                let pod = pod.during(format!("reading pod {namespace}/{own}"))?;
                let running = pod.filter(|p| anchor_of(p, node).running);
                let uid = running.and_then(|p| p.uid()).unwrap_or_default();
                devices(kernel, &uid, [&data, &meta], &mut known).await;
            }
        }
        seen.volumes.push(known);
    }
    for at in 0..seen.volumes.len() {
        let volume = seen.resource.spec.all_volumes().nth(at);
        let Some(config) = volume.and_then(|v| config(&seen, v)) else {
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
    }
    Ok(seen)
}

/// Those of the kernel's resources that no DRBDResource asks for.
async fn unwanted(
    client: &Client,
    node: &str,
    states: Vec<ResourceState>,
) -> Result<Vec<String>, ReconcileError> {
    if states.is_empty() {
        return Ok(Vec::new());
    }
    let bound = bound_to(client, node)
        .await
        .during("listing DRBDResources")?;
    Ok(leftovers::among(&states, &bound))
}

/// The DRBDResources of a node.
pub(crate) async fn bound_to(client: &Client, node: &str) -> kube::Result<Vec<DRBDResource>> {
    let keep = |r: DRBDResource| (r.spec.node_name.as_deref() == Some(node)).then_some(r);
    list::filter_map(&Api::all(client.clone()), &ListParams::default(), keep).await
}

/// What is here of a disk that the resource does not have any more: in the kernel, and of what the VM used.
async fn left(
    client: &Client,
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
    let going = frontend::is_going(client, resource, told.index).await?;
    Ok(going.map(|going| Left {
        index: told.index,
        going,
        ..Left::default()
    }))
}

fn anchor_of(pod: &Pod, node: &str) -> Anchor {
    let here = pod.spec.as_ref().and_then(|s| s.node_name.as_deref()) == Some(node);
    let phase = pod.status.as_ref().and_then(|s| s.phase.as_deref());
    Anchor {
        name: pod.name_any(),
        running: here && phase == Some("Running") && pod.metadata.deletion_timestamp.is_none(),
    }
}

/// Looks for the devices of data and metadata in a pod.
async fn devices(
    kernel: &SharedKernel,
    pod_uid: &str,
    pvs: [&Option<String>; 2],
    known: &mut VolumeSeen,
) {
    for (pv, device) in pvs.into_iter().zip([&mut known.data, &mut known.meta]) {
        let Some(pv) = pv else { continue };
        match kernel.volume_device(pod_uid, pv).await {
            Ok(found) => *device = found,
            Err(error) => known.error = Some(error.to_string()),
        }
    }
}

/// The volume of a PVC; none while the PVC is not the one of this UID, where that is known.
async fn volume_of(
    client: &Client,
    namespace: &str,
    pvc: &str,
    uid: Option<&String>,
) -> Result<Option<String>, ReconcileError> {
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    let claim = claims
        .get_opt(pvc)
        .await
        .during(format!("reading PVC {namespace}/{pvc}"))?;
    let ours = claim.filter(|c| uid.is_none() || c.metadata.uid.as_ref() == uid);
    let volume = ours.and_then(|c| c.spec?.volume_name);
    Ok(volume.filter(|v| !v.is_empty()))
}
