//! What a pod says of itself, and the objects that it names.

use std::fmt;

use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};

use crate::ObjectRef;
use crate::kind::{
    CONFIG_MAP, CSI_DRIVER, Kind, PERSISTENT_VOLUME_CLAIM, PRIORITY_CLASS, RUNTIME_CLASS, SECRET,
    SELF_ACCESS_REVIEW, SERVICE_ACCOUNT,
};
use crate::object::{items, namespace, text};

/// Whether a pod is Ready: its node reports, and its containers run and answer.
pub fn is_ready(pod: &Pod) -> bool {
    let conditions = pod
        .status
        .iter()
        .flat_map(|s| s.conditions.iter().flatten());
    conditions
        .into_iter()
        .any(|c| c.type_ == "Ready" && c.status == "True")
}

/// The review that asks whether the requester may do this with pods. RBAC and admission both refuse with 403.
pub fn access_review(verb: &str, namespace: &str) -> Value {
    let attributes = json!({"verb": verb, "resource": "pods", "namespace": namespace});
    SELF_ACCESS_REVIEW.manifest(json!({"spec": {"resourceAttributes": attributes}}))
}

/// An object that another one names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    /// Its kind.
    pub kind: Kind,
    /// Empty for a cluster-scoped kind.
    pub namespace: String,
    /// Its name.
    pub name: String,
}

impl Reference {
    /// The reference to this object.
    pub fn new(kind: Kind, namespace: &str, name: &str) -> Self {
        Self {
            kind,
            namespace: namespace.into(),
            name: name.into(),
        }
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        ObjectRef::new(self.kind.kind, &self.namespace, &self.name).fmt(f)
    }
}

/// How much a workload depends on a reference.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// Only later: the class of a PVC that is bound already.
    #[default]
    Later,
    /// To work as intended. It may start without.
    Work,
    /// To start.
    Start,
}

/// One place at which a pod names an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dependency {
    /// The object.
    pub reference: Reference,
    /// How much the pod depends on it.
    pub need: Need,
    /// The keys that a Secret or ConfigMap must have.
    pub keys: Vec<String>,
}

/// What a pod names, except for what it marks as optional and what every namespace has.
pub fn dependencies(pod: &Value) -> Vec<Dependency> {
    let (spec, mut all) = (&pod["spec"], Vec::new());
    let mut add = |kind, holder: &Value, field: &str| {
        let is_namespaced = ![PRIORITY_CLASS, RUNTIME_CLASS, CSI_DRIVER].contains(&kind);
        let home = if is_namespaced { namespace(pod) } else { "" };
        let keys = items(&holder["items"]).chain([holder]);
        let keys = keys.filter_map(|item| item["key"].as_str().map(String::from));
        if holder["optional"] != true {
            all.push(Dependency {
                reference: Reference::new(kind, home, text(&holder[field])),
                need: Need::Start,
                keys: keys.collect(),
            });
        }
    };
    add(PRIORITY_CLASS, spec, "priorityClassName");
    add(RUNTIME_CLASS, spec, "runtimeClassName");
    match text(&spec["serviceAccountName"]) {
        "" => add(SERVICE_ACCOUNT, spec, "serviceAccount"),
        _ => add(SERVICE_ACCOUNT, spec, "serviceAccountName"),
    }
    for volume in items(&spec["volumes"]) {
        let claim = &volume["persistentVolumeClaim"];
        add(PERSISTENT_VOLUME_CLAIM, claim, "claimName");
        add(CONFIG_MAP, &volume["configMap"], "name");
        add(SECRET, &volume["secret"], "secretName");
        add(CSI_DRIVER, &volume["csi"], "driver");
        add(SECRET, &volume["csi"]["nodePublishSecretRef"], "name");
        for source in items(&volume["projected"]["sources"]) {
            add(CONFIG_MAP, &source["configMap"], "name");
            add(SECRET, &source["secret"], "name");
        }
    }
    for container in items(&spec["containers"]).chain(items(&spec["initContainers"])) {
        for source in items(&container["envFrom"]) {
            add(CONFIG_MAP, &source["configMapRef"], "name");
            add(SECRET, &source["secretRef"], "name");
        }
        for source in items(&container["env"]).map(|variable| &variable["valueFrom"]) {
            add(CONFIG_MAP, &source["configMapKeyRef"], "name");
            add(SECRET, &source["secretKeyRef"], "name");
        }
    }
    // The kubelet tries the pull without one that is missing.
    all.extend(items(&spec["imagePullSecrets"]).map(|secret| Dependency {
        reference: Reference::new(SECRET, namespace(pod), text(&secret["name"])),
        need: Need::Work,
        keys: Vec::new(),
    }));
    all.retain(|Dependency { reference, .. }| {
        let always = [
            (SERVICE_ACCOUNT, "default"),
            (CONFIG_MAP, "kube-root-ca.crt"),
        ];
        !reference.name.is_empty() && !always.contains(&(reference.kind, &reference.name))
    });
    all
}
