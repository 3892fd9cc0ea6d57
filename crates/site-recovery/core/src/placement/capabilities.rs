//! The node labels that KubeVirt derives from a VM's machine type, CPU and features, and selects for its launcher pod.

use std::collections::BTreeMap;

use farshore_common::object::{items, text};
use serde_json::Value;

/// In the key of most labels of KubeVirt's node labeller, between the family and the name.
const LABELLER: &str = ".node.kubevirt.io/";
/// The enlightenments that the node's kernel must support. KubeVirt selects them only with its gate `HypervStrictCheck`.
const HYPERV: [&str; 9] = [
    "frequencies",
    "ipi",
    "reenlightenment",
    "reset",
    "runtime",
    "synic",
    "synictimer",
    "tlbflush",
    "vpindex",
];

/// The labels for the spec of an instance: true if the node must have one, false if it must not.
pub(super) fn of(spec: &Value) -> BTreeMap<String, bool> {
    let domain = &spec["domain"];
    let (cpu, hyperv) = (&domain["cpu"], &domain["features"]["hyperv"]);
    let mut all = BTreeMap::new();
    let mut add = |family: &str, name: &str, required: bool| {
        if !name.is_empty() {
            all.insert(format!("{family}{LABELLER}{name}"), required);
        }
    };
    add("machine-type", text(&domain["machine"]["type"]), true);
    let model = text(&cpu["model"]);
    if !matches!(model, "host-model" | "host-passthrough") {
        add("cpu-model", model, true);
    }
    for feature in items(&cpu["features"]) {
        if let policy @ ("" | "require" | "forbid") = text(&feature["policy"]) {
            add("cpu-feature", text(&feature["name"]), policy != "forbid");
        }
    }
    let is_on = |name: &str| hyperv[name].is_object() && hyperv[name]["enabled"] != false;
    for name in HYPERV.into_iter().filter(|name| is_on(name)) {
        add("hyperv", name, true);
    }
    if is_on("evmcs") {
        add("cpu-vendor", "Intel", true);
    }
    // Without a model, the cluster's default applies, which may be another.
    if model == "host-model" {
        all.insert(
            "node-labeller.kubevirt.io/obsolete-host-model".into(),
            false,
        );
    }
    let security = &domain["launchSecurity"];
    for (label, required) in [
        ("cpumanager", cpu["dedicatedCpuPlacement"] == true),
        ("kubevirt.io/realtime", cpu["realtime"].is_object()),
        ("kubevirt.io/sev", security["sev"].is_object()),
        (
            "kubevirt.io/sev-es",
            security["sev"]["policy"]["encryptedState"] == true,
        ),
        (
            "kubevirt.io/s390-pv",
            security.is_object() && spec["architecture"] == "s390x",
        ),
    ] {
        all.extend(required.then(|| (label.to_owned(), true)));
    }
    all
}

/// Whether a node has a capability. None if it has no label of that family: KubeVirt before 1.6, for example, does not
/// select machine types.
pub(super) fn has(labels: &BTreeMap<String, String>, label: &str) -> Option<bool> {
    if let Some(value) = labels.get(label) {
        return Some(value != "false");
    }
    let is_reported = match label.split_once('/')?.0 {
        // These have no family: the labeller sets each only where it is supported.
        "kubevirt.io" => labels.keys().any(|key| key.contains(LABELLER)),
        family => labels.keys().any(|key| key.starts_with(family)),
    };
    is_reported.then_some(false)
}
