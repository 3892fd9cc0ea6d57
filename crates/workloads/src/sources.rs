//! What the tools read of the hub.

use std::sync::Arc;

use farshore_common::object::{path, text};
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use farshore_ramen_api::{self as ramen, DRCluster, DRPlacementControl, DRPolicy, DRTest};
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone, ReplicationGroupStatus,
    RestoreRequest, TestFailover,
};
use farshore_testudo_api::{
    self as testudo, Cluster, DisasterConfig, DisasterDrill, DisasterGroup, DisasterInstance,
    DisasterOperation,
};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::{ClusterResourceScope, NamespaceResourceScope};
use kube::Resource;
use kube::core::{ApiResource, GroupVersionKind};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::board::LEASES;
use crate::board::objects::Object;
use crate::board::rows::{self, Engine};
use crate::migrate;

pub(crate) trait Kind:
    Resource<DynamicType = ()> + DeserializeOwned + Send + Sync + 'static
{
}
impl<K: Resource<DynamicType = ()> + DeserializeOwned + Send + Sync + 'static> Kind for K {}

/// One kind, or a part of its objects.
pub struct Source {
    pub resource: ApiResource,
    pub namespaced: bool,
    /// A field selector; empty for all.
    pub fields: String,
    pub parse: fn(Value) -> serde_json::Result<Object>,
}

impl Engine {
    pub const ALL: [Self; 4] = [Self::SiteRecovery, Self::Testudo, Self::Ramen, Self::Plans];

    pub fn title(self) -> &'static str {
        match self {
            Self::SiteRecovery => "Site Recovery",
            Self::Testudo => "Testudo",
            Self::Ramen => "Ramen",
            Self::Plans => "Plans",
        }
    }

    /// Where discovery tells whether it is installed.
    pub fn api_version(self) -> String {
        match self {
            Self::SiteRecovery => format!(
                "{}/{}",
                farshore_site_recovery_api::GROUP,
                farshore_site_recovery_api::VERSION
            ),
            Self::Testudo => testudo::API_VERSION.into(),
            Self::Ramen => ramen::API_VERSION.into(),
            Self::Plans => RecoveryPlan::api_version(&()).into(),
        }
    }

    pub fn sources(self) -> Vec<Source> {
        let mut all = match self {
            Self::SiteRecovery => vec![
                namespaced::<ProtectionZone>(),
                namespaced::<ProtectionGroup>(),
                namespaced::<ProtectionRequest>(),
                namespaced::<ReplicationGroupStatus>(),
                namespaced::<FailoverRequest>(),
                namespaced::<TestFailover>(),
                namespaced::<RestoreRequest>(),
            ],
            Self::Testudo => vec![
                namespaced::<DisasterInstance>(),
                namespaced::<DisasterOperation>(),
                namespaced::<DisasterDrill>(),
                namespaced::<DisasterGroup>(),
                global::<DisasterConfig>(),
                Source {
                    parse: without_spec,
                    ..global::<Cluster>()
                },
            ],
            Self::Ramen => vec![
                namespaced::<DRPlacementControl>(),
                namespaced::<DRTest>(),
                global::<DRPolicy>(),
                global::<DRCluster>(),
            ],
            Self::Plans => vec![namespaced::<RecoveryPlan>(), namespaced::<RecoveryRun>()],
        };
        all.push(Source {
            fields: format!("involvedObject.apiVersion={}", self.api_version()),
            resource: ApiResource::erase::<Event>(&()),
            namespaced: true,
            parse: |event| Ok(Arc::new(event_row(&event))),
        });
        for (name, _) in LEASES.into_iter().filter(|(_, engine)| *engine == self) {
            all.push(Source {
                fields: format!("metadata.name={name}"),
                ..namespaced::<Lease>()
            });
        }
        all
    }
}

pub(crate) fn namespaced<K: Kind<Scope = NamespaceResourceScope>>() -> Source {
    source::<K>(true)
}

fn global<K: Kind<Scope = ClusterResourceScope>>() -> Source {
    source::<K>(false)
}

fn source<K: Kind>(namespaced: bool) -> Source {
    Source {
        resource: ApiResource::erase::<K>(&()),
        namespaced,
        fields: String::new(),
        parse: parse::<K>,
    }
}

fn parse<K: Kind>(mut object: Value) -> serde_json::Result<Object> {
    migrate::open(&mut object);
    object["metadata"]["managedFields"].take();
    Ok(Arc::new(serde_json::from_value::<K>(object)?))
}

/// Only the row of an Event is kept.
fn event_row(event: &Value) -> rows::Event {
    let time = |time: &Value| text(time).parse().ok().map(Time);
    let exact = time(&event["series"]["lastObservedTime"]).or(time(&event["eventTime"]));
    let about = &event["involvedObject"];
    let namespace = about["namespace"].as_str().map(|name| format!("{name}/"));
    let kind = GroupVersionKind::gvk("", "", text(&about["kind"]));
    let plural = ApiResource::from_gvk(&kind).plural;
    rows::Event {
        about: vec![format!(
            "{plural}/{}/{}",
            text(&about["namespace"]),
            text(&about["name"])
        )],
        id: format!("events/{}", path(event)),
        time: exact.max(time(&event["lastTimestamp"])),
        warning: event["type"] == "Warning",
        reason: text(&event["reason"]).into(),
        object: format!(
            "{} {}{}",
            text(&about["kind"]),
            namespace.unwrap_or_default(),
            text(&about["name"])
        ),
        message: text(&event["message"]).into(),
    }
}

/// The spec of a Cluster may hold a credential, and kubectl repeats it in an annotation.
fn without_spec(mut cluster: Value) -> serde_json::Result<Object> {
    cluster["spec"] = serde_json::json!({});
    if let Some(all) = cluster["metadata"]["annotations"].as_object_mut() {
        all.retain(|key, _| key == testudo::hub_copy::EPOCH);
    }
    parse::<Cluster>(cluster)
}

impl Source {
    /// Leases are renewed every few seconds, and that is no news.
    pub fn is_lease(&self) -> bool {
        self.resource.kind == "Lease"
    }

    /// Whether the pages do without it, as they must for the many who may not read it.
    pub fn is_optional(&self) -> bool {
        matches!(
            &*self.resource.kind,
            "Cluster" | "DisasterGroup" | "RestoreRequest" | "DRTest"
        )
    }
}
