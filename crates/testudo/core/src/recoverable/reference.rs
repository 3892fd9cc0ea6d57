//! A reference to an object, and those of a pod.

use std::fmt;

use farshore_common::ObjectRef;
use farshore_common::kind::Kind;
use farshore_common::object::{items, namespace, text};
use serde_json::Value;

/// The kinds that the checks read.
pub mod kinds {
    pub use farshore_common::kind::*;

    farshore_common::kinds! {
        SERVICE_ACCOUNT = "v1" "ServiceAccount" "serviceaccounts";
        RESOURCE_QUOTA = "v1" "ResourceQuota" "resourcequotas";
        PRIORITY_CLASS = "scheduling.k8s.io/v1" "PriorityClass" "priorityclasses";
        RUNTIME_CLASS = "node.k8s.io/v1" "RuntimeClass" "runtimeclasses";
        CSI_DRIVER = "storage.k8s.io/v1" "CSIDriver" "csidrivers";
        ROLE = "rbac.authorization.k8s.io/v1" "Role" "roles";
        CLUSTER_ROLE = "rbac.authorization.k8s.io/v1" "ClusterRole" "clusterroles";
        ROLE_BINDING = "rbac.authorization.k8s.io/v1" "RoleBinding" "rolebindings";
        CLUSTER_ROLE_BINDING = "rbac.authorization.k8s.io/v1" "ClusterRoleBinding" "clusterrolebindings";
        ACCESS_REVIEW = "authorization.k8s.io/v1" "SelfSubjectAccessReview" "selfsubjectaccessreviews";
    }
}

/// An object that another one names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference {
    pub kind: Kind,
    /// Empty for a cluster-scoped kind.
    pub namespace: String,
    pub name: String,
}

impl Reference {
    pub(super) fn new(kind: Kind, namespace: &str, name: &str) -> Self {
        Self {
            kind,
            namespace: namespace.into(),
            name: name.into(),
        }
    }

    /// The role of a binding in this namespace.
    pub(super) fn role(kind: &str, namespace: &str, name: &str) -> Self {
        match kind {
            "Role" => Self::new(kinds::ROLE, namespace, name),
            _ => Self::new(kinds::CLUSTER_ROLE, "", name),
        }
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        ObjectRef::new(self.kind.kind, &self.namespace, &self.name).fmt(f)
    }
}

/// How much the application depends on a reference.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    /// Only later: the class of a PVC that is bound already.
    #[default]
    Later,
    /// To work as it does on the source. If the source lacks it too, nothing is lost.
    Work,
    /// To start.
    Start,
}

/// What a pod names, except for what it marks as optional and what every namespace has.
pub(super) fn of_pod(pod: &Value) -> Vec<(Reference, Need)> {
    let (spec, mut all) = (&pod["spec"], Vec::new());
    for (kind, field) in [
        (kinds::PRIORITY_CLASS, "priorityClassName"),
        (kinds::RUNTIME_CLASS, "runtimeClassName"),
    ] {
        all.push((Reference::new(kind, "", text(&spec[field])), Need::Start));
    }
    for volume in items(&spec["volumes"]) {
        let driver = Reference::new(kinds::CSI_DRIVER, "", text(&volume["csi"]["driver"]));
        all.push((driver, Need::Start));
    }
    let mut add = |kind, holder: &Value, field: &str, need| {
        if holder["optional"] != true {
            all.push((
                Reference::new(kind, namespace(pod), text(&holder[field])),
                need,
            ));
        }
    };
    add(
        kinds::SERVICE_ACCOUNT,
        spec,
        "serviceAccountName",
        Need::Start,
    );
    for secret in items(&spec["imagePullSecrets"]) {
        add(kinds::SECRET, secret, "name", Need::Work);
    }
    for volume in items(&spec["volumes"]) {
        let claim = &volume["persistentVolumeClaim"];
        add(
            kinds::PERSISTENT_VOLUME_CLAIM,
            claim,
            "claimName",
            Need::Start,
        );
        add(kinds::CONFIG_MAP, &volume["configMap"], "name", Need::Start);
        add(kinds::SECRET, &volume["secret"], "secretName", Need::Start);
        add(
            kinds::SECRET,
            &volume["csi"]["nodePublishSecretRef"],
            "name",
            Need::Start,
        );
        for source in items(&volume["projected"]["sources"]) {
            add(kinds::CONFIG_MAP, &source["configMap"], "name", Need::Start);
            add(kinds::SECRET, &source["secret"], "name", Need::Start);
        }
    }
    for container in items(&spec["containers"]).chain(items(&spec["initContainers"])) {
        for source in items(&container["envFrom"]) {
            add(
                kinds::CONFIG_MAP,
                &source["configMapRef"],
                "name",
                Need::Start,
            );
            add(kinds::SECRET, &source["secretRef"], "name", Need::Start);
        }
        for source in items(&container["env"]).map(|variable| &variable["valueFrom"]) {
            add(
                kinds::CONFIG_MAP,
                &source["configMapKeyRef"],
                "name",
                Need::Start,
            );
            add(kinds::SECRET, &source["secretKeyRef"], "name", Need::Start);
        }
    }
    all.retain(|(reference, _)| {
        let always = [
            (kinds::SERVICE_ACCOUNT, "default"),
            (kinds::CONFIG_MAP, "kube-root-ca.crt"),
        ];
        !reference.name.is_empty() && !always.contains(&(reference.kind, &reference.name))
    });
    all
}
