//! What an object of any kind refers to, by the conventions of Kubernetes' APIs. A reference that follows none is missed,
//! and its object then counts as one for the whole namespace.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde::Deserialize;
use serde_json::Value;

use super::Id;
use crate::object::{annotation, items, name, namespace, owners, text};

/// Labels by key.
type Labels = BTreeMap<String, String>;

/// The references of one object.
#[derive(Default)]
pub(super) struct Links {
    /// One to a cluster-scoped object has the namespace of its holder: the kind's scope is not known here.
    pub objects: BTreeSet<Id>,
    /// The namespaces that it names.
    pub namespaces: BTreeSet<String>,
}

impl Links {
    pub fn read(object: &Value) -> Self {
        let (mut links, home) = (Self::default(), namespace(object));
        for (key, value) in object.as_object().into_iter().flatten() {
            if !["metadata", "status", "data", "binaryData"].contains(&key.as_str()) {
                links.visit(home, key, value);
            }
        }
        for owner in owners(object) {
            links.add(owner.kind, home, owner.name);
        }
        links.add_namespace(annotation(object, "meta.helm.sh/release-namespace"));
        links
    }

    pub fn add(&mut self, kind: &str, namespace: &str, name: &str) {
        if !name.is_empty() {
            self.objects.insert(Id::new(kind, namespace, name));
        }
    }

    fn add_namespace(&mut self, namespace: &str) {
        if !namespace.is_empty() {
            self.namespaces.insert(namespace.into());
        }
    }

    /// `key` is the name of the field that has this value, or the list that it is in.
    fn visit(&mut self, home: &str, key: &str, value: &Value) {
        match value {
            Value::Array(all) => all.iter().for_each(|item| self.visit(home, key, item)),
            Value::String(subject) if key == "users" || key == "groups" => {
                self.add_subject(subject);
            }
            Value::String(name) if key.ends_with("Name") || key.ends_with("Secret") => {
                if let Some(kind) = kind_in(key) {
                    self.add(kind, home, name);
                }
            }
            Value::Object(fields) => {
                let (name, stated) = (text(&value["name"]), text(&value["namespace"]));
                self.add_namespace(stated);
                let there = if stated.is_empty() { home } else { stated };
                match value["kind"].as_str().or_else(|| kind_in(key)) {
                    Some("Group" | "User") => self.add_subject(name),
                    Some(kind) => self.add(kind, there, name),
                    None => {}
                }
                // Istio names a Service as a host.
                if key == "destination" {
                    let service = text(&value["host"]).split('.').next();
                    self.add("Service", home, service.unwrap_or_default());
                }
                // A role's rule lets pods use these.
                if items(&value["resources"]).any(|it| it == "securitycontextconstraints") {
                    for name in items(&value["resourceNames"]) {
                        self.add("SecurityContextConstraints", home, text(name));
                    }
                }
                for (key, value) in fields {
                    self.visit(home, key, value);
                }
            }
            _ => {}
        }
    }

    fn add_subject(&mut self, subject: &str) {
        let Some((namespace, account)) = accounts(subject) else {
            return;
        };
        self.add_namespace(namespace);
        self.add("ServiceAccount", namespace, account);
    }
}

/// The namespace and name of the ServiceAccount that has this user name. The name is empty for the group of all of them.
pub(super) fn accounts(subject: &str) -> Option<(&str, &str)> {
    match subject.strip_prefix("system:serviceaccounts:") {
        Some(namespace) => Some((namespace, "")),
        None => (subject.strip_prefix("system:serviceaccount:")?).split_once(':'),
    }
}

/// The kind that a field of this name refers to, unless it states one.
fn kind_in(key: &str) -> Option<&'static str> {
    let has = |part: &str| key.to_ascii_lowercase().contains(part);
    Some(match key {
        "service" | "services" | "serviceName" | "backendRef" | "backendRefs" => "Service",
        "claimName" => "PersistentVolumeClaim",
        "dataVolume" => "DataVolume",
        "parentRefs" => "Gateway",
        "gatewayClassName" => "GatewayClass",
        "issuerRef" => "Issuer",
        "scaleTargetRef" => "Deployment",
        "secretStoreRef" => "SecretStore",
        "credentialName" | "certificateRefs" => "Secret",
        _ if has("serviceaccount") => "ServiceAccount",
        _ if has("configmap") => "ConfigMap",
        _ if has("secret") => "Secret",
        _ => return None,
    })
}

/// The selector by which an object chooses pods or Services.
pub(super) fn selector(object: &Value) -> Option<LabelSelector> {
    let fields = [
        "podSelector",
        "endpointSelector",
        "workloadSelector",
        "selector",
    ];
    let spec = &object["spec"];
    let (field, stated) = fields.iter().find_map(|it| Some((*it, spec.get(it)?)))?;
    let keys = stated.as_object()?;
    if keys.is_empty() {
        // A policy's empty selector means all pods. A Service's means none.
        return (field != "selector").then(LabelSelector::default);
    }
    if keys.contains_key("matchLabels") || keys.contains_key("matchExpressions") {
        return LabelSelector::deserialize(stated).ok();
    }
    let labels = keys.get("labels").filter(|it| it.is_object());
    Some(LabelSelector {
        match_labels: Some(Labels::deserialize(labels.unwrap_or(stated)).ok()?),
        match_expressions: None,
    })
}

/// The template of a workload's pods or instances.
pub(super) fn template(workload: &Value) -> &Value {
    let spec = &workload["spec"];
    let of_jobs = spec.pointer("/jobTemplate/spec/template");
    of_jobs.unwrap_or(&spec["template"])
}

/// The labels of a workload's pods, with those that its controller adds.
pub(super) fn pod_labels(kind: &str, workload: &Value) -> Labels {
    let template = template(workload);
    let mut labels = Labels::deserialize(&template["metadata"]["labels"]).unwrap_or_default();
    if kind == "VirtualMachine" {
        let own = name(workload);
        let host = template["spec"]["hostname"].as_str().unwrap_or(own);
        let added = [
            ("kubevirt.io", "virt-launcher"),
            ("vmi.kubevirt.io/id", own),
            ("vm.kubevirt.io/name", host.split('.').next().unwrap_or(own)),
        ];
        labels.extend(added.map(|(key, value)| (key.into(), value.into())));
    }
    labels
}

/// What a binding grants: its role and one subject in each.
pub(super) fn grants(binding: &Value) -> Vec<String> {
    let role = &binding["roleRef"];
    let granted = items(&binding["subjects"]).map(|subject| {
        let mut user = text(&subject["name"]).to_owned();
        if subject["kind"] == "ServiceAccount" {
            let home = subject["namespace"].as_str().unwrap_or(namespace(binding));
            user = format!("system:serviceaccount:{home}:{user}");
        }
        format!("{}/{} {user}", text(&role["kind"]), text(&role["name"]))
    });
    granted.collect()
}
