//! The Multus networks of a VM: where its manifest names them, and in which forms.
//!
//! | module | job |
//! | --- | --- |
//! | [`mappings`] | a policy's `networkMappings`: what they say of a network, and whether they are valid |
//! | `protection::manifest::networks` | the names on the standby |
//! | `test_failover::test_networks` | the names on a test VM |

pub mod mappings;

use std::fmt;

use farshore_common::object::{items, namespace, text};
use serde_json::{Value, json};

use crate::vm;

/// The annotations of a template with which Multus attaches its pod to networks.
const ANNOTATIONS: [&str; 2] = [
    "k8s.v1.cni.cncf.io/networks",
    "v1.multus-cni.io/default-network",
];

/// A NetworkAttachmentDefinition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Network {
    pub namespace: String,
    pub name: String,
}

impl Network {
    /// From `namespace/name`, or from a name in the namespace `home`.
    pub fn parse(written: &str, home: &str) -> Self {
        let (namespace, name) = written.split_once('/').unwrap_or((home, written));
        Self {
            namespace: namespace.into(),
            name: name.into(),
        }
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// A field of a VM's template that names networks.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Field {
    /// `multus.networkName` of the entry of `networks` that has this name.
    Entry(String),
    /// The annotation with this key.
    Annotation(&'static str),
}

impl Field {
    /// Its JSON pointer, with an entry's name in place of its index.
    pub fn path(&self) -> String {
        match self {
            Self::Entry(name) => format!("/spec/template/spec/networks/{name}/multus/networkName"),
            Self::Annotation(key) => {
                let key = key.replace('/', "~1");
                format!("/spec/template/metadata/annotations/{key}")
            }
        }
    }

    pub fn set(&self, machine: &mut Value, written: &str) {
        match self {
            Self::Entry(name) => {
                let all = machine.pointer_mut("/spec/template/spec/networks");
                let all = all.and_then(Value::as_array_mut).into_iter().flatten();
                for entry in all.filter(|it| it["name"] == *name) {
                    vm::set(entry, &["multus", "networkName"], json!(written));
                }
            }
            Self::Annotation(key) => {
                let path = ["spec", "template", "metadata", "annotations", key];
                vm::set(machine, &path, json!(written));
            }
        }
    }
}

/// The fields of a VM that name networks, each with its text.
pub(crate) fn fields(machine: &Value) -> Vec<(Field, &str)> {
    let template = &machine["spec"]["template"];
    let entries = items(&template["spec"]["networks"]).map(|entry| {
        let field = Field::Entry(text(&entry["name"]).into());
        (field, text(&entry["multus"]["networkName"]))
    });
    let notes = &template["metadata"]["annotations"];
    let notes = ANNOTATIONS.map(|key| (Field::Annotation(key), text(&notes[key])));
    let all = entries.chain(notes);
    all.filter(|(_, written)| !written.is_empty()).collect()
}

/// Every network that a VM names.
pub fn of(machine: &Value) -> Vec<Network> {
    let all = fields(machine).into_iter();
    all.flat_map(|(_, written)| named_in(written, namespace(machine)))
        .collect()
}

/// The networks in the text of a field, in its order.
pub(crate) fn named_in(written: &str, home: &str) -> Vec<Network> {
    let mut all = Vec::new();
    rename(written, home, |network| {
        all.push(network.clone());
        None
    });
    all
}

/// The text of a field, with the networks that `new_name` answers for replaced. Multus takes a JSON list, or
/// `[namespace/]name[@interface]` with commas between them. A text in which no network changes stays as it is written.
pub(crate) fn rename<'a>(
    written: &str,
    home: &str,
    mut new_name: impl FnMut(&Network) -> Option<&'a str>,
) -> String {
    let mut changed = |old: Network| new_name(&old).filter(|new| Network::parse(new, home) != old);
    if !written.trim_start().starts_with('[') {
        let item = |item: &str| {
            let old = item.split('@').next().unwrap_or_default().trim();
            if old.is_empty() {
                return item.to_owned();
            }
            let new = changed(Network::parse(old, home));
            item.replacen(old, new.unwrap_or(old), 1)
        };
        return Vec::from_iter(written.split(',').map(item)).join(",");
    }
    let before: Vec<Value> = serde_json::from_str(written).unwrap_or_default();
    let mut after = before.clone();
    for item in after.iter_mut().filter(|it| it["name"].is_string()) {
        let stated = item["namespace"].as_str().filter(|it| !it.is_empty());
        let old = Network::parse(text(&item["name"]), stated.unwrap_or(home));
        if let Some(new) = changed(old) {
            let new = Network::parse(new, home);
            item["name"] = json!(new.name);
            item["namespace"] = json!(new.namespace);
        }
    }
    match after == before {
        true => written.into(),
        false => Value::Array(after).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn renamed(written: &str) -> String {
        let old = Network::parse("shop/a", "");
        rename(written, "shop", |it| (*it == old).then_some("nets/b"))
    }

    #[test]
    fn each_form_is_renamed_and_keeps_its_other_parts() {
        for (written, expected) in [
            ("a", "nets/b"),
            ("shop/a", "nets/b"),
            ("other/a", "other/a"),
            ("c, a@eth1,", "c, nets/b@eth1,"),
            (r#"[ {"name": "c"} ]"#, r#"[ {"name": "c"} ]"#),
            ("[not JSON", "[not JSON"),
            ("[1, null]", "[1, null]"),
        ] {
            assert_eq!(renamed(written), expected);
        }
        let list = renamed(r#"[{"name": "a", "mac": "m"}, {"name": "a", "namespace": "other"}]"#);
        assert_eq!(
            serde_json::from_str::<Value>(&list).unwrap(),
            json!([{"name": "b", "namespace": "nets", "mac": "m"}, {"name": "a", "namespace": "other"}])
        );
    }

    #[test]
    fn another_spelling_of_the_same_network_changes_nothing() {
        assert_eq!(rename("shop/a", "shop", |_| Some("a")), "shop/a");
    }
}
