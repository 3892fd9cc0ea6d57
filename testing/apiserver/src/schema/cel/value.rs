//! Values as expressions see them, and calls of the libraries' functions.

use std::collections::HashMap;

use kube_cel::KubeCelExt;
use kube_cel::cel::common::ast::{CallExpr, Expr, IdedExpr};
use kube_cel::cel::objects::{Key, Map};
use kube_cel::cel::{Context, Value as Cel};
use serde_json::{Number, Value};

use super::failure::{Failure, failure};
use super::operators::{self, Unordered};
use super::types::{escaped, is_plain};
use crate::schema::json::list;

/// What a call may cost.
pub(super) const MOST: u64 = 1_000_000;

thread_local! {
    /// All functions. Evaluation does not wait for anything, so that the thread's own will do.
    static BASE: Context<'static> = {
        let mut context = Context::default();
        context.register_all();
        context
    };
}

/// Calls a function of the cel crate or of kube-cel.
pub(super) fn call_library(name: &str, member: bool, given: Vec<Cel>) -> Result<Cel, Failure> {
    let names: Vec<String> = (0..given.len()).map(|n| format!("@{n}")).collect();
    let variable = |name: &String| IdedExpr {
        id: 0,
        expr: Expr::Ident(name.clone()),
    };
    let (target, arguments) = match (member, names.split_first()) {
        (true, Some((first, rest))) => (Some(Box::new(variable(first))), rest),
        _ => (None, names.as_slice()),
    };
    // Functions of a namespace are called as if it were a variable.
    let (target, func_name) = match name.split_once('.') {
        Some((space, name)) if !member => (Some(Box::new(variable(&space.to_owned()))), name),
        _ => (target, name),
    };
    let call = IdedExpr {
        id: 0,
        expr: Expr::Call(CallExpr {
            func_name: func_name.to_owned(),
            target,
            args: arguments.iter().map(variable).collect(),
        }),
    };
    let result = BASE.with(|base| {
        let mut context = base.new_inner_scope();
        for (name, value) in names.iter().zip(given) {
            context.add_variable_from_value(name.as_str(), plain(value));
        }
        Cel::resolve(&call, &context)
    });
    result.map_err(failure)
}

/// A value without the lists that only this crate knows.
fn plain(value: Cel) -> Cel {
    if let Some(items) = operators::items(&value) {
        return Cel::List(items.iter().cloned().map(plain).collect::<Vec<_>>().into());
    }
    match value {
        Cel::Map(map) => {
            let entries = map.map.iter();
            let entries = entries.map(|(key, value)| (key.clone(), plain(value.clone())));
            let map: HashMap<Key, Cel> = entries.collect();
            Cel::Map(Map { map: map.into() })
        }
        other => other,
    }
}

/// A value of a schema as an expression sees it.
pub(super) fn of(schema: &Value, value: &Value) -> Cel {
    let whole = schema.get("type").and_then(Value::as_str) != Some("number");
    match value {
        Value::Null => Cel::Null,
        Value::Bool(flag) => Cel::Bool(*flag),
        Value::Number(number) => of_number(number, whole),
        Value::String(text) => of_text(schema, text),
        Value::Array(items) => {
            let below = schema.get("items").unwrap_or(&Value::Null);
            let items: Vec<Cel> = items.iter().map(|item| of(below, item)).collect();
            match schema.get("x-kubernetes-list-type").and_then(Value::as_str) {
                Some("set") => Unordered::of(items, Vec::new()),
                Some("map") => {
                    let keys = list(schema.get("x-kubernetes-list-map-keys"));
                    let keys = keys.filter_map(Value::as_str).map(escaped).collect();
                    Unordered::of(items, keys)
                }
                _ => Cel::List(items.into()),
            }
        }
        Value::Object(object) => {
            let values = schema.get("additionalProperties");
            let values = values.filter(|a| **a != Value::Bool(false));
            let known = |name: &str| schema.get("properties").and_then(|p| p.get(name));
            // A field that is null is not there, for expressions; a value of a map is.
            let is_field = |name: &str| values.is_none() || known(name).is_some();
            let entries = object
                .iter()
                .filter(|(name, v)| !v.is_null() || !is_field(name));
            let entries = entries.map(|(name, value)| match (known(name), values) {
                // Keys of maps are as they are; names of fields must be identifiers.
                (None, Some(values)) => (name.clone(), of(values, value)),
                (known, _) => (escaped(name), of(known.unwrap_or(&Value::Null), value)),
            });
            let mut map: HashMap<Key, Cel> = entries.map(|(k, v)| (k.into(), v)).collect();
            if values.is_none() {
                for name in object.keys().filter(|name| is_plain(name)) {
                    let value = map.get(&Key::from(escaped(name))).cloned();
                    map.extend(value.map(|v| (Key::from(name.clone()), v)));
                }
            }
            Cel::Map(Map { map: map.into() })
        }
    }
}

fn of_number(number: &Number, whole: bool) -> Cel {
    match number.as_i64().filter(|_| whole) {
        Some(number) => Cel::Int(number),
        None => Cel::Float(number.as_f64().unwrap_or(f64::NAN)),
    }
}

fn of_text(schema: &Value, text: &str) -> Cel {
    let format = schema.get("format").and_then(Value::as_str);
    let converted =
        |name: &str, text: &str| call_library(name, false, vec![Cel::from(text.to_owned())]).ok();
    let other = match format.unwrap_or_default() {
        "date-time" => converted("timestamp", text),
        "date" => converted("timestamp", &format!("{text}T00:00:00Z")),
        "duration" => converted("duration", text),
        "byte" => {
            use base64::Engine;
            let bytes = base64::engine::general_purpose::STANDARD.decode(text);
            bytes.ok().map(|bytes| Cel::Bytes(bytes.into()))
        }
        _ => None,
    };
    other.unwrap_or_else(|| Cel::from(text.to_owned()))
}

/// An optional value.
pub(super) fn optional(value: Option<Cel>) -> Cel {
    value.map_or_else(operators::none, operators::some)
}
