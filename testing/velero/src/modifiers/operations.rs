//! JSON patches. Velero pastes each value into the text of the patch without escaping, and guesses its type.

use serde_json::Value;

use crate::object::Object;

pub enum Failure {
    /// A `test` found another value.
    Test,
    /// The parent of what a `test` looks at is missing.
    Missing(String),
    Other(String),
}

pub fn apply(object: &Value, patches: &[Value]) -> Result<Value, Failure> {
    let undecodable =
        |error: serde_json::Error| Failure::Other(format!("error in decoding json patch: {error}"));
    let document = format!(
        "[{}]",
        patches.iter().map(paste).collect::<Vec<_>>().join(",")
    );
    let mut object = object.clone();
    for operation in document.parse::<Value>().map_err(undecodable)?.list_mut("") {
        for field in ["path", "from"] {
            operation[field] = resolve(
                &object,
                operation.text(field),
                field == "path" && operation["op"] == "add",
            )
            .into();
        }
        if operation["op"] == "test" {
            test(&object, operation.text("path"), &operation["value"])?;
        } else {
            let decoded = serde_json::from_value(operation.clone()).map_err(undecodable)?;
            if json_patch::patch(&mut object, &[decoded]).is_err() {
                return Err(Failure::Other(refusal(&object, operation)));
            }
        }
    }
    Ok(object)
}

/// In the words of Velero's library.
fn refusal(object: &Value, operation: &Value) -> String {
    let (verb, path) = (operation.text("op"), operation.text("path"));
    let (parent, key) = path.rsplit_once('/').unwrap_or_default();
    match (verb, object.pointer(parent)) {
        ("remove", Some(_)) => format!(
            "error in remove for path: '{path}': unable to remove nonexistent key: {key}: missing value"
        ),
        ("replace", Some(_)) => {
            format!("replace operation does not apply: doc is missing key: {path}: missing value")
        }
        ("replace", None) => {
            format!("replace operation does not apply: doc is missing path: {path}: missing value")
        }
        _ => {
            format!("{verb} operation does not apply: doc is missing path: {path:?}: missing value")
        }
    }
}

fn paste(patch: &Value) -> String {
    let [operation, from, path, value] =
        ["operation", "from", "path", "value"].map(|field| patch.text(field));
    let value = match value.strip_prefix('"') {
        Some("") => r#""""#.into(),
        Some(rest) if rest.ends_with('"') => value.into(),
        _ if is_literal(value) => value.into(),
        _ => format!("\"{value}\""),
    };
    format!(r#"{{"op": "{operation}", "from": "{from}", "path": "{path}", "value": {value}}}"#)
}

/// More passes for a literal than JSON allows: `True`, `007`, `NaN`, `inf`.
fn is_literal(value: &str) -> bool {
    // Go refuses a number that is out of range, which Rust reads as infinite.
    let is_number = value
        .parse::<f64>()
        .is_ok_and(|number| number.is_finite() || !value.contains(|c: char| c.is_ascii_digit()));
    is_number
        || value == "null"
        || value.starts_with(['{', '['])
        || ["true", "false"]
            .iter()
            .any(|word| value.eq_ignore_ascii_case(word))
}

/// Replaces negative indexes, which Velero's library counts from the end.
fn resolve(object: &Value, path: &str, inserts: bool) -> String {
    let mut tokens = path.split('/').peekable();
    let mut resolved = tokens.next().unwrap_or_default().to_owned();
    while let Some(token) = tokens.next() {
        let extra = usize::from(inserts && tokens.peek().is_none());
        let index = token.strip_prefix('-').and_then(|back| {
            (object.pointer(&resolved)?.as_array()?.len() + extra).checked_sub(back.parse().ok()?)
        });
        resolved += &format!(
            "/{}",
            index.map_or_else(|| token.to_owned(), |index| index.to_string())
        );
    }
    resolved
}

/// Unlike in RFC 6902, a missing field equals null.
fn test(object: &Value, path: &str, wanted: &Value) -> Result<(), Failure> {
    let parent = path
        .rsplit_once('/')
        .and_then(|(parent, _)| object.pointer(parent));
    match (parent, object.pointer(path)) {
        (Some(Value::Array(_)), None) => Err(Failure::Other(format!(
            "error in test for path {path}: invalid index referenced"
        ))),
        (Some(Value::Array(_) | Value::Object(_)), found) => (found.unwrap_or(&Value::Null)
            == wanted)
            .then_some(())
            .ok_or(Failure::Test),
        _ => Err(Failure::Missing(format!(
            "test operation does not apply: is missing path: {path}"
        ))),
    }
}
