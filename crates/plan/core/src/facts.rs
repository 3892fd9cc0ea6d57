//! What a decision reads, and what it writes.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use farshore_common::kind::Kind;
use farshore_common::{Cause, ObjectRef, Seen, kinds};
use farshore_plan_api::plan::{self, SecretRef};
use serde::de::DeserializeOwned;
use serde_json::Value;

kinds! {
    PLAN = "farshore.io/v1alpha1" "RecoveryPlan" "recoveryplans";
    RUN = "farshore.io/v1alpha1" "RecoveryRun" "recoveryruns";
    GROUP = "siterecovery.trilio.io/v1alpha1" "ProtectionGroup" "protectiongroups";
    FAILOVER = "siterecovery.trilio.io/v1alpha1" "FailoverRequest" "failoverrequests";
    TEST = "siterecovery.trilio.io/v1alpha1" "TestFailover" "testfailovers";
    INSTANCE = "testudo.softcdata.com/v1" "DisasterInstance" "disasterinstances";
    LEVELS = "testudo.softcdata.com/v1" "DisasterGroup" "disastergroups";
    OPERATION = "testudo.softcdata.com/v1" "DisasterOperation" "disasteroperations";
    DRILL = "testudo.softcdata.com/v1" "DisasterDrill" "disasterdrills";
    DRPC = "ramendr.openshift.io/v1alpha1" "DRPlacementControl" "drplacementcontrols";
    VMI = "kubevirt.io/v1" "VirtualMachineInstance" "virtualmachineinstances";
    ACCESS_REVIEW = "authorization.k8s.io/v1" "SubjectAccessReview" "subjectaccessreviews";
}

/// The operator's settings.
#[derive(Clone, Debug)]
pub struct Settings {
    /// An image with BusyBox.
    pub probe_image: String,
    /// The user of a probe's pod. OpenShift assigns one itself.
    pub probe_user: Option<i64>,
    /// The values of the chart that a rebuilt hub needs.
    pub values: Value,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            probe_image: "busybox:1.36".into(),
            probe_user: Some(65534),
            values: Value::Null,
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

    pub(crate) fn of(kind: Kind, object: &plan::ObjectRef) -> Self {
        Self::new(kind, &object.namespace, &object.name)
    }

    /// Its API path, or that of its collection if it has no name. None if a name is invalid: names come from users'
    /// objects, and must not lead to another resource.
    pub fn path(&self) -> Option<String> {
        let part = |prefix: &str, name: &str| match name {
            "" => Some(String::new()),
            name => farshore_common::text::is_name(name).then(|| format!("{prefix}/{name}")),
        };
        let (scope, name) = (part("/namespaces", &self.namespace)?, part("", &self.name)?);
        let (api_version, plural) = (self.kind.api_version, self.kind.plural);
        Some(format!("/apis/{api_version}{scope}/{plural}{name}"))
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

/// A read. Manifests are JSON text, so that queries have an order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Query {
    /// The object. One of a kind that is not served is absent.
    Get(Key),
    /// An array of all objects of the key's kind and namespace.
    List(Key),
    /// What a server-side dry run would create. A refusal is unknown, with its cause.
    DryRun(Key, String),
    /// An array of the warnings of a server-side dry run on the hub.
    Warnings(Key, String),
}

/// A write. Each can be repeated.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Creates the object, unless it exists.
    Create(Key, Value),
    /// Sends a merge patch.
    Patch(Key, Value),
    /// Deletes the object, and what it owns.
    Delete(Key),
}

/// The answers that were read so far. What a decision needs depends on what it finds, so it asks here, and is made again
/// until nothing is [missing](Self::take_missing). Only that last decision counts.
#[derive(Debug, Default)]
pub struct Facts {
    answers: BTreeMap<Query, Seen<Value>>,
    missing: RefCell<BTreeSet<Query>>,
}

impl Facts {
    /// The queries that were asked since the last call, and have no answer.
    pub fn take_missing(&mut self) -> Vec<Query> {
        self.missing.take().into_iter().collect()
    }

    /// Records an answer.
    pub fn answer(&mut self, query: Query, answer: Seen<Value>) {
        self.answers.insert(query, answer);
    }

    pub(crate) fn ask<T: DeserializeOwned>(&self, query: Query) -> Seen<T> {
        match self.answers.get(&query) {
            Some(Seen::Present(value)) => T::deserialize(value)
                .map_or_else(|why| Seen::Unknown(why.to_string().into()), Seen::Present),
            Some(Seen::Absent) => Seen::Absent,
            Some(Seen::Unknown(cause)) => Seen::Unknown(cause.clone()),
            None => {
                self.missing.borrow_mut().insert(query);
                Seen::Unknown(Cause::from("not read yet"))
            }
        }
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, key: &Key) -> Seen<T> {
        self.ask(Query::Get(key.clone()))
    }

    pub(crate) fn list<T: DeserializeOwned>(&self, kind: Kind, namespace: &str) -> Seen<Vec<T>> {
        self.ask(Query::List(Key::new(kind, namespace, "")))
    }
}
