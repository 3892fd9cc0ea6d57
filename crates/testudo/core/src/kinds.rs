//! The kinds of Kubernetes and Velero that the operator reads or writes.

pub use farshore_common::kind::*;
pub use farshore_velero::kinds::*;

/// Velero's name for a kind: `services`, `deployments.apps`.
pub fn group_resource(kind: Kind) -> String {
    match kind.api_version.split_once('/') {
        Some((group, _)) => format!("{}.{group}", kind.plural),
        None => kind.plural.into(),
    }
}
