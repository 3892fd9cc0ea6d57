//! What is kept of an object: enough to tell whose it is and whether another equals it, and none of its content.

use std::collections::BTreeSet;
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Selector, SelectorExt};
use serde_json::Value;

use super::links::{self, Links};
use super::{Class, Id, Labels, Resource, Rule};
use crate::object::{
    annotation, controller, is_deleted, label, labels, name, namespace, owners, uid,
};
use crate::route::Host;
use crate::{digest, once};

/// Users make these the owners of other objects, so that both are deleted together. No controller recreates what they own.
const PASSIVE_OWNERS: [&str; 9] = [
    "ConfigMap",
    "DaemonSet",
    "Deployment",
    "Namespace",
    "Secret",
    "Service",
    "StatefulSet",
    "VirtualMachine",
    "VirtualMachineInstance",
];

/// One object of an inventory.
#[derive(Clone, Debug)]
pub struct Item {
    pub resource: Arc<Resource>,
    pub id: Id,
    pub uid: String,
    /// By its cluster's clock.
    pub created: Option<jiff::Timestamp>,
    pub class: Class,
    pub labels: Labels,
    /// The owner that controls it.
    pub controller: Option<Id>,
    /// The UIDs of all its owners.
    pub owners: Box<[String]>,
    /// What it refers to, whether or not that exists or may be read.
    pub links: Vec<Id>,
    /// Whether each cluster generates one, or its controller recreates it.
    pub is_derived: bool,
    /// The GitOps object that has applied it.
    pub deployer: Option<Id>,
    /// Of a cluster-scoped object: the namespaces that it names.
    pub namespaces: BTreeSet<String>,
    /// The hash of its [`content`]. None if only its existence is compared.
    pub(super) digest: Option<String>,
    pub(super) grants: Vec<String>,
    pub(super) selector: Option<Box<LabelSelector>>,
    /// Of a workload: the labels of its pods.
    pub(super) pod_labels: Labels,
}

impl Item {
    /// None for an object that is being deleted, and for a Job that has done its work.
    pub fn read(resource: &Arc<Resource>, rule: &Rule, object: &Value) -> Option<Self> {
        let (kind, home) = (resource.kind.as_str(), namespace(object));
        if is_deleted(object) || (kind == "Job" && once::must_not_repeat(object)) {
            return None;
        }
        let is_workload = rule.class == Class::Workload;
        let mut links = Links::read(object);
        let secret = (rule.secret.iter()).find_map(|at| object.pointer(at)?.as_str());
        links.add("Secret", home, secret.unwrap_or_default());
        let pod = &links::template(object)["spec"];
        if is_workload && pod["containers"].is_array() && pod["serviceAccountName"].is_null() {
            links.add("ServiceAccount", home, "default");
        }
        if resource.is_namespaced {
            links.namespaces.clear();
        }
        let owner = controller(object);
        let is_recreated = owner.is_some_and(|it| !PASSIVE_OWNERS.contains(&it.kind));
        let is_binding = object["roleRef"].is_object();
        // Kubernetes writes the rules of these, and each version has others.
        let is_built_in = object["aggregationRule"].is_object()
            || !label(object, "kubernetes.io/bootstrapping").is_empty();
        let is_exact = !(rule.per_site || is_binding || is_built_in || resource.is_secret());
        let mut item = Self {
            resource: resource.clone(),
            id: Id::new(kind, home, name(object)),
            uid: uid(object).into(),
            created: crate::object::creation_time(object),
            class: rule.class,
            labels: labels(object).into_owned().into(),
            controller: owner.map(|it| Id::new(it.kind, home, it.name)),
            owners: owners(object).iter().map(|it| it.uid.to_owned()).collect(),
            links: Vec::from_iter(links.objects),
            is_derived: is_recreated || is_token(object) || rule.is_generated(name(object)),
            deployer: deployer(object),
            namespaces: links.namespaces,
            digest: is_exact.then(|| digest::of(&content(rule, object))),
            grants: links::grants(object),
            selector: None,
            pod_labels: Labels::default(),
        };
        if is_workload {
            item.pod_labels = links::pod_labels(kind, object).into();
        } else if rule.class != Class::Volume {
            item.selector = links::selector(object).map(Box::new);
        }
        Some(item)
    }

    /// Whether a selector selects it by its own labels. An invalid one selects nothing.
    pub fn is_selected_by(&self, selector: &LabelSelector) -> bool {
        matches(selector, &self.labels)
    }

    pub(super) fn is_service(&self) -> bool {
        self.resource.api_version == "v1" && self.id.kind == "Service"
    }

    /// Whether its selector chooses a workload's pods, or a Service, as a ServiceMonitor's does.
    pub(super) fn selects(&self, other: &Self) -> bool {
        let Some(selector) = &self.selector else {
            return false;
        };
        if other.class == Class::Workload {
            return matches(selector, &other.pod_labels);
        }
        let selects_only_pods = self.is_service()
            || self.class == Class::Policy
            || self.id.kind == "PodDisruptionBudget";
        other.is_service() && !selects_only_pods && matches(selector, &other.labels)
    }
}

fn matches(selector: &LabelSelector, labels: &Labels) -> bool {
    let labels = labels.pairs().collect();
    Selector::try_from(selector.clone()).is_ok_and(|selector| selector.matches(&labels))
}

/// Whether it is a Secret that its cluster has filled with a token of its own.
fn is_token(object: &Value) -> bool {
    !annotation(object, "kubernetes.io/service-account.uid").is_empty()
}

fn deployer(object: &Value) -> Option<Id> {
    for (kind, tool) in [("HelmRelease", "helm"), ("Kustomization", "kustomize")] {
        let part = |key: &str| label(object, &format!("{tool}.toolkit.fluxcd.io/{key}"));
        if !part("name").is_empty() {
            return Some(Id::new(kind, part("namespace"), part("name")));
        }
    }
    let tracked = annotation(object, "argocd.argoproj.io/tracking-id");
    let (application, _) = tracked.split_once(':')?;
    Some(Id::new("Application", "", application))
}

/// The fields of an object that mean the same on every site: no metadata, no status, nothing that is assigned or held.
pub fn content(rule: &Rule, object: &Value) -> Value {
    let mut content = object.clone();
    let held = rule.hold.iter().map(|field| &field.path);
    let others = rule.assigned.iter().chain(held).map(String::as_str);
    for pointer in others.chain(["/apiVersion", "/kind", "/metadata", "/status"]) {
        remove(&mut content, &Vec::from_iter(pointer.split('/').skip(1)));
    }
    if Host::read(object) == Some(Host::Generated) {
        remove(&mut content, &["spec", "host"]);
    }
    // That is the owner's choice of a headless Service.
    if object["spec"]["clusterIP"] == "None" {
        content["spec"]["clusterIP"] = "None".into();
    }
    content
}

fn remove(value: &mut Value, path: &[&str]) {
    let Some((step, rest)) = path.split_first() else {
        return;
    };
    let key = step.replace("~1", "/").replace("~0", "~");
    match value {
        Value::Array(all) if key == "*" => all.iter_mut().for_each(|item| remove(item, rest)),
        Value::Object(fields) if rest.is_empty() => drop(fields.remove(&key)),
        Value::Object(fields) => (fields.get_mut(&key).into_iter()).for_each(|it| remove(it, rest)),
        _ => {}
    }
}
