//! References to objects, and their kinds.

pub use farshore_common::pod::{Need, Reference};

pub use crate::kinds;

/// The role of a binding in this namespace.
pub(super) fn role_of(kind: &str, namespace: &str, name: &str) -> Reference {
    match kind {
        "Role" => Reference::new(kinds::ROLE, namespace, name),
        _ => Reference::new(kinds::CLUSTER_ROLE, "", name),
    }
}
