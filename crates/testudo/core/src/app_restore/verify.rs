//! Whether one volume on the target holds what the backup holds.

use farshore_common::object::{find, is_deleted, items, name, path, phase, text};
use farshore_testudo_api::app_restore::{Volume, VolumeState, reason};
use farshore_testudo_api::velero::{COMPLETED, has_ended};

use super::plan::is_about;
use super::prune::{self, Report};
use super::{Pass, Target};
use crate::readiness::Fault;

/// Why a volume is not verified.
enum Doubt {
    NotYet,
    Never(String),
}

impl Pass<'_> {
    /// Judges a pending volume. `over` says that Velero will do no more.
    pub(super) fn judge(&self, volume: &mut Volume, target: &Target, over: bool) {
        match self.verify(volume, target, over) {
            Ok(()) => volume.state = VolumeState::Verified,
            Err(Doubt::Never(why)) => {
                (volume.state, volume.message) = (VolumeState::Failed, Some(why))
            }
            Err(Doubt::NotYet) => {}
        }
    }

    fn verify(&self, volume: &mut Volume, target: &Target, over: bool) -> Result<(), Doubt> {
        let lacks = |what: String| {
            if over {
                Doubt::Never(what)
            } else {
                Doubt::NotYet
            }
        };
        let pod_name = volume.pod.clone().unwrap_or_default();
        let mount = volume.volume.clone().unwrap_or_default();
        if let Some(snapshot) = &volume.snapshot_id {
            let copy = (target.volume_restores.iter())
                .find(|copy| is_about(copy, &volume.namespace, &pod_name, &mount))
                .ok_or_else(|| {
                    lacks(format!(
                        "Velero made no PodVolumeRestore for pod {pod_name}"
                    ))
                })?;
            let bytes = |field: &str| copy["status"]["progress"][field].as_i64().unwrap_or(0);
            let about = |what: String| format!("PodVolumeRestore {} {what}", name(copy));
            volume.bytes_done = bytes("bytesDone");
            match phase(copy) {
                COMPLETED => {}
                end if has_ended(end) => {
                    return Err(Doubt::Never(about(format!(
                        "is {end} ({})",
                        text(&copy["status"]["message"])
                    ))));
                }
                _ => return Err(lacks(about("did not end".into()))),
            }
            if copy["spec"]["snapshotID"] != **snapshot {
                return Err(Doubt::Never(about(format!(
                    "restored another snapshot than {snapshot}"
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
        if phase(claim.ok_or_else(|| lacks("it is missing or being deleted".into()))?) != "Bound" {
            return Err(Doubt::NotYet);
        }
        if !self.is_data() {
            return Ok(());
        }
        let pod = find(&target.pods, &volume.namespace, &pod_name).filter(|pod| self.owns(pod));
        let pod = pod.ok_or_else(|| {
            lacks(format!(
                "trafficless pod {pod_name} is not there to count its files"
            ))
        })?;
        let Some(ended) = prune::state(pod).get("terminated") else {
            // restore-wait ends only when all volumes of the pod have arrived.
            let mut siblings = target
                .volume_restores
                .iter()
                .filter(|c| c["spec"]["pod"]["uid"] == pod["metadata"]["uid"]);
            let stuck = phase(pod) == "Failed" || siblings.any(|copy| phase(copy) != COMPLETED);
            return Err(if stuck {
                lacks(format!(
                    "pod {pod_name} failed, or another of its volumes did"
                ))
            } else {
                Doubt::NotYet
            });
        };
        let report = Report::parse(text(&ended["message"]), &mount).ok_or_else(|| {
            Doubt::Never(format!(
                "container testudo-prune ended with code {} ({}) and no report; trafficlessConfig.image needs BusyBox's tools",
                ended["exitCode"],
                text(&ended["reason"])
            ))
        })?;
        compare(volume, report)
    }
}

fn compare(volume: &mut Volume, report: Report) -> Result<(), Doubt> {
    volume.removed_files = Some(report.removed);
    if report.incomplete {
        volume.message = Some(
            "the pod's user cannot read all of it; set runAsUser or fsGroup in the application"
                .into(),
        );
        return Ok(());
    }
    volume.files = Some(report.files);
    let sizes = format!(
        "{} bytes were written and the backup has {}",
        report.bytes, volume.bytes
    );
    if report.bytes + report.link_bytes < volume.bytes {
        return Err(Doubt::Never(sizes));
    }
    volume.message = match report.left {
        0 => (report.bytes > volume.bytes).then_some(sizes),
        left => Some(format!(
            "the pod's user could not remove {left} of its files"
        )),
    };
    Ok(())
}

/// What keeps a volume pending, if its pod or its PVC says.
pub(super) fn obstacle(volume: &Volume, target: &Target) -> Option<Fault> {
    let pod = find(&target.pods, &volume.namespace, volume.pod.as_deref()?)?;
    let about =
        |reason, what: String| Some(Fault::new(reason, format!("pod {} {what}", path(pod))));
    let status = &pod["status"];
    let unscheduled = items(&status["conditions"])
        .find(|c| c["type"] == "PodScheduled" && c["status"] == "False");
    let scheduler = unscheduled.map(|c| format!(" ({})", text(&c["message"])));
    let claim = find(&target.claims, &volume.namespace, &volume.pvc)?;
    if phase(claim) != "Bound" {
        let class = &claim["spec"]["storageClassName"];
        let what = format!(
            "waits for PVC {} of StorageClass {class}, which is not Bound{}",
            volume.pvc,
            scheduler.unwrap_or_default()
        );
        return about(reason::TARGET_PVC_NOT_READY, what);
    }
    if let Some(why) = scheduler {
        return about(reason::POD_UNSCHEDULABLE, format!("fits on no node{why}"));
    }
    items(&status["initContainerStatuses"])
        .chain(items(&status["containerStatuses"]))
        .find_map(|container| {
            let (name, state) = (text(&container["name"]), &container["state"]);
            let is_init = items(&status["initContainerStatuses"]).any(|c| c["name"] == name);
            let copying = name == "restore-wait"
                && target
                    .volume_restores
                    .iter()
                    .any(|copy| !has_ended(phase(copy)));
            match text(&state["waiting"]["reason"]) {
                "" if is_init && state["running"].is_object() && !copying => about(
                    reason::POD_RUNTIME_FAILED,
                    format!("waits for its init container {name}"),
                ),
                "" | "PodInitializing" | "ContainerCreating" => None,
                why if why.contains("Image") => about(
                    reason::POD_IMAGE_PULL_FAILED,
                    format!("cannot pull {} ({why})", text(&container["image"])),
                ),
                why => about(
                    reason::POD_RUNTIME_FAILED,
                    format!(
                        "cannot start container {name} ({why}: {})",
                        text(&state["waiting"]["message"])
                    ),
                ),
            }
        })
}
