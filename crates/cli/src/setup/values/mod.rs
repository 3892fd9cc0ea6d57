//! Helm values from the command line, and which chart gets which.

mod assignment;
mod file;
pub mod unknown;

use clap::ValueEnum;
use farshore_chart::{Chart, MANAGER_CONTROL_PLANE, WORKLOAD_CONTROL_PLANE, overlay};
use farshore_common::object::items;
use farshore_common::spelling;
use serde_json::{Value, json};

use self::assignment::Step;
use crate::exit::Exit;
use crate::install::component::Component;

/// Values that the zone controller passes to its own charts, which have other defaults.
const PASSED_ON: [(&str, &str); 2] = [
    ("manager", MANAGER_CONTROL_PLANE),
    ("workload", WORKLOAD_CONTROL_PLANE),
];

/// One top-level key of a file, or one assignment of `--set`. It has no `Debug`: a value may be a secret.
pub struct Setting {
    /// Without one, it is for every chart that has its key.
    only: Option<Component>,
    path: Vec<Step>,
    value: Value,
    /// The value with a string in place of each number that YAML prints otherwise than it was typed.
    as_typed: Value,
}

/// All settings, the weakest first. No error repeats a value.
pub fn read(
    files: &[String],
    registry: Option<&str>,
    set: &[String],
    set_string: &[String],
) -> anyhow::Result<Vec<Setting>> {
    let mut all = Vec::new();
    for name in files {
        let (only, name) = prefixed(name);
        let documents = file::read(name);
        let documents =
            documents.map_err(|why| Exit::Usage.because(format!("cannot use {name}: {why}")))?;
        for document in documents {
            let fields = document.value.as_object().into_iter().flatten();
            all.extend(fields.map(|(key, value)| Setting {
                only,
                path: vec![Step::Key(key.clone())],
                value: value.clone(),
                as_typed: document.as_typed[key].clone(),
            }));
        }
    }
    all.extend(registry.map(|registry| Setting {
        only: None,
        path: vec![Step::Key("image".into()), Step::Key("registry".into())],
        value: registry.trim_end_matches('/').into(),
        as_typed: Value::Null,
    }));
    let flags = [
        ("--set", set, assignment::typed as fn(String) -> Value),
        ("--set-string", set_string, Value::String),
    ];
    for (flag, texts, value_of) in flags {
        for (number, text) in texts.iter().enumerate() {
            let (only, text) = prefixed(text);
            let assignments = assignment::parse(text, value_of).ok_or_else(|| {
                Exit::Usage.because(format!(
                    "{flag} number {} is not [COMPONENT:]KEY=VALUE, such as replicas=2 or console:ingress.host=dr.example. Write a comma in a value as \\, and a list as {{a,b}}",
                    number + 1
                ))
            })?;
            all.extend(assignments.into_iter().map(|(path, value)| Setting {
                only,
                path,
                value,
                as_typed: Value::Null,
            }));
        }
    }
    Ok(all)
}

fn prefixed(text: &str) -> (Option<Component>, &str) {
    let parts = text.split_once(':');
    let parts =
        parts.and_then(|(first, rest)| Some((Component::from_str(first, false).ok()?, rest)));
    parts.map_or((None, text), |(component, rest)| (Some(component), rest))
}

impl Setting {
    fn key(&self) -> &str {
        match self.path.first() {
            Some(Step::Key(key)) => key,
            _ => "",
        }
    }

    fn is_for(&self, component: Component, defaults: &Value) -> bool {
        self.only.is_none_or(|only| only == component) && defaults.get(self.key()).is_some()
    }
}

/// Refuses a setting that none of the charts would get, or that one would misread.
pub fn check(settings: &[Setting], charts: &[(Component, Chart)]) -> anyhow::Result<()> {
    for setting in settings {
        let key = setting.key();
        let own = charts
            .iter()
            .filter(|(component, chart)| setting.is_for(*component, &chart.values));
        let schemas = Vec::from_iter(own.filter_map(|(_, chart)| chart.values_schema()));
        if schemas.is_empty() {
            let prefix = setting.only.map(|only| format!("{}:", only.name()));
            let defaults = charts.iter().filter_map(|(_, it)| it.values.as_object());
            return Err(Exit::Usage.because(format!(
                "no chart that this command installs has the value {}{key}{}. See docs/reference/helm-values.md",
                prefix.unwrap_or_default(),
                spelling::hint(key, defaults.flat_map(|it| it.keys())),
            )));
        }
        let of = |schema: &Value| {
            misread(
                &schema["properties"][key],
                &setting.value,
                &setting.as_typed,
                key,
            )
        };
        if let Some(path) = schemas.iter().find_map(of) {
            return Err(Exit::Usage.because(format!(
                "the value {path} is text, but YAML reads it as a number and changes it, as from 1.10 to 1.1. Put it in quotes"
            )));
        }
    }
    Ok(())
}

/// The path of a number that a template would print as text, and not as it was typed. A schema marks such a place by allowing both
/// a string and any number.
fn misread(schema: &Value, value: &Value, as_typed: &Value, path: &str) -> Option<String> {
    let allows = |name: &str| items(&schema["type"]).any(|it| it == name);
    match value {
        Value::Object(fields) => fields.iter().find_map(|(key, field)| {
            let own = schema["properties"]
                .get(key)
                .unwrap_or(&schema["additionalProperties"]);
            misread(own, field, &as_typed[key], &format!("{path}.{key}"))
        }),
        Value::Array(all) => all.iter().enumerate().find_map(|(at, item)| {
            misread(
                &schema["items"],
                item,
                &as_typed[at],
                &format!("{path}[{at}]"),
            )
        }),
        Value::Number(_) if as_typed.is_string() && allows("string") && allows("number") => {
            Some(path.into())
        }
        _ => None,
    }
}

/// The values of a release: its earlier ones, and over them the settings that are for its chart.
pub fn of_release(
    mut values: Value,
    settings: &[Setting],
    component: Component,
    defaults: &Value,
) -> Value {
    for setting in settings.iter().filter(|s| s.is_for(component, defaults)) {
        let place = setting.path.iter().fold(&mut values, enter);
        overlay(place, &setting.value);
    }
    for (key, value) in values.as_object_mut().into_iter().flatten() {
        let inner = PASSED_ON.iter().find(|(passed, _)| passed == key);
        let inner = inner.and_then(|(_, chart)| Chart::embedded(chart).ok());
        remove_nulls(
            value,
            inner.as_ref().map_or(&defaults[key], |it| &it.values),
        );
    }
    values
}

/// Removes the nulls that remove no default. They would be rendered, and a CPU limit of null is one of 0.
fn remove_nulls(value: &mut Value, defaults: &Value) {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|key, field| {
            remove_nulls(field, &defaults[key]);
            !field.is_null() || defaults.get(key).is_some()
        });
    }
}

/// The place below a value, which becomes a map or a list if it is something else.
fn enter<'a>(value: &'a mut Value, step: &Step) -> &'a mut Value {
    match step {
        Step::Key(key) => {
            if !value.is_object() {
                *value = json!({});
            }
            &mut value[key]
        }
        Step::Index(index) => {
            let mut list = value.as_array().cloned().unwrap_or_default();
            list.resize(list.len().max(index + 1), Value::Null);
            *value = list.into();
            &mut value[index]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub fn set(assignments: &[&str]) -> anyhow::Result<Vec<Setting>> {
        let all = Vec::from_iter(assignments.iter().map(|it| it.to_string()));
        read(&[], None, &all, &[])
    }

    pub fn of_file(text: &str) -> anyhow::Result<Vec<Setting>> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        read(&[file.path().display().to_string()], None, &[], &[])
    }

    fn charts() -> [(Component, Chart); 2] {
        [Component::Plans, Component::Console]
            .map(|it| (it, Chart::embedded(it.package().chart).unwrap()))
    }

    #[test]
    fn files_and_assignments_go_over_the_earlier_values_in_helms_order() {
        let mut settings =
            of_file("a: {file: 1, m: 1, over: 1}\n---\na: {over: 2}\n---\n").unwrap();
        let (typed, strings) = ("a.m=2,a.s=1,a.gone=null,a.pull[1].name=b", "a.s=true");
        settings.extend(read(&[], None, &[typed.into()], &[strings.into()]).unwrap());
        let earlier = json!({"a": {"kept": 1, "m": 0, "pull": [{"name": "a"}]}});
        assert_eq!(
            of_release(earlier, &settings, Component::Plans, &json!({"a": {}})),
            json!({"a": {"kept": 1, "file": 1, "over": 2, "m": 2, "s": "true", "pull": [{"name": "a"}, {"name": "b"}]}})
        );
    }

    #[test]
    fn a_null_removes_an_earlier_value_and_stays_only_where_it_removes_a_default() {
        let nulls =
            "resources.limits.cpu=null,resources.requests.cpu=null,workload.metrics.address=null";
        let earlier = json!({"resources": {"limits": {"cpu": 1, "memory": "1Gi"}}});
        let component = Component::SiteRecovery;
        let chart = Chart::embedded(component.package().chart).unwrap();
        assert_eq!(
            of_release(earlier, &set(&[nulls]).unwrap(), component, &chart.values),
            json!({
                "resources": {"limits": {"memory": "1Gi"}, "requests": {"cpu": null}},
                "workload": {"metrics": {"address": null}},
            })
        );
    }

    #[test]
    fn a_value_goes_to_the_charts_that_have_it_and_one_that_none_has_is_refused() {
        let settings = set(&["logLevel=a:b", "replicas=2", "console:logLevel=c"]).unwrap();
        check(&settings, &charts()).unwrap();
        assert_eq!(
            charts().map(|(component, chart)| of_release(
                json!({}),
                &settings,
                component,
                &chart.values
            )),
            [
                json!({"logLevel": "a:b", "replicas": 2}),
                json!({"logLevel": "c"})
            ]
        );
        for unknown in ["lgo=1", "console:replicas=1", "ramen:logLevel=1"] {
            let error = check(&set(&[unknown]).unwrap(), &charts()).unwrap_err();
            assert_eq!(Exit::of(&error), Exit::Usage, "{unknown}");
        }
    }

    #[test]
    fn a_limit_that_is_removed_from_an_inner_chart_is_not_set_to_null() {
        let chart = Chart::embedded(farshore_chart::PROTECTIONZONE_CONTROLLER).unwrap();
        let earlier = json!({"workload": {"resources": {"limits": {"memory": "1Gi"}}}});
        let settings = set(&["workload.resources.limits.memory=null"]).unwrap();
        let values = of_release(earlier, &settings, Component::SiteRecovery, &chart.values);
        assert_eq!(values["workload"]["resources"]["limits"], json!({}));
    }

    #[test]
    fn text_in_a_list_that_yaml_would_change_is_refused_too() {
        let charts = [(Component::Ramen, Chart::embedded("ramen-hub").unwrap())];
        let settings = of_file("config: {s3StoreProfiles: [{s3Bucket: 2024.10}]}").unwrap();
        let error = check(&settings, &charts).unwrap_err().to_string();
        assert!(
            error.contains("config.s3StoreProfiles[0].s3Bucket"),
            "{error}"
        );
    }

    #[test]
    fn text_that_yaml_would_change_is_refused_by_its_key() {
        let checked = |text: &str| check(&of_file(text).unwrap(), &charts());
        for (text, key) in [
            ("image: {tag: 1.10}", "image.tag"),
            ("image: {tag: 1.0}", "image.tag"),
            ("image: {tag: 12345e7}", "image.tag"),
            ("probe: {runAsUser: 01000}", "probe.runAsUser"),
            (
                "login: {clientID: 123456789012345678901234}",
                "login.clientID",
            ),
            (
                "monitoring: {labels: {version: 2.50}}",
                "monitoring.labels.version",
            ),
            (
                "resources: {requests: {cpu: &a 0x10}}\nenv: {MASK: *a}",
                "env.MASK",
            ),
        ] {
            let error = checked(text).unwrap_err().to_string();
            assert!(error.contains(key) && error.contains("quotes"), "{error}");
        }
        checked("image: {tag: '1.10'}\nprobe: {runAsUser: 1000680000}\nreplicas: 2.0\nresources: {requests: {cpu: 0.50}}").unwrap();
    }

    #[test]
    fn an_error_does_not_repeat_a_value() {
        let mut errors = vec![of_file("login:\n  clientSecret: hunter22\n x: [\n").err()];
        for wrong in [
            "hunter22",
            "a=x,hunter22",
            "a..b=hunter22",
            "a[9999]=hunter22",
            "=hunter22",
            "a={hunter22",
        ] {
            errors.push(set(&[wrong]).err());
        }
        for error in errors {
            assert!(!error.unwrap().to_string().contains("hunter22"));
        }
    }
}
