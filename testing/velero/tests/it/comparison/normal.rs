//! Replaces what differs from run to run.

use std::collections::BTreeSet;

use regex::Regex;
use serde_json::{Value, json};

use super::cluster::{items, text};

/// The node ports that the story chooses.
const CHOSEN: [u64; 2] = [30007, 30008];

pub struct Normalizer {
    patterns: Vec<(Regex, &'static str)>,
    /// The node ports that the source has allocated.
    pub source_ports: BTreeSet<u64>,
}

impl Normalizer {
    pub fn new() -> Self {
        let patterns = [
            (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "<uid>"),
            (r"^[0-9a-f]{32}$", "<snapshot>"),
            (r"^\d{4}-\d\d-\d\dT[\d:]{8}Z$", "<time>"),
            (r"^10\.96\.\d+\.\d+$", "<cluster IP>"),
            (r"^v1\.34\..*", "<Kubernetes>"),
            (r"kube-api-access-\w{5}", "kube-api-access"),
            (r#"([ "])/\S*/resources"#, "${1}<folder>/resources"),
            // The timeout hits Go's client before a request or between two.
            (r"(before restoring): .*deadline.*", "$1: <timeout>"),
            // The embedded API server lists more of the reasons.
            (
                r#"(Job.batch "migrate" is invalid): .*field is immutable.*"#,
                "$1: <reasons>",
            ),
        ];
        Self {
            patterns: patterns
                .map(|(pattern, word)| (Regex::new(pattern).unwrap(), word))
                .into(),
            source_ports: BTreeSet::new(),
        }
    }

    pub fn apply(&self, value: &mut Value) {
        match value {
            Value::String(text) => {
                for (pattern, word) in &self.patterns {
                    *text = pattern.replace_all(text, *word).into();
                }
            }
            Value::Array(items) => items.iter_mut().for_each(|item| self.apply(item)),
            Value::Object(fields) => {
                fields.retain(|key, _| {
                    !["uid", "resourceVersion", "generation", "creationTimestamp"]
                        .contains(&key.as_str())
                });
                if fields.contains_key("generateName") {
                    fields.remove("name");
                }
                fields.get_mut("volumeMounts").into_iter().for_each(sort);
                if let Some(entries) = fields.get_mut("managedFields") {
                    *entries = json!(BTreeSet::from_iter(
                        items(entries).iter().map(|entry| text(&entry["manager"]))
                    ));
                }
                if let Some(port) = fields.get_mut("nodePort")
                    && let Some(number) = port.as_u64().filter(|number| !CHOSEN.contains(number))
                {
                    *port = if self.source_ports.contains(&number) {
                        "<the source's>"
                    } else {
                        "<allocated>"
                    }
                    .into();
                }
                fields.values_mut().for_each(|field| self.apply(field));
            }
            _ => {}
        }
    }
}

/// Sorts every list: Velero writes many in the order of Go's maps.
pub fn sort(value: &mut Value) {
    match value {
        Value::Array(items) => {
            items.iter_mut().for_each(sort);
            items.sort_by_cached_key(|item| print(item, usize::MAX));
        }
        Value::Object(fields) => fields.values_mut().for_each(sort),
        _ => {}
    }
}

/// JSON with sorted keys, and a line for each entry of the upper levels.
pub fn print(value: &Value, depth: usize) -> String {
    let below = depth.saturating_add(1);
    let (brackets, entries): (_, Vec<_>) = match value {
        Value::Array(items) => (
            ["[", "]"],
            items.iter().map(|item| print(item, below)).collect(),
        ),
        Value::Object(fields) => {
            let entries = fields
                .iter()
                .map(|(key, field)| format!("{}: {}", json!(key), print(field, below)));
            (
                ["{", "}"],
                BTreeSet::from_iter(entries).into_iter().collect(),
            )
        }
        plain => return plain.to_string(),
    };
    let [open, close] = brackets;
    if depth >= 3 || entries.is_empty() {
        return format!("{open}{}{close}", entries.join(", "));
    }
    let indent = " ".repeat(depth);
    format!(
        "{open}\n{indent} {}\n{indent}{close}",
        entries.join(&format!(",\n{indent} "))
    )
}
