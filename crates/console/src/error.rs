//! The errors of the API: a status code, and a message with the next step.

use axum::response::{IntoResponse, Response};
use farshore_runtime::rejection::{Rejection, classify};
use farshore_workloads::propose::{Blocker, BlockerKind};
use http::StatusCode;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use schemars::JsonSchema;
use serde::Serialize;

pub type Result<T, E = ApiError> = std::result::Result<T, E>;

/// Why a request failed.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[schemars(rename = "Problem")]
pub struct ApiError {
    /// The HTTP status.
    pub code: u16,
    /// What is wrong, and what to do.
    pub message: String,
    /// The input that is wrong, by its name in the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
}

impl ApiError {
    pub fn new(code: StatusCode, message: impl Into<String>) -> Self {
        Self {
            code: code.as_u16(),
            message: message.into(),
            field: None,
        }
    }

    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn conflict(message: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    pub fn forbidden(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, message)
    }

    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    pub fn logged_out(message: impl Into<String>) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, message)
    }

    pub fn is(&self, code: StatusCode) -> bool {
        self.code == code.as_u16()
    }
}

impl From<kube::Error> for ApiError {
    fn from(error: kube::Error) -> Self {
        let (rejection, message) = classify(&error, "the hub");
        let code = match rejection {
            Rejection::Unauthorized => 401,
            Rejection::Forbidden => 403,
            Rejection::NotFound | Rejection::NotServed => 404,
            Rejection::Denied => 422,
            Rejection::Invalid(code) => code,
            Rejection::InvalidCertificate | Rejection::Unavailable | Rejection::Other => 503,
        };
        // Other messages may begin with a name, which keeps its case.
        let message = match message.strip_prefix("the ") {
            Some(rest) => format!("The {rest}."),
            None => message + ".",
        };
        Self {
            code,
            message,
            field: None,
        }
    }
}

impl From<Blocker> for ApiError {
    fn from(blocker: Blocker) -> Self {
        let code = match blocker.kind {
            BlockerKind::Invalid => 400,
            BlockerKind::Unauthorized => 401,
            BlockerKind::Forbidden => 403,
            BlockerKind::NotFound => 404,
            BlockerKind::Conflict | BlockerKind::WouldFail => 409,
            BlockerKind::Denied => 422,
            BlockerKind::Unavailable => 503,
        };
        Self {
            code,
            message: blocker.message,
            field: blocker.field,
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let retry = self
            .is(StatusCode::TOO_MANY_REQUESTS)
            .then_some([(RETRY_AFTER, "1")]);
        (
            retry,
            json(
                StatusCode::from_u16(self.code).unwrap_or(StatusCode::BAD_GATEWAY),
                &self,
            ),
        )
            .into_response()
    }
}

/// An answer in JSON.
pub fn json(code: StatusCode, value: &impl Serialize) -> Response {
    let text = serde_json::to_string(value).expect("our maps have strings as keys");
    (code, [(CONTENT_TYPE, "application/json")], text).into_response()
}
