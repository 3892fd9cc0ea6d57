//! Endpoints and EndpointSlices. Those that the user wrote lead to something outside the cluster, and are restored. Those
//! of a controller lead to the source's pods, and must not be.

use farshore_common::kinds;
use farshore_common::object::{find, items, label, name, namespace};
use farshore_testudo_api::restore_policy::ResourceModifierRule;
use farshore_testudo_api::velero::RestoreSpec;
use serde_json::Value;

use super::plan::Contents;
use crate::kinds::{Kind, SERVICE, group_resource};
use crate::modifiers::system::{patch, rule};
use crate::selectors::require;

kinds! {
    ENDPOINTS = "v1" "Endpoints" "endpoints";
    SLICE = "discovery.k8s.io/v1" "EndpointSlice" "endpointslices";
}

const SERVICE_NAME: &str = "kubernetes.io/service-name";
/// The labels by which Kubernetes marks its own. Endpoints have theirs since 1.33.
const MANAGED: [(&str, &[&str]); 2] = [
    (
        "endpointslice.kubernetes.io/managed-by",
        &[
            "endpointslice-controller.k8s.io",
            "endpointslicemirroring-controller.k8s.io",
        ],
    ),
    (
        "endpoints.kubernetes.io/managed-by",
        &["endpoint-controller"],
    ),
];

fn is_marked(object: &Value) -> bool {
    MANAGED
        .iter()
        .any(|(key, managers)| managers.contains(&label(object, key)))
}

fn saved(contents: &Contents, kind: Kind) -> &[Value] {
    contents.resource(&group_resource(kind))
}

fn selects(service: &Value) -> bool {
    let selector = service["spec"]["selector"].as_object();
    selector.is_some_and(|selector| !selector.is_empty())
}

/// The Services of a backup that need hand-written endpoints, and of which it has none.
pub fn lacking(contents: &Contents) -> impl Iterator<Item = &Value> {
    contents.of(SERVICE).iter().filter(|service| {
        let is_own = |slice: &Value| {
            namespace(slice) == namespace(service) && label(slice, SERVICE_NAME) == name(service)
        };
        !selects(service)
            && service["spec"]["type"] != "ExternalName"
            && find(
                saved(contents, ENDPOINTS),
                namespace(service),
                name(service),
            )
            .is_none()
            && !saved(contents, SLICE).iter().any(is_own)
    })
}

/// Whether an object of a backup is a controller's Endpoints or EndpointSlice.
pub fn is_generated(contents: &Contents, object: &Value) -> bool {
    let service = if object["kind"] == ENDPOINTS.kind {
        name(object)
    } else if object["kind"] == SLICE.kind && object["apiVersion"] == SLICE.api_version {
        label(object, SERVICE_NAME)
    } else {
        return false;
    };
    let mut addresses = items(&object["subsets"])
        .flat_map(|subset| items(&subset["addresses"]).chain(items(&subset["notReadyAddresses"])))
        .chain(items(&object["endpoints"]));
    // A slice can add to the pods that its Service selects; Endpoints cannot.
    find(contents.of(SERVICE), namespace(object), service)
        .is_none_or(|service| selects(service) && object["kind"] == ENDPOINTS.kind)
        || is_marked(object)
        || addresses.any(|address| address["targetRef"].is_object())
        || items(&object["metadata"]["ownerReferences"]).any(|owner| owner["kind"] != SERVICE.kind)
}

/// Keeps as many generated ones out of a standby's restore as Velero's filters can.
pub(super) fn narrow(contents: &Contents, template: &mut RestoreSpec) {
    for (kind, (key, managers)) in [SLICE, ENDPOINTS].into_iter().zip(MANAGED) {
        let resource = group_resource(kind);
        if !(saved(contents, kind).iter()).all(|object| is_generated(contents, object)) {
            let selector = template.label_selector.get_or_insert_default();
            require(selector, key, "NotIn", managers);
        // Velero refuses a resource that is in both lists.
        } else if !template.included_resources.contains(&resource)
            && !template.excluded_resources.contains(&resource)
        {
            template.excluded_resources.push(resource);
        }
    }
}

/// Empties the generated ones that [`narrow`] lets through. Their annotations can hold a leader's lock.
pub(super) fn rules(contents: &Contents) -> Vec<ResourceModifierRule> {
    let mut rules = Vec::new();
    for (kind, empty) in [
        (ENDPOINTS, patch("remove", "/subsets", "")),
        (SLICE, patch("add", "/endpoints", "[]")),
    ] {
        let generated = saved(contents, kind)
            .iter()
            .filter(|object| is_generated(contents, object) && !is_marked(object));
        rules.extend(generated.map(|object| {
            let patches = vec![empty.clone(), patch("remove", "/metadata/annotations", "")];
            super::plan::only_for(object, rule(&group_resource(kind), patches))
        }));
    }
    rules
}
