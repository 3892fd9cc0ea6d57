//! What decoding an object into the Go type of its kind and encoding it again makes of its values: equal objects are equal
//! text then, whatever form a client has sent.

use serde_json::{Map, Value, json};

use crate::go_time;
use crate::protobuf::table::{self, Field, Kind, Shape};
use crate::quantity::{MILLI, NANO, canonical};

/// Gives the values of a built-in kind the form that Go's types give them. Fields that the kind does not have stay as they
/// are.
pub fn recode(group: &str, version: &str, kind: &str, object: &mut Value) {
    let api_version = match group {
        "" => version.to_owned(),
        group => format!("{group}/{version}"),
    };
    if let (Some(shape), Value::Object(map)) = (table::root(&api_version, kind), object) {
        message(shape, map);
    }
}

fn message(shape: &Shape, map: &mut Map<String, Value>) {
    map.retain(|name, value| shape.field(name).is_none_or(|field| encode(field, value)));
}

/// Whether the field is written at all: it is left out where it is zero, unless its type says otherwise.
fn encode(field: &Field, value: &mut Value) -> bool {
    let zero = match value {
        Value::Array(items) if field.list => {
            items.iter_mut().for_each(|item| one(field, item, NANO));
            items.is_empty()
        }
        // The maps of quantities are lists of resources.
        Value::Object(map) if field.map => {
            map.values_mut().for_each(|value| one(field, value, MILLI));
            map.is_empty()
        }
        Value::Null if field.list || field.map => true,
        Value::Null if field.optional => return false,
        value => {
            one(field, value, NANO);
            match field.kind {
                Kind::String | Kind::Bytes => *value == "",
                Kind::Int => *value == 0,
                Kind::Bool => *value == false,
                _ => false,
            }
        }
    };
    field.keep_zero || !zero
}

/// One value, item of a list or value of a map. A quantity is rounded up to the power of ten `finest`.
fn one(field: &Field, value: &mut Value, finest: i32) {
    if value.is_null() {
        *value = match field.kind {
            Kind::String | Kind::Bytes => json!(""),
            Kind::Int | Kind::IntOrString => json!(0),
            Kind::Bool => json!(false),
            Kind::Quantity => json!("0"),
            Kind::Message(_) => json!({}),
            Kind::Time | Kind::MicroTime | Kind::Raw | Kind::Strings | Kind::Json => return,
        };
    }
    let written = match (&field.kind, &mut *value) {
        (Kind::Message(name), Value::Object(map)) => {
            if let Some(shape) = table::shape(name) {
                message(shape, map);
            }
            None
        }
        (Kind::Bytes, Value::String(text)) if text.contains(['\r', '\n']) => {
            Some(text.replace(['\r', '\n'], ""))
        }
        (Kind::Quantity, Value::String(text)) => canonical(text, finest),
        (Kind::Quantity, Value::Number(number)) => canonical(&number.to_string(), finest),
        (Kind::Time, Value::String(text)) => go_time::utc(text).map(go_time::seconds),
        (Kind::MicroTime, Value::String(text)) => go_time::utc(text).map(go_time::micros),
        _ => None,
    };
    if let Some(written) = written {
        *value = Value::String(written);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::builtin::{Definitions, REFERENCE, definitions, reference, short};
    use super::recode;
    use crate::protobuf::table::{self, Kind, Shape};

    /// The schema that a node of another schema is or refers to.
    fn resolve<'a>(all: &'a Definitions, schema: &'a Value) -> &'a Value {
        reference(schema)
            .and_then(|r| r.strip_prefix(REFERENCE))
            .and_then(|name| all.schemas.get(name))
            .unwrap_or(schema)
    }

    /// The fields below a schema that its type does not have.
    fn unknown(
        all: &Definitions,
        schema: &Value,
        shape: &Shape,
        path: &str,
        out: &mut Vec<String>,
    ) {
        let properties = resolve(all, schema)
            .get("properties")
            .and_then(Value::as_object);
        for (name, sub) in properties.into_iter().flatten() {
            let path = format!("{path}.{name}");
            let Some(field) = shape.field(name) else {
                // Every object can say what it is.
                if !matches!(name.as_str(), "apiVersion" | "kind") {
                    out.push(path);
                }
                continue;
            };
            let whole = resolve(all, sub);
            let inner = match (field.list, field.map) {
                (true, _) => whole.get("items"),
                (_, true) => whole.get("additionalProperties"),
                _ => Some(sub),
            };
            let Some(inner) = inner else {
                out.push(format!("{path}: a list or a map"));
                continue;
            };
            let whole = resolve(all, inner);
            let (kind, format) = (whole.get("type"), whole.get("format"));
            let kind = (kind.and_then(Value::as_str), format.and_then(Value::as_str));
            let named = reference(inner).map(short);
            let fits = match field.kind {
                Kind::Message(of) => {
                    let of = table::shape(of).unwrap();
                    unknown(all, inner, of, &path, out);
                    kind.0 == Some("object")
                }
                Kind::String => kind == (Some("string"), None),
                Kind::Bytes => kind == (Some("string"), Some("byte")),
                Kind::Int => kind.0 == Some("integer"),
                Kind::Bool => kind.0 == Some("boolean"),
                Kind::Time => named == Some("Time"),
                Kind::MicroTime => named == Some("MicroTime"),
                Kind::Quantity => named == Some("Quantity"),
                Kind::IntOrString => named == Some("IntOrString"),
                Kind::Raw | Kind::Strings | Kind::Json => true,
            };
            if !fits {
                out.push(format!("{path}: {:?} is {kind:?}", field.kind));
            }
        }
    }

    #[test]
    fn the_type_of_every_builtin_kind_has_the_fields_of_its_schema() {
        let all = definitions();
        let mut missing = Vec::new();
        for (kind, name) in all.kinds() {
            let (api_version, kind) = kind.rsplit_once('/').unwrap();
            let api_version = api_version.trim_start_matches('/');
            match table::root(api_version, kind) {
                Some(shape) => unknown(all, &all.schemas[name], shape, kind, &mut missing),
                None if kind == "Status" => {}
                None => missing.push(format!("{api_version} {kind}")),
            }
        }
        assert!(missing.is_empty(), "{}", missing.join("\n"));
    }

    fn recoded(api_version: &str, kind: &str, mut object: Value) -> Value {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        recode(group, version, kind, &mut object);
        object
    }

    #[test]
    fn a_zero_value_is_left_out_unless_its_field_is_a_pointer_or_always_written() {
        let pod = json!({
            "metadata": {"name": "a", "namespace": "", "labels": {}, "annotations": {"a": ""}},
            "spec": {
                "hostNetwork": false, "nodeName": "", "nodeSelector": {}, "tolerations": [], "priority": 0,
                "automountServiceAccountToken": false, "enableServiceLinks": false, "securityContext": {},
                "terminationGracePeriodSeconds": 0, "activeDeadlineSeconds": null,
                "containers": [{
                    "name": "", "image": "", "stdin": false, "resources": {}, "env": [{"name": "", "value": ""}],
                    "ports": [{"containerPort": 0, "hostPort": 0}],
                    "securityContext": {"privileged": false, "readOnlyRootFilesystem": false, "runAsNonRoot": false},
                }],
                "volumes": [{"name": "v", "emptyDir": {"medium": ""}}],
            },
        });
        assert_eq!(
            recoded("v1", "Pod", pod),
            json!({
                "metadata": {"name": "a", "annotations": {"a": ""}},
                "spec": {
                    "priority": 0, "automountServiceAccountToken": false, "enableServiceLinks": false,
                    "securityContext": {}, "terminationGracePeriodSeconds": 0,
                    "containers": [{
                        "name": "", "resources": {}, "env": [{"name": ""}], "ports": [{"containerPort": 0}],
                        "securityContext": {"privileged": false, "readOnlyRootFilesystem": false, "runAsNonRoot": false},
                    }],
                    "volumes": [{"name": "v", "emptyDir": {}}],
                },
            })
        );
        let deployment = json!({"spec": {"replicas": 0, "paused": false, "minReadySeconds": 0, "strategy": {"type": ""}}});
        assert_eq!(
            recoded("apps/v1", "Deployment", deployment),
            json!({"spec": {"replicas": 0, "strategy": {}}})
        );
    }

    #[test]
    fn times_are_written_in_utc_with_the_digits_of_their_type() {
        let sent = "2024-03-01T01:02:03.987654+02:00";
        let lease = json!({"metadata": {"creationTimestamp": sent}, "spec": {"renewTime": sent}});
        assert_eq!(
            recoded("coordination.k8s.io/v1", "Lease", lease),
            json!({
                "metadata": {"creationTimestamp": "2024-02-29T23:02:03Z"},
                "spec": {"renewTime": "2024-02-29T23:02:03.987654Z"},
            })
        );
    }

    #[test]
    fn null_among_values_is_the_zero_of_their_type() {
        let quota =
            json!({"spec": {"hard": {"a": null, "b": 12345678901234567890_u64}, "scopes": [null]}});
        assert_eq!(
            recoded("v1", "ResourceQuota", quota),
            json!({"spec": {"hard": {"a": "0", "b": "12345678901234567890"}, "scopes": [""]}})
        );
        assert_eq!(
            recoded("v1", "Secret", json!({"data": {"a": null}})),
            json!({"data": {"a": ""}})
        );
    }
}
