//! Validates values against a chart's schema. Helm would refuse to upgrade a release whose values violate it.

use farshore_common::object::{items, text};
use regex::Regex;
use serde_json::Value;

/// The first violation, in words that do not repeat the value. `path` is where the value is, with a final dot.
pub fn violation(schema: &Value, value: &Value, path: &str) -> Option<String> {
    let must = |what: String| {
        Some(format!(
            "the value {} must {what}",
            path.trim_end_matches('.')
        ))
    };
    let types = Vec::from_iter(
        items(&schema["type"])
            .chain([&schema["type"]])
            .filter_map(Value::as_str),
    );
    if !types.is_empty() && !types.iter().any(|name| has_type(value, name)) {
        return must(format!("have the type {}", types.join(" or ")));
    }
    if schema["enum"]
        .as_array()
        .is_some_and(|all| !all.contains(value))
    {
        return must(format!("be one of {}", schema["enum"]));
    }
    match value {
        Value::String(string) => {
            let pattern = Regex::new(schema["pattern"].as_str()?).ok()?;
            must(format!("match {pattern}")).filter(|_| !pattern.is_match(string))
        }
        Value::Number(number) => {
            let beyond = |keyword: &str, words: &str, holds: fn(&f64, &f64) -> bool| {
                let limit = schema[keyword].as_f64()?;
                let is_within = holds(&number.as_f64()?, &limit);
                must(format!("be {words} {limit}")).filter(|_| !is_within)
            };
            beyond("minimum", "at least", f64::ge)
                .or_else(|| beyond("exclusiveMinimum", "above", f64::gt))
                .or_else(|| beyond("maximum", "at most", f64::le))
        }
        Value::Array(all) => all.iter().enumerate().find_map(|(index, item)| {
            let path = format!("{}[{index}].", path.trim_end_matches('.'));
            violation(&schema["items"], item, &path)
        }),
        Value::Object(fields) => {
            let mut required = items(&schema["required"]).map(text);
            if let Some(key) = required.find(|key| !fields.contains_key(*key)) {
                return Some(format!(
                    "the value {path}{key} must be set, and not be empty"
                ));
            }
            fields.iter().find_map(|(key, field)| {
                match schema["properties"]
                    .get(key)
                    .unwrap_or(&schema["additionalProperties"])
                {
                    Value::Bool(false) => Some(format!("the chart has no value {path}{key}")),
                    own => violation(own, field, &format!("{path}{key}.")),
                }
            })
        }
        Value::Null | Value::Bool(_) => None,
    }
}

fn has_type(value: &Value, name: &str) -> bool {
    match name {
        "object" => value.is_object(),
        "array" => value.is_array(),
        "string" => value.is_string(),
        "number" => value.is_number(),
        "integer" => value.is_i64() || value.is_u64(),
        "boolean" => value.is_boolean(),
        _ => value.is_null(),
    }
}

#[cfg(test)]
mod tests {
    use farshore_chart::Chart;
    use serde_json::json;

    use super::*;
    use crate::install::component::{Component, RAMEN_SITE};

    #[test]
    fn each_keyword_names_the_value_that_violates_it() {
        let schema = json!({"properties": {"a": {"additionalProperties": false, "required": ["n"], "properties": {
            "n": {"type": ["integer", "string"], "minimum": 1, "maximum": 3, "pattern": "^[0-9]$"},
            "list": {"items": {"enum": ["x"]}},
        }}}});
        let of = |a: Value| violation(&schema, &json!({"a": a, "other": 1}), "");
        assert_eq!(of(json!({"n": "2", "list": ["x"]})), None);
        for (a, says) in [
            (json!({}), "the value a.n must be set, and not be empty"),
            (
                json!({"n": 1.5}),
                "the value a.n must have the type integer or string",
            ),
            (json!({"n": 0}), "the value a.n must be at least 1"),
            (json!({"n": 4}), "the value a.n must be at most 3"),
            (json!({"n": "two"}), "the value a.n must match ^[0-9]$"),
            (json!({"n": 1, "m": 1}), "the chart has no value a.m"),
            (
                json!({"n": 1, "list": ["x", "y"]}),
                r#"the value a.list[1] must be one of ["x"]"#,
            ),
        ] {
            assert_eq!(of(a).unwrap(), says);
        }
    }

    #[test]
    fn the_charts_schemas_use_only_known_keywords_and_accept_their_defaults() {
        const KNOWN: &str = "$schema description type enum pattern minimum exclusiveMinimum maximum items required properties additionalProperties";
        let packages = Component::ALL.map(Component::package);
        for package in packages.into_iter().chain([RAMEN_SITE]) {
            let chart = Chart::embedded(package.chart).unwrap();
            let root = chart.values_schema().unwrap();
            assert_eq!(violation(&root, &chart.values, ""), None);
            let mut left = vec![&root];
            while let Some(schema) = left.pop() {
                for (keyword, below) in schema.as_object().into_iter().flatten() {
                    assert!(KNOWN.split(' ').any(|known| known == keyword), "{keyword}");
                    match keyword.as_str() {
                        "properties" => left.extend(below.as_object().unwrap().values()),
                        "items" | "additionalProperties" => left.push(below),
                        "pattern" => drop(Regex::new(text(below)).unwrap()),
                        _ => {}
                    }
                }
            }
        }
    }
}
