//! The versions in which Kubernetes once served its kinds. They are gone from discovery, and objects that name them can
//! still be read.

/// Whether an object of this kind and version, such as `policy/v1beta1`, can be read.
pub(super) fn is_known(api_version: &str, kind: &str) -> bool {
    match api_version {
        "extensions/v1beta1" => [
            "DaemonSet",
            "Deployment",
            "Ingress",
            "NetworkPolicy",
            "ReplicaSet",
        ]
        .contains(&kind),
        "apps/v1beta1" => ["ControllerRevision", "Deployment", "StatefulSet"].contains(&kind),
        "apps/v1beta2" => [
            "ControllerRevision",
            "DaemonSet",
            "Deployment",
            "ReplicaSet",
            "StatefulSet",
        ]
        .contains(&kind),
        "admissionregistration.k8s.io/v1alpha1" => kind.starts_with("ValidatingAdmissionPolicy"),
        "admissionregistration.k8s.io/v1beta1" => {
            kind.starts_with("ValidatingAdmissionPolicy") || kind.ends_with("WebhookConfiguration")
        }
        "autoscaling/v2beta1" | "autoscaling/v2beta2" => kind == "HorizontalPodAutoscaler",
        "batch/v1beta1" => kind == "CronJob",
        "networking.k8s.io/v1beta1" => ["Ingress", "IngressClass"].contains(&kind),
        "policy/v1beta1" => kind == "PodDisruptionBudget",
        "storage.k8s.io/v1alpha1" => ["CSIStorageCapacity", "VolumeAttachment"].contains(&kind),
        "rbac.authorization.k8s.io/v1alpha1" | "rbac.authorization.k8s.io/v1beta1" => {
            kind.ends_with("Role") || kind.ends_with("RoleBinding")
        }
        "storage.k8s.io/v1beta1" => {
            kind.starts_with("CSI") || ["StorageClass", "VolumeAttachment"].contains(&kind)
        }
        "apiextensions.k8s.io/v1beta1" => kind == "CustomResourceDefinition",
        "certificates.k8s.io/v1beta1" => kind == "CertificateSigningRequest",
        "coordination.k8s.io/v1beta1" => kind == "Lease",
        "discovery.k8s.io/v1beta1" => kind == "EndpointSlice",
        "events.k8s.io/v1beta1" => kind == "Event",
        "flowcontrol.apiserver.k8s.io/v1beta1"
        | "flowcontrol.apiserver.k8s.io/v1beta2"
        | "flowcontrol.apiserver.k8s.io/v1beta3" => {
            ["FlowSchema", "PriorityLevelConfiguration"].contains(&kind)
        }
        "node.k8s.io/v1alpha1" | "node.k8s.io/v1beta1" => kind == "RuntimeClass",
        "scheduling.k8s.io/v1alpha1" | "scheduling.k8s.io/v1beta1" => kind == "PriorityClass",
        _ => false,
    }
}

/// Whether the kind is known in this version and had the fields there that it has now.
pub(super) fn is_same(api_version: &str, kind: &str) -> bool {
    let other = match kind {
        "CustomResourceDefinition" | "EndpointSlice" | "Event" | "Ingress" => true,
        "HorizontalPodAutoscaler" => api_version == "autoscaling/v2beta1",
        "PriorityLevelConfiguration" => !api_version.ends_with("v1beta3"),
        _ => false,
    };
    is_known(api_version, kind) && !other
}
