//! Built-in kinds: the defaults and rules that clients and controllers rely on.

mod admission_policy;
mod affinity;
mod budget;
pub(crate) mod certificates;
mod config;
mod container;
pub(crate) mod crd;
mod cron_job;
mod environment;
mod event;
mod flow_control;
mod go;
mod hpa;
mod immutable_kinds;
mod ingress;
mod int_or_percent;
pub(crate) mod job;
mod job_policies;
mod job_status;
mod limits;
mod mounts;
mod namespace;
mod network;
mod node;
mod pod;
mod pod_rules;
mod pod_update;
mod pod_volumes;
mod pod_warnings;
mod probes;
mod quota;
mod rbac;
mod resources;
mod security;
pub(crate) mod selectors;
pub(crate) mod service;
pub(crate) mod service_rules;
mod status_counts;
mod statuses;
pub(crate) mod storage;
mod volume_sources;
pub(crate) mod warnings;
mod webhooks;
mod workload;

use serde_json::{Map, Value, json};

use crate::autoscaler;
use crate::field_error::FieldError;
use crate::meta;
use crate::registry::ResourceInfo;

pub(crate) use pod::keep_scheduling;
pub(crate) use workload::template_generation;

/// Label every namespace carries with its own name.
const NAMESPACE_NAME: &str = "kubernetes.io/metadata.name";

/// The defaults of built-in kinds that clients and controllers rely on.
pub(crate) fn defaults(resource: &ResourceInfo, object: &mut Value) {
    crate::zero_values::fill_in(resource, object);
    match (resource.group.as_str(), resource.kind.as_str()) {
        ("", "Namespace") => {
            let name = meta::name(object).to_owned();
            let labels = meta::metadata_mut(object)
                .entry("labels")
                .or_insert_with(|| json!({}));
            labels[NAMESPACE_NAME] = json!(name);
            phase(object, "Active");
        }
        ("", "ConfigMap") => config::drop_empty(object, &["data", "binaryData"]),
        ("", "Secret") => {
            config::drop_empty(object, &["data", "stringData"]);
            config::secret_data(object);
            let map = object
                .as_object_mut()
                .expect("objects are maps: decoding checked it");
            fallback(map, "type", || json!("Opaque"));
        }
        ("", "Service") => {
            service::defaults(spec(object));
            service::ways_in(object);
        }
        ("", "Pod") => {
            fallback(spec(object), "enableServiceLinks", || json!(true));
            pod::defaults(spec(object));
            pod::own_defaults(spec(object));
        }
        ("", "Endpoints") => {
            let subsets = object.get_mut("subsets").and_then(Value::as_array_mut);
            for subset in subsets.into_iter().flatten() {
                protocols(subset.get_mut("ports"));
            }
        }
        ("discovery.k8s.io", "EndpointSlice") => network::slice_defaults(object),
        ("rbac.authorization.k8s.io", "RoleBinding" | "ClusterRoleBinding") => {
            rbac::binding_defaults(object)
        }
        ("", "PersistentVolumeClaim") => {
            fallback(spec(object), "volumeMode", || json!("Filesystem"));
            phase(object, "Pending");
        }
        ("", "PersistentVolume") => {
            fallback(spec(object), "volumeMode", || json!("Filesystem"));
            fallback(spec(object), "persistentVolumeReclaimPolicy", || {
                json!("Retain")
            });
            pod::disk(spec(object));
            phase(object, "Pending");
        }
        ("storage.k8s.io", "StorageClass") => {
            let map = object
                .as_object_mut()
                .expect("objects are maps: decoding checked it");
            fallback(map, "reclaimPolicy", || json!("Delete"));
            fallback(map, "volumeBindingMode", || json!("Immediate"));
        }
        ("apps", "Deployment") => {
            let spec = spec(object);
            fallback(spec, "replicas", || json!(1));
            fallback(spec, "progressDeadlineSeconds", || json!(600));
            fallback(spec, "revisionHistoryLimit", || json!(10));
            workload::rolling(
                spec,
                "strategy",
                json!({"maxSurge": "25%", "maxUnavailable": "25%"}),
            );
            workload::template(spec, "Always");
        }
        ("", "PodTemplate") => {
            if let Some(map) = object.as_object_mut() {
                workload::template(map, "Always");
            }
        }
        ("apps", "ReplicaSet") | ("", "ReplicationController") => {
            if resource.group.is_empty() {
                workload::selector_of_template(object);
                workload::labels_of_template(object);
            }
            fallback(spec(object), "replicas", || json!(1));
            workload::template(spec(object), "Always");
        }
        ("apps", "StatefulSet") => {
            let spec = spec(object);
            fallback(spec, "replicas", || json!(1));
            fallback(spec, "podManagementPolicy", || json!("OrderedReady"));
            fallback(spec, "revisionHistoryLimit", || json!(10));
            storage::claim_templates(spec);
            let kept = spec
                .entry("persistentVolumeClaimRetentionPolicy")
                .or_insert_with(|| json!({}));
            if let Some(kept) = kept.as_object_mut() {
                fallback(kept, "whenDeleted", || json!("Retain"));
                fallback(kept, "whenScaled", || json!("Retain"));
            }
            // Who names the type and no numbers gets none.
            let strategy = spec.get("updateStrategy").unwrap_or(&Value::Null);
            let given = strategy.get("rollingUpdate").is_some_and(|r| !r.is_null());
            if given || text(strategy, "type").is_empty() {
                workload::rolling(spec, "updateStrategy", json!({"partition": 0}));
            }
            workload::template(spec, "Always");
        }
        ("apps", "DaemonSet") => {
            workload::counted(object);
            let spec = spec(object);
            fallback(spec, "revisionHistoryLimit", || json!(10));
            workload::rolling(
                spec,
                "updateStrategy",
                json!({"maxSurge": 0, "maxUnavailable": 1}),
            );
            workload::template(spec, "Always");
        }
        ("autoscaling", "HorizontalPodAutoscaler") => {
            let first = object["apiVersion"] == "autoscaling/v1";
            let spec = spec(object);
            fallback(spec, "minReplicas", || json!(1));
            if !first {
                fallback(spec, "metrics", autoscaler::default_metrics);
                let behavior = spec.get_mut("behavior").and_then(Value::as_object_mut);
                behavior.into_iter().for_each(autoscaler::behave);
            }
        }
        ("networking.k8s.io", "IngressClass") => {
            let parameters = spec(object).get_mut("parameters");
            if let Some(parameters) = parameters.and_then(Value::as_object_mut) {
                fallback(parameters, "scope", || json!("Cluster"));
            }
        }
        ("", "Node") => {
            node::defaults(spec(object));
            node::allocatable(object);
        }
        ("batch", "Job") => {
            job::defaults(spec(object));
            workload::labels_of_template(object);
        }
        ("batch", "CronJob") => cron_job::defaults(spec(object)),
        ("scheduling.k8s.io", "PriorityClass") => crate::priority::defaults(object),
        ("flowcontrol.apiserver.k8s.io", "FlowSchema") => {
            fallback(spec(object), "matchingPrecedence", || json!(1000));
        }
        ("flowcontrol.apiserver.k8s.io", _) => flow_control::level(spec(object)),
        ("", "LimitRange") => limits::defaults(spec(object)),
        ("networking.k8s.io", "NetworkPolicy") => network::network_policy(spec(object)),
        ("storage.k8s.io", "CSIDriver") => {
            let spec = spec(object);
            for (field, value) in [
                ("attachRequired", json!(true)),
                ("podInfoOnMount", json!(false)),
                ("storageCapacity", json!(false)),
                ("volumeLifecycleModes", json!(["Persistent"])),
                ("fsGroupPolicy", json!("ReadWriteOnceWithFSType")),
                ("requiresRepublish", json!(false)),
                ("seLinuxMount", json!(false)),
            ] {
                fallback(spec, field, || value);
            }
        }
        ("apiextensions.k8s.io", _) => crd::defaults(object),
        (
            "admissionregistration.k8s.io",
            "ValidatingAdmissionPolicy" | "ValidatingAdmissionPolicyBinding",
        ) => admission_policy::defaults(object),
        ("admissionregistration.k8s.io", kind) => webhooks::defaults(kind, object),
        _ => {}
    }
}

/// What of the metadata a write to `/status` may change: of a custom resource and of a definition nothing, of other
/// kinds what their strategies do not reset.
pub(crate) fn written_with_status(resource: &ResourceInfo) -> &'static [&'static str] {
    match (resource.group.as_str(), resource.kind.as_str()) {
        _ if resource.is_custom() => &[],
        ("apiextensions.k8s.io", _) => &[],
        ("apps", "Deployment") => &["annotations", "finalizers", "ownerReferences"],
        ("", "Pod") => &["annotations", "finalizers", "labels"],
        _ => &["annotations", "finalizers", "labels", "ownerReferences"],
    }
}

/// What exists only from the moment of creation on.
pub(crate) fn at_creation(resource: &ResourceInfo, object: &mut Value, uid: &str) {
    match (resource.group.as_str(), resource.kind.as_str()) {
        ("", "Namespace") => {
            let mut held: Vec<Value> = meta::field(object, "spec.finalizers")
                .and_then(Value::as_array)
                .cloned()
                .unwrap_or_default();
            if !held.contains(&json!("kubernetes")) {
                held.push(json!("kubernetes"));
            }
            meta::set_field(object, "spec.finalizers", Value::Array(held));
            meta::set_field(object, "status.phase", json!("Active"));
        }
        ("", "Pod") => {
            let account = meta::field(object, "spec.serviceAccountName")
                .and_then(Value::as_str)
                .unwrap_or("")
                .to_owned();
            let account = if account.is_empty() {
                "default".to_owned()
            } else {
                account
            };
            meta::set_field(object, "spec.serviceAccountName", json!(account));
            meta::set_field(object, "spec.serviceAccount", json!(account));
            pod::scheduling(spec(object));
            let class = pod::quality(spec(object));
            let mut status = json!({"phase": "Pending", "qosClass": class});
            if !list(object, "spec.schedulingGates").is_empty() {
                status["conditions"] = json!([{
                    "type": "PodScheduled", "status": "False", "reason": "SchedulingGated",
                    "message": "Scheduling is blocked due to non-empty scheduling gates",
                    "lastProbeTime": null, "lastTransitionTime": meta::get(object, "creationTimestamp"),
                }]);
            }
            meta::set_field(object, "status", status);
        }
        ("", "PersistentVolumeClaim") => {
            storage::one_source(spec(object), false);
            meta::set_field(object, "status", json!({"phase": "Pending"}))
        }
        ("", "PersistentVolume") => {
            let since = meta::get(object, "creationTimestamp").cloned();
            let status = json!({"phase": "Pending", "lastPhaseTransitionTime": since});
            meta::set_field(object, "status", status);
        }
        ("batch", "Job") => job::at_creation(object, uid),
        _ => {}
    }
}

/// The rules of built-in kinds that a controller can trip over.
pub(crate) fn validate(
    resource: &ResourceInfo,
    new: &Value,
    old: Option<&Value>,
    errors: &mut Vec<FieldError>,
) {
    let kind = (resource.group.as_str(), resource.kind.as_str());
    status_counts::validate(kind, new, old, errors);
    statuses::validate(kind, new, old, errors);
    if let Some(old) = old {
        immutable_kinds::fields(kind, new, old, errors);
    }
    match kind {
        ("", "ConfigMap") => config::config_map(new, old, errors),
        ("", "Secret") => config::secret(new, old, errors),
        ("", "Namespace") => namespace::validate(new, old, errors),
        ("coordination.k8s.io", "Lease") => {
            let number = |field: &str| meta::field(new, field).and_then(Value::as_i64);
            if let Some(seconds) = number("spec.leaseDurationSeconds").filter(|n| *n <= 0) {
                let field = "spec.leaseDurationSeconds";
                errors.push(FieldError::invalid(
                    field,
                    json!(seconds),
                    "must be greater than 0",
                ));
            }
            if let Some(times) = number("spec.leaseTransitions").filter(|n| *n < 0) {
                let why = "must be greater than or equal to 0";
                errors.push(FieldError::invalid(
                    "spec.leaseTransitions",
                    json!(times),
                    why,
                ));
            }
        }
        ("", "Service") => service_rules::validate(new, old, errors),
        ("scheduling.k8s.io", "PriorityClass") => crate::priority::validate(new, old, errors),
        ("autoscaling", "HorizontalPodAutoscaler") => hpa::validate(new, old, errors),
        ("policy", "PodDisruptionBudget") => budget::validate(new, errors),
        ("apps", "ControllerRevision") => immutable_kinds::revision(new, errors),
        ("discovery.k8s.io", "EndpointSlice") => network::slice(new, old, errors),
        ("networking.k8s.io", "IngressClass") => immutable_kinds::ingress_class(new, errors),
        ("storage.k8s.io", "VolumeAttachment") => immutable_kinds::attachment(new, old, errors),
        ("", "LimitRange") => limits::validate(new, errors),
        ("", "ResourceQuota") => quota::validate(new, errors),
        ("", "PodTemplate") => pod_rules::template(new.get("template"), "template", errors),
        ("", "Event") => event::event(new, errors),
        ("events.k8s.io", "Event") => {
            event::event(new, errors);
            event::new_face(new, old, errors);
        }
        ("", "Endpoints") => network::endpoints(new, errors),
        ("", "PersistentVolume") => storage::volume(new, old, errors),
        ("", "ReplicationController") => {
            workload::controller(new, errors);
            workload::template_rules("ReplicationController", new, errors);
        }
        ("", "Node") => node::validate(new, old, errors),
        ("networking.k8s.io", "Ingress") => ingress::validate(new, old, errors),
        ("networking.k8s.io", "NetworkPolicy") => network::policy_rules(new, errors),
        ("batch", "CronJob") => cron_job::validate(new, old, errors),
        ("batch", "Job") => job::validate(new, old, errors),
        ("rbac.authorization.k8s.io", "Role" | "ClusterRole") => {
            rbac::role(new, resource.kind == "Role", errors);
            rbac::aggregation(new, errors);
        }
        ("apps", "Deployment" | "ReplicaSet" | "DaemonSet" | "StatefulSet") => {
            workload::pods(&resource.kind, new, errors);
            // Of a StatefulSet it is one of the many fields that stay.
            let same = old.filter(|_| resource.kind != "StatefulSet");
            workload::selector(new, same, errors);
            if resource.kind == "Deployment" {
                workload::strategy(new, errors);
            }
            workload::template_rules(&resource.kind, new, errors);
            if let Some(old) = old.filter(|_| resource.kind == "StatefulSet") {
                workload::stateful_set(new, old, errors);
            }
        }
        ("rbac.authorization.k8s.io", "RoleBinding" | "ClusterRoleBinding") => {
            rbac::binding(new, resource.kind == "RoleBinding", errors);
            if let Some(old) = old
                && old.get("roleRef") != new.get("roleRef")
            {
                let why = "cannot change roleRef";
                errors.push(crate::go_values::role_ref_error(&new["roleRef"], why));
            }
        }
        ("storage.k8s.io", "StorageClass") => storage::class(new, old, errors),
        ("storage.k8s.io", "VolumeAttributesClass") => {
            if text(new, "driverName").is_empty() {
                errors.push(FieldError::required("driverName", ""));
            }
            for field in ["driverName", "parameters"] {
                if old.is_some_and(|old| compared(old.get(field)) != compared(new.get(field))) {
                    let why = format!("updates to {field} are forbidden.");
                    errors.push(FieldError::forbidden(field, why));
                }
            }
        }
        ("", "PersistentVolumeClaim") => storage::claim(new, old, errors),
        ("", "Pod") => {
            pod_rules::pod(new, errors);
            match old {
                Some(old) => pod_update::pod_update(new, old, errors),
                None => pod_rules::new(new, errors),
            }
        }
        ("certificates.k8s.io", _) => certificates::validate(new, old, errors),
        ("node.k8s.io", "RuntimeClass") => crate::runtime_class::validate(new, old, errors),
        ("storage.k8s.io", "CSIStorageCapacity") => storage::capacity(new, old, errors),
        ("apiextensions.k8s.io", _) => errors.extend(crd::validate(new, old)),
        ("admissionregistration.k8s.io", "ValidatingAdmissionPolicy") => {
            errors.extend(admission_policy::policy(new))
        }
        ("admissionregistration.k8s.io", "ValidatingAdmissionPolicyBinding") => {
            errors.extend(admission_policy::binding(new))
        }
        ("admissionregistration.k8s.io", _) => errors.extend(webhooks::validate(new, old)),
        _ => {}
    }
}

/// About a finalizer without a domain that is none of Kubernetes' own.
pub(crate) const NO_FINALIZER: &str =
    "name is neither a standard finalizer name nor is it fully qualified";

/// The phase of an object that does not say it.
fn phase(object: &mut Value, usual: &str) {
    if let Some(status) = object.get_mut("status").and_then(Value::as_object_mut) {
        fallback(status, "phase", || json!(usual));
    }
}

/// Sets `field` of a map where it is absent or null.
fn fallback(map: &mut Map<String, Value>, field: &str, value: impl FnOnce() -> Value) {
    let slot = map.entry(field).or_insert(Value::Null);
    // An empty text is none in Go.
    if slot.is_null() || *slot == "" {
        *slot = value();
    }
}

fn spec(object: &mut Value) -> &mut Map<String, Value> {
    let map = object
        .as_object_mut()
        .expect("objects are maps: decoding checked it");
    let spec = map.entry("spec").or_insert_with(|| json!({}));
    if !spec.is_object() {
        *spec = json!({});
    }
    spec.as_object_mut().expect("made an object above")
}

fn protocols(ports: Option<&mut Value>) {
    let ports = ports.and_then(Value::as_array_mut);
    for port in ports.into_iter().flatten().filter_map(Value::as_object_mut) {
        fallback(port, "protocol", || json!("TCP"));
    }
}

fn text<'v>(value: &'v Value, field: &str) -> &'v str {
    value.get(field).and_then(Value::as_str).unwrap_or_default()
}

fn list<'v>(value: &'v Value, path: &str) -> &'v [Value] {
    meta::field(value, path)
        .and_then(Value::as_array)
        .map_or(&[], Vec::as_slice)
}

/// A value as it is compared: nothing, an empty list and an empty map are the same.
fn compared(value: Option<&Value>) -> Value {
    match value {
        Some(Value::Object(map)) => {
            let parts = map.iter().map(|(k, v)| (k.clone(), compared(Some(v))));
            let map: Map<String, Value> = parts.filter(|(_, v)| !v.is_null()).collect();
            match map.is_empty() {
                true => Value::Null,
                false => Value::Object(map),
            }
        }
        Some(Value::Array(items)) if !items.is_empty() => {
            items.iter().map(|v| compared(Some(v))).collect()
        }
        Some(Value::Array(_)) | None => Value::Null,
        Some(other) => other.clone(),
    }
}

fn immutable(path: &str, value: Option<&Value>) -> FieldError {
    FieldError::invalid(
        path,
        value.cloned().unwrap_or_default(),
        "field is immutable",
    )
}

fn not_negative(object: &Value, field: &str, errors: &mut Vec<FieldError>) {
    let number = meta::field(object, field).and_then(Value::as_i64);
    if let Some(number) = number.filter(|n| *n < 0) {
        let why = "must be greater than or equal to 0";
        errors.push(FieldError::invalid(field, json!(number), why));
    }
}

/// A word out of a few.
fn one_of(path: &str, value: &str, supported: &[&str], errors: &mut Vec<FieldError>) {
    if value.is_empty() {
        errors.push(FieldError::required(path, ""));
    } else if !supported.contains(&value) {
        let supported: Vec<String> = supported.iter().map(|s| (*s).to_owned()).collect();
        errors.push(FieldError::not_supported(path, json!(value), &supported));
    }
}

/// Go clients send `creationTimestamp: null` in templates.
fn drop_null_creation_time(template: &mut Map<String, Value>) {
    let metadata = template.get_mut("metadata").and_then(Value::as_object_mut);
    if let Some(metadata) = metadata {
        metadata.retain(|field, value| field != "creationTimestamp" || !value.is_null());
    }
}
