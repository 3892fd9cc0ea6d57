//! The cross-site check, the security headers of every response, and header parsing.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::header::{
    ACCEPT_ENCODING, AUTHORIZATION, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE,
    STRICT_TRANSPORT_SECURITY,
};
use http::{HeaderMap, HeaderValue};

use crate::Console;
use crate::error::ApiError;

/// Nothing from other hosts, no script or style in the page itself, and no page around it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

pub async fn guard(State(console): State<Arc<Console>>, request: Request, next: Next) -> Response {
    // Fetch Metadata: only a browser sends it, and no page can set it. It also covers the login, which has no CSRF token yet.
    let site = request.headers().get("sec-fetch-site");
    let mut response =
        if !request.method().is_safe() && site.is_some_and(|site| site != "same-origin") {
            ApiError::forbidden("Cross-site requests are refused. Use the console's own page.")
                .into_response()
        } else {
            next.run(request).await
        };
    let headers = response.headers_mut();
    for (name, value) in [
        (CONTENT_SECURITY_POLICY.as_str(), POLICY),
        (CACHE_CONTROL.as_str(), "no-store"),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "no-referrer"),
        ("cross-origin-resource-policy", "same-origin"),
    ] {
        headers
            .entry(name)
            .or_insert(HeaderValue::from_static(value));
    }
    if console.settings.url.is_some() && console.settings.is_secure() {
        headers.insert(
            STRICT_TRANSPORT_SECURITY,
            HeaderValue::from_static("max-age=31536000"),
        );
    }
    response
}

/// Whether the caller takes gzip.
pub fn takes_gzip(headers: &HeaderMap) -> bool {
    let lists = headers.get_all(ACCEPT_ENCODING).iter();
    let lists = lists.filter_map(|list| list.to_str().ok());
    lists.flat_map(|list| list.split(',')).any(|offer| {
        let weight = offer
            .split_once('=')
            .map(|(_, weight)| weight.trim().parse());
        is_token(offer, "gzip") && weight != Some(Ok(0.0_f32))
    })
}

/// Whether the body is declared as JSON.
pub fn is_json(headers: &HeaderMap) -> bool {
    let content = headers.get(CONTENT_TYPE).and_then(|v| v.to_str().ok());
    content.is_some_and(|content| is_token(content, "application/json"))
}

/// The token of `Authorization: Bearer`.
pub fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Whether a value without its parameters is this token. HTTP compares tokens case-insensitively.
fn is_token(value: &str, token: &str) -> bool {
    let value = value.split(';').next().unwrap_or_default();
    value.trim().eq_ignore_ascii_case(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_case_insensitive_and_may_have_parameters() {
        let one = |name, value| HeaderMap::from_iter([(name, HeaderValue::from_static(value))]);
        for value in ["Bearer aB", "bearer aB", "BEARER  aB"] {
            assert_eq!(bearer(&one(AUTHORIZATION, value)), Some("aB"));
        }
        assert_eq!(bearer(&one(AUTHORIZATION, "Basic aB")), None);
        for (value, json) in [
            ("Application/JSON", true),
            ("application/json ; charset=UTF-8", true),
            ("text/plain; application/json", false),
        ] {
            assert_eq!(is_json(&one(CONTENT_TYPE, value)), json, "{value}");
        }
        for (value, gzip) in [("br, GZip;q=0.5", true), ("gzip;q=0", false), ("br", false)] {
            assert_eq!(takes_gzip(&one(ACCEPT_ENCODING, value)), gzip, "{value}");
        }
    }
}
