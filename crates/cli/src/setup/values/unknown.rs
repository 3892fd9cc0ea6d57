//! Finds nested keys that no chart has. They are only a warning, because Helm accepts them, and one file must serve both tools.

use farshore_chart::{Chart, overlay};
use farshore_common::spelling;
use serde_json::{Value, json};

use super::{PASSED_ON, Setting, enter};
use crate::install::component::Component;

/// One warning for each key that none of the charts that get it has. None repeats a value.
pub fn warnings(settings: &[Setting], charts: &[(Component, Chart)]) -> Vec<String> {
    let mut all = Vec::new();
    for setting in settings {
        let (mut known, mut given) = (json!({}), json!({}));
        for (component, chart) in charts {
            if setting.is_for(*component, &chart.values) {
                overlay(&mut known, &known_keys("", &chart.values));
            }
        }
        *setting.path.iter().fold(&mut given, enter) = setting.value.clone();
        compare(&given, &known, "", &mut all);
    }
    all
}

/// A default, completed with the keys that it may also have. An empty map takes any key, and a list has one sample.
fn known_keys(key: &str, default: &Value) -> Value {
    let inner = PASSED_ON.iter().find(|(passed, _)| *passed == key);
    if let Some(chart) = inner.and_then(|(_, chart)| Chart::embedded(chart).ok()) {
        return known_keys("", &chart.values);
    }
    match (key, default) {
        ("labels", _) => json!({}),
        ("resources", _) => json!({ "requests": {}, "limits": {}, "claims": [] }),
        ("imagePullSecrets", _) => json!([{ "name": "" }]),
        ("tolerations", _) => {
            json!([{ "key": "", "operator": "", "value": "", "effect": "", "tolerationSeconds": 0 }])
        }
        ("s3StoreProfiles", _) => json!([{
            "s3ProfileName": "", "s3Bucket": "", "s3CompatibleEndpoint": "", "s3Region": "", "caCertificates": "",
            "s3SecretRef": { "name": "", "namespace": "" }, "veleroNamespaceSecretKeyRef": { "name": "", "key": "" },
        }]),
        (_, Value::Object(fields)) => fields
            .iter()
            .map(|(key, field)| (key.clone(), known_keys(key, field)))
            .collect(),
        _ => default.clone(),
    }
}

/// `path` is where both are, with a final dot.
fn compare(given: &Value, known: &Value, path: &str, warnings: &mut Vec<String>) {
    match (given, known) {
        (Value::Array(entries), _) => {
            for (index, entry) in entries.iter().enumerate() {
                let path = format!("{}[{index}].", path.trim_end_matches('.'));
                compare(entry, &known[0], &path, warnings);
            }
        }
        (Value::Object(fields), Value::Object(known)) if !known.is_empty() => {
            for (key, field) in fields {
                if let Some(known) = known.get(key) {
                    compare(field, known, &format!("{path}{key}."), warnings);
                    continue;
                }
                let advice = match spelling::nearest(key, known.keys()) {
                    Some(nearest) => format!("Did you mean {path}{nearest}?"),
                    // A takeover passes RamenDR's whole configuration, with many keys that only RamenDR reads.
                    None if path == "config." => continue,
                    None => "See docs/reference/helm-values.md".into(),
                };
                warnings.push(format!(
                    "the value {path}{key} is unknown, and has no effect. {advice}"
                ));
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{of_file, set};
    use super::*;
    use crate::install::component::RAMEN_SITE;

    fn charts() -> Vec<(Component, Chart)> {
        let on_hub = Component::ALL.map(|it| (it, it.package()));
        let all = on_hub.into_iter().chain([(Component::Ramen, RAMEN_SITE)]);
        all.map(|(it, package)| (it, Chart::embedded(package.chart).unwrap()))
            .collect()
    }

    #[test]
    fn a_misspelled_key_is_named_with_the_nearest_one_and_without_its_value() {
        for (settings, nearest) in [
            (set(&["probe.imgae=hunter22"]), "probe.image"),
            (
                of_file("login: {clientsecret: hunter22}"),
                "login.clientSecret",
            ),
            (
                set(&["workload.agent.loadModul=false"]),
                "workload.agent.loadModule",
            ),
            (
                set(&["manager.resources.limit.cpu=1"]),
                "manager.resources.limits",
            ),
            (
                set(&["tolerations[1].efect=NoSchedule"]),
                "tolerations[1].effect",
            ),
            (
                set(&["config.ramenOpsNamespce=a"]),
                "config.ramenOpsNamespace",
            ),
            (
                of_file("config: {s3StoreProfiles: [{s3Buket: a}]}"),
                "config.s3StoreProfiles[0].s3Bucket",
            ),
        ] {
            let found = warnings(&settings.unwrap(), &charts());
            assert_eq!(found.len(), 1, "{nearest}: {found:?}");
            assert!(found[0].ends_with(&format!(" {nearest}?")), "{found:?}");
            assert!(!found[0].contains("hunter22"));
        }
        assert_eq!(
            warnings(&set(&["probe.xyz=1"]).unwrap(), &charts()).len(),
            1
        );
    }

    #[test]
    fn free_form_maps_and_the_keys_of_one_chart_get_no_warning() {
        let settings = set(&[
            "nodeSelector.a=b,env.A=b,dashboard.labels.a=b,resources.limits.hugepages-2Mi=2Mi",
            "workload.agent.nodeSelector.a=b,tolerations[0].value=a,imagePullSecrets[0].name=a",
            "config.volumeUnprotectionEnabled=true,config.leaderElection.leaderElect=true",
        ]);
        assert_eq!(warnings(&settings.unwrap(), &charts()), [""; 0]);
    }

    #[test]
    fn every_key_of_a_schema_is_known() {
        fn sample(schema: &Value) -> Value {
            if let Some(entry) = schema.get("items") {
                return json!([sample(entry)]);
            }
            let fields = schema["properties"].as_object().into_iter().flatten();
            fields.map(|(key, it)| (key.clone(), sample(it))).collect()
        }
        for (_, chart) in charts() {
            let (given, mut found) = (sample(&chart.values_schema().unwrap()), Vec::new());
            compare(&given, &known_keys("", &chart.values), "", &mut found);
            assert_eq!(found, [""; 0], "{}", chart.name);
        }
    }
}
