//! Kinds that are handled as JSON.

use serde::Serialize;
use serde_json::Value;

/// How requests and manifests name a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Kind {
    /// Its `apiVersion`.
    pub api_version: &'static str,
    /// Its name.
    pub kind: &'static str,
    /// Its name in paths.
    pub plural: &'static str,
}

impl Kind {
    /// The object of this kind that has these other fields.
    pub fn manifest(self, mut fields: Value) -> Value {
        fields["apiVersion"] = self.api_version.into();
        fields["kind"] = self.kind.into();
        fields
    }

    /// The API path of an object, or of a collection if `name` is empty. None if a name is invalid: names come from stored
    /// objects, and must not lead to another resource.
    pub fn path(self, namespace: &str, name: &str) -> Option<String> {
        let part = |prefix: &str, name: &str| match name {
            "" => Some(String::new()),
            name => crate::text::is_name(name).then(|| format!("{prefix}/{name}")),
        };
        let (scope, name) = (part("/namespaces", namespace)?, part("", name)?);
        let (api_version, plural) = (self.api_version, self.plural);
        let root = if api_version == "v1" { "api" } else { "apis" };
        Some(format!("/{root}/{api_version}{scope}/{plural}{name}"))
    }
}

/// The kind of these names.
pub const fn kind(api_version: &'static str, kind: &'static str, plural: &'static str) -> Kind {
    Kind {
        api_version,
        kind,
        plural,
    }
}

/// Declares constants of kinds.
#[macro_export]
macro_rules! kinds {
    ($($name:ident = $api_version:literal $kind:literal $plural:literal;)+) => {$(
        #[doc = concat!($kind, " of `", $api_version, "`.")]
        pub const $name: Kind = Kind { api_version: $api_version, kind: $kind, plural: $plural };
    )+};
}

kinds! {
    NAMESPACE = "v1" "Namespace" "namespaces";
    NODE = "v1" "Node" "nodes";
    POD = "v1" "Pod" "pods";
    PERSISTENT_VOLUME_CLAIM = "v1" "PersistentVolumeClaim" "persistentvolumeclaims";
    PERSISTENT_VOLUME = "v1" "PersistentVolume" "persistentvolumes";
    CONFIG_MAP = "v1" "ConfigMap" "configmaps";
    SERVICE = "v1" "Service" "services";
    SECRET = "v1" "Secret" "secrets";
    SERVICE_ACCOUNT = "v1" "ServiceAccount" "serviceaccounts";
    DEPLOYMENT = "apps/v1" "Deployment" "deployments";
    STATEFUL_SET = "apps/v1" "StatefulSet" "statefulsets";
    DAEMON_SET = "apps/v1" "DaemonSet" "daemonsets";
    CRON_JOB = "batch/v1" "CronJob" "cronjobs";
    JOB = "batch/v1" "Job" "jobs";
    STORAGE_CLASS = "storage.k8s.io/v1" "StorageClass" "storageclasses";
    INGRESS = "networking.k8s.io/v1" "Ingress" "ingresses";
    INGRESS_CLASS = "networking.k8s.io/v1" "IngressClass" "ingressclasses";
    VOLUME_ATTACHMENT = "storage.k8s.io/v1" "VolumeAttachment" "volumeattachments";
    CSI_DRIVER = "storage.k8s.io/v1" "CSIDriver" "csidrivers";
    PRIORITY_CLASS = "scheduling.k8s.io/v1" "PriorityClass" "priorityclasses";
    RUNTIME_CLASS = "node.k8s.io/v1" "RuntimeClass" "runtimeclasses";
    DEFINITION = "apiextensions.k8s.io/v1" "CustomResourceDefinition" "customresourcedefinitions";
    ROLE = "rbac.authorization.k8s.io/v1" "Role" "roles";
    CLUSTER_ROLE = "rbac.authorization.k8s.io/v1" "ClusterRole" "clusterroles";
    ROLE_BINDING = "rbac.authorization.k8s.io/v1" "RoleBinding" "rolebindings";
    CLUSTER_ROLE_BINDING = "rbac.authorization.k8s.io/v1" "ClusterRoleBinding" "clusterrolebindings";
    IMAGE_STREAM = "image.openshift.io/v1" "ImageStream" "imagestreams";
    SELF_ACCESS_REVIEW = "authorization.k8s.io/v1" "SelfSubjectAccessReview" "selfsubjectaccessreviews";
}
