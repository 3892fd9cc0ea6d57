//! What a decision reads, and what it writes.

use std::any::{Any, TypeId};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use farshore_common::hub::Hub;
use farshore_common::kind::Kind;
use farshore_common::text::is_name;
use farshore_common::{ObjectRef, Seen, kinds};
use farshore_plan_api::plan::{self, SecretRef, Site};
use serde::de::DeserializeOwned;
use serde_json::Value;

kinds! {
    PLAN = "farshore.io/v1alpha1" "RecoveryPlan" "recoveryplans";
    RUN = "farshore.io/v1alpha1" "RecoveryRun" "recoveryruns";
    ZONE = "siterecovery.trilio.io/v1alpha1" "ProtectionZone" "protectionzones";
    GROUP = "siterecovery.trilio.io/v1alpha1" "ProtectionGroup" "protectiongroups";
    PROTECTION = "siterecovery.trilio.io/v1alpha1" "ProtectionRequest" "protectionrequests";
    FAILOVER = "siterecovery.trilio.io/v1alpha1" "FailoverRequest" "failoverrequests";
    TEST = "siterecovery.trilio.io/v1alpha1" "TestFailover" "testfailovers";
    CLUSTER = "testudo.softcdata.com/v1" "Cluster" "clusters";
    INSTANCE = "testudo.softcdata.com/v1" "DisasterInstance" "disasterinstances";
    LEVELS = "testudo.softcdata.com/v1" "DisasterGroup" "disastergroups";
    OPERATION = "testudo.softcdata.com/v1" "DisasterOperation" "disasteroperations";
    DRILL = "testudo.softcdata.com/v1" "DisasterDrill" "disasterdrills";
    DRPC = "ramendr.openshift.io/v1alpha1" "DRPlacementControl" "drplacementcontrols";
    DR_TEST = "ramendr.openshift.io/v1alpha1" "DRTest" "drtests";
    DR_POLICY = "ramendr.openshift.io/v1alpha1" "DRPolicy" "drpolicies";
    DR_CLUSTER = "ramendr.openshift.io/v1alpha1" "DRCluster" "drclusters";
    DNS_ENDPOINT = "externaldns.k8s.io/v1alpha1" "DNSEndpoint" "dnsendpoints";
    VM = "kubevirt.io/v1" "VirtualMachine" "virtualmachines";
    VMI = "kubevirt.io/v1" "VirtualMachineInstance" "virtualmachineinstances";
    ACCESS_REVIEW = "authorization.k8s.io/v1" "SubjectAccessReview" "subjectaccessreviews";
    RULES_REVIEW = "authorization.k8s.io/v1" "SelfSubjectRulesReview" "selfsubjectrulesreviews";
}

/// The operator's settings.
#[derive(Clone, Debug)]
pub struct Settings {
    /// An image with BusyBox.
    pub probe_image: String,
    /// Its replacement on each site that has its own registry.
    pub site_probe_images: BTreeMap<String, String>,
    /// The user of a probe's pod, where its namespace allows that.
    pub probe_user: Option<i64>,
    /// The values of the chart that a rebuilt hub needs.
    pub values: Value,
    /// The hub, for the copies that it writes.
    pub hub: Hub,
}

impl Settings {
    /// The image of a probe whose Job has this key.
    pub fn probe_image_for(&self, job: &Key) -> &str {
        let site = job.site.as_ref();
        site.and_then(|(name, _)| self.site_probe_images.get(name))
            .unwrap_or(&self.probe_image)
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            probe_image: "docker.io/library/busybox:1.36".into(),
            site_probe_images: BTreeMap::new(),
            probe_user: None,
            values: Value::Null,
            hub: Hub::default(),
        }
    }
}

/// Where an object is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The name of a site, and its kubeconfig in the plan's namespace. None is the hub.
    pub site: Option<(String, SecretRef)>,
    pub kind: Kind,
    /// Empty for the whole cluster.
    pub namespace: String,
    pub name: String,
}

impl Key {
    /// An object on the hub.
    pub fn new(kind: Kind, namespace: &str, name: &str) -> Self {
        Self {
            site: None,
            kind,
            namespace: namespace.into(),
            name: name.into(),
        }
    }

    /// An object on a site. None if the site has no kubeconfig.
    pub(crate) fn on(site: &Site, kind: Kind, namespace: &str, name: &str) -> Option<Self> {
        Some(Self {
            site: Some((site.name.clone(), site.kubeconfig_secret_ref.clone()?)),
            ..Self::new(kind, namespace, name)
        })
    }

    /// Another object on the same cluster.
    pub(crate) fn beside(&self, kind: Kind, namespace: &str, name: &str) -> Self {
        Self {
            site: self.site.clone(),
            ..Self::new(kind, namespace, name)
        }
    }

    pub(crate) fn site_name(&self) -> Option<&str> {
        self.site.as_ref().map(|(site, _)| site.as_str())
    }

    pub(crate) fn of(kind: Kind, object: &plan::ObjectRef) -> Self {
        Self::new(kind, &object.namespace, &object.name)
    }

    /// Its API path, or that of its collection if it has no name. None if a name is invalid: names come from users'
    /// objects, and must not lead to another resource.
    pub fn path(&self) -> Option<String> {
        self.kind.path(&self.namespace, &self.name)
    }

    /// How messages name it.
    pub fn object(&self) -> ObjectRef {
        let object = ObjectRef::new(self.kind.kind, &self.namespace, &self.name);
        match &self.site {
            Some((site, _)) => object.on(site),
            None => object,
        }
    }
}

/// What a DNS server is asked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Question {
    /// None is the hub's resolver.
    pub server: Option<IpAddr>,
    pub name: String,
    /// Such as `AAAA`.
    pub type_: &'static str,
}

/// A read. Manifests are JSON text, so that queries have an order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Query {
    /// The object. One of a kind that is not served is absent.
    Get(Key),
    /// The object's metadata alone.
    Metadata(Key),
    /// An array of the keys of a Secret or ConfigMap, without their values.
    Keys(Key),
    /// The name of the current context in the kubeconfig of the key's site.
    Context(Key),
    /// When the credential in that kubeconfig expires; absent if that is not known.
    Expiry(Key),
    /// An array of all objects of the key's kind and namespace.
    List(Key),
    /// What a strict server-side dry run would create; absent if the object exists. A refusal is unknown, with its cause.
    DryRun(Key, String),
    /// An array of the warnings of a server-side dry run on the hub.
    Warnings(Key, String),
    /// Whether the server is `authoritative`, and its `records`, each with `name`, `type`, `ttl` and `data`.
    Dns(Question),
}

impl Query {
    /// The object that it is about, if it goes to an API server.
    pub fn key(&self) -> Option<&Key> {
        match self {
            Self::Get(key)
            | Self::Metadata(key)
            | Self::Keys(key)
            | Self::Context(key)
            | Self::Expiry(key)
            | Self::List(key)
            | Self::DryRun(key, _)
            | Self::Warnings(key, _) => Some(key),
            Self::Dns(_) => None,
        }
    }
}

/// A write. Each can be repeated.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Creates the object, unless it exists.
    Create(Key, Value),
    /// Sends a merge patch.
    Patch(Key, Value),
    /// Deletes the object, and what it owns. A Job stays until its pods have gone.
    Delete(Key),
}

/// An answer as the type that a decision has asked for.
type Decoded = Arc<dyn Any + Send + Sync>;

/// A type that a step's workload is read as.
pub(crate) trait Workload: DeserializeOwned + Clone + Send + Sync + 'static {}

impl<T: DeserializeOwned + Clone + Send + Sync + 'static> Workload for T {}

/// The answers that were read so far.
#[derive(Debug, Default)]
pub struct Facts {
    answers: farshore_common::facts::Facts<Query>,
    /// A query is answered once, so these hold for all rounds of a decision.
    decoded: RefCell<BTreeMap<(Query, TypeId), Decoded>>,
}

impl Deref for Facts {
    type Target = farshore_common::facts::Facts<Query>;

    fn deref(&self) -> &Self::Target {
        &self.answers
    }
}

impl DerefMut for Facts {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.answers
    }
}

impl Facts {
    fn decode_once<T>(&self, query: Query) -> Seen<Arc<T>>
    where
        T: DeserializeOwned + Send + Sync + 'static,
    {
        let entry = (query, TypeId::of::<T>());
        let known = self.decoded.borrow().get(&entry).cloned();
        if let Some(known) = known.and_then(|it| it.downcast::<T>().ok()) {
            return Seen::Present(known);
        }
        let seen = self.ask::<T>(entry.0.clone()).map_into(Arc::new);
        if let Seen::Present(found) = &seen {
            let found: Decoded = Arc::<T>::clone(found);
            self.decoded.borrow_mut().insert(entry, found);
        }
        seen
    }

    /// As [`Self::get`], for an object that many decisions read. It is decoded once.
    pub(crate) fn get_shared<T>(&self, key: &Key) -> Seen<Arc<T>>
    where
        T: DeserializeOwned + Send + Sync + 'static,
    {
        self.decode_once(Query::Get(key.clone()))
    }

    /// The same as a copy, which costs less than decoding it in each round.
    pub(crate) fn workload<T: Workload>(&self, key: &Key) -> Seen<T> {
        self.get_shared(key).map_into(Arc::unwrap_or_clone)
    }

    /// As [`Self::list`], and decoded once.
    pub(crate) fn list_shared<T>(&self, kind: Kind, namespace: &str) -> Seen<Arc<Vec<T>>>
    where
        T: DeserializeOwned + Send + Sync + 'static,
    {
        self.decode_once(Query::List(Key::new(kind, namespace, "")))
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, key: &Key) -> Seen<T> {
        self.ask(Query::Get(key.clone()))
    }

    /// As [`Self::get`], for a name that nothing has validated.
    pub(crate) fn get_named<T: DeserializeOwned>(&self, key: &Key) -> Seen<T> {
        match is_name(&key.name) {
            true => self.get(key),
            false => Seen::Absent,
        }
    }

    pub(crate) fn list<T: DeserializeOwned>(&self, kind: Kind, namespace: &str) -> Seen<Vec<T>> {
        self.ask(Query::List(Key::new(kind, namespace, "")))
    }
}
