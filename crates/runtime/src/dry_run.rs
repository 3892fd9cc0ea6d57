//! A write that stores nothing, for what admission says about it.

use http::header::{CONTENT_TYPE, WARNING};
use http_body_util::BodyExt;
use kube::Client;
use kube::core::Status;
use serde_json::Value;

/// The warnings, in order, that creating `object` in the collection at `path` would bring. kube's own `create` drops them.
pub async fn warnings(client: &Client, path: &str, object: &Value) -> kube::Result<Vec<String>> {
    let request = http::Request::post(dry_run(path));
    send(
        client,
        request.header(CONTENT_TYPE, "application/json"),
        object,
    )
    .await
}

/// The same for a merge patch of the object at `path`.
pub async fn patch_warnings(
    client: &Client,
    path: &str,
    patch: &Value,
) -> kube::Result<Vec<String>> {
    let request = http::Request::patch(dry_run(path));
    send(
        client,
        request.header(CONTENT_TYPE, "application/merge-patch+json"),
        patch,
    )
    .await
}

/// `path` may have a query.
fn dry_run(path: &str) -> String {
    let separator = if path.contains('?') { '&' } else { '?' };
    format!("{path}{separator}dryRun=All")
}

async fn send(
    client: &Client,
    request: http::request::Builder,
    object: &Value,
) -> kube::Result<Vec<String>> {
    let asked = request
        .body(object.to_string().into_bytes().into())
        .map_err(kube::Error::HttpError)?;
    let answer = client.send(asked).await?;
    if !answer.status().is_success() {
        let code = answer.status();
        let body = answer.into_body().collect().await?.to_bytes();
        let said = serde_json::from_slice(&body)
            .unwrap_or_else(|_| Status::failure(&code.to_string(), ""));
        return Err(kube::Error::Api(said.with_code(code.as_u16()).boxed()));
    }
    let warnings = answer.headers().get_all(WARNING).iter();
    Ok(warnings
        .map(|w| text(&String::from_utf8_lossy(w.as_bytes())))
        .collect())
}

/// The text of a warning (`299 - "…"`), as an API server writes it.
fn text(warning: &str) -> String {
    let quoted = warning.split_once('"').map_or(warning, |(_, rest)| rest);
    let quoted = quoted.strip_suffix('"').unwrap_or(quoted);
    let mut text = String::new();
    let mut rest = quoted.chars();
    while let Some(next) = rest.next() {
        text.extend(if next == '\\' {
            rest.next()
        } else {
            Some(next)
        });
    }
    text
}

#[cfg(test)]
mod tests {
    use super::text;

    #[test]
    fn a_warning_is_told_without_its_quotes() {
        assert_eq!(text(r#"299 - "Job \"a\" runs""#), r#"Job "a" runs"#);
        assert_eq!(text("299 - \"\""), "");
    }
}
