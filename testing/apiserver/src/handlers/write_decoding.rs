//! What decoding an object into the type of its kind does in a write: types are checked, and fields that nobody knows are
//! dropped and told.

use serde_json::Value;

use super::write::{Unknown, Writer};
use crate::duplicates::Duplicates;
use crate::error::{ApiError, ApiResult};
use crate::{go_json, names, openapi, schema};

fn unknown_field(path: &str) -> String {
    format!("unknown field \"{path}\"")
}

/// How field validation tells of fields that it does not know.
pub(super) fn unknown_fields(paths: &[String]) -> Vec<String> {
    paths.iter().map(|path| unknown_field(path)).collect()
}

impl Writer<'_> {
    /// Owners that are named twice count once, which is worth a warning.
    fn one_of_each_owner(&mut self, object: &mut Value) {
        let owners = object.pointer_mut("/metadata/ownerReferences");
        let Some(owners) = owners.and_then(Value::as_array_mut) else {
            return;
        };
        let (mut kept, mut repeated) = (Vec::new(), Vec::new());
        for owner in owners.iter() {
            match kept.contains(owner) {
                true => repeated.push(owner["uid"].as_str().unwrap_or_default().to_owned()),
                false => kept.push(owner.clone()),
            }
        }
        if !repeated.is_empty() {
            repeated.sort();
            repeated.dedup();
            self.warnings.push(format!(
                ".metadata.ownerReferences contains duplicate entries; API server dedups owner references in 1.20+, and may reject such requests as early as 1.24; please fix your requests; duplicate UID(s) observed: {}",
                repeated.join(", ")
            ));
            *owners = kept;
        }
    }

    /// What decoding into the kind's type would do: types of built-in kinds are checked, fields that the schema does
    /// not know are dropped, and reported or refused.
    pub(super) fn fit_type(&mut self, object: &mut Value) -> ApiResult<()> {
        let (resource, version) = (self.resource, self.version);
        if self.patch_text.is_some() {
            // The converter that reads what a strategic patch has made takes `2.0` for an integer.
            go_json::settle_numbers(object);
        }
        let problem = match &version.structural {
            None => openapi::type_problem(&resource.group, &version.name, &resource.kind, object),
            Some(_) => schema::metadata_problem(object),
        };
        if let Some(problem) = problem.or_else(|| names::metadata_type_problem(object)) {
            return Err(match self.patch {
                true => {
                    let whole = || object.to_string();
                    match &self.patch_text {
                        Some(shown) => ApiError::invalid_patch_text(shown, &converted(&problem)),
                        None => ApiError::invalid_patch_text(&whole(), &problem),
                    }
                }
                false => self.undecodable(&problem),
            });
        }
        if version.structural.is_none() {
            // Quantities read numbers as they are written.
            openapi::recode(&resource.group, &version.name, &resource.kind, object);
        }
        go_json::settle_numbers(object);
        self.one_of_each_owner(object);
        let strict = std::mem::take(&mut self.strict);
        let shown = match (self.unknown, &self.patch_text) {
            (Unknown::Refuse { patch: true }, Some(text)) => text.clone(),
            (Unknown::Refuse { patch: true }, None) => object.to_string(),
            _ => String::new(),
        };
        let dropped = match &version.structural {
            Some(schema) => schema.prune(object),
            None => openapi::prune(&resource.group, &version.name, &resource.kind, object)
                .unwrap_or_default(),
        };
        let mut problems: Vec<String> = match self.unknown {
            Unknown::Refuse { .. } => strict.yaml_error().into_iter().collect(),
            Unknown::Warn => strict.yaml.clone(),
            Unknown::Ignore => return Ok(()),
        };
        problems.extend(strict.operations);
        if version.structural.is_some() {
            problems.extend(strict.json.problems());
            problems.extend(unknown_fields(&dropped));
        } else {
            problems.extend(in_order(&strict.json, &dropped));
        }
        if problems.is_empty() {
            return Ok(());
        }
        match self.unknown {
            Unknown::Ignore => Ok(()),
            Unknown::Warn => {
                self.warnings.extend(problems);
                Ok(())
            }
            Unknown::Refuse { patch } => {
                let message = format!("strict decoding error: {}", problems.join(", "));
                Err(match patch {
                    true => ApiError::invalid_patch_text(&shown, &message),
                    false => self.undecodable(&message),
                })
            }
        }
    }

    fn undecodable(&self, why: &str) -> ApiError {
        let (kind, version) = (&self.resource.kind, &self.version.name);
        ApiError::bad_request(format!(
            "{kind} in version \"{version}\" cannot be handled as a {kind}: {why}"
        ))
    }
}

/// Problems of a body of a built-in kind in the order of its fields: its decoder meets both kinds as it goes, and does
/// not look into fields it does not know.
fn in_order(duplicates: &Duplicates, unknown: &[String]) -> Vec<String> {
    let inside = |path: &str| {
        unknown.iter().any(|u| {
            let rest = path.strip_prefix(u.as_str());
            rest.is_some_and(|r| r.is_empty() || r.starts_with(['.', '[']))
        })
    };
    let twice = duplicates.paths.iter().filter(|p| !inside(p));
    let mut found: Vec<(usize, String)> = twice
        .map(|p| {
            let last = duplicates.order.iter().rposition(|o| o == p);
            (
                last.unwrap_or(usize::MAX),
                format!("duplicate field \"{p}\""),
            )
        })
        .collect();
    found.extend(unknown.iter().map(|p| {
        let first = duplicates.order.iter().position(|o| o == p);
        (first.unwrap_or(usize::MAX), unknown_field(p))
    }));
    found.sort_by_key(|(at, _)| *at);
    found.into_iter().map(|(_, problem)| problem).collect()
}

/// A problem of types in the words of the converter that reads what a strategic patch has made.
fn converted(problem: &str) -> String {
    let parts = problem
        .strip_prefix("json: cannot unmarshal ")
        .and_then(|rest| rest.split_once(" into Go "))
        .and_then(|(found, rest)| Some((found, rest.rsplit_once(" of type ")?.1)));
    let Some((found, wanted)) = parts else {
        return problem.to_owned();
    };
    let found = match found {
        "array" => "slice",
        "object" => "map",
        "number" => "int64",
        n if n.starts_with("number ") && n.contains('.') => "float64",
        n if n.starts_with("number ") => "int64",
        other => other,
    };
    match wanted {
        list if list.starts_with("[]") => format!("cannot restore slice from {found}"),
        map if map.starts_with("map[") => format!("cannot restore map from {found}"),
        object if object.contains('.') => format!("cannot restore struct from: {found}"),
        simple if ["int64", "float64"].contains(&found) && simple != "bool" => {
            format!("cannot convert {found} to {simple}")
        }
        simple => format!("unrecognized type: {simple}"),
    }
}
