//! How the hub reaches a workload cluster: through Open Cluster Management's agents, or by a kubeconfig. Nothing outside
//! this folder can tell which.

mod claim;
mod classes;
mod direct;
mod fence;
mod ocm;
mod polling;
mod role;

use std::collections::BTreeSet;

pub(super) use claim::Claims;
pub(super) use direct::kubeconfig;
use farshore_common::meta;
use farshore_common::{Cause, Seen};
use farshore_ramen_api::meta::{annotations, labels};

use farshore_ramen_core::cluster::Access;
use farshore_ramen_core::drpc::Delivery;
use farshore_ramen_core::kinds::{self, Kind};
use farshore_runtime::frame::Frame;
use farshore_runtime::{Process, ProcessError};
use kube::api::ObjectMeta;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub(super) use polling::Polling;
pub(super) use role::Roles;

use crate::Result;

/// It is chosen for the whole hub: were it found out by what exists, a deleted Secret would change it.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Transport {
    Ocm,
    Direct,
}

impl Transport {
    pub fn of(process: &Process) -> Result<Self, ProcessError> {
        match process.optional("RAMEN_TRANSPORT") {
            None | Some("ocm") => Ok(Self::Ocm),
            Some("direct") => Ok(Self::Direct),
            Some(other) => Err(ProcessError::new(format!(
                "ramen-hub cannot start: RAMEN_TRANSPORT is {other:?}; set the chart's value transport to ocm or direct"
            ))),
        }
    }
}

/// One object on a workload cluster.
pub(super) struct RemoteObject {
    kind: Kind,
    namespace: String,
    pub name: String,
    /// Namespace and name of the DRPC that it is for.
    drpc: Option<(String, String)>,
}

impl RemoteObject {
    pub fn class(kind: Kind, name: &str) -> Self {
        Self {
            kind,
            namespace: String::new(),
            name: name.into(),
            drpc: None,
        }
    }

    pub fn config(cluster: &str) -> Self {
        Self::class(kinds::DR_CLUSTER_CONFIG, cluster)
    }

    pub fn mode(replication_id: &str) -> Self {
        Self::class(
            kinds::MAINTENANCE_MODE,
            &replication_id.to_lowercase().replace('_', "-"),
        )
    }

    pub fn namespace(drpc: &ObjectMeta, name: &str) -> Self {
        let (namespace, owner) = meta::namespace_and_name(drpc);
        Self {
            drpc: Some((namespace.into(), owner.into())),
            ..Self::class(kinds::NAMESPACE, name)
        }
    }

    pub fn vrg(drpc: &ObjectMeta, namespace: &str) -> Self {
        Self {
            kind: kinds::VRG,
            namespace: namespace.into(),
            ..Self::namespace(drpc, meta::name(drpc))
        }
    }

    pub fn test(namespace: &str, name: &str) -> Self {
        Self {
            namespace: namespace.into(),
            ..Self::class(kinds::VRG_TEST, name)
        }
    }

    pub fn secret(namespace: &str, name: &str) -> Self {
        Self {
            namespace: namespace.into(),
            ..Self::class(kinds::SECRET, name)
        }
    }

    /// Says in a manifest what it is.
    fn address(&self, mut manifest: Value) -> Value {
        manifest["apiVersion"] = json!(self.kind.api_version);
        manifest["kind"] = json!(self.kind.kind);
        manifest["metadata"]["name"] = json!(self.name);
        if !self.namespace.is_empty() {
            manifest["metadata"]["namespace"] = json!(self.namespace);
        }
        if self.kind != kinds::NAMESPACE {
            manifest["metadata"]["labels"][labels::CREATED_BY_RAMEN] = json!("true");
        }
        manifest
    }

    fn annotations(&self) -> Value {
        let of = |(namespace, name): &(String, String)| json!({annotations::DRPC_NAMESPACE: namespace, annotations::DRPC_NAME: name});
        self.drpc.as_ref().map_or(json!({}), of)
    }
}

/// What becomes of a namespace that a cluster has already.
#[derive(Clone, Copy, PartialEq)]
enum IfExists {
    Update,
    Keep,
}

/// An object as a cluster shows it.
pub(super) struct View {
    pub seen: Seen<Value>,
    /// Whether it is unknown only because it has just been asked for.
    pub pending: bool,
}

/// The way to one cluster. What is read through it wakes the reader when it changes.
pub(super) struct ClusterLink<'a> {
    pub transport: Transport,
    pub frame: &'a Frame,
    pub claims: &'a Claims,
    pub cluster: &'a str,
}

impl ClusterLink<'_> {
    /// The cluster's ID.
    pub async fn identity(&self) -> Result<String, Cause> {
        match self.transport {
            Transport::Ocm => ocm::identity(self).await,
            Transport::Direct => direct::identity(self).await,
        }
    }

    /// The kubeconfig that the last request used, if the hub holds one.
    pub fn access(&self) -> Option<Access> {
        (self.transport == Transport::Direct).then(|| Access {
            namespace: self.frame.process().namespace.clone(),
            expires: self.frame.credential_expiry(self.cluster),
        })
    }

    /// The object with its status.
    pub async fn view(&self, object: &RemoteObject) -> View {
        let seen = match self.transport {
            Transport::Ocm => match Box::pin(ocm::view(self, object)).await {
                Ok(view) => return view,
                Err(why) => Seen::Unknown(why),
            },
            Transport::Direct => direct::objects(self, object).await.look(&object.name).await,
        };
        View {
            seen,
            pending: false,
        }
    }

    /// What was last sent. With direct access that is what is there.
    pub async fn sent(&self, object: &RemoteObject, shown: &View) -> Seen<Value> {
        match self.transport {
            Transport::Ocm => ocm::sent(self, object).await,
            Transport::Direct => shown.seen.clone(),
        }
    }

    /// What an agent keeps applying. With direct access there is none.
    pub async fn enforced(&self, object: &RemoteObject) -> Seen<Value> {
        match self.transport {
            Transport::Ocm => ocm::sent(self, object).await,
            Transport::Direct => Seen::Absent,
        }
    }

    /// What has become of the last [`Self::send`]. With direct access that fails by itself.
    pub async fn delivery(&self, object: &RemoteObject) -> Delivery {
        match self.transport {
            Transport::Ocm => ocm::delivery(self, object).await,
            Transport::Direct => Delivery::Done,
        }
    }

    /// Why the cluster's agent cannot apply what was sent.
    pub async fn refusal(&self, object: &RemoteObject) -> Option<Cause> {
        match self.delivery(object).await {
            Delivery::Refused(why) => Some(why),
            Delivery::Done | Delivery::Pending(_) => None,
        }
    }

    /// Has the object made or changed. Labels and annotations of others stay.
    pub async fn send(&self, object: &RemoteObject, manifest: Value) -> Result<()> {
        self.write(object, manifest, IfExists::Update).await
    }

    /// Has a namespace created, unless it exists. So its label proves that Ramen has created it.
    pub async fn create(&self, namespace: &RemoteObject) -> Result<()> {
        let manifest = json!({"metadata": {"labels": {labels::CREATED_BY_RAMEN: "true"}}});
        self.write(namespace, manifest, IfExists::Keep).await
    }

    async fn write(&self, object: &RemoteObject, manifest: Value, mode: IfExists) -> Result<()> {
        self.may_write().await?;
        let manifest = object.address(manifest);
        match self.transport {
            Transport::Ocm => Box::pin(ocm::send(self, object, manifest, mode)).await,
            Transport::Direct => Box::pin(direct::send(self, object, manifest, mode)).await,
        }
    }

    /// Has it deleted.
    pub async fn withdraw(&self, object: &RemoteObject) -> Result<()> {
        self.may_write().await?;
        match self.transport {
            Transport::Ocm => ocm::withdraw(self, object).await,
            Transport::Direct => {
                direct::objects(self, object)
                    .await
                    .delete(&object.name)
                    .await
            }
        }
    }

    /// Stops sending it, and leaves it on the cluster.
    pub async fn abandon(&self, object: &RemoteObject) -> Result<()> {
        match self.transport {
            Transport::Ocm => Box::pin(ocm::abandon(self, object)).await,
            Transport::Direct => Ok(()),
        }
    }

    /// Removes what the hub keeps for an object that is gone, or is a namespace and stays.
    pub async fn forget(&self, object: &RemoteObject) -> Result<()> {
        match self.transport {
            Transport::Ocm => Box::pin(ocm::forget(self, object)).await,
            Transport::Direct => Ok(()),
        }
    }

    /// Removes what else the hub keeps for the DRPC of this VRG, whatever its spec says now. The VRG must be gone.
    pub async fn release(&self, vrg: &RemoteObject) -> Result<()> {
        match self.transport {
            Transport::Ocm => Box::pin(ocm::release(self, vrg)).await,
            Transport::Direct => Ok(()),
        }
    }

    /// Withdraws and forgets the objects of a cluster-scoped kind that the hub has sent or viewed, but for these.
    pub async fn retain(&self, kind: Kind, names: &BTreeSet<String>) -> Result<()> {
        // Of the other kinds only views are removed.
        if kind == kinds::MAINTENANCE_MODE {
            self.may_write().await?;
        }
        match self.transport {
            Transport::Ocm => Box::pin(ocm::retain(self, kind, names)).await,
            Transport::Direct => Box::pin(direct::retain(self, kind, names)).await,
        }
    }
}

/// What cannot be decoded is not known.
pub(super) fn decoded<T: DeserializeOwned>(seen: Seen<Value>) -> Seen<T> {
    match seen.map_into(serde_json::from_value) {
        Seen::Present(Ok(object)) => Seen::Present(object),
        Seen::Present(Err(why)) => {
            Seen::Unknown(format!("its response cannot be decoded: {why}").into())
        }
        Seen::Absent => Seen::Absent,
        Seen::Unknown(why) => Seen::Unknown(why),
    }
}
