//! What a writer of a built-in kind is told though it is no error.
//!
//! Source: Kubernetes, `pkg/api/*/warnings.go` and the strategies of kinds.

use serde_json::Value;

use super::{ingress, list, network, pod_warnings};
use crate::meta;
use crate::registry::ResourceInfo;

/// Warnings about an object that was created, or whose specification was changed.
pub(crate) fn of(resource: &ResourceInfo, new: &Value, old: Option<&Value>) -> Vec<String> {
    let generation = |o| meta::get(o, "generation");
    if old.is_some_and(|old| resource.traits.generation && generation(old) == generation(new)) {
        return Vec::new();
    }
    let mut told = Vec::new();
    let template = match (resource.group.as_str(), resource.kind.as_str()) {
        ("", "PersistentVolume") => {
            volume(new, &mut told);
            return told;
        }
        ("", "PersistentVolumeClaim") => {
            old_class(new, &mut told);
            pod_warnings::claim(new, "spec", &mut told);
            return told;
        }
        ("networking.k8s.io", "Ingress") if old.is_none() => {
            return ingress::warning(new).into_iter().collect();
        }
        ("networking.k8s.io", "NetworkPolicy") => return network::warnings(new),
        // Pods are changed often, and seldom by people.
        ("", "Pod") if old.is_some() => return told,
        ("", "Pod") => "",
        ("", "PodTemplate") => "template",
        ("batch", "CronJob") => "spec.jobTemplate.spec.template",
        ("", "ReplicationController") | ("apps" | "batch", _) => "spec.template",
        _ => return told,
    };
    if old.is_none() && !matches!(resource.kind.as_str(), "DaemonSet" | "StatefulSet") {
        host_name(new, &resource.kind, &mut told);
    }
    for (i, template) in list(new, "spec.volumeClaimTemplates").iter().enumerate() {
        let path = format!("spec.volumeClaimTemplates[{i}].spec");
        pod_warnings::claim(template, &path, &mut told);
    }
    match template {
        "" => pod_warnings::of(new, "", &mut told),
        path => {
            if let Some(template) = meta::field(new, path) {
                pod_warnings::of(template, &format!("{path}."), &mut told);
            }
        }
    }
    told
}

/// A name becomes that of a host.
fn host_name(object: &Value, kind: &str, told: &mut Vec<String>) {
    let name = meta::name(object);
    let problems = [
        (name.len() > 63, "must be no more than 63 characters"),
        (name.contains('.'), "must not contain dots"),
    ];
    let problems: Vec<&str> = problems.iter().filter(|p| p.0).map(|p| p.1).collect();
    let of = match kind {
        "PodTemplate" => return,
        "Pod" => "the Pod's hostname",
        _ => "Pod names and hostnames",
    };
    if !problems.is_empty() {
        told.push(format!(
            "metadata.name: this is used in {of}, which can result in surprising behavior; a DNS label is recommended: [{}]",
            problems.join(" ")
        ));
    }
}

fn volume(volume: &Value, told: &mut Vec<String>) {
    old_class(volume, told);
    for (kind, why) in pod_warnings::VOLUMES {
        if volume["spec"].get(kind).is_some() {
            told.push(format!("spec.{kind}: {why}"));
        }
    }
    let path = "spec.persistentVolumeReclaimPolicy";
    if meta::field_text(volume, path) == "Recycle" {
        told.push(format!(
            "{path}: The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning."
        ));
    }
}

/// The class of a volume was an annotation once.
fn old_class(object: &Value, told: &mut Vec<String>) {
    const CLASS: &str = "volume.beta.kubernetes.io/storage-class";
    if meta::get(object, "annotations").is_some_and(|a| a.get(CLASS).is_some()) {
        told.push(format!(
            "metadata.annotations[{CLASS}]: deprecated since v1.8; use \"storageClassName\" attribute instead"
        ));
    }
}
