//! What the plan of a rebuild writes. Each step can be repeated, and leaves an object that exists as it is unless it says otherwise.

use std::fmt;

use serde_json::Value;

use super::{Address, Facts};
use crate::kind::Kind;

/// An object to create on the hub.
#[derive(Clone, Debug, PartialEq)]
pub struct Object {
    /// Its kind, which the plan chooses and not the copy.
    pub kind: Kind,
    /// Its manifest.
    pub manifest: Value,
    /// The object on the hub that owns it.
    pub owner: Option<Address>,
}

impl Object {
    /// An object without an owner.
    pub fn new(kind: Kind, mut manifest: Value) -> Self {
        manifest["apiVersion"] = kind.api_version.into();
        manifest["kind"] = kind.kind.into();
        Self {
            kind,
            manifest,
            owner: None,
        }
    }

    /// The same with an owner.
    #[must_use]
    pub fn owned_by(self, owner: Address) -> Self {
        let owner = Some(owner);
        Self { owner, ..self }
    }

    /// Where it belongs.
    pub fn address(&self) -> Address {
        Address::of(self.kind, &self.manifest)
    }
}

/// An operator's chart. Its Deployment and its ServiceAccount have one name.
#[derive(Clone, Debug, PartialEq)]
pub struct Operator {
    /// The name of the chart.
    pub chart: &'static str,
    /// The name of its Deployment.
    pub name: &'static str,
    /// The name of a new release.
    pub release: &'static str,
    /// The namespace of a new release.
    pub namespace: String,
    /// The chart's values.
    pub values: Value,
}

/// A write, or a wait.
#[derive(Debug)]
pub enum Step {
    /// Creates a namespace.
    Namespace(String),
    /// Installs an operator.
    Install(Operator),
    /// Creates objects, without their status. It waits while their kind is not served or their webhook has not started.
    Create(&'static str, Vec<Object>),
    /// Creates an object with an annotation that keeps its operator from it, and gives it its status. Without that, the
    /// operator would act between the two requests, on roles that it derives from the spec.
    Hold {
        /// The object.
        object: Object,
        /// The annotation.
        marker: &'static str,
        /// Whether an object that exists is held and given the status too. It keeps its spec.
        adopt: bool,
    },
    /// Removes that annotation, if the object has it.
    Release(Address, &'static str),
    /// Gives an object its manifest's status.
    Status(Object),
    /// Sends a merge patch.
    Patch(Address, Value),
    /// Deletes the object with this UID.
    Delete(Address, String),
    /// Writes the hub's epoch into an annotation: on the hub to grant it an engine's sites, on a site to claim that.
    Epoch {
        /// The object.
        object: Address,
        /// The annotation.
        annotation: &'static str,
        /// The labels of the object, if it may have to be created.
        create: Option<Value>,
    },
    /// Stores a kubeconfig with a new token in a Secret. The administrator's access is never stored.
    Token {
        /// The ServiceAccount, on a site.
        account: Address,
        /// The Secret. One that exists gains the key.
        secret: Object,
        /// The key.
        key: String,
    },
    /// Stores the credential of a zone for a site, as `tsrctl` does.
    ZoneCredential {
        /// The index of the site.
        site: usize,
        /// The zone.
        zone: String,
        /// The zone's name for the site.
        cluster: String,
        /// The Secret.
        secret: Address,
        /// Its key.
        key: String,
    },
    /// Reads again, until the decision names nothing that it waits for.
    Then(Then),
}

/// The further steps, or what they wait for. An empty text is a wait without a known cause.
pub type Decision = dyn Fn(&Facts) -> Result<Vec<Step>, String> + Send + Sync;

/// A decision that depends on what the earlier steps have caused.
pub struct Then {
    /// What it is about.
    pub what: String,
    /// The decision.
    pub decide: Box<Decision>,
}

impl fmt::Debug for Then {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)
    }
}

impl Step {
    /// See [`Step::Then`].
    pub fn then(
        what: impl Into<String>,
        decide: impl Fn(&Facts) -> Result<Vec<Self>, String> + Send + Sync + 'static,
    ) -> Self {
        Self::Then(Then {
            what: what.into(),
            decide: Box::new(decide),
        })
    }

    /// Waits while `waits` names a cause.
    pub fn wait(
        what: impl Into<String>,
        waits: impl Fn(&Facts) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        Self::then(what, move |facts| waits(facts).map_or(Ok(Vec::new()), Err))
    }
}
