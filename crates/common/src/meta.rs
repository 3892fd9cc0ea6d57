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

/// A label.
pub fn label<'a>(of: &'a ObjectMeta, key: &str) -> &'a str {
    entry(of.labels.as_ref(), key)
}

/// An annotation.
pub fn annotation<'a>(of: &'a ObjectMeta, key: &str) -> &'a str {
    entry(of.annotations.as_ref(), key)
}

fn entry<'a>(map: Option<&'a BTreeMap<String, String>>, key: &str) -> &'a str {
    map.and_then(|map| map.get(key)).map_or("", String::as_str)
}

/// A time as the API stores it: in whole seconds.
pub fn time(now: Timestamp) -> Time {
    Time(crate::conditions::whole_second(now))
}
