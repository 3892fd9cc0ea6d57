//! The annotation `site-values` of a VM: fields that have another value on each cluster.
//!
//! Both VMs carry the values of both clusters, so either can be made from the other, and the hub stores nothing.

use std::collections::BTreeMap;
use std::fmt;

use farshore_site_recovery_api::meta::annotations::SITE_VALUES;
use serde_json::Value;

use crate::vm;

/// The values by the field's path, then by cluster.
#[derive(Default)]
struct SiteValues(BTreeMap<String, BTreeMap<String, Value>>);

/// What is wrong with the annotation. All but the first have the field's path.
#[derive(Debug, PartialEq)]
pub enum Invalid {
    Syntax(String),
    Unsupported(String),
    /// With the zone's clusters.
    Clusters(String, [String; 2]),
    Type(String),
    NotFound(String),
    /// With the VM's cluster.
    Differs(String, String),
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "annotation {SITE_VALUES}: ")?;
        match self {
            Self::Syntax(why) => write!(
                f,
                "expected JSON with a value for each path and cluster: {why}"
            ),
            Self::Unsupported(path) => match Field::meant_by(path) {
                Some(whole) => write!(f, "{path} is not a whole path. Write {whole}"),
                None => write!(
                    f,
                    "{path} cannot differ between the sites. These can: /spec/template/metadata/annotations/KEY with ~1 for each slash in the key, and below /spec/template/spec: dnsConfig, networks/NAME/multus or pod, domain/devices/interfaces/NAME/FIELD, and volumes/NAME/cloudInitNoCloud or cloudInitConfigDrive"
                ),
            },
            Self::Clusters(path, [a, b]) => {
                write!(f, "{path} needs values for exactly {a} and {b}")
            }
            Self::Type(path) => write!(
                f,
                "{path} has a value of the wrong type. An annotation takes a string or null, and no other field takes null"
            ),
            Self::NotFound(path) => write!(
                f,
                "{path} is in a network, interface or volume that the VM does not have"
            ),
            Self::Differs(path, cluster) => write!(
                f,
                "{path} of the VM differs from its value for {cluster}. Change them together"
            ),
        }
    }
}

/// A field that may differ between the sites. None of them affects placement or the replicated disks.
struct Field {
    /// The pointer of the list that it is in, and the name of its entry.
    entry: Option<(String, String)>,
    /// Its path from that entry, or from the VM.
    keys: Vec<String>,
    is_annotation: bool,
}

impl Field {
    /// From a JSON pointer that has a name in place of an index, because entries change their places.
    fn parse(path: &str) -> Option<Self> {
        let all = Vec::from_iter(path.strip_prefix('/')?.split('/'));
        let ["spec", "template", rest @ ..] = all.as_slice() else {
            return None;
        };
        let named: Option<usize> = match rest {
            ["metadata", "annotations", _] | ["spec", "dnsConfig"] => None,
            ["spec", "networks", _, "multus" | "pod", ..]
            | [
                "spec",
                "volumes",
                _,
                "cloudInitNoCloud" | "cloudInitConfigDrive",
                ..,
            ] => Some(4),
            ["spec", "domain", "devices", "interfaces", _, key] if *key != "name" => Some(6),
            _ => return None,
        };
        let keys = all.iter().skip(named.map_or(0, |at| at + 1));
        let field = Self {
            entry: named.map(|at| (format!("/{}", all[..at].join("/")), all[at].to_owned())),
            keys: keys.map(|key| key.replace("~1", "/")).collect(),
            is_annotation: rest[0] == "metadata",
        };
        (!all.contains(&"")).then_some(field)
    }

    /// The valid path that ends with this text.
    fn meant_by(text: &str) -> Option<String> {
        let end = text.trim_start_matches('/');
        let starts = [
            "",
            "/spec",
            "/spec/template",
            "/spec/template/metadata",
            "/spec/template/spec",
            "/spec/template/spec/domain/devices",
        ];
        let mut paths = starts.into_iter().map(|start| format!("{start}/{end}"));
        paths.find(|path| Self::parse(path).is_some())
    }

    /// Sets the field, or removes it for null, and returns what it was. None if the VM lacks its entry.
    fn replace(&self, machine: &mut Value, value: &Value) -> Option<Value> {
        let base = match &self.entry {
            Some((list, name)) => {
                let entries = machine.pointer_mut(list)?.as_array_mut()?;
                entries.iter_mut().find(|entry| entry["name"] == *name)?
            }
            None => machine,
        };
        let keys = Vec::from_iter(self.keys.iter().map(String::as_str));
        let before = keys.iter().fold(&*base, |at, key| &at[*key]).clone();
        match value {
            _ if *value == before => {}
            Value::Null => vm::remove(base, &keys),
            _ => vm::set(base, &keys, value.clone()),
        }
        Some(before)
    }
}

impl SiteValues {
    fn of(machine: &Value) -> Result<Self, Invalid> {
        let text = vm::annotation(machine, SITE_VALUES).unwrap_or("{}");
        serde_json::from_str(text)
            .map(Self)
            .map_err(|error| Invalid::Syntax(error.to_string()))
    }

    fn lists(&self, path: &str, value: &Value) -> bool {
        self.0
            .get(path)
            .is_some_and(|all| all.values().any(|listed| listed == value))
    }

    /// Gives a cluster's value to each field whose path and present value are `replaceable`.
    fn write(
        &self,
        machine: &mut Value,
        cluster: &str,
        replaceable: impl Fn(&str, &Value) -> bool,
    ) {
        for (path, values) in &self.0 {
            if let (Some(field), Some(value)) = (Field::parse(path), values.get(cluster))
                && let Some(before) = field.replace(machine, value)
                && !replaceable(path, &before)
            {
                field.replace(machine, &before);
            }
        }
    }
}

/// Whether the annotation is valid, and the VM on `cluster` has that cluster's values. A failback would replace any other.
pub fn check(machine: &Value, cluster: &str, peer: &str) -> Result<(), Invalid> {
    for (path, values) in SiteValues::of(machine)?.0 {
        let Some(field) = Field::parse(&path) else {
            return Err(Invalid::Unsupported(path));
        };
        let is_complete = values.len() == 2 && values.contains_key(peer);
        let Some(own) = values.get(cluster).filter(|_| is_complete) else {
            return Err(Invalid::Clusters(path, [cluster.into(), peer.into()]));
        };
        let fits = |value: &Value| value.is_string() || value.is_null() == field.is_annotation;
        if !values.values().all(fits) {
            return Err(Invalid::Type(path));
        }
        match field.replace(&mut machine.clone(), own) {
            None => return Err(Invalid::NotFound(path)),
            Some(found) if found != *own => return Err(Invalid::Differs(path, cluster.into())),
            Some(_) => {}
        }
    }
    Ok(())
}

/// Whether the VM has values for the field with this path, or for one that contains it.
pub(super) fn covers(machine: &Value, path: &str) -> bool {
    let listed = SiteValues::of(machine).unwrap_or_default().0;
    let mut rests = listed
        .keys()
        .filter_map(|it| path.strip_prefix(it.as_str()));
    rests.any(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The VM with the values of a cluster.
pub fn on(machine: &Value, cluster: &str) -> Value {
    let (values, mut there) = (SiteValues::of(machine).unwrap_or_default(), machine.clone());
    values.write(&mut there, cluster, |_, _| true);
    there
}

/// Gives an edited VM the values of its cluster. A value that no site has or had is the user's edit, which [`check`] refuses.
pub fn keep(old: &Value, new: &mut Value, cluster: &str) {
    let before = SiteValues::of(old).unwrap_or_default();
    let values = SiteValues::of(new).unwrap_or_default();
    values.write(new, cluster, |path, found| {
        found.is_null() || values.lists(path, found) || before.lists(path, found)
    });
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NETWORK: &str = "/spec/template/spec/networks/lan/multus/networkName";
    const ADDRESS: &str = "/spec/template/metadata/annotations/example.com~1ip";

    fn machine(values: &Value) -> Value {
        json!({"metadata": {"annotations": {SITE_VALUES: values.to_string()}}, "spec": {"template": {"spec": {"networks": [
            {"name": "default", "pod": {}}, {"name": "lan", "multus": {"networkName": "a"}},
        ]}}}})
    }

    #[test]
    fn each_site_is_made_from_the_other() {
        let east = machine(
            &json!({NETWORK: {"east": "a", "west": "b"}, ADDRESS: {"east": null, "west": "192.0.2.1"}}),
        );
        let west = on(&east, "west");
        assert_eq!(west.pointer(ADDRESS), Some(&json!("192.0.2.1")));
        assert_eq!(
            west["spec"]["template"]["spec"]["networks"][1]["multus"]["networkName"],
            "b"
        );
        assert_eq!(check(&west, "west", "east"), Ok(()));
        assert_eq!(on(&west, "east"), east);
    }

    #[test]
    fn a_path_without_its_beginning_is_completed_in_the_error() {
        for (whole, start) in [
            (NETWORK, "/spec/template"),
            (NETWORK, "/spec/template/spec/"),
            (NETWORK, "/"),
            (ADDRESS, "/spec/template"),
        ] {
            let error = Invalid::Unsupported(whole[start.len()..].into()).to_string();
            assert!(error.ends_with(&format!("Write {whole}")), "{error}");
        }
    }

    #[test]
    fn bad_values_are_refused_with_their_path() {
        let error = |path: &str, values: Value| {
            check(&machine(&json!({path: values})), "east", "west").unwrap_err()
        };
        let both = || json!({"east": "x", "west": "y"});
        for path in [
            "",
            "/spec/runStrategy",
            "/spec/template/spec/volumes/root/dataVolume/name",
            "/spec/template/metadata/annotations/",
        ] {
            assert_eq!(error(path, both()), Invalid::Unsupported(path.into()));
        }
        let missing = NETWORK.replace("/lan/", "/wan/");
        assert_eq!(error(&missing, both()), Invalid::NotFound(missing));
        assert!(matches!(error(NETWORK, both()), Invalid::Differs(..)));
        assert!(matches!(error(NETWORK, json!("a")), Invalid::Syntax(_)));
        assert!(matches!(
            error(NETWORK, json!({"east": "a", "wets": "b"})),
            Invalid::Clusters(..)
        ));
        assert!(matches!(
            error(NETWORK, json!({"east": "a", "west": null})),
            Invalid::Type(_)
        ));
        assert!(matches!(
            error(ADDRESS, json!({"east": null, "west": 1})),
            Invalid::Type(_)
        ));
    }
}
