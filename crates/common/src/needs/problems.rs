//! The messages about unmet needs. An engine adds the advice that names its own settings.

use super::Api;
use crate::Problem;
use crate::kind::{CSI_DRIVER, INGRESS_CLASS, PERSISTENT_VOLUME_CLAIM, STORAGE_CLASS};
use crate::pod::Reference;
use crate::text::shell;

/// The most problems in one message.
const MOST_LINES: usize = 30;

/// The standby's cluster lacks an object.
pub fn lacks(source: &str, target: &str, object: &Reference, users: &str) -> Problem {
    let fact = format!("Cluster {target} lacks {object}");
    let problem = Problem::new(fact, format!("it is needed by {users}"));
    let list = format!(
        "kubectl --context {} get {}",
        shell(target),
        object.kind.plural
    );
    // A copy of one of these would not work.
    match object.kind {
        STORAGE_CLASS | INGRESS_CLASS => problem.run(list),
        CSI_DRIVER => problem.advise("Install the driver there").run(list),
        PERSISTENT_VOLUME_CLAIM => problem.run(format!("{list} -n {}", shell(&object.namespace))),
        _ => problem.run(copy_command(source, target, object)),
    }
}

/// The command that copies an object to another cluster, and then its field managers. If `kubectl-create` kept the
/// fields, the next server-side apply of them, such as Helm's, would conflict.
pub fn copy_command(source: &str, target: &str, object: &Reference) -> String {
    let scope = match object.namespace.as_str() {
        "" => String::new(),
        namespace => format!("-n {} ", shell(namespace)),
    };
    let [from, to] = [source, target].map(|it| format!("kubectl --context {}", shell(it)));
    let it = format!(
        "{} {}",
        object.kind.kind.to_lowercase(),
        shell(&object.name)
    );
    let managers = format!("{from} {scope}get {it} -o jsonpath='{{.metadata.managedFields}}'");
    format!(
        r#"{from} {scope}get {it} -o yaml | {to} create -f - && {to} {scope}patch {it} --type merge -p "{{\"metadata\":{{\"managedFields\":$({managers})}}}}""#
    )
}

/// The standby's cluster lacks a CRD, or one of its versions.
pub fn unserved(target: &str, api: &Api) -> Problem {
    let (resource, version) = (api.resource(), &api.version);
    let fact = format!("Cluster {target} does not serve {resource} in version {version}");
    Problem::new(fact, "the application has such objects")
        .advise("Install the CRD there with this version, or exclude the resource")
        .run(format!(
            "kubectl --context {} get crd {}",
            shell(target),
            shell(&resource)
        ))
}

/// A backup has the objects of the release `namespace/name`, but not Helm's records.
pub fn unrecorded(source: &str, release: &str) -> Problem {
    let (namespace, name) = release.split_once('/').unwrap_or_default();
    let records = format!("owner=helm,name={name}");
    let list = format!("get secrets --show-labels -l {}", shell(&records));
    Problem::new(
        format!("Helm release {release} could not be upgraded after a failover"),
        "the filters leave out its Secrets",
    )
    .advise("Give them the selector's labels with helm upgrade --labels")
    .run(crate::words::kubectl(source, namespace, &list))
}

/// One problem in a line, so that each command can be copied. None if there are none.
pub fn lines(mut all: Vec<String>) -> Option<String> {
    if let Some(more @ 1..) = all.len().checked_sub(MOST_LINES) {
        all.truncate(MOST_LINES);
        all.push(format!("Further problems: {more}."));
    }
    (!all.is_empty()).then(|| all.join("\n"))
}
