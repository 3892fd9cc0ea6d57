//! The container that finds what Kopia skips. A folder with a `CACHEDIR.TAG` is backed up as an empty one, so only the
//! source can tell. As a source pod's init container, its report reaches the restore in the backup, in the pod's status.

use farshore_common::object::{items, label, name, namespace, text};
use farshore_common::{Problem, words};
use farshore_testudo_api::velero::RestoreSpec;
use serde_json::{Value, json};

use super::plan::{Plan, mapped};
use super::prune::compact;
use crate::kinds::POD;
use crate::volumes::{LAST_SYNC_LABEL, LAST_SYNC_POD, SCAN_CONTAINER, claim_name};

/// The time for all volumes of a pod. The application may be down meanwhile.
const SECONDS: usize = 60;

/// It has the image, user, resources and volumes of the pod's container.
pub(crate) fn container(main: &Value) -> Value {
    let mount = |name: &str| json!({"name": name, "mountPath": format!("/volumes/{name}"), "readOnly": true});
    let mounts = Vec::from_iter(items(&main["volumeMounts"]).map(|it| mount(text(&it["name"]))));
    let seconds = SECONDS.div_ceil(mounts.len().max(1)).to_string();
    let script = compact(include_str!("scan.sh"));
    let mut scan = main.clone();
    scan["name"] = SCAN_CONTAINER.into();
    scan["command"] = json!([
        "sh",
        "-c",
        script,
        SCAN_CONTAINER,
        "/volumes",
        seconds,
        "/dev/termination-log"
    ]);
    scan["volumeMounts"] = mounts.into();
    scan
}

/// Whether a pod of a backup is one that Testudo has started for a last sync.
pub(super) fn is_of_last_sync(pod: &Value) -> bool {
    name(pod).starts_with(LAST_SYNC_POD) && !label(pod, LAST_SYNC_LABEL).is_empty()
}

/// The PVCs of which Kopia skips a part, and those that could not be searched.
#[derive(Default)]
pub(crate) struct Findings {
    partial: Vec<String>,
    unknown: Vec<String>,
}

impl Findings {
    /// Adds what a pod's report says of the volume through which it mounts a PVC.
    pub(crate) fn add(&mut self, claim: String, report: &str, volume: &str) {
        match (report.lines()).find_map(|line| line.strip_prefix(volume)?.strip_prefix(' ')) {
            Some("?") => self.unknown.push(claim),
            Some(file) => self.partial.push(format!("{claim} ({file:?})")),
            None => {}
        }
    }

    pub(crate) fn message(&self) -> Option<String> {
        let mut sentences = Vec::from_iter(not_copied(&self.partial));
        if !self.unknown.is_empty() {
            let problem = Problem::new(cannot_tell(&self.unknown), "the search for CACHEDIR.TAG timed out, or the pod's user cannot read a folder")
                .advise("Set runAsUser in the application. Or search the volume yourself, and add the line \"# testudo: accepted\" to a .kopiaignore in its root");
            sentences.push(problem.to_string());
        }
        (!sentences.is_empty()).then(|| sentences.join(" "))
    }
}

pub(crate) fn cannot_tell(claims: &[String]) -> String {
    let claims = words::list(claims);
    format!("Cannot tell whether all files of {claims} are copied")
}

/// A message on what the source pods of a backup have reported, if anything.
pub(super) fn ignored_files(template: &RestoreSpec, plan: &Plan) -> Option<String> {
    let mut findings = Findings::default();
    for pod in plan.contents.of(POD) {
        let status =
            items(&pod["status"]["initContainerStatuses"]).find(|it| it["name"] == SCAN_CONTAINER);
        let report = status.map_or("", |it| text(&it["state"]["terminated"]["message"]));
        for volume in plan.volumes_through(pod, mapped(template, namespace(pod))) {
            let mounted_as = volume.volume.as_deref().unwrap_or_default();
            findings.add(claim_name(volume), report, mounted_as);
        }
    }
    findings.message()
}

/// A message on the volumes of which Kopia skips a part, if there are any.
pub(super) fn not_copied(volumes: &[String]) -> Option<String> {
    let fact = format!("Not all files of {} are copied", words::list(volumes));
    let problem = Problem::new(
        fact,
        "Velero skips what a .kopiaignore names, and folders with a CACHEDIR.TAG",
    )
    .advise("Delete that file, or add the line \"# testudo: accepted\" to it, then sync");
    (!volumes.is_empty()).then(|| problem.to_string())
}
