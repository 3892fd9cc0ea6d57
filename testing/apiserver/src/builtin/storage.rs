//! Volumes and claims.

use serde_json::{Map, Value, json};

use super::{compared, immutable, list, one_of, text, volume_sources};
use crate::field_error::FieldError;
use crate::meta;
use crate::names;
use crate::names::NameRule;
use crate::quantity;

/// Where a volume can be, in the order in which it is looked for: the second and later places are refused.
const SOURCES: [&str; 21] = [
    "hostPath",
    "gcePersistentDisk",
    "awsElasticBlockStore",
    "glusterfs",
    "flocker",
    "nfs",
    "rbd",
    "quobyte",
    "cephfs",
    "iscsi",
    "cinder",
    "fc",
    "azureFile",
    "vsphereVolume",
    "photonPersistentDisk",
    "portworxVolume",
    "azureDisk",
    "scaleIO",
    "local",
    "storageos",
    "csi",
];

/// How a volume can be mounted.
const MODES: [&str; 4] = [
    "ReadOnlyMany",
    "ReadWriteMany",
    "ReadWriteOnce",
    "ReadWriteOncePod",
];

/// The access modes, the volume mode and the class that claims and volumes have in common.
fn common(object: &Value, errors: &mut Vec<FieldError>) {
    for mode in list(object, "spec.accessModes") {
        let mode = mode.as_str().unwrap_or_default();
        one_of("spec.accessModes", mode, &MODES, errors);
    }
    let modes = list(object, "spec.accessModes");
    if modes.len() > 1 && modes.contains(&json!("ReadWriteOncePod")) {
        let why = "may not use ReadWriteOncePod with other access modes";
        errors.push(FieldError::forbidden("spec.accessModes", why));
    }
    let mode = meta::field_text(object, "spec.volumeMode");
    if !mode.is_empty() {
        one_of("spec.volumeMode", &mode, &["Block", "Filesystem"], errors);
    }
    let class = meta::field_text(object, "spec.storageClassName");
    if let Some(why) =
        names::name_problem(NameRule::Subdomain, &class).filter(|_| !class.is_empty())
    {
        let path = "spec.storageClassName";
        errors.push(FieldError::invalid(path, json!(class), why));
    }
}

/// There is no volume of nothing.
fn positive(amount: &Value, path: &str, errors: &mut Vec<FieldError>) {
    let count = amount.as_str().and_then(quantity::nanos);
    if count.is_some_and(|n| n <= 0) {
        let why = "must be greater than zero";
        errors.push(FieldError::invalid(path, amount.clone(), why));
    }
}

/// The rules of a PersistentVolume; `old` is what it replaces.
pub(super) fn volume(new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    valid_volume(new, errors);
    if let Some(old) = old {
        // The real server looks at one that is changed twice, and says it twice.
        valid_volume(new, errors);
        stays(new, old, errors);
    }
}

fn valid_volume(new: &Value, errors: &mut Vec<FieldError>) {
    let given = |s: &&&str| new["spec"].get(**s).is_some_and(Value::is_object);
    let given: Vec<&str> = SOURCES.iter().filter(given).copied().collect();
    if given.is_empty() {
        errors.push(FieldError::required("spec", "must specify a volume type"));
    }
    for source in given.iter().skip(1) {
        let why = "may not specify more than 1 volume type";
        errors.push(FieldError::forbidden(format!("spec.{source}"), why));
    }
    let nothing = Value::Null;
    let spec = new.get("spec").unwrap_or(&nothing);
    volume_sources::validate(spec, "spec", errors);
    if given.contains(&"csi") {
        volume_sources::persistent_csi(&spec["csi"], "spec.csi", errors);
    }
    if given.contains(&"local") {
        let path = "spec.local.path";
        volume_sources::no_way_up(&meta::field_text(new, path), path, errors);
    }
    if given.contains(&"local") && !new["spec"]["nodeAffinity"].is_object() {
        let why = "Local volume requires node affinity";
        errors.push(FieldError::required("spec.nodeAffinity", why));
    }
    if list(new, "spec.accessModes").is_empty() {
        errors.push(FieldError::required("spec.accessModes", ""));
    }
    let path = "spec.capacity";
    let capacity = meta::field(new, path).and_then(Value::as_object);
    if capacity.is_none_or(Map::is_empty) {
        errors.push(FieldError::required(path, ""));
    }
    match capacity.and_then(|c| c.get("storage")) {
        Some(amount) => positive(amount, "spec.capacity[storage]", errors),
        None => errors.push(FieldError::not_supported(
            path,
            json!(capacity),
            &["storage".to_owned()],
        )),
    }
    common(new, errors);
    let policy = meta::field_text(new, "spec.persistentVolumeReclaimPolicy");
    let policies = ["Delete", "Recycle", "Retain"];
    one_of(
        "spec.persistentVolumeReclaimPolicy",
        &policy,
        &policies,
        errors,
    );
    if policy == "Recycle" && meta::field_text(new, "spec.hostPath.path") == "/" {
        let why = "may not be 'recycle' for a hostPath mount of '/'";
        errors.push(FieldError::forbidden(
            "spec.persistentVolumeReclaimPolicy",
            why,
        ));
    }
}

/// What a volume is, and where it can be reached, is said once.
fn stays(new: &Value, old: &Value, errors: &mut Vec<FieldError>) {
    let differs =
        |field: &str| compared(new["spec"].get(field)) != compared(old["spec"].get(field));
    // Who may let it grow can be said later.
    let grows = "/spec/csi/controllerExpandSecretRef";
    let later = old["spec"]["csi"].is_object() && old.pointer(grows).is_none_or(Value::is_null);
    let mut source = new["spec"].get("csi").cloned().unwrap_or_default();
    if let Some(source) = source.as_object_mut().filter(|_| later) {
        source.remove("controllerExpandSecretRef");
    }
    let moved = |field: &str| match field {
        "csi" => compared(Some(&source)) != compared(old["spec"].get("csi")),
        other => differs(other),
    };
    if SOURCES.into_iter().any(moved) {
        let why = "spec.persistentvolumesource is immutable after creation";
        errors.push(FieldError::forbidden("spec.persistentvolumesource", why));
    }
    if differs("volumeMode") {
        errors.push(immutable("volumeMode", new["spec"].get("volumeMode")));
    }
    if old["spec"]["nodeAffinity"].is_object() && differs("nodeAffinity") {
        let value = new["spec"].get("nodeAffinity").cloned().unwrap_or_default();
        let why = "field is immutable, except for updating from beta label to GA";
        errors.push(FieldError::invalid("nodeAffinity", value, why));
    }
}

/// What the templates of claims in a StatefulSet show of the kind that they are of.
pub(super) fn claim_templates(spec: &mut Map<String, Value>) {
    let templates = spec.get_mut("volumeClaimTemplates");
    let templates = templates.and_then(Value::as_array_mut);
    for template in templates.into_iter().flatten() {
        let Some(template) = template.as_object_mut() else {
            continue;
        };
        template.insert("apiVersion".into(), json!("v1"));
        template.insert("kind".into(), json!("PersistentVolumeClaim"));
        if let Some(spec) = template.get_mut("spec").and_then(Value::as_object_mut) {
            super::fallback(spec, "volumeMode", || json!("Filesystem"));
        }
        super::drop_null_creation_time(template);
        if let Some(status) = template.get_mut("status").and_then(Value::as_object_mut) {
            super::fallback(status, "phase", || json!("Pending"));
        }
    }
}

/// The rules of a StorageClass; `old` is what it replaces.
pub(super) fn class(new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    if text(new, "provisioner").is_empty() {
        errors.push(FieldError::required("provisioner", ""));
    } else {
        let name = text(new, "provisioner");
        for why in names::qualified_problems(&name.to_lowercase()) {
            errors.push(FieldError::invalid("provisioner", json!(name), why));
        }
    }
    let policies = ["Delete", "Retain"];
    one_of(
        "reclaimPolicy",
        text(new, "reclaimPolicy"),
        &policies,
        errors,
    );
    let modes = ["Immediate", "WaitForFirstConsumer"];
    one_of(
        "volumeBindingMode",
        text(new, "volumeBindingMode"),
        &modes,
        errors,
    );
    let Some(old) = old else { return };
    for field in [
        "parameters",
        "provisioner",
        "reclaimPolicy",
        "volumeBindingMode",
    ] {
        if old.get(field) != new.get(field) {
            errors.push(match field {
                "volumeBindingMode" => immutable(field, new.get(field)),
                _ => FieldError::forbidden(field, format!("updates to {field} are forbidden.")),
            });
        }
    }
}

/// A claim tells its source under the name that the field had first, too. Under that name only claims and snapshots can be
/// named, and others are dropped, unless the claim `had` a source.
pub(super) fn one_source(spec: &mut Map<String, Value>, had: bool) {
    let old = spec.get("dataSource").filter(|s| s.is_object());
    let is = |source: &Value| {
        let text = |field: &str| {
            source
                .get(field)
                .and_then(Value::as_str)
                .unwrap_or_default()
        };
        matches!(
            (text("apiGroup"), text("kind")),
            ("", "PersistentVolumeClaim") | ("snapshot.storage.k8s.io", "VolumeSnapshot")
        )
    };
    if !had
        && old.is_some_and(|s| !is(s))
        && !spec.get("dataSourceRef").is_some_and(Value::is_object)
    {
        spec.remove("dataSource");
    }
    for (from, to) in [
        ("dataSource", "dataSourceRef"),
        ("dataSourceRef", "dataSource"),
    ] {
        let source = spec.get(from).filter(|s| s.is_object()).cloned();
        if let Some(source) = source.filter(|s| s.get("namespace").is_none()) {
            super::fallback(spec, to, || source);
        }
    }
    for field in ["dataSource", "dataSourceRef"] {
        let source = spec.get_mut(field).and_then(Value::as_object_mut);
        // Always shown, even where it is none.
        source.map(|s| s.entry("apiGroup").or_insert(Value::Null));
    }
}

/// The same in an update by who knows only one of the names.
pub(crate) fn keep_source(new: &mut Value, old: &Value) {
    let had = meta::field(old, "spec.dataSource").is_some_and(Value::is_object);
    if let Some(spec) = new.get_mut("spec").and_then(Value::as_object_mut) {
        one_source(spec, had);
    }
}

/// The rules of a claim that is made for a pod.
pub(super) fn claim_template(template: &Value, at: &str, errors: &mut Vec<FieldError>) {
    let mut found = Vec::new();
    new_claim(template, &mut found);
    errors.extend(found.into_iter().map(|error| error.under(at)));
}

/// Registry key of volumes.
pub(crate) const VOLUMES: &str = "persistentvolumes";

/// Notes since when a volume is in its phase, where the writer of its status does not.
pub(crate) fn date_phase(new: &mut Value, old: &Value, now: &str) {
    const SINCE: &str = "status.lastPhaseTransitionTime";
    let (told, before) = (meta::field(new, SINCE), meta::field(old, SINCE));
    let untold = told.is_none_or(|time| time.is_null() || Some(time) == before);
    let stays = meta::field(new, "status.phase") == meta::field(old, "status.phase");
    let since = match (stays, before) {
        (true, Some(before)) => before.clone(),
        _ => json!(now),
    };
    if untold {
        meta::set_field(new, SINCE, since);
    }
}

pub(super) fn claim(new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    new_claim(new, errors);
    if let Some(old) = old {
        changed_claim(new, old, errors);
    }
}

fn new_claim(new: &Value, errors: &mut Vec<FieldError>) {
    if meta::field(new, "spec.accessModes")
        .and_then(Value::as_array)
        .is_none_or(Vec::is_empty)
    {
        errors.push(FieldError::required(
            "spec.accessModes",
            "at least 1 access mode is required",
        ));
    }
    match new.pointer("/spec/resources/requests/storage") {
        Some(amount) => positive(amount, "spec.resources[storage]", errors),
        None => errors.push(FieldError::required("spec.resources[storage]", "")),
    }
    common(new, errors);
}

fn changed_claim(new: &Value, old: &Value, errors: &mut Vec<FieldError>) {
    let bound = new.pointer("/status/phase") == Some(&json!("Bound"));
    // Bound claims are immutable but for their size; a claim may be bound by a controller, and only once.
    for field in [
        "spec.accessModes",
        "spec.selector",
        "spec.storageClassName",
        "spec.volumeMode",
        "spec.dataSource",
        "spec.volumeName",
        "spec.resources.limits",
        "spec.volumeAttributesClassName",
    ] {
        if bound && field == "spec.volumeAttributesClassName" {
            continue;
        }
        let before = meta::field(old, field).filter(|v| !v.is_null());
        let after = meta::field(new, field).filter(|v| !v.is_null());
        let first =
            before.is_none() && matches!(field, "spec.volumeName" | "spec.storageClassName");
        if compared(before) != compared(after) && !first {
            errors.push(FieldError::forbidden("spec", FIXED));
            return;
        }
    }
    let size = |o: &Value, path: &str| {
        let size = o.pointer(path).and_then(Value::as_str);
        size.and_then(quantity::nanos).unwrap_or_default()
    };
    let asked = "/spec/resources/requests/storage";
    let (before, after) = (size(old, asked), size(new, asked));
    if before != after && !bound {
        errors.push(FieldError::forbidden("spec", FIXED));
    }
    if after < before && after <= size(old, "/status/capacity/storage") {
        let path = "spec.resources.requests.storage";
        let why = "field can not be less than status.capacity";
        errors.push(FieldError::forbidden(path, why));
    }
}

const FIXED: &str = "spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims";

/// The rules of a CSIStorageCapacity; `old` is what it replaces.
pub(super) fn capacity(new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    let class = text(new, "storageClassName");
    if let Some(why) = names::name_problem(NameRule::Subdomain, class) {
        errors.push(FieldError::invalid("storageClassName", json!(class), why));
    }
    let Some(old) = old else { return };
    for field in ["nodeTopology", "storageClassName"] {
        if compared(new.get(field)) != compared(old.get(field)) {
            errors.push(immutable(field, new.get(field)));
        }
    }
}
