//! Reads what the agent decides on.

use farshore_common::kind::POD;
use farshore_common::object::{self, text};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::drbd::DiskState;
use farshore_site_recovery_api::{DRBDResource, names};
use farshore_site_recovery_core::drbd::model::ResourceState;
use farshore_site_recovery_core::drbd::node::{
    Anchor, Left, Observed, VolumeSeen, config, kernel_name, leftovers,
};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::ResourceExt;
use serde_json::Value;

use crate::context::Agent;
use crate::frontend;
use crate::kernel::SharedKernel;
use crate::memory::key;

/// Key of the shared secret in its Secret.
const SECRET_KEY: &str = "secret";

/// Reads the world around a DRBDResource of this node.
pub(crate) async fn observe(
    agent: &Agent,
    resource: DRBDResource,
) -> Result<Observed, ReconcileError> {
    let (
        Agent {
            kernel,
            memory,
            node,
            ..
        },
        now,
    ) = (agent, agent.now());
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
    let leftovers = unwanted(agent, in_the_way.cloned().collect()).await?;
    let own = states
        .into_iter()
        .filter(|s| !leftovers::is_anothers(s, &resource));
    let states: Vec<ResourceState> = own.collect();
    let left = left(agent, &resource, &states).await?;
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
    let pods = agent.local::<Value>(POD, &namespace);
    let anchor = names::anchor_pod(&name);
    let pod = pods.get(&anchor).await?;
    let pod_uid = pod.as_ref().map(uid).unwrap_or_default();
    seen.anchor = pod.map(|p| anchor_of(&p, node));
    let running = seen.anchor.as_ref().is_some_and(|a| a.running);

    let secrets = agent.own::<Secret>(&namespace);
    let secret_name = match &seen.resource.spec.net.shared_secret_ref {
        Some(named) => named.name.clone(),
        None => names::shared_secret(&name),
    };
    let secret = secrets.get(&secret_name).await?;
    seen.secret = secret.and_then(|s| {
        let bytes = s.data?.remove(SECRET_KEY)?.0;
        Some(String::from_utf8(bytes).ok()?.into())
    });

    for volume in seen.resource.spec.all_volumes() {
        let mut known = VolumeSeen {
            frontend: frontend::is_there(agent, &seen.resource, volume).await?,
            ..VolumeSeen::default()
        };
        if running {
            let status = seen.resource.status.as_ref();
            let holds = status.and_then(|s| s.backing_uids.get(&volume.pvc_name));
            let data = volume_of(agent, &namespace, &volume.pvc_name, holds).await?;
            let meta = names::metadata_pvc(&name, volume.index);
            let meta = volume_of(agent, &namespace, &meta, None).await?;
            devices(kernel, &pod_uid, [&data, &meta], &mut known).await;
            if known.data.is_none() {
                // A disk that was added later has a pod of its own, until the first is made anew.
                let own = names::added_anchor_pod(&name, volume.index);
                let pod = pods.get(&own).await?;
                let running = pod.filter(|p| anchor_of(p, node).running);
                let pod_uid = running.as_ref().map(uid).unwrap_or_default();
                devices(kernel, &pod_uid, [&data, &meta], &mut known).await;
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

fn uid(pod: &Value) -> String {
    text(&pod["metadata"]["uid"]).into()
}

fn anchor_of(pod: &Value, node: &str) -> Anchor {
    Anchor {
        name: object::name(pod).into(),
        running: pod["spec"]["nodeName"] == node
            && object::phase(pod) == "Running"
            && !object::is_deleted(pod),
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
    agent: &Agent,
    namespace: &str,
    pvc: &str,
    uid: Option<&String>,
) -> Result<Option<String>, ReconcileError> {
    let claims = agent.own::<PersistentVolumeClaim>(namespace);
    let claim = claims.get(pvc).await?;
    let ours = claim.filter(|c| uid.is_none() || c.metadata.uid.as_ref() == uid);
    let volume = ours.and_then(|c| c.spec?.volume_name);
    Ok(volume.filter(|v| !v.is_empty()))
}
