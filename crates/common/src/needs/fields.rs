//! The fields of an application's custom resources that another cluster's CRDs would drop.
//!
//! An API server prunes each field that its schema lacks, and the restore still succeeds. The primary therefore records the
//! paths that its objects use, and the standby's CRD is asked for each. Two CRDs are never compared with each other, so a
//! difference that no object uses is no finding.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Api;
use crate::inventory::{Difference, Entry, State};
use crate::kind::DEFINITION;
use crate::object::{controller, items, name};
use crate::text::is_name;

/// The most bytes of a record. Ramen passes it in an annotation, beside other lists.
const MOST_BYTES: usize = 24 << 10;
/// The most fields that are named for one CRD.
const MOST_NAMES: usize = 10;
/// An API server keeps these of every object, and of each embedded one.
const ALWAYS_KEPT: [&str; 3] = ["apiVersion", "kind", "metadata"];
/// The step of a path that stands for each item of a list.
const EACH_ITEM: &str = "*";

/// For each `plural.group/version`, JSON pointers to the fields that its objects set. It has no values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct UsedFields(
    #[schemars(with = "BTreeMap<String, Vec<String>>")] BTreeMap<String, BTreeSet<String>>,
);

impl UsedFields {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes an object of a resource such as `widgets.example.com`. One that has a controller is left to that.
    pub fn add(&mut self, resource: &str, object: &Value) {
        let plural = resource.split('.').next().unwrap_or_default();
        let Some(api) = Api::of(plural, object) else {
            return;
        };
        if api.is_built_in() || controller(object).is_some() {
            return;
        }
        let mut paths = BTreeSet::new();
        for (key, value) in object.as_object().into_iter().flatten() {
            if key != "status" && !ALWAYS_KEPT.contains(&key.as_str()) {
                collect(child("", key), value, &mut paths);
            }
        }
        if !paths.is_empty() {
            let key = format!("{}/{}", api.resource(), api.version);
            self.0.entry(key).or_default().extend(paths);
        }
    }

    /// The record at a size that can be stored. The largest resource loses its deepest level first: that is mostly free-form
    /// content, such as a chart's values.
    #[must_use]
    pub fn shortened(mut self) -> Self {
        // Quotes and separators are escaped once more on their way.
        let size = |paths: &BTreeSet<String>| paths.iter().map(|it| it.len() + 5).sum::<usize>();
        let depth = |path: &str| path.matches('/').count();
        loop {
            let sizes = self.0.iter().map(|(key, paths)| key.len() + size(paths));
            if sizes.sum::<usize>() <= MOST_BYTES {
                return self;
            }
            if let Some(paths) = self.0.values_mut().max_by_key(|it| size(it)) {
                let deepest = paths.iter().map(|it| depth(it)).max();
                let cut = paths.iter().map(|path| match path.rsplit_once('/') {
                    Some((parent, _)) if Some(depth(path)) == deepest => parent,
                    _ => path.as_str(),
                });
                *paths = cut.filter(|it| !it.is_empty()).map(String::from).collect();
            }
            self.0.retain(|_, paths| !paths.is_empty());
        }
    }

    /// The names of the CRDs to read from the standby. Each is safe in a URL, whoever wrote the record.
    pub fn definitions(&self) -> BTreeSet<&str> {
        let all = self.0.keys().filter_map(|it| Some(it.split_once('/')?.0));
        all.filter(|it| is_name(it)).collect()
    }

    /// The finding about one of the standby's CRDs, if it would drop a field. Another check names a version that is not served.
    pub fn dropped_by(&self, definition: &Value) -> Option<Difference> {
        if definition["spec"]["preserveUnknownFields"] == true {
            return None;
        }
        let mut dropped = BTreeSet::new();
        for version in items(&definition["spec"]["versions"]).filter(|it| it["served"] == true) {
            let key = format!("{}/{}", name(definition), version["name"].as_str()?);
            let schema = &version["schema"]["openAPIV3Schema"];
            let paths = self.0.get(&key).into_iter().flatten();
            dropped.extend(paths.filter_map(|path| pruned(schema, path)));
        }
        if dropped.is_empty() {
            return None;
        }
        let mut dropped_fields = Vec::from_iter(dropped);
        if let Some(more @ 1..) = dropped_fields.len().checked_sub(MOST_NAMES) {
            dropped_fields.truncate(MOST_NAMES);
            dropped_fields.push(format!("{more} more"));
        }
        let entry = Entry {
            kind: DEFINITION.kind.into(),
            name: name(definition).into(),
            api_version: DEFINITION.api_version.into(),
            plural: DEFINITION.plural.into(),
            dropped_fields,
            ..Entry::default()
        };
        Some(Difference {
            state: State::Changed,
            entry,
        })
    }
}

fn child(path: &str, key: &str) -> String {
    format!("{path}/{}", key.replace('~', "~0").replace('/', "~1"))
}

/// Adds the paths of the innermost fields. A null is as good as no field.
fn collect(path: String, value: &Value, paths: &mut BTreeSet<String>) {
    let is_nested = |it: &Value| it.is_object() || it.is_array();
    match value {
        Value::Null => {}
        Value::Object(fields) if fields.values().any(|it| !it.is_null()) => {
            for (key, field) in fields {
                collect(child(&path, key), field, paths);
            }
        }
        Value::Array(all) if all.iter().any(is_nested) => {
            for item in all {
                collect(child(&path, EACH_ITEM), item, paths);
            }
        }
        _ => drop(paths.insert(path)),
    }
}

/// The outermost field of a path that a structural schema prunes, as `spec.ports[*].name`.
fn pruned(mut schema: &Value, path: &str) -> Option<String> {
    let (mut shown, mut preserves) = (String::new(), false);
    for step in path.split('/').skip(1) {
        preserves |= schema["x-kubernetes-preserve-unknown-fields"] == true;
        if step == EACH_ITEM && schema["type"] != "object" {
            // The items of a list that preserves unknown fields do so too.
            schema = &schema["items"];
            shown += "[*]";
            continue;
        }
        let key = step.replace("~1", "/").replace("~0", "~");
        if schema["x-kubernetes-embedded-resource"] == true && ALWAYS_KEPT.contains(&key.as_str()) {
            return None;
        }
        // A key may be any text, and a message has one line for each problem.
        shown += &format!(".{:.100}", key.escape_debug().to_string());
        // `additionalProperties: true` keeps the key, and knows no field below it.
        let known = schema["properties"].get(&key);
        match known.or(schema.get("additionalProperties")) {
            Some(below) => (schema, preserves) = (below, false),
            None if preserves => return None,
            None => return Some(shown.trim_start_matches('.').into()),
        }
    }
    None
}
