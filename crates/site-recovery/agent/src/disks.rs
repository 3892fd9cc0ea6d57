//! Finds the volumes of a DRBDResource in its anchor pods.

use std::time::Duration;

use farshore_common::kind::POD;
use farshore_common::object::{self, items, text};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::drbd::{DiskState, Role};
use farshore_site_recovery_api::drbd_resource::{DRBDVolumeSpec, VolumeMode};
use farshore_site_recovery_api::{DRBDResource, names};
use farshore_site_recovery_core::drbd::model::Disk;
use farshore_site_recovery_core::drbd::node::{Anchor, Observed, VolumeSeen, kernel_name};
use farshore_site_recovery_core::drbd::options::Origin;
use farshore_site_recovery_core::drbd::restore::{self, Restore};
use farshore_site_recovery_core::placement::handover_pod;
use farshore_site_recovery_core::points::record;
use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::ResourceExt;
use serde_json::Value;

use crate::claims;
use crate::context::Agent;
use crate::kernel::{Attachment, KernelError, Owner};
use crate::memory::key;
use crate::signatures;

/// Time for one look at a volume. It occupies one of the few workers that all resources of the node share.
const PROBE_DEADLINE: Duration = Duration::from_secs(10);

/// The probes of one look at a resource. After one that has timed out, no other is started.
#[derive(Default)]
pub(crate) struct Probes {
    timed_out: Option<KernelError>,
}

impl Probes {
    async fn run<T>(
        &mut self,
        what: &str,
        probe: BoxFuture<'_, Result<T, KernelError>>,
    ) -> Result<T, KernelError> {
        if let Some(error) = &self.timed_out {
            return Err(error.clone());
        }
        let result = tokio::time::timeout(PROBE_DEADLINE, probe).await;
        let error = match result {
            Ok(Err(error @ KernelError::TimedOut { .. })) => error,
            Ok(result) => return result,
            Err(_) => KernelError::Other(format!(
                "the storage of {what} did not answer within {} s",
                PROBE_DEADLINE.as_secs()
            )),
        };
        Err(self.timed_out.insert(error).clone())
    }
}

/// An anchor pod.
pub(crate) struct Pod {
    pub anchor: Anchor,
    uid: String,
}

/// The first anchor pod, or the one that has its volumes while it is recreated.
pub(crate) async fn first_anchor(
    agent: &Agent,
    resource: &DRBDResource,
) -> Result<Option<Pod>, ReconcileError> {
    let (namespace, name) = key(resource);
    let first = anchor(agent, &namespace, &names::anchor_pod(&name)).await?;
    if first.as_ref().is_some_and(|pod| pod.anchor.running) || resource.spec.options.staged {
        return Ok(first);
    }
    let handover = anchor(agent, &namespace, &handover_pod(&name)).await?;
    Ok(handover.filter(|pod| pod.anchor.running).or(first))
}

async fn anchor(agent: &Agent, namespace: &str, name: &str) -> Result<Option<Pod>, ReconcileError> {
    let pods = agent.local::<Value>(POD, namespace);
    let pod = agent.recent.of(pods).get(name).await?;
    Ok(pod.map(|pod| {
        // A pod keeps the phase Running when its node restarts, while its volumes are not attached again yet.
        let is_started = items(&pod["status"]["containerStatuses"])
            .all(|container| container["state"]["running"].is_object());
        let terminating = object::is_deleted(&pod);
        let is_here = pod["spec"]["nodeName"] == agent.node.as_str();
        Pod {
            anchor: Anchor {
                name: name.into(),
                running: is_here && object::phase(&pod) == "Running" && is_started && !terminating,
                terminating,
            },
            uid: text(&pod["metadata"]["uid"]).into(),
        }
    }))
}

/// Whose the kernel's resource of this name is.
pub(crate) fn owner(resource: &DRBDResource, kernel_resource: &str) -> Owner {
    Owner {
        resource: kernel_resource.into(),
        uid: resource.uid().unwrap_or_default(),
    }
}

/// The clone that placement has checked for a disk, once the restore's pod has attached it.
pub(crate) async fn clone_in_pod(
    agent: &Agent,
    resource: &DRBDResource,
    restore: &Restore,
    disk: &restore::Disk,
    clone: &restore::ClonedDisk,
) -> Result<Option<Disk>, ReconcileError> {
    let pod = anchor(agent, record::NAMESPACE, &restore.pod(resource)).await?;
    let Some(pod) = pod.filter(|pod| pod.anchor.running) else {
        return Ok(None);
    };
    let claims = agent.live().own::<PersistentVolumeClaim>(record::NAMESPACE);
    let claim = claims.get(&restore.claim(resource, disk)).await?;
    let attached = claim.and_then(|it| attachment(it, &pod.uid));
    let Some(attached) = attached.filter(|it| Some(&it.pv) == clone.volume.as_ref()) else {
        return Ok(None);
    };
    let owner = owner(
        resource,
        &names::kernel_resource(&resource.name_any(), disk.index),
    );
    let found = agent.kernel.volume(&owner, &attached).await;
    found.map_err(|error| ReconcileError::new(error.to_string()))
}

/// Looks for the data, the metadata and the origin of a volume.
pub(crate) async fn find(
    agent: &Agent,
    seen: &Observed,
    volume: &DRBDVolumeSpec,
    anchor: &Pod,
    known: &mut VolumeSeen,
    probes: &mut Probes,
) -> Result<(), ReconcileError> {
    let resource = &seen.resource;
    let mut search = Search {
        agent,
        resource,
        volume,
        anchor,
        known,
        probes,
        is_unused: seen.is_unused(volume),
        is_vms_own: seen.is_vms_own(volume),
        unattached: None,
    };
    let status = resource.status.as_ref();
    let holds = status.and_then(|s| s.backing_uids.get(&volume.pvc_name));
    let data = search.claim(&volume.pvc_name, holds).await?;
    let inspected = match &data {
        Some((_, disk)) => Some(disk.clone()),
        None => search.in_the_vms_pod().await,
    };
    let metadata = names::metadata_pvc(&resource.name_any(), volume.index);
    let metadata = search.claim(&metadata, None).await?;
    if let Some(disk) = &inspected {
        search
            .inspect(seen, disk, metadata.as_ref().map(|(_, disk)| disk))
            .await;
    }
    // An origin is not below DRBD.
    let image_replaced = search.known.image_replaced;
    let options = &resource.spec.options;
    let origin = match options.origin(&volume.pvc_name) {
        Some(Origin::State { claim, .. }) => {
            let found = search.claim(claim, None).await?;
            let folder = found.as_ref().and_then(|(_, disk)| disk.folder.as_ref());
            if let Some(folder) = folder.filter(|_| options.staged && resource.spec.initial_source)
            {
                search.measure_state(claim, folder).await;
            }
            found
        }
        Some(Origin::ReadOnly { claim }) if !is_replicating(resource, volume) => {
            search.claim(claim, None).await?
        }
        _ => None,
    };
    known.image_replaced = image_replaced;
    if let Some((claim_uid, _)) = &data {
        known.copied_bytes = agent.memory.copied(resource, volume.index, claim_uid);
    }
    [known.data_disk, known.meta_disk, known.origin] =
        [data, metadata, origin].map(|found| found.map(|(_, disk)| disk));
    [known.data, known.meta] =
        [&known.data_disk, &known.meta_disk].map(|disk| disk.as_ref()?.device.clone());
    Ok(())
}

/// Whether DRBD has the volume, so that a read-only origin no longer matters.
fn is_replicating(resource: &DRBDResource, volume: &DRBDVolumeSpec) -> bool {
    let reported = resource.status.iter();
    let mut reported = reported.flat_map(|s| s.volumes.iter().chain(&s.joining));
    reported.any(|v| v.index == volume.index && v.disk_state > DiskState::Diskless)
}

struct Search<'a> {
    agent: &'a Agent,
    resource: &'a DRBDResource,
    volume: &'a DRBDVolumeSpec,
    anchor: &'a Pod,
    known: &'a mut VolumeSeen,
    probes: &'a mut Probes,
    /// Whether the claims have yet to get their first write.
    is_unused: bool,
    /// Whether the data is the VM's own disk, which the first sync only reads.
    is_vms_own: bool,
    /// The last claim that is bound, but not in an anchor pod.
    unattached: Option<Attachment>,
}

impl Search<'_> {
    /// UID and volume of a PVC; none while the PVC is not the one of this UID, where that is known.
    async fn claim(
        &mut self,
        claim: &str,
        uid: Option<&String>,
    ) -> Result<Option<(String, Disk)>, ReconcileError> {
        let (agent, (namespace, name)) = (self.agent, key(self.resource));
        let is_ours = |c: &PersistentVolumeClaim| uid.is_none() || c.metadata.uid.as_ref() == uid;
        let mut found = claims::get(agent, self.resource, claim).await?;
        if found.as_ref().is_some_and(|it| !is_ours(it)) {
            // A restore has recreated the claim since it was last read.
            found = agent.live().own(&namespace).get(claim).await?;
        }
        let ours = found.filter(is_ours);
        let is_unproven = claim == self.volume.pvc_name && uid.is_none() && !self.is_vms_own;
        if self.is_unused
            && let Some(new) = &ours
            && let Some(why) =
                claims::first_write_refusal(agent, self.resource, new, is_unproven).await?
        {
            self.known.error.get_or_insert(why);
            return Ok(None);
        }
        let Some(mut attachment) = ours.and_then(|c| attachment(c, &self.anchor.uid)) else {
            return Ok(None);
        };
        let mut disk = self.disk(&attachment).await;
        if disk.is_none() {
            // A claim that came later has a pod of its own, until the first is recreated.
            let added = names::added_anchor_pod(&name, self.volume.index);
            let added = anchor(agent, &namespace, &added).await?;
            self.known.anchor_terminating |= added.as_ref().is_some_and(|p| p.anchor.terminating);
            if let Some(pod) = added.filter(|pod| pod.anchor.running) {
                attachment.pod_uid = pod.uid;
                disk = self.disk(&attachment).await;
            }
        }
        if disk.is_none() && attachment.mode == VolumeMode::Filesystem {
            let pv = agent
                .own::<PersistentVolume>("")
                .get(&attachment.pv)
                .await?;
            if pv.and_then(|pv| pv.spec?.host_path).is_some() {
                self.known.host_path_claim = Some(claim.into());
            }
        }
        self.unattached = disk.is_none().then(|| attachment.clone());
        Ok(disk.map(|disk| (attachment.claim_uid, disk)))
    }

    /// The anchor gets a ReadWriteOncePod claim only when the VM has stopped, which is too late to check it.
    async fn in_the_vms_pod(&mut self) -> Option<Disk> {
        let mut attachment = self
            .unattached
            .take()
            .filter(|_| self.resource.spec.options.staged)?;
        attachment.pod_uid = self.agent.kernel.pod_with(&attachment.pv)?;
        self.disk(&attachment).await
    }

    /// Finds what holds the volumes, or would take the data.
    async fn inspect(&mut self, seen: &Observed, data: &Disk, metadata: Option<&Disk>) {
        let (agent, resource, volume) = (self.agent, self.resource, self.volume);
        let state = seen.kernel.get(&kernel_name(resource, volume));
        let is_new = seen.options().staged || resource.spec.joining.as_ref() == Some(volume);
        let is_reported = resource
            .status
            .iter()
            .flat_map(|s| &s.backing_disks)
            .any(|d| d.pvc_name == volume.pvc_name && d.signatures.is_empty());
        if state.is_none_or(|s| s.disk_state == DiskState::Diskless) {
            let devices = metadata
                .into_iter()
                .chain([data])
                .filter_map(|d| d.device.as_deref());
            self.known.holders = devices.flat_map(|d| agent.kernel.holders(d)).collect();
        } else if !is_new && is_reported && agent.recent.is_role_change() {
            // The VM is down meanwhile.
            return;
        }
        let mut backing = agent.kernel.backing(data, names::minor(volume.port));
        backing.pvc_name.clone_from(&volume.pvc_name);
        let is_source = match resource.spec.joining {
            Some(_) => resource.spec.role == Role::Primary,
            None => resource.spec.initial_source,
        };
        if is_new && is_source && data.bytes.is_some() {
            let probe = agent.kernel.head(data, signatures::HEAD_BYTES);
            match self
                .probes
                .run(&format!("PVC {}", volume.pvc_name), probe)
                .await
            {
                Ok(head) => backing.signatures = signatures::find(&head),
                Err(error) => {
                    self.known.error = Some(error.to_string());
                    return;
                }
            }
        }
        self.known.backing = Some(backing);
    }

    async fn measure_state(&mut self, claim: &str, folder: &str) {
        let probe = self.agent.kernel.used_bytes(folder);
        match self.probes.run(&format!("PVC {claim}"), probe).await {
            Ok(bytes) => self.known.state_bytes = bytes,
            Err(error) => self.known.error = Some(error.to_string()),
        }
    }

    async fn disk(&mut self, attachment: &Attachment) -> Option<Disk> {
        let owner = owner(self.resource, &kernel_name(self.resource, self.volume));
        let probe = self.agent.kernel.volume(&owner, attachment);
        let found = self
            .probes
            .run(&format!("PV {}", attachment.pv), probe)
            .await;
        found.unwrap_or_else(|error| {
            self.known.image_replaced |= matches!(error, KernelError::ImageReplaced(_));
            self.known.error = Some(error.to_string());
            None
        })
    }
}

fn attachment(claim: PersistentVolumeClaim, pod_uid: &str) -> Option<Attachment> {
    let spec = claim.spec?;
    Some(Attachment {
        pod_uid: pod_uid.into(),
        claim_uid: claim.metadata.uid?,
        pv: spec.volume_name.filter(|pv| !pv.is_empty())?,
        mode: match spec.volume_mode.as_deref() {
            Some("Block") => VolumeMode::Block,
            _ => VolumeMode::Filesystem,
        },
    })
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::future::{pending, ready};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn no_probe_follows_one_that_timed_out() {
        let mut probes = Probes::default();
        let failed = Err::<(), _>(KernelError::Other("no".into()));
        assert_eq!(
            probes.run("PV a", ready(failed.clone()).boxed()).await,
            failed
        );
        assert_eq!(probes.run("PV b", ready(Ok(())).boxed()).await, Ok(()));
        let hung = probes.run::<()>("PV c", pending().boxed()).await;
        let said = "the storage of PV c did not answer within 10 s";
        assert_eq!(hung, Err(KernelError::Other(said.into())));
        assert_eq!(probes.run("PV d", ready(Ok(())).boxed()).await, hung);
    }
}
