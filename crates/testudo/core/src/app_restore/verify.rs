//! Whether one volume on the target holds what the backup holds.

use farshore_common::object::{find, is_deleted, name, phase, text, uid};
use farshore_common::projection::{ContainerStatus, Pod};
use farshore_common::{Cause, ObjectRef};
use farshore_testudo_api::app_restore::{Volume, VolumeState, reason};
use farshore_testudo_api::velero::{COMPLETED, has_ended};

use super::plan::is_about;
use super::prune::{self, Report};
use super::{Pass, Target, scan};
use crate::readiness::Fault;
use crate::volumes::claim_name;

/// Why a volume is not verified.
enum Unverified {
    NotYet,
    Never(String),
}

impl Pass<'_> {
    /// Judges a pending volume. `over` says that Velero will do no more.
    pub(super) fn update_volume(&self, volume: &mut Volume, target: &Target, over: bool) {
        match self.verify(volume, target, over) {
            Ok(()) => volume.state = VolumeState::Verified,
            Err(Unverified::Never(why)) => {
                (volume.state, volume.message) = (VolumeState::Failed, Some(why))
            }
            Err(Unverified::NotYet) => {}
        }
    }

    fn verify(&self, volume: &mut Volume, target: &Target, over: bool) -> Result<(), Unverified> {
        let lacks = |what: String| {
            if over {
                Unverified::Never(what)
            } else {
                Unverified::NotYet
            }
        };
        let pod_name = volume.pod.clone().unwrap_or_default();
        let mount = volume.volume.clone().unwrap_or_default();
        if let Some(snapshot) = &volume.snapshot_id {
            let copy = (target.volume_restores.iter())
                .find(|copy| is_about(copy, &volume.namespace, &pod_name, &mount))
                .ok_or_else(|| {
                    lacks(format!(
                        "Velero created no PodVolumeRestore for pod {pod_name}"
                    ))
                })?;
            let bytes = |field: &str| copy["status"]["progress"][field].as_i64().unwrap_or(0);
            let about = |what: String| format!("PodVolumeRestore {} {what}", name(copy));
            volume.bytes_done = bytes("bytesDone");
            match phase(copy) {
                COMPLETED => {}
                end if has_ended(end) => {
                    return Err(Unverified::Never(about(format!(
                        "is {end} ({})",
                        text(&copy["status"]["message"])
                    ))));
                }
                _ => return Err(lacks(about("did not finish".into()))),
            }
            if copy["spec"]["snapshotID"] != **snapshot {
                return Err(Unverified::Never(about(format!(
                    "restored another snapshot instead of {snapshot}"
                ))));
            }
            if volume.bytes_done < bytes("totalBytes") {
                return Err(lacks(about(format!(
                    "restored {} of {} bytes",
                    volume.bytes_done,
                    bytes("totalBytes")
                ))));
            }
        }
        let claim =
            find(&target.claims, &volume.namespace, &volume.pvc).filter(|claim| !is_deleted(claim));
        if phase(claim.ok_or_else(|| lacks("the PVC is missing or being deleted".into()))?)
            != "Bound"
        {
            return Err(Unverified::NotYet);
        }
        if !self.is_data() {
            return Ok(());
        }
        let pod = find(&target.pods, &volume.namespace, &pod_name).filter(|pod| self.owns(pod));
        let pod = pod.ok_or_else(|| {
            lacks(format!(
                "trafficless pod {pod_name} is missing, so the files cannot be counted"
            ))
        })?;
        let Some(ended) = prune::state(pod).and_then(|it| it.terminated.as_ref()) else {
            // restore-wait ends only when all volumes of the pod have arrived.
            let mut siblings = target
                .volume_restores
                .iter()
                .filter(|c| c["spec"]["pod"]["uid"] == uid(pod));
            let stuck = phase(pod) == "Failed" || siblings.any(|copy| phase(copy) != COMPLETED);
            return Err(if stuck {
                lacks(format!(
                    "pod {pod_name} failed, or the restore of another of its volumes failed"
                ))
            } else {
                Unverified::NotYet
            });
        };
        let report = Report::parse(&ended.message, &mount).ok_or_else(|| {
            Unverified::Never(format!(
                "container testudo-prune exited with code {} ({}) and no report; the image (the Cluster's site.helperImage, or trafficlessConfig.image) must contain the BusyBox tools",
                ended.exit_code,
                ended.reason
            ))
        })?;
        compare(volume, report)
    }
}

fn compare(volume: &mut Volume, report: Report) -> Result<(), Unverified> {
    volume.removed_files = Some(report.removed);
    if report.hard_links > 0 {
        return Err(Unverified::Never(format!(
            "{} restored files are hard links, which overwrite each other, and the pod's user could not separate them; delete the PVC on the standby, and the next sync recreates it",
            report.hard_links
        )));
    }
    if report.incomplete {
        volume.message = Some(
            "the pod's user cannot read the entire volume; set runAsUser or fsGroup in the application"
                .into(),
        );
        return Ok(());
    }
    volume.files = Some(report.files);
    let sizes = format!(
        "{} bytes were written, but the backup has {}",
        report.bytes, volume.bytes
    );
    if report.bytes + report.link_bytes < volume.bytes {
        return Err(Unverified::Never(sizes));
    }
    volume.message = match report.left {
        0 if report.followed_links > 0 => Some(format!(
            "{} symbolic links to restored files have left the backup; if the source replaced one by a file or folder, that is in the link's target until the next sync",
            report.followed_links
        )),
        0 => (report.bytes > volume.bytes).then_some(sizes),
        left => Some(format!(
            "the pod's user could not remove {left} of its files"
        )),
    };
    Ok(())
}

/// A message that names the volumes in which their pods have found a `.kopiaignore`, if there are any.
pub(super) fn ignored_files(volumes: &[&Volume], target: &Target) -> Option<String> {
    let partial = volumes.iter().filter_map(|volume| {
        let pod = find(&target.pods, &volume.namespace, volume.pod.as_deref()?)?;
        let ended = prune::state(pod)?.terminated.as_ref()?;
        let report = Report::parse(&ended.message, volume.volume.as_deref()?)?;
        (report.ignore_files > 0).then(|| claim_name(volume))
    });
    let partial: Vec<String> = partial.collect();
    scan::not_copied(&partial)
}

/// Why a PVC that exists is not bound.
pub(super) fn unbound(volume: &Volume, target: &Target, cluster: &str) -> Option<Fault> {
    let claim = find(&target.claims, &volume.namespace, &volume.pvc)?;
    if phase(claim) == "Bound" {
        return None;
    }
    let class = match &claim.spec.storage_class_name {
        Some(class) => format!("StorageClass {class:?}"),
        None => "the default StorageClass".into(),
    };
    let pod = (volume.pod.as_ref()).and_then(|pod| find(&target.pods, &volume.namespace, pod));
    let scheduler = pod.and_then(Pod::unscheduled);
    let why = format!(
        "PVC {} of {class} is not Bound{}",
        volume.pvc,
        scheduler.map_or_else(String::new, |it| format!(" ({})", it.message))
    );
    // The provisioner's error is in the PVC's events.
    let pvc = ObjectRef::new("PersistentVolumeClaim", &volume.namespace, &volume.pvc).on(cluster);
    let cause = Cause::from(why).about(pvc);
    Some(Fault::new(reason::TARGET_PVC_NOT_READY, cause))
}

/// What keeps a volume pending, if its pod or its PVC reports it.
pub(super) fn obstacle(volume: &Volume, target: &Target, cluster: &str) -> Option<Fault> {
    let pod = find(&target.pods, &volume.namespace, volume.pod.as_deref()?)?;
    let of_pod = ObjectRef::new("Pod", &volume.namespace, name(pod)).on(cluster);
    let about = |reason, what: String| Some(Fault::new(reason, Cause::of(of_pod.clone(), what)));
    let scheduler = pod.unscheduled().map(|c| format!(" ({})", c.message));
    find(&target.claims, &volume.namespace, &volume.pvc)?;
    if let Some(fault) = unbound(volume, target, cluster) {
        return Some(fault);
    }
    if let Some(why) = scheduler {
        return about(
            reason::POD_UNSCHEDULABLE,
            format!("cannot be scheduled{why}"),
        );
    }
    let (reason, what) = (pod.container_statuses()).find_map(|it| of_container(it, pod, target))?;
    about(reason, what)
}

/// The reason and the clause, if this container keeps its pod from finishing.
fn of_container(
    container: &ContainerStatus,
    pod: &Pod,
    target: &Target,
) -> Option<(&'static str, String)> {
    let ContainerStatus { name, image, state } = container;
    let what = match container.obstacle() {
        Some(why) if container.cannot_pull() => {
            let what = format!("cannot pull {image} ({})", why.reason);
            return Some((reason::POD_IMAGE_PULL_FAILED, what));
        }
        Some(why) => format!(
            "cannot start container {name} ({}: {})",
            why.reason, why.message
        ),
        None if name == prune::UNLINKER => match state.terminated.as_ref()?.exit_code {
            0 => return None,
            code => format!(
                "has init container {name}, which exited with code {code}; the image (the Cluster's site.helperImage, or trafficlessConfig.image) must contain the BusyBox tools"
            ),
        },
        None => {
            let is_init = pod.status.init_container_statuses.contains(container);
            let copying = name == "restore-wait"
                && (target.volume_restores.iter()).any(|copy| !has_ended(phase(copy)));
            (is_init && state.running.is_some() && !copying)
                .then(|| format!("waits for its init container {name}"))?
        }
    };
    Some((reason::POD_RUNTIME_FAILED, what))
}
