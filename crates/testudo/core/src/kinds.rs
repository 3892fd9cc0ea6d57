//! The kinds of Kubernetes and Velero that the operator reads or writes.

pub use farshore_common::kind::*;
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::names;
pub use farshore_velero::kinds::*;

farshore_common::kinds! {
    AUTOSCALER = "autoscaling/v2" "HorizontalPodAutoscaler" "horizontalpodautoscalers";
    RESOURCE_QUOTA = "v1" "ResourceQuota" "resourcequotas";
}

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

/// The kind that syncs this part of an application.
pub fn sync(part: Part) -> Kind {
    match part {
        Part::Data => own::DATA_SYNC,
        Part::Resources => own::RESOURCE_SYNC,
    }
}

/// The name of an instance's sync of that kind.
pub fn sync_name(part: Part, instance: &str) -> String {
    match part {
        Part::Data => names::data_sync(instance),
        Part::Resources => names::resource_sync(instance),
    }
}

/// Whether a namespaced resource, named with its group, is none of Kubernetes' own.
pub(crate) fn is_custom(resource: &str) -> bool {
    let own = [
        "networking.k8s.io",
        "discovery.k8s.io",
        "rbac.authorization.k8s.io",
    ];
    let group = resource.split_once('.');
    group.is_some_and(|(_, group)| group.contains('.') && !own.contains(&group))
}
