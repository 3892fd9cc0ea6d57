//! The table of messages, read once from `messages.txt`.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use serde_json::{Value, json};

/// One message.
#[derive(Debug)]
pub struct Shape {
    /// Its fields.
    pub fields: Vec<Field>,
}

impl Shape {
    /// The field of this name in JSON, which may belong to a message that stands in its place.
    pub fn field(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find_map(|field| match field.kind {
            Kind::Message(of) if field.inline => shape(of)?.field(name),
            _ => (field.name == name).then_some(field),
        })
    }
}

/// One field of a message.
#[derive(Debug)]
pub struct Field {
    /// Its number on the wire.
    pub number: u64,
    /// Its name in JSON.
    pub name: &'static str,
    /// Whether it is a list.
    pub list: bool,
    /// Whether it is a map from strings.
    pub map: bool,
    /// The kind of its value, item or map value.
    pub kind: Kind,
    /// Whether a zero value is shown.
    pub keep_zero: bool,
    /// Whether it is a pointer in Go, which can be nil.
    pub optional: bool,
    /// Whether its fields stand in its place.
    pub inline: bool,
}

/// The kind of a value.
#[derive(Debug)]
pub enum Kind {
    String,
    Int,
    Bool,
    Bytes,
    /// RFC 3339 in seconds.
    Time,
    /// RFC 3339 in microseconds.
    MicroTime,
    /// Text with a unit.
    Quantity,
    IntOrString,
    /// JSON inside a byte string.
    Raw,
    /// A list of strings.
    Strings,
    /// Any JSON; there is no reader for its message.
    Json,
    Message(&'static str),
}

fn all() -> &'static BTreeMap<&'static str, Shape> {
    static TABLE: OnceLock<BTreeMap<&'static str, Shape>> = OnceLock::new();
    TABLE.get_or_init(|| {
        include_str!("messages.txt")
            .lines()
            .filter_map(parse)
            .collect()
    })
}

fn parse(line: &'static str) -> Option<(&'static str, Shape)> {
    if line.starts_with('#') {
        return None;
    }
    let mut words = line.split(' ');
    let name = words.next()?;
    Some((
        name,
        Shape {
            fields: words.filter_map(parse_field).collect(),
        },
    ))
}

fn parse_field(word: &'static str) -> Option<Field> {
    let mut parts = word.splitn(3, ':');
    let (number, name, mut kind) = (parts.next()?.parse().ok()?, parts.next()?, parts.next()?);
    let (mut list, mut map, mut inline) = (false, false, false);
    let optional = kind.ends_with('?');
    let keep_zero = optional || kind.ends_with('!');
    if let Some(rest) = kind.strip_prefix("[]") {
        (kind, list) = (rest, true);
    } else if let Some(rest) = kind.strip_prefix("{}") {
        (kind, map) = (rest, true);
    }
    if let Some(rest) = kind.strip_suffix(['?', '!']) {
        kind = rest;
    } else if let Some(rest) = kind.strip_suffix('+') {
        (kind, inline) = (rest, true);
    }
    let kind = match kind {
        "s" => Kind::String,
        "i" => Kind::Int,
        "b" => Kind::Bool,
        "B" => Kind::Bytes,
        "Time" => Kind::Time,
        "MicroTime" => Kind::MicroTime,
        "Quantity" => Kind::Quantity,
        "IntOrString" => Kind::IntOrString,
        "RawExtension" | "FieldsV1" => Kind::Raw,
        "ExtraValue" => Kind::Strings,
        "JSON" => Kind::Json,
        message => Kind::Message(message),
    };
    Some(Field {
        number,
        name,
        list,
        map,
        kind,
        keep_zero,
        optional,
        inline,
    })
}

/// The message of this name.
pub fn shape(name: &str) -> Option<&'static Shape> {
    all().get(name)
}

/// The message that an object of this kind is.
pub fn root(api_version: &str, kind: &str) -> Option<&'static Shape> {
    shape(root_name(api_version, kind)?)
}

/// The name of that message.
pub fn root_name(api_version: &str, kind: &str) -> Option<&'static str> {
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let kinds: &[&str] = match group {
        _ if kind == "DeleteOptions" => &["DeleteOptions"],
        "" => &[
            "Namespace",
            "ConfigMap",
            "Secret",
            "ServiceAccount",
            "Service",
            "ResourceQuota",
            "LimitRange",
            "Pod",
            "PersistentVolumeClaim",
            "PersistentVolume",
            "Event",
            "Endpoints",
            "Binding",
            "ReplicationController",
            "Node",
            "PodTemplate",
        ],
        "admissionregistration.k8s.io" => &[
            "MutatingWebhookConfiguration",
            "ValidatingAdmissionPolicy",
            "ValidatingAdmissionPolicyBinding",
            "ValidatingWebhookConfiguration",
        ],
        "apiextensions.k8s.io" => &["CustomResourceDefinition"],
        "apps" => &[
            "ControllerRevision",
            "Deployment",
            "StatefulSet",
            "DaemonSet",
            "ReplicaSet",
        ],
        "batch" => &["Job", "CronJob"],
        "rbac.authorization.k8s.io" => {
            &["Role", "ClusterRole", "RoleBinding", "ClusterRoleBinding"]
        }
        "authentication.k8s.io" => &["TokenRequest", "TokenReview", "SelfSubjectReview"],
        "authorization.k8s.io" => &[
            "SelfSubjectAccessReview",
            "SubjectAccessReview",
            "LocalSubjectAccessReview",
            "SelfSubjectRulesReview",
        ],
        "certificates.k8s.io" => &["CertificateSigningRequest"],
        "coordination.k8s.io" => &["Lease"],
        "discovery.k8s.io" => &["EndpointSlice"],
        "events.k8s.io" if kind == "Event" => return Some("events.Event"),
        "flowcontrol.apiserver.k8s.io" => &["FlowSchema", "PriorityLevelConfiguration"],
        "networking.k8s.io" => &["Ingress", "IngressClass", "NetworkPolicy"],
        "node.k8s.io" => &["RuntimeClass"],
        "policy" => &["PodDisruptionBudget", "Eviction"],
        "scheduling.k8s.io" => &["PriorityClass"],
        "storage.k8s.io" => &[
            "CSIDriver",
            "CSINode",
            "CSIStorageCapacity",
            "StorageClass",
            "VolumeAttachment",
            "VolumeAttributesClass",
        ],
        "autoscaling" if kind == "HorizontalPodAutoscaler" => {
            return Some(match version {
                "v1" => "as1.HorizontalPodAutoscaler",
                _ => "as2.HorizontalPodAutoscaler",
            });
        }
        "autoscaling" => &["Scale"],
        _ => &[],
    };
    kinds.iter().find(|k| **k == kind).copied()
}

/// What stands in a field that nobody wrote; `None` if it is left out.
pub fn zero(field: &Field) -> Option<Value> {
    if field.optional {
        return None;
    }
    if field.list || field.map {
        return field.keep_zero.then_some(Value::Null);
    }
    let kept = |zero: Value| field.keep_zero.then_some(zero);
    match field.kind {
        // The one time that is left out when it is zero.
        Kind::Time if field.name == "creationTimestamp" => None,
        Kind::Time | Kind::MicroTime => Some(Value::Null),
        Kind::Message(_) => Some(json!({})),
        Kind::Quantity => Some(json!("0")),
        Kind::IntOrString => Some(json!(0)),
        Kind::String | Kind::Bytes => kept(json!("")),
        Kind::Int => kept(json!(0)),
        Kind::Bool => kept(json!(false)),
        Kind::Raw | Kind::Strings | Kind::Json => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_that_a_field_names_is_in_the_table() {
        let table = all();
        assert!(table.len() > 200);
        for (name, shape) in table {
            let mut numbers: Vec<u64> = shape.fields.iter().map(|f| f.number).collect();
            numbers.dedup();
            assert_eq!(numbers.len(), shape.fields.len(), "{name}: a number twice");
            for field in &shape.fields {
                if let Kind::Message(of) = field.kind {
                    assert!(table.contains_key(of), "{name}.{}: {of}", field.name);
                }
            }
        }
    }

    #[test]
    fn no_message_contains_itself() {
        fn walk(name: &'static str, path: &mut Vec<&'static str>) {
            assert!(!path.contains(&name), "{path:?} {name}");
            path.push(name);
            for field in shape(name).into_iter().flat_map(|s| &s.fields) {
                if let Kind::Message(of) = field.kind {
                    walk(of, path);
                }
            }
            path.pop();
        }
        all().keys().for_each(|name| walk(name, &mut Vec::new()));
    }

    #[test]
    fn every_line_of_the_table_is_read_whole() {
        for line in include_str!("messages.txt")
            .lines()
            .filter(|l| !l.starts_with('#'))
        {
            let (name, shape) = parse(line).unwrap();
            assert_eq!(shape.fields.len(), line.split(' ').count() - 1, "{name}");
        }
    }
}
