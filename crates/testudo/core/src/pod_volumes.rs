//! What becomes of each volume of a pod. The volume policy of a backup, and the check of its contents, both follow from it.

use farshore_common::object::text;
use serde_json::Value;

use crate::application::excludes;

/// The CSI drivers that mount secrets.
pub(crate) const SECRET_DRIVERS: [&str; 6] = [
    "secrets-store.csi.k8s.io",
    "csi.cert-manager.io",
    "spiffe.csi.cert-manager.io",
    "csi.spiffe.io",
    "csi.sharedresource.openshift.io",
    "secrets.stackable.tech",
];

/// The kinds of volume that the kubelet fills from other objects. Velero reads none of them.
const PROJECTED: [&str; 4] = ["configMap", "downwardAPI", "projected", "secret"];
/// The kinds of volume that are created for their pod.
const TEMPORARY: [&str; 4] = ["emptyDir", "ephemeral", "gitRepo", "image"];

/// Where the standby's pod gets the files of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Handling {
    /// From a sync. No other volume is uploaded.
    Copied,
    /// From its site: an excluded PVC, or storage that the pod names directly.
    Provided,
    /// Nowhere: the volume is created with the pod.
    Scratch,
}

/// `is_protected` tells whether the backup takes a PVC of this name from the pod's namespace.
pub(crate) fn handling(
    pod: &Value,
    volume: &Value,
    is_protected: impl Fn(&str) -> bool,
) -> Handling {
    match claim_of(volume) {
        Some(claim) if is_protected(claim) && !excludes(pod, text(&volume["name"])) => {
            Handling::Copied
        }
        None if is_any(volume, &PROJECTED) || is_any(volume, &TEMPORARY) || is_secret(volume) => {
            Handling::Scratch
        }
        _ => Handling::Provided,
    }
}

/// The name of a volume's PVC.
pub(crate) fn claim_of(volume: &Value) -> Option<&str> {
    volume["persistentVolumeClaim"]["claimName"].as_str()
}

/// Whether Velero uploads a volume unless a policy skips it.
pub(crate) fn is_offered(pod: &Value, volume: &Value) -> bool {
    !is_any(volume, &PROJECTED)
        && volume["hostPath"].is_null()
        && !excludes(pod, text(&volume["name"]))
}

/// Whether a volume holds secrets, or is kept in memory as those are.
pub(crate) fn is_secret(volume: &Value) -> bool {
    volume["emptyDir"]["medium"] == "Memory"
        || SECRET_DRIVERS.contains(&text(&volume["csi"]["driver"]))
}

/// Whether no container can write to a volume.
pub(crate) fn is_read_only(volume: &Value) -> bool {
    let mut sources = volume.as_object().into_iter().flat_map(|it| it.values());
    sources.any(|source| source["readOnly"] == true)
}

fn is_any(volume: &Value, kinds: &[&str]) -> bool {
    kinds.iter().any(|kind| volume[*kind].is_object())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Handling::{Copied, Provided, Scratch};
    use super::*;
    use crate::application::EXCLUDED_VOLUMES;

    #[test]
    fn only_a_protected_pvc_is_copied_and_an_unknown_kind_is_the_sites() {
        let pod = json!({"metadata": {"annotations": {EXCLUDED_VOLUMES: "out"}}});
        let claim = |name: &str| json!({"claimName": name});
        for (volume, expected) in [
            (
                json!({"name": "in", "persistentVolumeClaim": claim("data")}),
                Copied,
            ),
            (
                json!({"name": "out", "persistentVolumeClaim": claim("data")}),
                Provided,
            ),
            (
                json!({"name": "in", "persistentVolumeClaim": claim("cache")}),
                Provided,
            ),
            (json!({"name": "in", "nfs": {}}), Provided),
            (json!({"name": "in", "future": {}}), Provided),
            (json!({"name": "in", "emptyDir": {}}), Scratch),
            (
                json!({"name": "in", "csi": {"driver": SECRET_DRIVERS[0]}}),
                Scratch,
            ),
        ] {
            assert_eq!(
                handling(&pod, &volume, |it| it == "data"),
                expected,
                "{volume}"
            );
        }
    }
}
