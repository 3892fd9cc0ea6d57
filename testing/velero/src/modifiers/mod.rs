//! Resource modifiers, with the quirks of Velero's engine.

mod operations;
mod strategic;

use regex::Regex;
use serde_json::{Value, json};

use crate::filter::{glob, selects};
use crate::object::{Object, from_yaml, only_value};

use operations::Failure;

const PATCH_KINDS: [&str; 3] = ["patches", "mergePatches", "strategicPatches"];

/// The rules of a resource-modifier ConfigMap.
#[derive(Clone, Debug, Default)]
pub struct Modifiers(Vec<Rule>);

#[derive(Clone, Debug)]
struct Rule {
    fields: Value,
    /// A bad expression passes validation, and is an error for each object.
    name: Option<Result<Regex, regex::Error>>,
}

impl Modifiers {
    /// Reads a ConfigMap. An error is why a Restore that names it fails its validation.
    pub fn from_config_map(config_map: &Value) -> Result<Self, String> {
        Self::parse(
            only_value(config_map)
                .ok_or("illegal resource modifiers configmap: it must have exactly one key")?,
        )
    }

    /// Reads the YAML document of such a ConfigMap.
    pub fn parse(yaml: &str) -> Result<Self, String> {
        let selector = json!({"matchLabels": {"*": ""}, "matchExpressions": [{"key": "", "operator": "", "values": [""]}]});
        let shape = json!({"version": "", "resourceModifierRules": [{
            "conditions": {"groupResource": "", "namespaces": [""], "resourceNameRegex": "", "labelSelector": selector, "matches": [{"path": "", "value": ""}]},
            "patches": [{"operation": "", "from": "", "path": "", "value": ""}],
            "mergePatches": [{"patchData": ""}],
            "strategicPatches": [{"patchData": ""}],
        }]});
        let mut document = from_yaml(yaml)?;
        decode(&mut document, &shape)
            .map_err(|why| format!("failed to decode yaml data into resource modifiers: {why}"))?;
        if !document.text("version").eq_ignore_ascii_case("v1") {
            return Err(format!(
                "unsupported resource modifier version {}",
                document.text("version")
            ));
        }
        match document.list("resourceModifierRules") {
            [] => Err("resource modifier rules cannot be empty".into()),
            rules => rules
                .iter()
                .map(Rule::new)
                .collect::<Result<_, _>>()
                .map(Self),
        }
    }

    /// Applies the rules in order to an object of a resource such as `pods` or `deployments.apps`. Conditions see the
    /// object as it was before any rule. A rule that fails changes nothing; its error is returned, and would make the
    /// Restore PartiallyFailed.
    #[must_use]
    pub fn apply(&self, object: &mut Value, group_resource: &str) -> Vec<String> {
        let matched: Vec<_> = self
            .0
            .iter()
            .map(|rule| rule.matches(object, group_resource))
            .collect();
        let mut errors = Vec::new();
        for (rule, matched) in self.0.iter().zip(matched) {
            match matched.map(|matched| matched.then(|| rule.patch(object))) {
                Ok(None) => {}
                Ok(Some(Ok(patched))) => *object = patched,
                Ok(Some(Err(error))) => errors.push(format!("error in applying patch {error}")),
                Err(error) => errors.push(error),
            }
        }
        errors
    }
}

/// Decodes strictly into the shape of an example. As in Go's YAML library, a number or boolean may stand for a string.
fn decode(value: &mut Value, shape: &Value) -> Result<(), String> {
    match (&mut *value, shape) {
        (Value::Null, _) | (Value::String(_), Value::String(_)) => {}
        (Value::Number(_) | Value::Bool(_), Value::String(_)) => *value = value.to_string().into(),
        (Value::Array(items), Value::Array(shape)) => {
            for item in items {
                decode(item, &shape[0])?;
            }
        }
        (Value::Object(fields), Value::Object(shape)) => {
            for (key, field) in fields {
                decode(
                    field,
                    shape
                        .get(key)
                        .or(shape.get("*"))
                        .ok_or_else(|| format!("unknown field {key:?}"))?,
                )?;
            }
        }
        _ => return Err(format!("cannot unmarshal {value} into this field")),
    }
    Ok(())
}

impl Rule {
    fn new(fields: &Value) -> Result<Self, String> {
        if fields.text("conditions.groupResource").is_empty() {
            return Err("groupResource cannot be empty".into());
        }
        if PATCH_KINDS
            .iter()
            .filter(|kind| !fields.list(kind).is_empty())
            .count()
            > 1
        {
            return Err(
                "only one of patches, mergePatches, strategicPatches can be specified".into(),
            );
        }
        for patch in fields.list("patches") {
            let operation = patch.text("operation").to_lowercase();
            if !["add", "remove", "replace", "test", "move", "copy"].contains(&operation.as_str()) {
                return Err(format!("unsupported operation {operation}"));
            }
            if patch.text("path").is_empty() {
                return Err("path cannot be empty".into());
            }
        }
        Ok(Self {
            fields: fields.clone(),
            name: fields
                .at("conditions.resourceNameRegex")
                .as_str()
                .map(Regex::new),
        })
    }

    fn matches(&self, object: &Value, group_resource: &str) -> Result<bool, String> {
        let conditions = &self.fields["conditions"];
        let (namespace, namespaces) = (object.namespace(), conditions.texts("namespaces"));
        let in_namespace = namespace.is_empty()
            || namespaces.is_empty()
            || namespaces
                .iter()
                .any(|pattern| glob(pattern, namespace, false) == Ok(true));
        if !in_namespace || !glob(conditions.text("groupResource"), group_resource, true)? {
            return Ok(false);
        }
        match &self.name {
            Some(Err(error)) => return Err(format!("error in matching regex {error}")),
            Some(Ok(regex)) if !regex.is_match(object.name()) => return Ok(false),
            _ => {}
        }
        let selected = selects(&conditions["labelSelector"], object)?;
        let mut tests = conditions.list("matches").to_vec();
        if !selected || tests.is_empty() {
            return Ok(selected);
        }
        for test in &mut tests {
            if test.text("path").is_empty() {
                return Err("path is required for match rule".into());
            }
            test["operation"] = "test".into();
        }
        match operations::apply(object, &tests) {
            Ok(_) => Ok(true),
            Err(Failure::Test | Failure::Missing(_)) => Ok(false),
            Err(Failure::Other(error)) => Err(error),
        }
    }

    fn patch(&self, object: &Value) -> Result<Value, String> {
        let [operations, merges, strategic] = PATCH_KINDS.map(|kind| self.fields.list(kind));
        if operations.is_empty() && merges.is_empty() && strategic.is_empty() {
            return Err("no patch data found".into());
        }
        let mut patched = match operations::apply(object, operations) {
            Ok(patched) => patched,
            Err(Failure::Test) => object.clone(),
            Err(Failure::Missing(error) | Failure::Other(error)) => {
                return Err(format!("error in applying JSON Patch {error}"));
            }
        };
        for patch in merges {
            json_patch::merge(&mut patched, &from_yaml(patch.text("patchData"))?);
        }
        for patch in strategic {
            strategic::apply(&mut patched, &from_yaml(patch.text("patchData"))?)?;
        }
        if patched.text("kind").is_empty() {
            return Err("error in unmarshalling modified object: Object 'Kind' is missing".into());
        }
        Ok(patched)
    }
}
