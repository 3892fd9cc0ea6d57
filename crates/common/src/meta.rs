//! Reading `ObjectMeta`. What is absent reads as empty. [`crate::object`] does the same for objects that are JSON.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};

/// The name.
pub fn name(of: &ObjectMeta) -> &str {
    of.name.as_deref().unwrap_or_default()
}

/// The namespace.
pub fn namespace(of: &ObjectMeta) -> &str {
    of.namespace.as_deref().unwrap_or_default()
}

/// Both.
pub fn namespace_and_name(of: &ObjectMeta) -> (&str, &str) {
    (namespace(of), name(of))
}

/// `namespace/name`.
pub fn path(of: &ObjectMeta) -> String {
    format!("{}/{}", namespace(of), name(of))
}

/// The UID.
pub fn uid(of: &ObjectMeta) -> &str {
    of.uid.as_deref().unwrap_or_default()
}

/// Whether it has this finalizer.
pub fn has_finalizer(of: &ObjectMeta, finalizer: &str) -> bool {
    of.finalizers.iter().flatten().any(|it| it == finalizer)
}

/// The first of these objects that has this name.
pub fn named<'a, K: kube::Resource>(all: &'a [K], wanted: &str) -> Option<&'a K> {
    all.iter().find(|it| name(it.meta()) == wanted)
}

/// A label.
pub fn label<'a>(of: &'a ObjectMeta, key: &str) -> &'a str {
    entry(&of.labels, key).unwrap_or_default()
}

/// An annotation.
pub fn annotation<'a>(of: &'a ObjectMeta, key: &str) -> &'a str {
    entry(&of.annotations, key).unwrap_or_default()
}

/// One of the labels or annotations, for a reader to whom empty and absent differ.
pub fn entry<'a>(map: &'a Option<BTreeMap<String, String>>, key: &str) -> Option<&'a str> {
    map.as_ref()?.get(key).map(String::as_str)
}

/// A time as the API stores it: in whole seconds.
pub fn time(now: Timestamp) -> Time {
    Time(crate::conditions::whole_second(now))
}

/// A stored time, or `default` if there is none.
pub fn time_or(stored: &Option<Time>, default: Timestamp) -> Timestamp {
    stored.as_ref().map_or(default, |at| at.0)
}
