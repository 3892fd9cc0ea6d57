//! Helm values from the command line, and which chart gets which.

use std::path::Path;

use clap::ValueEnum;
use serde_json::{Map, Value, json};

use crate::exit::Exit;
use crate::install::component::Component;

/// Far more entries than a list of values has. It keeps a mistyped index from filling the memory.
const LONGEST_LIST: usize = 1000;

/// One file, or one assignment of `--set`. It has no `Debug`: a value may be a secret.
pub struct Setting {
    /// Without one, it is for every chart that has its key.
    only: Option<Component>,
    path: Vec<Step>,
    value: Value,
}

#[derive(Clone)]
enum Step {
    Key(String),
    Index(usize),
}

/// All settings, the weakest first. No error repeats a value.
pub fn read(
    files: &[String],
    registry: Option<&str>,
    assignments: &[String],
) -> anyhow::Result<Vec<Setting>> {
    let mut all = Vec::new();
    for file in files {
        let (only, file) = prefixed(file);
        all.extend(
            of_file(Path::new(file))?
                .into_iter()
                .map(|(key, value)| Setting {
                    only,
                    path: vec![Step::Key(key)],
                    value,
                }),
        );
    }
    all.extend(registry.map(|registry| Setting {
        only: None,
        path: vec![Step::Key("image".into()), Step::Key("registry".into())],
        value: registry.trim_end_matches('/').into(),
    }));
    for (number, text) in assignments.iter().enumerate() {
        let (only, text) = prefixed(text);
        for one in split(text, ',') {
            let read = one.split_once('=').and_then(|(key, value)| {
                let (path, value) = (path(key)?, value_of(value));
                Some(Setting { only, path, value })
            });
            all.push(read.ok_or_else(|| {
                Exit::Usage.because(format!(
                    "--set number {} is not [COMPONENT:]KEY=VALUE, such as replicas=2 or console:ingress.host=dr.example. Write a comma in a value as \\,",
                    number + 1
                ))
            })?);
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

fn of_file(file: &Path) -> anyhow::Result<Map<String, Value>> {
    let wrong = |why: &str| Exit::Usage.because(format!("cannot use {}: {why}", file.display()));
    let text = std::fs::read_to_string(file).map_err(|error| wrong(&error.to_string()))?;
    match serde_saphyr::from_str(&text) {
        Ok(Value::Object(values)) => Ok(values),
        Ok(Value::Null) => Ok(Map::new()),
        Ok(_) => Err(wrong("it is not a map of values")),
        // The parser's own message quotes the lines around the mistake.
        Err(error) => Err(wrong(&match error.location() {
            Some(at) => format!("line {} is not valid YAML", at.line()),
            None => "it is not valid YAML".into(),
        })),
    }
}

/// Splits at a separator that is neither escaped nor inside a `{list}`. Escapes stay.
fn split(text: &str, separator: char) -> Vec<&str> {
    let (mut parts, mut start) = (Vec::new(), 0);
    let (mut escaped, mut in_list) = (false, false);
    for (at, c) in text.char_indices() {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '{' if text[..at].ends_with('=') => in_list = true,
            '}' => in_list = false,
            _ if c == separator && !in_list => {
                parts.push(&text[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&text[start..]);
    parts
}

fn unescaped(text: &str) -> String {
    let (mut plain, mut rest) = (String::new(), text.chars());
    while let Some(c) = rest.next() {
        plain.push(if c == '\\' {
            rest.next().unwrap_or(c)
        } else {
            c
        });
    }
    plain
}

fn path(key: &str) -> Option<Vec<Step>> {
    let mut steps = Vec::new();
    for part in split(key, '.') {
        let mut pieces = part.split('[');
        steps.push(Step::Key(unescaped(
            pieces.next().filter(|key| !key.is_empty())?,
        )));
        for index in pieces {
            let index = index.strip_suffix(']')?.parse().ok();
            steps.push(Step::Index(index.filter(|index| *index < LONGEST_LIST)?));
        }
    }
    Some(steps)
}

/// As Helm types them: a number with a point or a leading zero stays text.
fn value_of(text: &str) -> Value {
    match text
        .strip_prefix('{')
        .and_then(|list| list.strip_suffix('}'))
    {
        Some("") => json!([]),
        Some(list) => split(list, ',').into_iter().map(scalar).collect(),
        None => scalar(text),
    }
}

fn scalar(text: &str) -> Value {
    match (text, text.parse::<i64>()) {
        ("true", _) => true.into(),
        ("false", _) => false.into(),
        ("null", _) => Value::Null,
        (_, Ok(number)) if number.to_string() == text => number.into(),
        _ => unescaped(text).into(),
    }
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

/// Refuses a setting that none of the charts, given by their default values, would get.
pub fn require_known(settings: &[Setting], charts: &[(Component, &Value)]) -> anyhow::Result<()> {
    let is_unknown = |setting: &&Setting| {
        let mut charts = charts.iter();
        !charts.any(|(component, defaults)| setting.is_for(*component, defaults))
    };
    let Some(setting) = settings.iter().find(is_unknown) else {
        return Ok(());
    };
    let prefix = setting.only.map(|only| format!("{}:", only.name()));
    Err(Exit::Usage.because(format!(
        "no chart that this command installs has the value {}{}. See docs/reference/helm-values.md",
        prefix.unwrap_or_default(),
        setting.key()
    )))
}

/// The values of a release: its earlier ones, and over them the settings that are for its chart.
pub fn of_release(
    earlier: &Value,
    settings: &[Setting],
    component: Component,
    defaults: &Value,
) -> Value {
    let mut values = Value::Object(earlier.as_object().cloned().unwrap_or_default());
    for setting in settings.iter().filter(|s| s.is_for(component, defaults)) {
        let place = setting.path.iter().fold(&mut values, enter);
        overlay(place, &setting.value);
    }
    values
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

/// Unlike [`farshore_chart::merged`] it keeps a null, which must still remove the chart's default.
fn overlay(base: &mut Value, over: &Value) {
    match over.as_object().filter(|_| base.is_object()) {
        Some(over) => over
            .iter()
            .for_each(|(key, value)| overlay(&mut base[key], value)),
        None => *base = over.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(assignments: &[&str]) -> anyhow::Result<Vec<Setting>> {
        read(
            &[],
            None,
            &Vec::from_iter(assignments.iter().map(|a| a.to_string())),
        )
    }

    #[test]
    fn assignments_are_read_as_helm_reads_them_and_go_over_the_earlier_values() {
        let settings = set(&[
            r"a.n=2,a.tag=1.10,a.zero=007,a.on=true,a.gone=null,a.log=warn\,audit=info",
            r"a.kubernetes\.io/os=linux,a.list={x,1},a.pull[1].name=b,a.empty=",
        ]);
        let earlier = json!({"a": {"kept": 1, "n": 1, "pull": [{"name": "a"}]}});
        assert_eq!(
            of_release(
                &earlier,
                &settings.unwrap(),
                Component::Plans,
                &json!({"a": {}})
            ),
            json!({"a": {
                "kept": 1, "n": 2, "tag": "1.10", "zero": "007", "on": true, "gone": null, "log": "warn,audit=info",
                "kubernetes.io/os": "linux", "list": ["x", 1], "pull": [{"name": "a"}, {"name": "b"}], "empty": "",
            }})
        );
    }

    #[test]
    fn a_value_goes_to_the_charts_that_have_it_and_one_that_none_has_is_refused() {
        let (plans, console) = (json!({"log": 1, "probe": 1}), json!({"log": 1}));
        let charts = [(Component::Plans, &plans), (Component::Console, &console)];
        let settings = set(&["log=a:b", "probe=2", "console:log=c"]).unwrap();
        require_known(&settings, &charts).unwrap();
        assert_eq!(
            charts.map(|(component, own)| of_release(&Value::Null, &settings, component, own)),
            [json!({"log": "a:b", "probe": 2}), json!({"log": "c"})]
        );
        for unknown in ["lgo=1", "console:probe=1", "ramen:log=1"] {
            let error = require_known(&set(&[unknown]).unwrap(), &charts).unwrap_err();
            assert_eq!(Exit::of(&error), Exit::Usage, "{unknown}");
        }
    }

    #[test]
    fn an_error_does_not_repeat_a_value() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "login:\n  clientSecret: hunter22\n x: [\n").unwrap();
        let mut errors = vec![read(&[file.path().display().to_string()], None, &[]).err()];
        for wrong in [
            "hunter22",
            "a=x,hunter22",
            "a..b=hunter22",
            "a[9999]=hunter22",
            "=hunter22",
        ] {
            errors.push(set(&[wrong]).err());
        }
        for error in errors {
            assert!(!error.unwrap().to_string().contains("hunter22"));
        }
    }
}
