//! The manifests of writes, and the names that make sending a request twice the same as sending it once.
//!
//! A request is named after its spec and after the earlier requests of that name that are over. So two users who see the
//! same state create the same object, and the next request after its end gets another name.

use farshore_common::names::cut;
use farshore_common::{digest, object};
use farshore_plan_api::RecoveryRun;
use farshore_ramen_api::DRTest;
use farshore_site_recovery_api::{FailoverRequest, RestoreRequest, TestFailover};
use farshore_testudo_api::{DisasterDrill, DisasterOperation};
use kube::{Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::board::HubObjects;
use crate::board::operations::OperationRecord;

/// The characters and length of the suffix that an API server gives a `generateName`.
const ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
const SUFFIX: usize = 5;
/// The name of a request becomes the value of a label.
const STEM: usize = 63 - SUFFIX - 1;
/// The fields of a spec that do not change what is asked for.
const INCIDENTAL: [&str; 4] = ["reason", "requestedBy", "approvals", "paused"];

/// The fields of a spec that name what it is for.
const WORKLOAD: [&str; 5] = [
    "protectionGroupRef",
    "instanceName",
    "groupName",
    "drpcName",
    "planRef",
];

/// A kind whose objects each ask for one operation.
pub trait Request: Resource<DynamicType = ()> + Serialize + DeserializeOwned + 'static {
    fn has_ended(&self) -> bool;
}

macro_rules! recorded_requests {
    ($($kind:ty),+) => {$(
        impl Request for $kind {
            fn has_ended(&self) -> bool {
                self.details().is_none_or(|details| details.operation.ended)
            }
        }
    )+};
}

recorded_requests!(
    FailoverRequest,
    TestFailover,
    RestoreRequest,
    DisasterOperation,
    DisasterDrill,
    DRTest
);

impl Request for RecoveryRun {
    fn has_ended(&self) -> bool {
        RecoveryRun::has_ended(self)
    }
}

/// A manifest of a kind.
pub fn manifest<K: Resource<DynamicType = ()>>(metadata: Value, spec: Value) -> Value {
    json!({ "apiVersion": K::api_version(&()), "kind": K::kind(&()), "metadata": metadata, "spec": spec })
}

/// A manifest that means this very object, not a later one of its name.
pub fn same<K: Resource<DynamicType = ()>>(object: &K, spec: Value) -> Value {
    let own = object.meta();
    manifest::<K>(
        json!({ "namespace": own.namespace, "name": own.name, "uid": own.uid }),
        spec,
    )
}

/// A new request, named such as `shop-drill-x7k2p` for the `subject` shop and `what` drill. If an equal request is running, it
/// gets that one's name and UID, and is never created.
pub fn new<K: Request>(
    objects: &HubObjects,
    namespace: &str,
    subject_and_what: (&str, &str),
    spec: impl Serialize,
) -> Value {
    replacing::<K>(objects, namespace, subject_and_what, &json!(spec), &[])
}

/// As [`new`], for a request that ends those with the names `replaced`. It joins none of them.
pub fn replacing<K: Request>(
    objects: &HubObjects,
    namespace: &str,
    (subject, what): (&str, &str),
    spec: &Value,
    replaced: &[String],
) -> Value {
    let is_replaced = |other: &K| replaced.contains(&other.name_any());
    if let Some(equal) = running::<K>(objects, namespace, spec).filter(|equal| !is_replaced(equal))
    {
        return same(equal, spec.clone());
    }
    let prefix = prefix(subject, what);
    let superseded = Vec::from_iter(
        open_and_equal::<K>(objects, namespace, spec)
            .into_iter()
            .map(ResourceExt::name_any),
    );
    let earlier = objects.within::<K>(namespace).filter(|other| {
        let name = other.name_any();
        name.starts_with(&prefix)
            && (is_finished(*other) || superseded.contains(&name) || is_replaced(other))
    });
    let mut earlier = Vec::from_iter(earlier.map(ResourceExt::uid));
    earlier.sort();
    let name = prefix + &suffix(&json!([essence(spec), earlier]));
    manifest::<K>(
        json!({ "namespace": namespace, "name": name }),
        spec.clone(),
    )
}

/// The request that asks for the same as this spec, is not over, and has no other for its workload after it. That other one
/// may undo it.
pub fn running<'a, K: Request>(
    objects: &'a HubObjects,
    namespace: &'a str,
    spec: &Value,
) -> Option<&'a K> {
    let equal = open_and_equal::<K>(objects, namespace, spec);
    let newest = *equal
        .iter()
        .max_by_key(|request| request.creation_timestamp())?;
    // Creation times have whole seconds, so one of the same second may be later.
    let is_later = |other: &K| {
        other.creation_timestamp() >= newest.creation_timestamp()
            && !is_finished(other)
            && equal
                .iter()
                .all(|request| request.name_any() != other.name_any())
            && {
                let other = json!(other);
                WORKLOAD
                    .iter()
                    .all(|field| other["spec"][field] == spec[field])
            }
    };
    (!objects.within::<K>(namespace).any(is_later)).then_some(newest)
}

fn open_and_equal<'a, K: Request>(
    objects: &'a HubObjects,
    namespace: &'a str,
    spec: &Value,
) -> Vec<&'a K> {
    // Its type fills in the defaults.
    let Ok(asked) = serde_json::from_value::<K>(manifest::<K>(json!({}), spec.clone())) else {
        return Vec::new();
    };
    let asked = essence(&json!(asked)["spec"]);
    let all = objects.within::<K>(namespace);
    all.filter(|other| !is_finished(*other) && essence(&json!(other)["spec"]) == asked)
        .collect()
}

fn is_finished<K: Request>(request: &K) -> bool {
    request.has_ended() || is_withdrawn(&json!(request))
}

fn is_withdrawn(request: &Value) -> bool {
    let spec = &request["spec"];
    object::is_deleted(request) || spec["abort"] == true || spec["cleanup"] == true
}

/// Whether a stored request has ended or was withdrawn. None if it is of no kind of [`Request`].
fn is_over(stored: &Value) -> Option<bool> {
    fn check<K: Request>(stored: &Value) -> Option<bool> {
        if stored["kind"] != *K::kind(&()) {
            return None;
        }
        Some(K::deserialize(stored).is_ok_and(|request| is_finished(&request)))
    }
    let kinds: [fn(&Value) -> Option<bool>; 7] = [
        check::<FailoverRequest>,
        check::<TestFailover>,
        check::<RestoreRequest>,
        check::<DisasterOperation>,
        check::<DisasterDrill>,
        check::<DRTest>,
        check::<RecoveryRun>,
    ];
    kinds.iter().find_map(|check| check(stored))
}

/// What it means for a create that an object has its name.
#[derive(Debug, PartialEq)]
pub enum Existing {
    /// That object is what was asked for.
    Same,
    /// It is an earlier request that the proposal has not seen. The new one takes this name instead.
    Earlier { next_name: String },
    /// It is something else.
    Other,
}

pub fn existing(new: &Value, stored: &Value) -> Existing {
    let is_equal = contains(&stored["spec"], &essence(&new["spec"]));
    match is_over(stored) {
        Some(false) | None if is_equal && !object::is_deleted(stored) => Existing::Same,
        Some(_) => Existing::Earlier {
            next_name: without_suffix(new) + &suffix(&stored["metadata"]["uid"]),
        },
        None => Existing::Other,
    }
}

/// The same for a dry run, which must not fail because an equal request exists.
pub fn for_dry_run(new: &Value) -> Value {
    let mut tried = new.clone();
    if is_over(new).is_some() && new["metadata"]["name"].is_string() {
        tried["metadata"]["generateName"] = without_suffix(new).into();
        tried["metadata"]["name"].take();
        tried["metadata"]["uid"].take();
    }
    tried
}

/// The subject is shortened first, so that the name still tells what it asks for.
fn prefix(subject: &str, what: &str) -> String {
    let what = cut(what, STEM / 2);
    format!("{}-{what}-", cut(subject, STEM - what.len() - 1))
}

fn without_suffix(request: &Value) -> String {
    let name = object::name(request);
    let stem = name.rsplit_once('-').map_or(name, |(stem, _)| stem);
    let short: String = stem.chars().take(STEM).collect();
    format!("{}-", short.trim_end_matches('.'))
}

fn suffix(state: &Value) -> String {
    let mut number = u64::from_str_radix(&digest::of(state), 16).unwrap_or_default();
    let base = ALPHABET.len() as u64;
    let mut suffix = String::new();
    for _ in 0..SUFFIX {
        suffix.push(char::from(ALPHABET[(number % base) as usize]));
        number /= base;
    }
    suffix
}

fn essence(spec: &Value) -> Value {
    let mut spec = spec.clone();
    if let Some(fields) = spec.as_object_mut() {
        fields.retain(|key, value| !value.is_null() && !INCIDENTAL.contains(&key.as_str()));
    }
    spec
}

/// Whether `stored` has all that `asked` has. The server adds defaults, and drops nulls.
fn contains(stored: &Value, asked: &Value) -> bool {
    match (stored, asked) {
        (_, Value::Null) => true,
        (_, Value::Object(fields)) => fields
            .iter()
            .all(|(key, value)| contains(&stored[key], value)),
        (Value::Array(stored), Value::Array(asked)) => {
            stored.len() == asked.len() && stored.iter().zip(asked).all(|(a, b)| contains(a, b))
        }
        _ => stored == asked,
    }
}
