//! `$NAME` and `${NAME}` in the strings of a Recipe. A value is only ever text: it cannot add fields.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

struct Expansion<'a> {
    values: &'a BTreeMap<String, Vec<String>>,
    undefined: BTreeSet<String>,
}

/// The spec with its parameters filled in, and the names that have no value.
pub(super) fn expand(
    spec: &Value,
    values: &BTreeMap<String, Vec<String>>,
) -> Result<(Value, BTreeSet<String>), String> {
    let mut expansion = Expansion {
        values,
        undefined: BTreeSet::new(),
    };
    Ok((expansion.value("spec", spec)?, expansion.undefined))
}

impl Expansion<'_> {
    fn value(&mut self, path: &str, value: &Value) -> Result<Value, String> {
        Ok(match value {
            Value::String(text) => self.single(path, text)?.into(),
            Value::Array(list) => {
                let mut all = Vec::new();
                for (index, item) in list.iter().enumerate() {
                    match item {
                        Value::String(text) => {
                            all.extend(self.text(text).into_iter().map(Value::from))
                        }
                        other => all.push(self.value(&format!("{path}[{index}]"), other)?),
                    }
                }
                all.into()
            }
            Value::Object(fields) => {
                let mut all = serde_json::Map::new();
                for (key, field) in fields {
                    let path = format!("{path}.{key}");
                    all.insert(self.single(&path, key)?, self.value(&path, field)?);
                }
                all.into()
            }
            other => other.clone(),
        })
    }

    fn single(&mut self, path: &str, text: &str) -> Result<String, String> {
        <[String; 1]>::try_from(self.text(text))
            .map(|[one]| one)
            .map_err(|_| format!("{path} is not a list, but has a parameter with several values"))
    }

    /// Each further value of a parameter begins a new string.
    fn text(&mut self, mut rest: &str) -> Vec<String> {
        let (mut done, mut current) = (Vec::new(), String::new());
        while let Some((before, after)) = rest.split_once('$') {
            current.push_str(before);
            let Some((name, after)) = name(after) else {
                current.push('$');
                rest = after;
                continue;
            };
            if !self.values.contains_key(name) {
                self.undefined.insert(name.into());
            }
            for (index, value) in self.values.get(name).into_iter().flatten().enumerate() {
                if index > 0 {
                    done.push(std::mem::take(&mut current));
                }
                current.push_str(value);
            }
            rest = after;
        }
        done.push(current + rest);
        done
    }
}

/// The name that follows a `$`, and the rest. `$.` of a JSONPath, and `$(`, `$?` and `$1` of a shell, have none.
fn name(text: &str) -> Option<(&str, &str)> {
    if let Some(braced) = text.strip_prefix('{') {
        return braced.split_once('}');
    }
    let end = text
        .find(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .unwrap_or(text.len());
    (end > 0 && !text.starts_with(|c: char| c.is_ascii_digit())).then(|| text.split_at(end))
}
