//! Short sequences of writes on one cluster, such as giving a volume to another claim.
//!
//! A sequence is one pure function, which returns at the first thing that is not as wanted. It stores no position, so any
//! process can continue it after any write. `runtime::converge` carries it out.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::kind::Kind;
use crate::object::{Object, name, namespace, resource_version, uid};

/// One read. The namespace is empty for a whole cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Query {
    /// With a namespace and a name. The answer is null if there is no such object.
    Get(Kind, String, String),
    /// With a namespace and a label selector.
    List(Kind, String, String),
}

/// One write. The metadata in its value names the object.
#[derive(Clone, PartialEq)]
pub enum Write {
    /// Creates an object, unless one of its name exists.
    Create(Kind, Value),
    /// Sends a merge patch.
    Patch(Kind, Value),
    /// Sends a merge patch to the status.
    PatchStatus(Kind, Value),
    /// Deletes the object, if it still has this UID.
    Delete(Kind, Value),
}

impl Write {
    /// Creates an object from a manifest that need not name its kind.
    pub fn create(kind: Kind, manifest: Value) -> Self {
        Self::Create(kind, kind.manifest(manifest))
    }

    /// A merge patch that is a conflict if the object has changed since it was read.
    pub fn patch(kind: Kind, object: &dyn Object, patch: Value) -> Self {
        Self::Patch(kind, guarded(object, patch))
    }

    /// As [`Self::patch`], to the status.
    pub fn status(kind: Kind, object: &dyn Object, status: Value) -> Self {
        Self::PatchStatus(kind, guarded(object, json!({"status": status})))
    }

    /// Deletes an object that was read.
    pub fn delete(kind: Kind, object: &dyn Object) -> Self {
        let metadata =
            json!({"namespace": namespace(object), "name": name(object), "uid": uid(object)});
        Self::Delete(kind, json!({"metadata": metadata}))
    }
}

/// Names the object and its version in a patch.
fn guarded(object: &dyn Object, mut patch: Value) -> Value {
    patch["metadata"]["name"] = name(object).into();
    patch["metadata"]["resourceVersion"] = resource_version(object).into();
    if !namespace(object).is_empty() {
        patch["metadata"]["namespace"] = namespace(object).into();
    }
    patch
}

/// It leaves out the value, which may be a Secret.
impl std::fmt::Debug for Write {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (verb, kind, object) = match self {
            Self::Create(kind, object) => ("creating", kind, object),
            Self::Patch(kind, object) => ("changing", kind, object),
            Self::PatchStatus(kind, object) => ("changing the status of", kind, object),
            Self::Delete(kind, object) => ("deleting", kind, object),
        };
        let object = crate::ObjectRef::new(kind.kind, namespace(object), name(object));
        write!(f, "{verb} {object}")
    }
}

/// Why a sequence has no result yet.
#[derive(Clone, Debug, PartialEq)]
pub enum Pending {
    /// It needs this answer.
    Read(Query),
    /// These writes are due, in order.
    Write(Vec<Write>),
    /// See [`Outcome::Waiting`].
    Waiting(String),
    /// See [`Outcome::Failed`].
    Failed(String),
}

impl From<Write> for Pending {
    fn from(write: Write) -> Self {
        Self::Write(vec![write])
    }
}

/// What a sequence decides.
pub type Decided<T> = Result<T, Pending>;

/// Continues a sequence only if no write is due.
pub fn after(writes: impl IntoIterator<Item = Write>) -> Decided<()> {
    match Vec::from_iter(writes) {
        none if none.is_empty() => Ok(()),
        due => Err(Pending::Write(due)),
    }
}

/// Decides several sequences side by side, so that one which waits does not hold up the others' writes.
pub fn together<T>(all: impl IntoIterator<Item = Decided<T>>) -> Decided<Vec<T>> {
    let (mut results, mut waiting) = (Vec::new(), None);
    for decided in all {
        match decided {
            Ok(result) => results.push(result),
            Err(wait @ Pending::Waiting(_)) => waiting = waiting.or(Some(wait)),
            Err(other) => return Err(other),
        }
    }
    waiting.map_or(Ok(results), Err)
}

/// How far a sequence has come. The texts are clauses.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome<T> {
    /// It has ended.
    Done(T),
    /// Another controller has to act first.
    Waiting(String),
    /// Waiting would not help.
    Failed(String),
}

/// The answers since the last write. A read that fails ends the attempt, so nothing here is unknown.
#[derive(Default)]
pub struct Reads(BTreeMap<Query, Value>);

impl Reads {
    /// Records an answer.
    pub fn answer(&mut self, query: Query, answer: Value) {
        self.0.insert(query, answer);
    }

    /// One object, if it exists.
    pub fn get<T: DeserializeOwned>(
        &self,
        kind: Kind,
        namespace: &str,
        name: &str,
    ) -> Decided<Option<T>> {
        // Users write names into references, and a name becomes part of a URL.
        if !crate::text::is_name(name) {
            return Ok(None);
        }
        self.decode(kind, Query::Get(kind, namespace.into(), name.into()))
    }

    /// The objects that a label selector selects.
    pub fn list<T: DeserializeOwned>(
        &self,
        kind: Kind,
        namespace: &str,
        selector: &str,
    ) -> Decided<Vec<T>> {
        self.decode(kind, Query::List(kind, namespace.into(), selector.into()))
    }

    fn decode<T: DeserializeOwned>(&self, kind: Kind, query: Query) -> Decided<T> {
        let answer = self.0.get(&query).ok_or(Pending::Read(query))?;
        T::deserialize(answer)
            .map_err(|why| Pending::Failed(format!("a {} is invalid: {why}", kind.kind)))
    }
}
