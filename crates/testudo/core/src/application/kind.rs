//! The kinds of workload that are held, and where each keeps its replicas.

use farshore_common::kind::kind;
use farshore_common::object::{controller, items, text};
use farshore_common::text::shell;
use farshore_testudo_api::hold_kinds::HoldKind;
use serde_json::{Value, json};

use super::fields::HoldFields;
use crate::kinds::{self, Kind, group_resource};
use crate::served::grant_resource;

/// The kinds that are stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkloadKind {
    Deployment,
    StatefulSet,
    DaemonSet,
    CronJob,
    Job,
    ReplicaSet,
    ReplicationController,
    DeploymentConfig,
    Rollout,
    /// One of the instance's `holdKinds`.
    Listed(ListedKind),
}

impl WorkloadKind {
    /// Those that every cluster serves.
    pub const BASIC: [Self; 5] = [
        Self::Deployment,
        Self::StatefulSet,
        Self::DaemonSet,
        Self::CronJob,
        Self::Job,
    ];
    /// Those that a cluster may lack.
    pub const OPTIONAL: [Self; 4] = [
        Self::ReplicaSet,
        Self::ReplicationController,
        Self::DeploymentConfig,
        Self::Rollout,
    ];
    /// Those that need not be listed.
    pub const BUILT_IN: [Self; 9] = {
        let ([a, b, c, d, e], [f, g, h, i]) = (Self::BASIC, Self::OPTIONAL);
        [a, b, c, d, e, f, g, h, i]
    };
    /// The basic kinds with replicas.
    pub const SCALED: [Self; 2] = [Self::Deployment, Self::StatefulSet];

    /// Whether it runs tasks that end.
    pub fn is_batch(self) -> bool {
        matches!(self, Self::CronJob | Self::Job)
    }

    /// The JSON pointer to its replicas, if it has any.
    pub fn replicas_path(self) -> Option<&'static str> {
        match self {
            Self::DaemonSet | Self::CronJob | Self::Job => None,
            Self::Listed(listed) => listed.replicas,
            _ => Some("/spec/replicas"),
        }
    }

    /// The fields that stop it in place of its replicas, if it has any.
    pub(crate) fn fields(self) -> Option<HoldFields> {
        match self {
            Self::Listed(listed) => serde_json::from_str(listed.fields?).ok().map(HoldFields),
            _ => None,
        }
    }

    /// The number in an object's replicas field.
    pub(super) fn size(self, object: &Value) -> Option<i64> {
        object.pointer(self.replicas_path()?)?.as_i64()
    }

    /// The replicas that an object states. One that fields stop has 1, or 0 while they are set.
    pub(super) fn stated_replicas(self, object: &Value) -> Option<i64> {
        match self.fields() {
            Some(fields) => Some(i64::from(!fields.are_set(object))),
            None => self.size(object),
        }
    }

    /// Where the API has it.
    pub fn api(self) -> Kind {
        match self {
            Self::Deployment => kinds::DEPLOYMENT,
            Self::StatefulSet => kinds::STATEFUL_SET,
            Self::DaemonSet => kinds::DAEMON_SET,
            Self::CronJob => kinds::CRON_JOB,
            Self::Job => kinds::JOB,
            Self::ReplicaSet => kind("apps/v1", "ReplicaSet", "replicasets"),
            Self::ReplicationController => {
                kind("v1", "ReplicationController", "replicationcontrollers")
            }
            Self::DeploymentConfig => kind(
                "apps.openshift.io/v1",
                "DeploymentConfig",
                "deploymentconfigs",
            ),
            Self::Rollout => kind("argoproj.io/v1alpha1", "Rollout", "rollouts"),
            Self::Listed(listed) => listed.api,
        }
    }

    /// Whether it is held on its own account. A listed object without a number has none that could be given back.
    pub fn holds(self, object: &Value) -> bool {
        match self {
            Self::Listed(_) => self.stated_replicas(object).is_some(),
            _ => !is_derived(self.api(), object),
        }
    }

    /// The object with its replicas at `spec.replicas`, where [`super::replicas`] looks for them.
    pub fn normalized(self, mut object: Value) -> Value {
        if let Self::Listed(_) = self
            && let Some(replicas) = self.stated_replicas(&object)
        {
            object["spec"]["replicas"] = replicas.into();
        }
        object
    }
}

/// Whether it is a ReplicaSet or ReplicationController that its controller recreates and scales.
pub fn is_derived(kind: Kind, object: &Value) -> bool {
    let sets = [
        WorkloadKind::ReplicaSet,
        WorkloadKind::ReplicationController,
    ];
    sets.map(WorkloadKind::api).contains(&kind) && controller(object).is_some()
}

/// A kind's name in a record of replicas. A listed one has its group, since OpenKruise also has `statefulsets`.
pub fn resource(kind: Kind) -> String {
    if WorkloadKind::BUILT_IN.iter().any(|own| own.api() == kind) {
        return kind.plural.into();
    }
    group_resource(kind)
}

/// A custom resource of `holdKinds`, as one cluster defines it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedKind {
    api: Kind,
    /// JSON pointer.
    replicas: Option<&'static str>,
    /// The entry's `fields` as JSON, which keeps a kind `Copy`.
    fields: Option<&'static str>,
    /// JSON pointer to the selector of its pods, as text.
    pub(super) selector: Option<&'static str>,
}

impl ListedKind {
    /// Reads an entry of `holdKinds` with its CustomResourceDefinition. `keep` makes a name last, as a [`Kind`] needs it.
    pub fn of(
        entry: &HoldKind,
        definition: &Value,
        keep: impl Fn(&str) -> &'static str,
    ) -> Result<Self, Unusable> {
        let fields = &entry.fields;
        let spec = &definition["spec"];
        let version = items(&spec["versions"])
            .filter(|version| version["served"] == true)
            .max_by_key(|version| version["storage"] == true)
            .filter(|_| spec["scope"] == "Namespaced")
            .ok_or_else(|| Unusable::NotDefined(entry.resource.clone()))?;
        let scale = &version["subresources"]["scale"];
        let replicas = (entry.replicas_path.as_deref()).or(scale["specReplicasPath"].as_str());
        if fields.is_empty() && replicas.is_none() {
            return Err(Unusable::NoScale(entry.resource.clone()));
        }
        if !fields.is_empty() && fields.iter().all(|field| field.standby_only) {
            return Err(Unusable::NoStoppingField(entry.resource.clone()));
        }
        let pointer = |path: &str| keep(&path.replace('.', "/"));
        let api_version = format!("{}/{}", text(&spec["group"]), text(&version["name"]));
        Ok(Self {
            api: kind(
                keep(&api_version),
                keep(text(&spec["names"]["kind"])),
                keep(text(&spec["names"]["plural"])),
            ),
            replicas: replicas.map(pointer),
            fields: (!fields.is_empty()).then(|| keep(&json!(fields).to_string())),
            selector: scale["labelSelectorPath"].as_str().map(pointer),
        })
    }
}

/// The optional and the listed kinds on one cluster.
#[derive(Clone, Debug, Default)]
pub struct FurtherKinds {
    /// Those that it serves and that may be read.
    pub usable: Vec<WorkloadKind>,
    pub unusable: Vec<Unusable>,
}

impl FurtherKinds {
    /// The optional kinds, before the cluster has been asked.
    pub fn optional() -> Self {
        Self {
            usable: WorkloadKind::OPTIONAL.into(),
            unusable: Vec::new(),
        }
    }
}

/// Why a kind is not held on a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unusable {
    /// The credential may not list this kind of `holdKinds`.
    Forbidden(WorkloadKind),
    /// The cluster serves no namespaced resource of this name.
    NotDefined(String),
    /// This resource has no scale subresource, and no path is stated.
    NoScale(String),
    /// All fields of this resource are `standbyOnly`.
    NoStoppingField(String),
}

impl Unusable {
    /// The resource, with its group.
    pub fn resource(&self) -> String {
        match self {
            Self::Forbidden(kind) => group_resource(kind.api()),
            Self::NotDefined(name) | Self::NoScale(name) | Self::NoStoppingField(name) => {
                name.clone()
            }
        }
    }

    /// What is wrong on this cluster, and the remedy.
    pub fn on(&self, cluster: &str) -> String {
        let (resource, context) = (self.resource(), shell(cluster));
        let kubectl = format!("kubectl --context {context}");
        let why = match self {
            Self::Forbidden(_) => {
                let role = format!("testudo-{resource}");
                let command = grant_resource(cluster, &role, "list,patch", &resource);
                format!("Testudo may not list them. Run: {command}")
            }
            Self::NotDefined(_) => format!(
                "it has no namespaced custom resource of this name. Install the CRD, or correct spec.holdKinds. Run: {kubectl} api-resources --namespaced"
            ),
            Self::NoScale(_) => {
                "they have no scale subresource. Set replicasPath or fields in spec.holdKinds."
                    .into()
            }
            Self::NoStoppingField(_) => {
                "all of spec.holdKinds[].fields are standbyOnly. Add one that stops running pods."
                    .into()
            }
        };
        format!("Cannot stop or start {resource} on cluster {cluster}: {why}")
    }
}
