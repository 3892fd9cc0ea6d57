//! The kinds of Kubernetes and Velero that the operator reads or writes.

pub use farshore_common::kind::*;
pub use farshore_velero::kinds::*;

/// Testudo's own kinds that a site has copies of.
pub mod own {
    use farshore_common::kind::Kind;

    farshore_common::kinds! {
        CLUSTER = "testudo.softcdata.com/v1" "Cluster" "clusters";
        CONFIG = "testudo.softcdata.com/v1" "DisasterConfig" "disasterconfigs";
        REPOSITORY = "testudo.softcdata.com/v1" "StorageRepository" "storagerepositories";
        POLICY = "testudo.softcdata.com/v1" "DisasterPolicy" "disasterpolicies";
        GROUP = "testudo.softcdata.com/v1" "DisasterGroup" "disastergroups";
        RUNTIME_CONFIG = "testudo.softcdata.com/v1" "OperatorRuntimeConfig" "operatorruntimeconfigs";
        INSTANCE = "testudo.softcdata.com/v1" "DisasterInstance" "disasterinstances";
        DATA_SYNC = "testudo.softcdata.com/v1" "DataSync" "datasyncs";
        RESOURCE_SYNC = "testudo.softcdata.com/v1" "ResourceSync" "resourcesyncs";
    }
}

/// Velero's name for a kind: `services`, `deployments.apps`.
pub fn group_resource(kind: Kind) -> String {
    match kind.api_version.split_once('/') {
        Some((group, _)) => format!("{}.{group}", kind.plural),
        None => kind.plural.into(),
    }
}
