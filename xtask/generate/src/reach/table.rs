//! The format of `reach.yaml`.

use std::collections::BTreeMap;

use anyhow::Context;
use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Table {
    pub permissions: BTreeMap<String, Permission>,
    /// Names of fields that hold no name.
    #[cfg_attr(not(test), expect(dead_code))]
    pub plain: Vec<String>,
    /// The kinds of each chart, as `<plural>.<group>`.
    pub charts: BTreeMap<String, BTreeMap<String, Kind>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Permission {
    pub verb: String,
    /// As `<plural>.<group>`. By default, that of the object.
    pub resource: Option<String>,
    /// Only operators write a status, so such a permission is no advice for a user.
    pub subresource: Option<String>,
    #[serde(default)]
    pub namespace: Namespace,
    #[serde(default)]
    pub name: Name,
}

/// Where a permission is needed.
#[derive(Clone, Copy, Default, Deserialize, PartialEq)]
pub enum Namespace {
    /// In the object's.
    #[default]
    Own,
    /// In the one that the field names. The object's own needs nothing.
    Value,
    /// In the chart's.
    Release,
    /// In Ramen's ops namespace.
    RamenOps,
    All,
}

/// For which objects it is needed.
#[derive(Clone, Copy, Default, Deserialize, PartialEq)]
pub enum Name {
    #[default]
    All,
    /// The one that the field names.
    Value,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Kind {
    #[serde(default)]
    pub checked: Vec<Check>,
    /// Fields that need no permission, each with the reason. An entry covers all below it.
    #[cfg_attr(not(test), expect(dead_code))]
    #[serde(default)]
    pub exempt: BTreeMap<String, String>,
    pub requester: Option<Requester>,
}

/// When the annotation `farshore/requested-by` is written.
#[derive(Clone, Copy, Deserialize, PartialEq)]
pub enum Requester {
    AtCreation,
    AtEachAction,
}

/// A value of this field that the stored object lacks needs a permission.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Check {
    /// A path with at most one list, `a[].b`, or a key at its end, `a[key]`.
    pub field: String,
    /// Any one of these permissions.
    pub needs: Vec<String>,
    /// CEL that limits the check, over the value `v` and its object `o`.
    #[serde(rename = "where")]
    pub condition: Option<String>,
    /// CEL over `object` and `oldObject`: when a stored value counts as new.
    pub anew: Option<String>,
    /// For the test: a patch that meets `anew`.
    #[cfg_attr(not(test), expect(dead_code))]
    pub renewal: Option<Value>,
    /// For the test: a value that meets the condition.
    #[cfg_attr(not(test), expect(dead_code))]
    pub example: Option<Value>,
    /// For the test: other fields that the condition asks for.
    #[cfg_attr(not(test), expect(dead_code))]
    pub beside: Option<Value>,
}

/// One step of a path.
#[derive(Clone, Copy, PartialEq)]
pub enum Segment<'a> {
    Field(&'a str),
    Key(&'a str),
    Items,
}

impl Table {
    pub fn read() -> anyhow::Result<Self> {
        serde_saphyr::from_str(include_str!("../../reach.yaml")).context("reading reach.yaml")
    }

    pub fn permission(&self, name: &str) -> anyhow::Result<&Permission> {
        let found = self.permissions.get(name);
        found.with_context(|| format!("reach.yaml has no permission {name}"))
    }
}

impl Permission {
    pub fn depends_on_value(&self) -> bool {
        self.namespace == Namespace::Value || self.name == Name::Value
    }
}

impl Check {
    pub fn segments(&self) -> Vec<Segment<'_>> {
        let (path, key) = match self
            .field
            .strip_suffix(']')
            .and_then(|it| it.rsplit_once('['))
        {
            Some((path, key)) if !key.is_empty() => (path, Some(key)),
            _ => (self.field.as_str(), None),
        };
        let mut all = Vec::new();
        for part in path.split('.') {
            match part.strip_suffix("[]") {
                Some(list) => all.extend([Segment::Field(list), Segment::Items]),
                None => all.push(Segment::Field(part)),
            }
        }
        all.extend(key.map(Segment::Key));
        all
    }

    pub fn is_in_status(&self) -> bool {
        self.field.starts_with("status.")
    }
}

/// The plural and the group of a resource.
pub fn plural_and_group(resource: &str) -> (&str, &str) {
    resource.split_once('.').unwrap_or((resource, ""))
}
