//! All CustomResourceDefinitions, as the product installs them.

use farshore_common::crds::finished;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::CustomResourceExt;
use schemars::{Schema, SchemaGenerator, json_schema};

/// Every CRD of Site Recovery. All of them are installed on the hub and on both workload clusters.
pub fn all() -> Vec<CustomResourceDefinition> {
    finished(
        "site-recovery",
        vec![
            crate::ProtectionZone::crd(),
            crate::DRBDReplicationPolicy::crd(),
            crate::ProtectionRequest::crd(),
            crate::ProtectionGroup::crd(),
            crate::FailoverRequest::crd(),
            crate::TestFailover::crd(),
            crate::ReplicationGroupStatus::crd(),
            crate::RPOEvent::crd(),
            crate::DRBDResource::crd(),
            crate::DRBDVolume::crd(),
            crate::RestoreRequest::crd(),
        ],
    )
}

/// Schema of a Job template. Its content is opaque to rules, which compare the value of `spec` as a
/// whole then.
pub(crate) fn job_template(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object", "required": ["spec"], "x-kubernetes-preserve-unknown-fields": true
    })
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    #[test]
    fn every_kind_has_a_short_name_a_status_and_an_age_column_or_is_a_record() {
        for crd in super::all() {
            let kind = &crd.spec.names.kind;
            assert!(
                crd.spec
                    .names
                    .short_names
                    .as_ref()
                    .is_some_and(|s| !s.is_empty()),
                "{kind}"
            );
            let version = &crd.spec.versions[0];
            let columns = version.additional_printer_columns.as_ref().expect(kind);
            assert_eq!(
                columns.last().map(|c| c.name.as_str()),
                Some("Age"),
                "{kind}"
            );
            assert!(
                version.subresources.is_some() || kind == "RPOEvent",
                "{kind}"
            );
        }
    }

    #[test]
    fn a_name_that_becomes_a_label_or_a_namespace_is_limited_by_the_schema() {
        let limited = [
            "ProtectionZone",
            "ProtectionRequest",
            "ProtectionGroup",
            "TestFailover",
        ];
        for crd in super::all() {
            let kind = crd.spec.names.kind.clone();
            let crd = serde_json::to_value(crd).unwrap();
            let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
            let rules = schema["x-kubernetes-validations"].to_string();
            assert_eq!(
                rules.contains("self.metadata.name.size()"),
                limited.contains(&kind.as_str()),
                "{kind}: {rules}"
            );
        }
    }

    #[test]
    fn every_kind_is_explained_in_words_of_its_own() {
        for crd in super::all() {
            let kind = crd.spec.names.kind.clone();
            let schema = crd.spec.versions[0].schema.clone();
            let root = schema.and_then(|s| s.open_api_v3_schema).expect(&kind);
            let told = root.description.expect(&kind);
            assert!(!told.contains("Auto-generated"), "{kind}: {told}");
            let lists = told.contains("\n\n");
            assert!(lists || !told.contains('\n'), "{kind}: {told}");
        }
    }

    #[test]
    fn a_zone_takes_exactly_two_clusters() {
        let crd = serde_json::to_value(super::all().remove(0)).unwrap();
        let clusters = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
            ["properties"]["clusters"];
        assert_eq!(
            (clusters["minItems"].as_i64(), clusters["maxItems"].as_i64()),
            (Some(2), Some(2))
        );
    }
    fn limit(schema: &Value, which: &str) -> Option<i64> {
        // Kubernetes' type has them as numbers with a fraction.
        schema[which].as_f64().map(|limit| limit as i64)
    }

    /// A value that the schema takes, with nothing that it does not ask for.
    fn least(schema: &Value) -> Value {
        if let Some(first) = schema["enum"].get(0) {
            return first.clone();
        }
        match schema["type"].as_str() {
            Some("object") => {
                let required = schema["required"]
                    .as_array()
                    .or(schema["oneOf"][0]["required"].as_array());
                let names = required.into_iter().flatten().filter_map(Value::as_str);
                let fields = names.map(|n| (n.to_owned(), least(&schema["properties"][n])));
                Value::Object(fields.collect())
            }
            Some("array") => {
                let count = schema["minItems"].as_u64().unwrap_or(0);
                (0..count).map(|_| least(&schema["items"])).collect()
            }
            Some("integer") => limit(schema, "minimum").unwrap_or(0).into(),
            Some("number") => json!(0.5),
            Some("boolean") => json!(false),
            Some("string") if schema["format"] == "date-time" => json!("2024-02-29T23:59:59Z"),
            Some("string") => json!("x"),
            _ => json!({"any": ["thing", 1, null]}),
        }
    }

    /// Values at the edges of what the schema takes, each odd in one place. Patterns and rules are left out: they
    /// only make what is accepted less.
    fn edges(schema: &Value) -> Vec<Value> {
        let mut all = vec![least(schema)];
        if schema["nullable"] == true {
            all.push(Value::Null);
        }
        match schema["type"].as_str() {
            Some("string") if schema["enum"].is_array() => {
                all.extend(schema["enum"].as_array().into_iter().flatten().cloned());
            }
            Some("string") if schema["format"] == "date-time" => {
                let forms = [
                    "1985-04-12T23:20:50.523456789Z",
                    "1996-12-19t16:39:57-08:00",
                ];
                all.extend(forms.map(Value::from));
            }
            Some("string") => all.extend(["", "ä 1Gi\n", &"x".repeat(300)].map(Value::from)),
            Some("integer") => {
                // The API server makes nothing of a format.
                all.push(limit(schema, "minimum").unwrap_or(i64::MIN).into());
                all.push(limit(schema, "maximum").unwrap_or(i64::MAX).into());
            }
            Some("boolean") => all.push(json!(true)),
            Some("array") => {
                for item in edges(&schema["items"]) {
                    let mut items = vec![item];
                    let count = schema["minItems"].as_u64().unwrap_or(1) as usize;
                    items.resize_with(count.max(1), || least(&schema["items"]));
                    all.push(items.into());
                }
            }
            Some("object") => {
                for (name, field) in schema["properties"].as_object().into_iter().flatten() {
                    for edge in edges(field) {
                        let mut object = least(schema);
                        if schema["oneOf"].is_array() {
                            object = json!({});
                        }
                        object[name] = edge;
                        all.push(object);
                    }
                }
                if schema["additionalProperties"].is_object() {
                    let values = edges(&schema["additionalProperties"]);
                    all.extend(values.into_iter().map(|v| json!({ "key": v })));
                }
                if schema["x-kubernetes-preserve-unknown-fields"] == true {
                    let mut object = least(schema);
                    object["other"] = json!([1, {"a": null}]);
                    all.push(object);
                }
            }
            _ => all.extend([json!(1), json!("text"), json!([])]),
        }
        all
    }

    /// One object that a program cannot decode would end its watch of all others.
    #[test]
    fn what_a_schema_takes_can_be_decoded() {
        fn decode<K: DeserializeOwned>(object: Value) -> Option<String> {
            serde_json::from_value::<K>(object)
                .err()
                .map(|e| e.to_string())
        }
        let decoders = [
            decode::<crate::ProtectionZone>,
            decode::<crate::DRBDReplicationPolicy>,
            decode::<crate::ProtectionRequest>,
            decode::<crate::ProtectionGroup>,
            decode::<crate::FailoverRequest>,
            decode::<crate::TestFailover>,
            decode::<crate::ReplicationGroupStatus>,
            decode::<crate::RPOEvent>,
            decode::<crate::DRBDResource>,
            decode::<crate::DRBDVolume>,
            decode::<crate::RestoreRequest>,
        ];
        let crds = super::all();
        assert_eq!(crds.len(), decoders.len());
        let mut faults = std::collections::BTreeSet::new();
        for (crd, decode) in crds.into_iter().zip(decoders) {
            let kind = crd.spec.names.kind.clone();
            let crd = serde_json::to_value(crd).unwrap();
            let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
            let edges = edges(schema);
            assert!(edges.len() > 10, "{kind}: {}", edges.len());
            for mut object in edges {
                object["metadata"] = json!({"name": "a"});
                if let Some(why) = decode(object.clone()) {
                    faults.insert(format!("{kind}: {why} in {object}"));
                }
            }
        }
        assert!(faults.is_empty(), "{faults:#?}");
    }
}
