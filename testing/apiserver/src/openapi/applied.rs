//! What of an applied configuration of a built-in kind its schema cannot make sense of, in the words of the library that
//! merges configurations (structured-merge-diff).

use std::collections::BTreeMap;

use serde_json::Value;

use super::types::Type;
use crate::merge_rules;
use crate::protobuf::table;
use crate::ssa::expected;

/// All problems as one sentence; `None` if there are none, or if nothing is known of the kind.
pub fn applied_problem(group: &str, version: &str, kind: &str, object: &Value) -> Option<String> {
    let of = Type::of(group, version, kind)?;
    let api_version = match group {
        "" => version.to_owned(),
        group => format!("{group}/{version}"),
    };
    let owner = table::root_name(&api_version, kind).unwrap_or_default();
    let mut walk = Walk::default();
    walk.value(of, object, owner);
    let mut problems = walk.problems;
    match problems.len() {
        0 => None,
        1 => problems.pop(),
        _ => Some(format!("errors:\n  {}", problems.join("\n  "))),
    }
}

#[derive(Default)]
struct Walk {
    /// Each begins with its path, as seen from the value that is looked at.
    problems: Vec<String>,
}

impl Walk {
    /// Looks at a value to which `step` leads from the one around it. Nearly always nothing is wrong, so that paths are
    /// put together on the way back.
    fn below(&mut self, step: impl Fn() -> String, look: impl FnOnce(&mut Self)) {
        let before = self.problems.len();
        look(self);
        for problem in &mut self.problems[before..] {
            *problem = format!("{}{problem}", step());
        }
    }

    /// `owner`: the type of the value in the table of built-in kinds.
    fn value(&mut self, of: &Type, value: &Value, owner: &'static str) {
        // A quantity may be a number, too.
        if value.is_null() || of.named == "Quantity" {
            return;
        }
        match (of.json, value) {
            ("object", Value::Object(map)) => {
                for (name, sub) in map {
                    let Some(known) = of.field(name) else {
                        if !of.is_open() {
                            let why = format!(".{name}: field not declared in schema");
                            self.problems.push(why);
                        }
                        return;
                    };
                    let field = merge_rules::field(owner, name);
                    let merges =
                        |f: &merge_rules::Field| f.merging.set || !f.merging.keys.is_empty();
                    self.below(
                        || format!(".{name}"),
                        |walk| match (field.filter(merges), sub) {
                            (Some(field), Value::Array(items)) => walk.items(known, items, field),
                            _ => walk.value(known, sub, field.map_or("", |f| f.of())),
                        },
                    );
                }
            }
            ("array", Value::Array(items)) => {
                let Some(known) = of.items() else {
                    return;
                };
                for (n, item) in items.iter().enumerate() {
                    self.below(|| format!("[{n}]"), |walk| walk.value(known, item, owner));
                }
            }
            (json, _) => {
                if let Some(why) = expected(json, value) {
                    self.problems.push(format!(": {why}"));
                }
            }
        }
    }

    /// The items of a list that merges item by item.
    fn items(&mut self, of: &Type, items: &[Value], list: merge_rules::Field) {
        let Some(known) = of.items() else {
            return;
        };
        let keys = list.merging.keys.as_slice();
        let mut seen = BTreeMap::new();
        for (n, item) in items.iter().enumerate() {
            if !keys.is_empty() && !item.is_object() {
                let what = if item.is_null() {
                    "a null element"
                } else {
                    "non-map elements"
                };
                self.problems.push(format!(
                    ": element {n}: associative list with keys may not have {what}"
                ));
                continue;
            }
            self.below(
                || format!("[{}]", named(item, keys)),
                |walk| walk.value(known, item, list.of()),
            );
            if !keys.is_empty() {
                *seen.entry(named(item, keys)).or_insert(0) += 1;
            }
        }
        for (key, _) in seen.iter().filter(|(_, times)| **times > 1) {
            let why = format!(": duplicate entries for key [{key}]");
            self.problems.push(why);
        }
    }
}

/// How paths name an item of a list that merges by these keys, or of a set.
fn named(item: &Value, keys: &[&str]) -> String {
    if keys.is_empty() {
        return format!("={item}");
    }
    let keys = keys.iter().filter_map(|key| {
        let default = (*key == "protocol").then(|| Value::from("TCP"));
        let value = item.get(*key).cloned().or(default)?;
        Some(format!("{key}={value}"))
    });
    let keys: Vec<String> = keys.collect();
    keys.join(",")
}
