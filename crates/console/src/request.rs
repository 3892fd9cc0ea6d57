//! The query and the body of a request.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::body::Body;
use http::StatusCode;
use http::request::Parts;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::error::{ApiError, Result};
use crate::headers::is_json;

/// Largest body, in bytes: a group of a thousand VMs fits.
const MAX_BYTES: usize = 256 << 10;
/// Time for a body to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

pub fn query(request: &Parts) -> BTreeMap<String, String> {
    form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes())
        .into_owned()
        .collect()
}

/// A form of another site cannot send this content type.
pub async fn body<T: DeserializeOwned>(request: &Parts, body: Body) -> Result<T> {
    if !is_json(&request.headers) {
        return Err(ApiError::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "Send the body as application/json.",
        ));
    }
    let Ok(Ok(bytes)) =
        tokio::time::timeout(BODY_TIMEOUT, axum::body::to_bytes(body, MAX_BYTES)).await
    else {
        let message = format!(
            "Send a body of at most {} KiB, within {} s.",
            MAX_BYTES >> 10,
            BODY_TIMEOUT.as_secs()
        );
        return Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, message));
    };
    typed_body(
        serde_json::from_slice(&bytes)
            .map_err(|why| ApiError::invalid(format!("The body is not valid JSON: {why}.")))?,
    )
}

/// A body as its type; an error names the field.
pub fn typed_body<T: DeserializeOwned>(body: Value) -> Result<T> {
    serde_path_to_error::deserialize(body).map_err(|why| {
        ApiError::invalid(format!("The body does not match the API's schema: {why}."))
    })
}
