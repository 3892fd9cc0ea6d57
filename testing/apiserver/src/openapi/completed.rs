//! What an object of a Go type shows even where nobody wrote it: structures, times, and all fields that are not left out when
//! they are zero. Empty lists are left out.

use serde_json::{Map, Value};

use crate::protobuf::table::{self, Kind, Shape};

/// Adds the fields of a built-in kind that are always there. An empty list in such a field is told from null until it is
/// stored.
pub fn complete(api_version: &str, kind: &str, object: &mut Map<String, Value>, stored: bool) {
    if let Some(shape) = table::root(api_version, kind) {
        message(shape, object, stored);
    }
}

fn message(shape: &Shape, map: &mut Map<String, Value>, stored: bool) {
    for field in &shape.fields {
        let inner = match field.kind {
            Kind::Message(of) => table::shape(of),
            _ => None,
        };
        if let (true, Some(inner)) = (field.inline, inner) {
            message(inner, map, stored);
            continue;
        }
        let is_empty = |v: &Value| v.as_array().is_some_and(Vec::is_empty);
        if field.list && (stored || !field.keep_zero) && map.get(field.name).is_some_and(is_empty) {
            map.remove(field.name);
        }
        if let Some(zero) = table::zero(field)
            && !map.contains_key(field.name)
        {
            map.insert(field.name.to_owned(), zero);
        }
        let (Some(inner), Some(value)) = (inner, map.get_mut(field.name)) else {
            continue;
        };
        match value {
            Value::Array(items) if field.list => {
                let items = items.iter_mut().filter_map(Value::as_object_mut);
                items.for_each(|item| message(inner, item, stored));
            }
            Value::Object(values) if field.map => {
                let values = values.values_mut().filter_map(Value::as_object_mut);
                values.for_each(|value| message(inner, value, stored));
            }
            Value::Object(map) => message(inner, map, stored),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::complete;

    fn completed(api_version: &str, kind: &str, mut object: Value) -> Value {
        complete(api_version, kind, object.as_object_mut().unwrap(), false);
        object
    }

    #[test]
    fn what_is_no_pointer_and_not_left_out_when_zero_is_there() {
        let pod = json!({"metadata": {}, "spec": {"containers": [{"name": "c"}]}, "status": {"containerStatuses": [{"name": "c"}]}});
        assert_eq!(
            completed("v1", "Pod", pod),
            json!({
                "metadata": {},
                "spec": {"containers": [{"name": "c", "resources": {}}]},
                "status": {"containerStatuses": [{
                    "name": "c", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": {}, "lastState": {},
                }]},
            })
        );
    }

    #[test]
    fn what_is_there_stays_and_unknown_kinds_too() {
        let role = json!({"metadata": {"name": "r"}, "rules": [{"verbs": ["get"]}]});
        assert_eq!(
            completed("rbac.authorization.k8s.io/v1", "Role", role.clone()),
            role
        );
        let widget = json!({"spec": {}});
        assert_eq!(
            completed("example.com/v1", "Widget", widget.clone()),
            widget
        );
    }
}
