//! The init container of a source pod that finds what Kopia will skip. A folder with a `CACHEDIR.TAG` is backed up as an
//! empty one, so only the source can tell. The report reaches the restore in the backup, as part of the pod's status.

use farshore_common::object::{items, name, namespace, text};
use farshore_common::{Problem, words};
use farshore_testudo_api::velero::RestoreSpec;
use serde_json::{Value, json};

use super::plan::{Plan, mapped};
use super::prune::compact;
use crate::kinds::POD;
use crate::volumes::{LAST_SYNC_POD, claim_name};

pub(crate) const NAME: &str = "testudo-scan";
/// The time for all volumes of a pod. In a last sync the application is down meanwhile.
const SECONDS: usize = 60;

/// It has the image, user, resources and volumes of the pod's container.
pub(crate) fn container(main: &Value) -> Value {
    let mount = |name: &str| json!({"name": name, "mountPath": format!("/volumes/{name}"), "readOnly": true});
    let mounts = Vec::from_iter(items(&main["volumeMounts"]).map(|it| mount(text(&it["name"]))));
    let seconds = SECONDS.div_ceil(mounts.len().max(1)).to_string();
    let script = compact(include_str!("scan.sh"));
    let mut scan = main.clone();
    scan["name"] = NAME.into();
    scan["command"] = json!([
        "sh",
        "-c",
        script,
        NAME,
        "/volumes",
        seconds,
        "/dev/termination-log"
    ]);
    scan["volumeMounts"] = mounts.into();
    scan
}

/// Whether a pod of a backup is one that Testudo has started for a last sync.
pub(super) fn is_of_last_sync(pod: &Value) -> bool {
    name(pod).starts_with(LAST_SYNC_POD)
        && items(&pod["spec"]["initContainers"]).any(|it| it["name"] == NAME)
}

fn finding<'a>(pod: &'a Value, volume: &str) -> Option<&'a str> {
    let status = items(&pod["status"]["initContainerStatuses"]).find(|it| it["name"] == NAME)?;
    let mut lines = text(&status["state"]["terminated"]["message"]).lines();
    lines.find_map(|line| line.strip_prefix(volume)?.strip_prefix(' '))
}

/// A message on what the source pods of a backup have reported, if anything.
pub(super) fn ignored_files(template: &RestoreSpec, plan: &Plan) -> Option<String> {
    let (mut partial, mut unknown) = (Vec::new(), Vec::new());
    for pod in plan.contents.of(POD) {
        for volume in plan.volumes_through(pod, mapped(template, namespace(pod))) {
            match finding(pod, volume.volume.as_deref().unwrap_or_default()) {
                Some("?") => unknown.push(claim_name(volume)),
                Some(file) => partial.push(format!("{} ({file:?})", claim_name(volume))),
                None => {}
            }
        }
    }
    let mut sentences = Vec::from_iter(not_copied(&partial));
    if !unknown.is_empty() {
        let fact = format!(
            "Cannot tell whether all files of {} are copied",
            words::list(&unknown)
        );
        let problem = Problem::new(fact, "the search for CACHEDIR.TAG timed out, or the pod's user cannot read a folder")
            .advise("Set runAsUser in the application. Or search the volume yourself, and add the line \"# testudo: accepted\" to a .kopiaignore in its root");
        sentences.push(problem.to_string());
    }
    (!sentences.is_empty()).then(|| sentences.join(" "))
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
