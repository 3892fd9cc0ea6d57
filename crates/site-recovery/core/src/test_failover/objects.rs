//! The objects that a test has created on its cluster, found by their label.

use farshore_common::ObjectRef;
use farshore_common::kind::{Kind, kind};
use farshore_common::object::{name, namespace, uid};
use farshore_common::snapshot::is_named_after;
use farshore_site_recovery_api::meta::labels;
use serde_json::Value;

/// Stands in for the account of a VM's `serviceAccount` volume. It goes with the namespace, and is never listed.
pub use farshore_common::kind::SERVICE_ACCOUNT as ACCOUNT;
pub use farshore_common::kind::{JOB, NAMESPACE, PERSISTENT_VOLUME_CLAIM as CLAIM};
pub use farshore_common::snapshot::{SNAPSHOT, SNAPSHOT_CONTENT as CONTENT};

pub use crate::kinds::{INSTANCE, VM};

/// Isolation.
pub const POLICY: Kind = kind("networking.k8s.io/v1", "NetworkPolicy", "networkpolicies");

/// All that a test makes, in the order in which they are read. Its namespace holds all but the snapshots. KubeVirt makes the
/// instances, with the labels of the test VMs' templates.
pub const KINDS: [Kind; 8] = [
    NAMESPACE, POLICY, CLAIM, VM, INSTANCE, JOB, SNAPSHOT, CONTENT,
];

/// Everything that carries the test's label.
#[derive(Clone, Debug, Default)]
pub struct TestObjects(Vec<Value>);

impl TestObjects {
    /// What was found, each object with its `apiVersion` and `kind`.
    pub fn new(objects: Vec<Value>) -> Self {
        Self(objects)
    }

    /// An object by kind, namespace (none for kinds without) and name.
    pub fn get(&self, kind: Kind, namespace: &str, name: &str) -> Option<&Value> {
        self.of(kind).find(|o| {
            text(o, "/metadata/name") == name && text(o, "/metadata/namespace") == namespace
        })
    }

    /// All objects of a kind.
    pub fn of(&self, kind: Kind) -> impl Iterator<Item = &Value> {
        self.0
            .iter()
            .filter(move |o| o["kind"] == kind.kind && o["apiVersion"] == kind.api_version)
    }

    /// Whether nothing is left.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All objects, as `Kind namespace/name`.
    pub fn titles(&self) -> Vec<String> {
        self.0.iter().map(title).collect()
    }
}

/// `Kind namespace/name`.
pub fn title(object: &Value) -> String {
    ObjectRef::new(text(object, "/kind"), namespace(object), name(object)).to_string()
}

/// A text of an object by its path; empty when there is none.
pub fn text<'a>(object: &'a Value, path: &str) -> &'a str {
    object
        .pointer(path)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

/// The volume of a test's claim, unless its name shows that it is the clone.
pub fn volume_to_check(claim: &Value) -> Option<&str> {
    let volume = text(claim, "/spec/volumeName");
    (!volume.is_empty() && !is_named_after(volume, uid(claim))).then_some(volume)
}

/// The selector of everything that a test has made.
pub fn selector(zone: &str, test: &str) -> String {
    format!("{}={zone},{}={test}", labels::ZONE, labels::TEST_FAILOVER)
}
