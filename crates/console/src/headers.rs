//! What holds for every request and answer, whatever its path.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::HeaderValue;
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, STRICT_TRANSPORT_SECURITY};

use crate::Console;
use crate::problem::Problem;

/// Nothing from other hosts, no script or style in the page itself, and no page around it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

pub async fn guard(State(console): State<Arc<Console>>, request: Request, next: Next) -> Response {
    // Fetch Metadata: only a browser sends it, and no page can set it. It also covers the login, which has no CSRF token yet.
    let site = request.headers().get("sec-fetch-site");
    let mut response =
        if !request.method().is_safe() && site.is_some_and(|site| site != "same-origin") {
            Problem::forbidden("This request comes from another site. Use the console's own page.")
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
pub fn takes_gzip(headers: &http::HeaderMap) -> bool {
    let offered = headers
        .get(http::header::ACCEPT_ENCODING)
        .and_then(|value| value.to_str().ok());
    offered.is_some_and(|all| all.split(',').any(|one| one.trim() == "gzip"))
}
