//! Which objects are meant: lists of includes and excludes, globs, label selectors.

use regex::Regex;
use serde_json::Value;

use crate::object::Object;

/// Matches a glob. With `dotted`, `*` and `?` stop at a dot and only `**` does not.
pub fn glob(pattern: &str, text: &str, dotted: bool) -> Result<bool, String> {
    if pattern == "*" {
        return Ok(!(dotted && text.contains('.')));
    }
    if !pattern.contains(['*', '?', '[', '{']) {
        return Ok(pattern == text);
    }
    let any = if dotted { "[^.]" } else { "." };
    let mut regex = String::new();
    let mut rest = pattern.chars().peekable();
    while let Some(next) = rest.next() {
        match next {
            '*' if rest.next_if_eq(&'*').is_some() => regex += ".*",
            '*' => regex += &format!("{any}*"),
            '?' => regex += any,
            '[' if rest.next_if_eq(&'!').is_some() => regex += "[^",
            '[' | ']' | '-' => regex.push(next),
            '{' => regex.push('('),
            '}' => regex.push(')'),
            ',' if regex.matches('(').count() > regex.matches(')').count() => regex.push('|'),
            other => regex += &regex::escape(&other.to_string()),
        }
    }
    let regex =
        Regex::new(&format!("^{regex}$")).map_err(|_| format!("bad glob pattern {pattern:?}"))?;
    Ok(regex.is_match(text))
}

/// The pair of lists `included<What>` and `excluded<What>`.
pub struct Filter {
    pub included: Vec<String>,
    pub excluded: Vec<String>,
}

impl Filter {
    pub fn of(spec: &Value, what: &str) -> Self {
        let list = |side| {
            spec.texts(&format!("{side}{what}"))
                .into_iter()
                .map(String::from)
                .collect()
        };
        Self {
            included: list("included"),
            excluded: list("excluded"),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.included.is_empty() && self.excluded.is_empty()
    }

    pub fn allows_everything(&self) -> bool {
        self.excluded.is_empty() && self.included.iter().all(|item| item == "*")
    }

    pub fn excludes(&self, name: &str) -> bool {
        any_matches(&self.excluded, name)
    }

    pub fn allows(&self, name: &str) -> bool {
        !self.excludes(name) && (self.included.is_empty() || any_matches(&self.included, name))
    }
}

pub fn any_matches(patterns: &[String], name: &str) -> bool {
    patterns
        .iter()
        .any(|pattern| glob(pattern, name, false) == Ok(true))
}

/// The validation errors that Backups and Restores have in common.
pub fn validate(spec: &Value, kind: &str) -> Vec<String> {
    let mut errors = Vec::new();
    for (what, noun) in [
        ("Resources", "resource"),
        ("Namespaces", "namespace"),
        ("ClusterScopedResources", "cluster-scoped resource"),
        ("NamespaceScopedResources", "namespace-scoped resource"),
    ] {
        let Filter { included, excluded } = Filter::of(spec, what);
        let mut invalid =
            |why: &str| errors.push(format!("Invalid included/excluded {noun} lists: {why}"));
        if included.len() > 1 && included.iter().any(|item| item == "*") {
            invalid("includes list must either contain '*' only, or a non-empty list of items");
        }
        let may_exclude_all = what.contains("Scoped") && included.is_empty();
        if !may_exclude_all && excluded.iter().any(|item| item == "*") {
            invalid("excludes list cannot contain '*'");
        }
        for item in excluded.iter().filter(|item| included.contains(item)) {
            invalid(&format!(
                "excludes list cannot contain an item in the includes list: {item}"
            ));
        }
    }
    if spec.has("labelSelector") && spec.has("orLabelSelectors") {
        errors.push(format!("encountered labelSelector as well as orLabelSelectors in {kind} spec, only one can be specified"));
    }
    errors
}

/// Whether a label selector matches an object. An absent one matches all.
pub fn selects(selector: &Value, object: &Value) -> Result<bool, String> {
    let labels = object.at("metadata.labels");
    let mut all = selector["matchLabels"]
        .as_object()
        .into_iter()
        .flatten()
        .all(|(key, value)| labels[key] == *value);
    for expression in selector.list("matchExpressions") {
        let (label, values) = (&labels[expression.text("key")], expression.list("values"));
        all &= match (expression.text("operator"), values.is_empty()) {
            ("In", false) => values.contains(label),
            ("NotIn", false) => !values.contains(label),
            ("Exists", true) => !label.is_null(),
            ("DoesNotExist", true) => label.is_null(),
            _ => return Err(format!("error in creating label selector {expression}")),
        };
    }
    Ok(all)
}

/// Whether the `labelSelector` or the `orLabelSelectors` of a spec match.
pub fn labels_match(spec: &Value, object: &Value) -> bool {
    let matches = |selector| selects(selector, object) == Ok(true);
    let alternatives = spec.list("orLabelSelectors");
    matches(&spec["labelSelector"]) && (alternatives.is_empty() || alternatives.iter().any(matches))
}

/// The entries of the list `stage` of those hooks of a Backup or Restore that apply to a pod.
pub fn hooks_for<'a>(spec: &'a Value, pod: &Value, stage: &str) -> Vec<&'a Value> {
    let applies = |hook: &&Value| {
        Filter::of(hook, "Namespaces").allows(pod.namespace())
            && Filter::of(hook, "Resources").allows("pods")
            && labels_match(hook, pod)
    };
    spec.list("hooks.resources")
        .iter()
        .filter(applies)
        .flat_map(|hook| hook.list(stage))
        .collect()
}
