//! What decoding an object into the Go type of its kind finds wrong with it and drops from it.

use std::fmt;

use serde_json::Value;

use super::types::Type;
use crate::{go_base64, go_json, go_time, quantity};

/// Drops the fields of an object that its kind does not have, and returns their paths, such as
/// `spec.template.spec.containers[0].imagee`; `None` for kinds without a known schema.
pub fn prune(group: &str, version: &str, kind: &str, object: &mut Value) -> Option<Vec<String>> {
    let mut dropped = Vec::new();
    prune_value(Type::of(group, version, kind)?, object, &mut dropped);
    Some(dropped)
}

/// Adds the paths of what it drops, as seen from `value`.
fn prune_value(of: &Type, value: &mut Value, dropped: &mut Vec<String>) {
    match value {
        Value::Object(map) if !of.is_open() => {
            map.retain(|name, sub| {
                let known = of.field(name);
                match known {
                    Some(known) => prune_below(known, sub, dropped, || name.clone()),
                    None => dropped.push(name.clone()),
                }
                known.is_some()
            });
        }
        Value::Array(items) => {
            if let Some(known) = of.items() {
                for (n, item) in items.iter_mut().enumerate() {
                    prune_below(known, item, dropped, || format!("[{n}]"));
                }
            }
        }
        _ => {}
    }
}

/// As [`prune_value`], with paths that begin at the value around this one. Nearly always nothing is dropped,
/// so that they are put together on the way back.
fn prune_below(of: &Type, value: &mut Value, dropped: &mut Vec<String>, step: impl Fn() -> String) {
    let before = dropped.len();
    prune_value(of, value, dropped);
    let parting = if value.is_array() { "" } else { "." };
    for path in &mut dropped[before..] {
        *path = format!("{}{parting}{path}", step());
    }
}

/// The first field of an object that has another JSON type than its kind says, as a sentence.
pub fn type_problem(group: &str, version: &str, kind: &str, object: &Value) -> Option<String> {
    let of = Type::of(group, version, kind)?;
    check_type(of, object, of.named, None)
}

/// What is wrong with a text that stands for a value of another type.
fn text_problem(of: &Type, text: &str) -> Option<String> {
    match (of.named, of.format) {
        ("Quantity", _) => quantity::problem(text.trim()).map(str::to_owned),
        ("MicroTime", _) if !is_micro_time(text) => {
            let seconds = text
                .get(..19)
                .filter(|s| go_time::utc(&format!("{s}Z")).is_some());
            let (rest, wanted) = match seconds {
                Some(_) => (&text[19..], ".000000"),
                None => (text, "2006"),
            };
            Some(format!(
                "parsing time {text:?} as \"2006-01-02T15:04:05.000000Z07:00\": cannot parse {rest:?} as {wanted:?}"
            ))
        }
        ("MicroTime", _) => None,
        (_, "date-time") if go_time::utc(text).is_none() => Some(format!(
            "parsing time {text:?} as \"2006-01-02T15:04:05Z07:00\": cannot parse {text:?} as \"2006\""
        )),
        (_, "byte") => go_base64::problem(text),
        _ => None,
    }
}

/// A time with exactly six digits of a second.
fn is_micro_time(text: &str) -> bool {
    let digits = text.split_once('.').map(|(_, rest)| {
        rest.find(|c: char| !c.is_ascii_digit())
            .unwrap_or(rest.len())
    });
    digits == Some(6) && go_time::utc(text).is_some()
}

/// The fields that lead to a value, without keys and numbers. Nearly always nobody asks for them.
struct Path<'a> {
    above: Option<&'a Path<'a>>,
    name: &'a str,
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(above) = self.above {
            write!(f, "{above}.")?;
        }
        f.write_str(self.name)
    }
}

/// `owner`: the Go type of the struct that has the field to which `path` leads.
fn check_type(of: &Type, value: &Value, owner: &str, path: Option<&Path<'_>>) -> Option<String> {
    if of.named == "Quantity"
        && matches!(value, Value::Bool(_) | Value::Array(_) | Value::Object(_))
    {
        return Some(quantity::NO_QUANTITY.into());
    }
    if of.named == "IntOrString" {
        return match value {
            Value::Bool(_) | Value::Array(_) | Value::Object(_) => {
                Some(go_json::wrong_type(value, "value", "int32"))
            }
            _ => None,
        };
    }
    let fits = match value {
        // Null stands for absence.
        Value::Null => return None,
        Value::Bool(_) => of.json == "boolean",
        Value::Number(n) if of.json == "integer" => n
            .as_i64()
            .is_some_and(|n| of.format != "int32" || i32::try_from(n).is_ok()),
        Value::Number(_) => of.json == "number",
        Value::String(_) => of.json == "string",
        Value::Array(_) => of.json == "array",
        Value::Object(_) => of.json == "object",
    };
    if !fits && !of.json.is_empty() {
        let found = match value {
            Value::Number(n) if of.json == "integer" => format!("number {n}"),
            value => go_json::type_of(value).into(),
        };
        // These read their own texts.
        return Some(match of.named {
            "Time" | "MicroTime" => {
                format!("json: cannot unmarshal {found} into Go value of type string")
            }
            _ => format!(
                "json: cannot unmarshal {found} into Go struct field {owner}.{} of type {}",
                path.map(Path::to_string).unwrap_or_default(),
                of.in_go()
            ),
        });
    }
    match value {
        Value::String(text) => text_problem(of, text),
        Value::Object(map) => map.iter().find_map(|(name, sub)| {
            if let Some(known) = of.own_field(name) {
                let owner = if of.named.is_empty() { owner } else { of.named };
                return check_type(known, sub, owner, Some(&Path { above: path, name }));
            }
            check_type(of.values()?, sub, owner, path)
        }),
        Value::Array(items) => {
            let known = of.items()?;
            let mut each = items.iter();
            each.find_map(|item| check_type(known, item, owner, path))
        }
        _ => None,
    }
}
