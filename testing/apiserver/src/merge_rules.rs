//! How the built-in types merge: which lists are keyed and by what, which structs are one leaf.
//!
//! What the types are stands in `protobuf/messages.txt`, and how they merge in `merge_rules.txt`. Strategic merge patch and
//! server-side apply differ: a container's ports are keyed by `containerPort` in the former and by `containerPort` and
//! `protocol` in the latter.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use serde_json::Value;

use crate::protobuf::table::{self, Kind};

/// How a type or a field merges. Nothing is said of most.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Merging {
    /// Server-side apply takes it as one leaf.
    pub atomic: bool,
    /// It does not, though it does so with its type elsewhere.
    pub granular: bool,
    /// The fields by which server-side apply tells the items of a list apart.
    pub keys: Vec<&'static str>,
    /// It tells them apart by their values.
    pub set: bool,
    /// The field by which a strategic merge patch tells the items of a list apart; "" for their values.
    pub patch_key: Option<&'static str>,
    /// A strategic merge patch keeps only the fields that it lists (`retainKeys`).
    pub retain_keys: bool,
    /// A strategic merge patch replaces the map.
    pub replace: bool,
}

/// How a field of a type merges; "" for the type itself.
fn merging(of: &str, field: &str) -> &'static Merging {
    static TABLE: OnceLock<BTreeMap<&str, BTreeMap<&str, Merging>>> = OnceLock::new();
    static PLAIN: OnceLock<Merging> = OnceLock::new();
    let table = TABLE.get_or_init(|| {
        let lines = include_str!("merge_rules.txt").lines();
        let lines = lines.filter(|l| !l.starts_with('#'));
        let mut table = BTreeMap::<_, BTreeMap<_, _>>::new();
        for ((of, field), merging) in lines.filter_map(read) {
            table.entry(of).or_default().insert(field, merging);
        }
        table
    });
    let known = table.get(of).and_then(|of| of.get(field));
    known.unwrap_or_else(|| PLAIN.get_or_init(Merging::default))
}

fn read(line: &'static str) -> Option<((&'static str, &'static str), Merging)> {
    let (name, words) = line.split_once(' ')?;
    // Types have capitals, and some a prefix.
    let field = name.rsplit_once('.');
    let field = field.filter(|(_, field)| field.starts_with(char::is_lowercase));
    let mut merging = Merging::default();
    for word in words.split(' ') {
        match word.split_once(':') {
            None if word == "atomic" => merging.atomic = true,
            None if word == "granular" => merging.granular = true,
            None if word == "set" => merging.set = true,
            None if word == "retain" => merging.retain_keys = true,
            None if word == "replace" => merging.replace = true,
            Some(("key", keys)) => merging.keys = keys.split(',').collect(),
            Some(("patch", key)) => merging.patch_key = Some(key),
            _ => unreachable!("a test reads every line"),
        }
    }
    Some((field.unwrap_or((name, "")), merging))
}

/// One field of a built-in type.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    field: &'static table::Field,
    /// How it merges.
    pub merging: &'static Merging,
}

/// The field of a built-in type, which is named as in `messages.txt`; "" is a type of which nothing is known.
pub fn field(owner: &str, name: &str) -> Option<Field> {
    Some(Field {
        field: table::shape(owner)?.field(name)?,
        merging: merging(owner, name),
    })
}

impl Field {
    /// The type of its value, or of the items of a list; "" for what is no struct.
    pub fn of(&self) -> &'static str {
        match self.field.kind {
            Kind::Message(of) => of,
            _ => "",
        }
    }

    /// Whether it is a list.
    pub fn is_list(&self) -> bool {
        self.field.list
    }

    /// Whether it is a map with free keys.
    pub fn is_map(&self) -> bool {
        self.field.map
    }

    /// Whether server-side apply takes its value, or each item, as one leaf.
    pub fn is_leaf(&self) -> bool {
        self.merging.atomic || (merging(self.of(), "").atomic && !self.merging.granular)
    }

    /// What it holds where nobody wrote it, if it is always written.
    pub fn always(&self) -> Option<Value> {
        table::zero(self.field)
    }
}

/// Whether an API version belongs to Kubernetes itself and not to a custom resource.
pub fn is_builtin(api_version: &str) -> bool {
    match api_version.split_once('/') {
        None => true,
        Some((group, _)) => {
            matches!(
                group,
                "apps" | "batch" | "autoscaling" | "policy" | "extensions"
            ) || (group.ends_with(".k8s.io") && BUILTIN_GROUPS.contains(&group))
        }
    }
}

/// `*.k8s.io` also names custom resources (snapshots, Gateway API), so the list is explicit.
static BUILTIN_GROUPS: &[&str] = &[
    "admissionregistration.k8s.io",
    "apiextensions.k8s.io",
    "apiregistration.k8s.io",
    "authentication.k8s.io",
    "authorization.k8s.io",
    "certificates.k8s.io",
    "coordination.k8s.io",
    "discovery.k8s.io",
    "events.k8s.io",
    "flowcontrol.apiserver.k8s.io",
    "networking.k8s.io",
    "node.k8s.io",
    "rbac.authorization.k8s.io",
    "resource.k8s.io",
    "scheduling.k8s.io",
    "storage.k8s.io",
];

/// The value that the API fills in for an absent list key of a built-in kind.
pub fn key_default(key: &str) -> Option<Value> {
    match key {
        "protocol" => Some(Value::from("TCP")),
        "containerPort" | "port" => Some(Value::from(0)),
        // The zero of a field that is always written.
        "name" | "mountPath" | "devicePath" | "type" | "uid" | "topologyKey"
        | "whenUnsatisfiable" => Some(Value::from("")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_tells_of_a_type_or_field_that_there_is() {
        let lines = include_str!("merge_rules.txt").lines();
        for line in lines.filter(|l| !l.starts_with('#')) {
            let ((owner, name), merging) = read(line).unwrap();
            assert_ne!(merging, Merging::default(), "{line}");
            assert!(table::shape(owner).is_some(), "{line}");
            assert!(name.is_empty() || field(owner, name).is_some(), "{line}");
        }
    }
}
