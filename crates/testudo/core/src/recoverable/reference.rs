//! References to objects, and their kinds.

pub use farshore_common::pod::{Need, Reference};

/// The kinds that the checks read.
pub mod kinds {
    pub use farshore_common::kind::*;

    farshore_common::kinds! {
        RESOURCE_QUOTA = "v1" "ResourceQuota" "resourcequotas";
        ROLE = "rbac.authorization.k8s.io/v1" "Role" "roles";
        CLUSTER_ROLE = "rbac.authorization.k8s.io/v1" "ClusterRole" "clusterroles";
        ROLE_BINDING = "rbac.authorization.k8s.io/v1" "RoleBinding" "rolebindings";
        CLUSTER_ROLE_BINDING = "rbac.authorization.k8s.io/v1" "ClusterRoleBinding" "clusterrolebindings";
    }
}

/// The role of a binding in this namespace.
pub(super) fn role_of(kind: &str, namespace: &str, name: &str) -> Reference {
    match kind {
        "Role" => Reference::new(kinds::ROLE, namespace, name),
        _ => Reference::new(kinds::CLUSTER_ROLE, "", name),
    }
}
