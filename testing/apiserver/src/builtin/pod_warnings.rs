//! What is odd about pods, and about templates of them (pkg/api/pod/warnings.go).

use std::collections::BTreeSet;

use serde_json::Value;

use super::{list, text};
use crate::meta;
use crate::quantity;

type Warnings = Vec<String>;

/// Labels of nodes that have another name now, since when, and that name.
const LABELS: [(&str, &str, &str); 5] = [
    ("beta.kubernetes.io/arch", "v1.14", "kubernetes.io/arch"),
    ("beta.kubernetes.io/os", "v1.14", "kubernetes.io/os"),
    (
        "beta.kubernetes.io/instance-type",
        "v1.17",
        "node.kubernetes.io/instance-type",
    ),
    (
        "failure-domain.beta.kubernetes.io/region",
        "v1.17",
        "topology.kubernetes.io/region",
    ),
    (
        "failure-domain.beta.kubernetes.io/zone",
        "v1.17",
        "topology.kubernetes.io/zone",
    ),
];

/// Places for volumes that are no more, or will not be.
pub(super) const VOLUMES: [(&str, &str); 9] = [
    (
        "photonPersistentDisk",
        "deprecated in v1.11, non-functional in v1.16+",
    ),
    (
        "gitRepo",
        "deprecated in v1.11, and disabled by default in v1.33+",
    ),
    ("scaleIO", "deprecated in v1.16, non-functional in v1.22+"),
    ("flocker", "deprecated in v1.22, non-functional in v1.25+"),
    ("storageos", "deprecated in v1.22, non-functional in v1.25+"),
    ("quobyte", "deprecated in v1.22, non-functional in v1.25+"),
    ("glusterfs", "deprecated in v1.25, non-functional in v1.26+"),
    ("cephfs", "deprecated in v1.28, non-functional in v1.31+"),
    ("rbd", "deprecated in v1.28, non-functional in v1.31+"),
];

const ANNOTATIONS: [(&str, &str); 3] = [
    (
        "scheduler.alpha.kubernetes.io/critical-pod",
        "non-functional in v1.16+; use the \"priorityClassName\" field instead",
    ),
    (
        "security.alpha.kubernetes.io/sysctls",
        "non-functional in v1.11+; use the \"sysctls\" field instead",
    ),
    (
        "security.alpha.kubernetes.io/unsafe-sysctls",
        "non-functional in v1.11+; use the \"sysctls\" field instead",
    ),
];

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// About a pod, or a template whose fields have `at` before them.
pub(super) fn of(pod: &Value, at: &str, told: &mut Warnings) {
    let nothing = Value::Null;
    let spec = pod.get("spec").unwrap_or(&nothing);
    let path = format!("{at}spec");
    nodes(spec, &path, told);
    pods(spec, &path, told);
    annotations(pod, spec, at, told);
    for (i, volume) in list(spec, "volumes").iter().enumerate() {
        let path = format!("{path}.volumes[{i}]");
        let old = VOLUMES
            .iter()
            .filter(|(kind, _)| volume.get(kind).is_some());
        told.extend(old.map(|(kind, why)| format!("{path}.{kind}: {why}")));
        if let Some(claim) = volume.pointer("/ephemeral/volumeClaimTemplate") {
            let path = format!("{path}.ephemeral.volumeClaimTemplate.spec");
            self::claim(claim, &path, told);
        }
    }
    for (field, name) in [("hostAliases", "ip"), ("imagePullSecrets", "name")] {
        let mut seen = BTreeSet::new();
        for (i, item) in list(spec, field).iter().enumerate() {
            let (path, value) = (format!("{path}.{field}[{i}].{name}"), text(item, name));
            if !seen.insert(value) {
                told.push(format!("{path}: duplicate {name} {value:?}"));
            }
            if value.is_empty() && name == "name" {
                told.push(format!("{path}: invalid empty name {value:?}"));
            }
        }
    }
    let mut ports = Vec::new();
    for kind in ["initContainers", "containers"] {
        for (i, container) in list(spec, kind).iter().enumerate() {
            let path = format!("{path}.{kind}[{i}]");
            self::container(container, &path, told);
            for (n, port) in list(container, "ports").iter().enumerate() {
                self::port(port, format!("{path}.ports[{n}]"), &mut ports, told);
            }
        }
    }
}

fn renamed(label: &str) -> Option<String> {
    let (_, since, now) = LABELS.iter().find(|(old, ..)| *old == label)?;
    Some(format!("deprecated since {since}; use {now:?} instead"))
}

/// Labels of nodes that pods are scheduled by.
fn nodes(spec: &Value, path: &str, told: &mut Warnings) {
    let selector = spec.get("nodeSelector").and_then(Value::as_object);
    for label in selector.into_iter().flat_map(|s| s.keys()) {
        let why = renamed(label);
        told.extend(why.map(|why| format!("{path}.nodeSelector[{label}]: {why}")));
    }
    let affinity = format!("{path}.affinity.nodeAffinity");
    let required = list(
        spec,
        &format!("affinity.nodeAffinity.{REQUIRED}.nodeSelectorTerms"),
    );
    let required = required.iter().enumerate();
    let required = required.map(|(i, term)| (term, format!("{REQUIRED}.nodeSelectorTerms[{i}]")));
    let preferred = list(spec, &format!("affinity.nodeAffinity.{PREFERRED}"));
    let preferred = preferred.iter().enumerate();
    let preferred = preferred
        .filter_map(|(i, p)| Some((p.get("preference")?, format!("{PREFERRED}[{i}].preference"))));
    for (term, at) in required.chain(preferred) {
        for (n, expression) in list(term, "matchExpressions").iter().enumerate() {
            let label = text(expression, "key");
            let at = format!("{affinity}.{at}.matchExpressions[{n}].key");
            told.extend(renamed(label).map(|why| format!("{at}: {label} is {why}")));
        }
    }
    for (i, spread) in list(spec, "topologySpreadConstraints").iter().enumerate() {
        let at = format!("{path}.topologySpreadConstraints[{i}]");
        let label = text(spread, "topologyKey");
        told.extend(renamed(label).map(|why| format!("{at}.topologyKey: {label} is {why}")));
        unselective(spread, &at, told);
    }
}

/// Other pods that pods are scheduled by.
fn pods(spec: &Value, path: &str, told: &mut Warnings) {
    for kind in ["podAffinity", "podAntiAffinity"] {
        let at = format!("affinity.{kind}");
        for (i, term) in list(spec, &format!("{at}.{REQUIRED}")).iter().enumerate() {
            unselective(term, &format!("{path}.{at}.{REQUIRED}[{i}]"), told);
        }
        let preferred = list(spec, &format!("{at}.{PREFERRED}")).iter();
        for (i, preferred) in preferred.enumerate() {
            if let Some(term) = preferred.get("podAffinityTerm") {
                let at = format!("{path}.{at}.{PREFERRED}[{i}].podAffinityTerm");
                unselective(term, &at, told);
            }
        }
    }
}

fn unselective(of: &Value, at: &str, told: &mut Warnings) {
    if of["labelSelector"].is_null() {
        told.push(format!(
            "{at}.labelSelector: a null labelSelector results in matching no pod"
        ));
    }
}

/// What was an annotation before it was a field.
fn annotations(pod: &Value, spec: &Value, at: &str, told: &mut Warnings) {
    const SECCOMP: &str = "non-functional in v1.27+; use the \"seccompProfile\" field instead";
    let given = |name: &str| meta::get(pod, "annotations").is_some_and(|a| a.get(name).is_some());
    let mut tell = |name: &str, why: &str| {
        if given(name) {
            told.push(format!("{at}metadata.annotations[{name}]: {why}"));
        }
    };
    for (name, why) in ANNOTATIONS {
        tell(name, why);
    }
    let guarded = |of: &Value| meta::field(of, "securityContext.seccompProfile").is_some();
    if !guarded(spec) {
        tell("seccomp.security.alpha.kubernetes.io/pod", SECCOMP);
    }
    let containers = ["initContainers", "containers"].map(|kind| list(spec, kind));
    for container in containers.into_iter().flatten().filter(|c| !guarded(c)) {
        let name = text(container, "name");
        let name = format!("container.seccomp.security.alpha.kubernetes.io/{name}");
        tell(&name, SECCOMP);
    }
}

fn container(container: &Value, path: &str, told: &mut Warnings) {
    for field in ["limits", "requests"] {
        for resource in ["memory", "ephemeral-storage"] {
            let amount = container.pointer(&format!("/resources/{field}/{resource}"));
            let path = format!("{path}.resources.{field}[{resource}]");
            fraction(amount, &path, told);
        }
    }
    let variables = list(container, "env");
    for (n, variable) in variables.iter().enumerate() {
        let (name, value) = (text(variable, "name"), text(variable, "value"));
        let before = |v: &Value| text(v, "name") == name;
        let itself = format!("$({name})");
        let continued = value.contains(&itself) && value != itself;
        if !continued && variables[..n].iter().any(before) {
            told.push(format!(
                "{path}.env[{n}]: hides previous definition of {name:?}, which may be dropped when using apply"
            ));
        }
    }
}

/// A port beside those of the pod that came before it.
fn port<'v>(
    port: &'v Value,
    path: String,
    before: &mut Vec<(String, &'v Value)>,
    told: &mut Warnings,
) {
    let number = |port: &Value, field: &str| port.get(field).and_then(Value::as_i64).unwrap_or(0);
    let inside = |port| (number(port, "containerPort"), text(port, "protocol"));
    let outside = |port| (number(port, "hostPort"), text(port, "hostIP"));
    let (host, ip) = outside(port);
    if host == 0 && !ip.is_empty() {
        let ((inside, protocol), name) = (inside(port), text(port, "name"));
        told.push(format!(
            "{path}: hostIP set without hostPort: {{Name:{name} HostPort:0 ContainerPort:{inside} Protocol:{protocol} HostIP:{ip}}}"
        ));
    }
    for (other_path, other) in before
        .iter()
        .filter(|(_, other)| inside(other) == inside(port))
    {
        let (other_host, other_ip) = outside(other);
        let how = match () {
            () if (host, ip) == (other_host, other_ip) => "duplicate",
            () if host == 0 || other_host == 0 => "overlapping",
            () if host == other_host && ip.is_empty() != other_ip.is_empty() => {
                "dangerously ambiguous"
            }
            () => continue,
        };
        told.push(format!("{path}: {how} port definition with {other_path}"));
    }
    before.push((path, port));
}

/// A claim whose spec is at `path`.
pub(super) fn claim(claim: &Value, path: &str, told: &mut Vec<String>) {
    for field in ["requests", "limits"] {
        let amount = claim.pointer(&format!("/spec/resources/{field}/storage"));
        fraction(amount, &format!("{path}.resources.{field}[storage]"), told);
    }
}

/// There are no parts of bytes.
pub(super) fn fraction(amount: Option<&Value>, path: &str, told: &mut Vec<String>) {
    let amount = amount.and_then(Value::as_str).unwrap_or_default();
    if quantity::nanos(amount).is_some_and(|n| n % 1_000_000_000 != 0) {
        told.push(format!(
            "{path}: fractional byte value {amount:?} is invalid, must be an integer"
        ));
    }
}
