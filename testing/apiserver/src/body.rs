//! Request bodies: size limit and decoding to JSON.

use std::borrow::Cow;
use std::sync::LazyLock;

use bytes::{Buf, Bytes, BytesMut};
use http_body::Body;
use http_body_util::BodyExt;
use regex::{Captures, Regex};
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_saphyr::DuplicateKeyPolicy;

use crate::duplicates::{self, Duplicates};
use crate::error::{ApiError, ApiResult};
use crate::{go_json, protobuf};

/// Largest body accepted, as in Kubernetes.
pub(crate) const LIMIT: usize = 3 * 1024 * 1024;

const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
/// What is said of a body that is no protobuf though it was announced as that.
pub(crate) const NO_PROTOBUF: &str =
    "provided data does not appear to be a protobuf message, expected prefix [107 56 115 0]";

/// Why a body could not be read.
pub(crate) enum ReadError {
    TooLarge,
    Broken(tower::BoxError),
}

/// Reads a whole body of at most [`LIMIT`] bytes.
pub(crate) async fn read<B>(body: B) -> Result<Bytes, ReadError>
where
    B: Body,
    B::Error: Into<tower::BoxError>,
{
    let mut body = std::pin::pin!(body);
    let mut all = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|e| ReadError::Broken(e.into()))?;
        if let Ok(mut data) = frame.into_data() {
            if all.len() + data.remaining() > LIMIT {
                return Err(ReadError::TooLarge);
            }
            while data.has_remaining() {
                let chunk = data.chunk();
                all.extend_from_slice(chunk);
                let read = chunk.len();
                data.advance(read);
            }
        }
    }
    Ok(all.freeze())
}

/// JSON as Go reads it: U+FFFD stands for what is no character, be it bytes or the escape of half a surrogate pair.
pub(crate) fn in_characters(content_type: &str, body: Bytes) -> Bytes {
    static ESCAPES: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(\\[^u]|\\u[dD][89abAB]..\\u[dD][c-fC-F]..)|\\u[dD][89a-fA-F]..")
            .expect("a pattern")
    });
    if !content_type.ends_with("json") {
        return body;
    }
    let text = String::from_utf8_lossy(&body);
    if text.contains("\\ud") || text.contains("\\uD") {
        let whole =
            |found: &Captures<'_>| found.get(1).map_or(r"\ufffd", |m| m.as_str()).to_owned();
        return ESCAPES.replace_all(&text, whole).into_owned().into();
    }
    match text {
        Cow::Borrowed(_) => body,
        Cow::Owned(text) => text.into(),
    }
}

/// Decodes an object by its media type.
pub(crate) fn decode(content_type: &str, body: &[u8]) -> ApiResult<Value> {
    match content_type {
        "application/json" => json(body),
        "application/yaml" => yaml(body),
        PROTOBUF => protobuf::to_json(body).map_err(ApiError::bad_request),
        _ => Err(ApiError::unsupported_media_type(
            "the body of the request was in an unknown format - accepted media types include: application/json, application/yaml, application/vnd.kubernetes.protobuf",
        )),
    }
}

/// Decodes an object of a kind by its media type.
pub(crate) fn decode_as(kind: &str, content_type: &str, body: &[u8]) -> ApiResult<Value> {
    let parsed =
        (content_type == "application/json").then(|| serde_json::from_slice::<Value>(body));
    let why = match &parsed {
        None | Some(Ok(Value::Null)) => None,
        Some(Ok(Value::Object(object))) => ["apiVersion", "kind"].iter().find_map(|field| {
            let value = object
                .get(*field)
                .filter(|v| !v.is_null() && !v.is_string())?;
            let found = type_name(value);
            Some(format!(
                "json: cannot unmarshal {found} into Go struct field .{field} of type string"
            ))
        }),
        Some(Ok(other)) => Some(no_object(other)),
        Some(Err(error)) => Some(go_json::problem(body).unwrap_or_else(|| error.to_string())),
    };
    if content_type == PROTOBUF && !body.starts_with(b"k8s\0") {
        return Err(ApiError::bad_request(format!(
            "the object provided is unrecognized (must be of type {kind}): {NO_PROTOBUF} ({})",
            summary(body)
        )));
    }
    match why {
        Some(why) => Err(ApiError::bad_request(format!(
            "the object provided is unrecognized (must be of type {kind}): couldn't get version/kind; json parse error: {why} ({})",
            summary(body)
        ))),
        None if content_type == "application/yaml" => read_yaml(body).map_err(|why| {
            ApiError::bad_request(format!(
                "the object provided is unrecognized (must be of type {kind}): yaml: {why} ({})",
                summary(body)
            ))
        }),
        None => match parsed {
            Some(Ok(object)) => Ok(object),
            _ => decode(content_type, body),
        },
    }
}

/// Why JSON that is no object has no apiVersion and no kind.
pub(crate) fn no_object(value: &Value) -> String {
    const HEAD: &str = r#"struct { APIVersion string "json:\"apiVersion,omitempty\""; Kind string "json:\"kind,omitempty\"" }"#;
    let found = type_name(value);
    format!("json: cannot unmarshal {found} into Go value of type {HEAD}")
}

/// What Go's decoder calls a value.
fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Array(_) => "array",
        Value::String(_) => "string",
        Value::Number(_) => "number",
        Value::Bool(_) => "bool",
        Value::Object(_) => "object",
    }
}

/// The first bytes of a body, for people.
pub(crate) fn summary(body: &[u8]) -> String {
    const MOST: usize = 30;
    let head = &body[..body.len().min(MOST)];
    let head = match body.first() {
        None => return "<empty>".into(),
        Some(b'{') => String::from_utf8_lossy(head).into_owned(),
        Some(_) => head.iter().map(|b| format!("{b:02x}")).collect(),
    };
    if body.len() > MOST {
        format!("{head} ...")
    } else {
        head
    }
}

/// Decodes JSON.
pub(crate) fn json(body: &[u8]) -> ApiResult<Value> {
    serde_json::from_slice(body).map_err(|e| {
        let why = go_json::problem(body).unwrap_or_else(|| e.to_string());
        ApiError::bad_request(format!("error decoding request body: {why}"))
    })
}

/// Decodes YAML, of which JSON is a subset.
pub(crate) fn yaml(body: &[u8]) -> ApiResult<Value> {
    read_yaml(body).map_err(|why| {
        ApiError::bad_request(format!(
            "error decoding YAML: error converting YAML to JSON: yaml: {why}"
        ))
    })
}

fn read_yaml(body: &[u8]) -> Result<Value, String> {
    if body.first() == Some(&b'{')
        && let Some(Ok(value)) = serde_json::Deserializer::from_slice(body)
            .into_iter()
            .next()
    {
        let mut value = value;
        go_json::write_numbers(&mut value);
        return Ok(value);
    }
    let text = std::str::from_utf8(body).map_err(|e| e.to_string())?;
    let text = first_document(text);
    // A key that stands twice is no error here: the last one counts, and field validation reports it.
    // 0644 is octal, as in YAML 1.1.
    let options = serde_saphyr::options! {
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        legacy_octal_numbers: true,
    };
    let mut value = serde_saphyr::from_str_with_options(text, options)
        .map_err(|e| yaml_problem(&e.to_string(), text))?;
    // YAML is written as JSON before it is read.
    go_json::write_numbers(&mut value);
    Ok(value)
}

/// Of several documents the first is read, as the real server does.
fn first_document(text: &str) -> &str {
    let begins = text.find("---").filter(|at| text[..*at].trim().is_empty());
    let start = begins.map_or(0, |at| at + 3);
    let next = text[start..].find("\n---");
    next.map_or(text, |at| &text[..start + at + 1])
}

/// What is wrong with a text that is no YAML: the line, and in the common cases the words that clients know.
fn yaml_problem(error: &str, text: &str) -> String {
    if text
        .chars()
        .any(|c| c.is_control() && !matches!(c, '\t' | '\n' | '\r'))
    {
        return "control characters are not allowed".into();
    }
    let first = error.lines().next().unwrap_or_default();
    let first = first.trim_start_matches("error: ");
    let line = first
        .strip_prefix("line ")
        .and_then(|rest| rest.split_once(' '))
        .map(|(line, _)| line);
    let problem = first.split_once(": ").map_or(first, |(_, problem)| problem);
    let known = match problem {
        open if open.contains("unclosed bracket") && text.trim_end().ends_with(':') => {
            "did not find expected node content"
        }
        tab if tab.contains("found a tab") => "found a tab character that violates indentation",
        open if open.contains("unclosed bracket '['") => "did not find expected ',' or ']'",
        open if open.contains("unclosed bracket '{'") => "did not find expected ',' or '}'",
        other => other,
    };
    match line {
        Some(line) => format!("line {line}: {known}"),
        None => known.to_owned(),
    }
}

/// What field validation has to say about a body before anybody knows its schema.
#[derive(Clone, Debug, Default)]
pub(crate) struct Strict {
    /// Fields that stand twice in a JSON body.
    pub json: Duplicates,
    /// Keys that stand twice in a YAML body, as sentences.
    pub yaml: Vec<String>,
    /// What is odd about the operations of a JSON patch, as sentences.
    pub operations: Vec<String>,
}

impl Strict {
    /// Looks at a body of an object.
    pub fn of(content_type: &str, body: &[u8]) -> Self {
        match content_type {
            "application/yaml" => Self::of_yaml(body),
            "application/vnd.kubernetes.protobuf" => Self::default(),
            _ => Self {
                json: duplicates::in_json(body),
                ..Self::default()
            },
        }
    }

    /// Looks at a body that is read as YAML whatever it looks like.
    pub fn of_yaml(body: &[u8]) -> Self {
        // JSON without repeated fields is YAML without repeated keys, and is looked through faster.
        let json =
            body.first() == Some(&b'{') && serde_json::from_slice::<IgnoredAny>(body).is_ok();
        if json && duplicates::in_json(body).paths.is_empty() {
            return Self::default();
        }
        Self {
            yaml: duplicates::in_yaml(&String::from_utf8_lossy(body)),
            ..Self::default()
        }
    }

    /// All YAML problems as the one error of the decoder.
    pub fn yaml_error(&self) -> Option<String> {
        let lines: Vec<String> = self.yaml.iter().map(|l| format!("  {l}")).collect();
        (!lines.is_empty()).then(|| format!("yaml: unmarshal errors:\n{}", lines.join("\n")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_no_character_are_replaced_in_json_alone() {
        let sent = Bytes::from_static(b"{\"a\":\"\xff\xfex\"}");
        assert_eq!(in_characters("application/yaml", sent.clone()), sent);
        assert_eq!(
            in_characters("application/json", sent),
            "{\"a\":\"\u{fffd}\u{fffd}x\"}"
        );
    }
}
