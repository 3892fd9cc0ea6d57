//! Why a request was not done: a status code, and a sentence that says what to do.

use axum::response::{IntoResponse, Response};
use farshore_runtime::failure;
use http::StatusCode;
use http::header::{CONTENT_TYPE, RETRY_AFTER};
use schemars::JsonSchema;
use serde::Serialize;

pub type Result<T, E = Problem> = std::result::Result<T, E>;

/// Why a request was not done.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Problem {
    /// The HTTP status.
    pub code: u16,
    /// What is wrong, and what to do.
    pub message: String,
}

impl Problem {
    pub fn new(code: StatusCode, message: impl Into<String>) -> Self {
        Self {
            code: code.as_u16(),
            message: message.into(),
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

impl From<kube::Error> for Problem {
    fn from(error: kube::Error) -> Self {
        let kube::Error::Api(status) = &error else {
            let cause = failure::cause(&error);
            return Self::unavailable(if failure::is_certificate(&error) {
                format!("The hub responds, but the TLS certificate check failed ({cause}).")
            } else {
                format!("The hub does not answer ({cause}).")
            });
        };
        let why = status.message.trim_end_matches('.');
        match (status.code, why.split_once("denied the request: ")) {
            (401, _) => Self::logged_out(
                "The hub does not accept this token: it has expired, was revoked, or is for another cluster. Log in again.",
            ),
            (_, Some((_, why))) => Self::new(StatusCode::UNPROCESSABLE_ENTITY, format!("{why}.")),
            (403, _) => Self::forbidden(format!(
                "{why}. Ask an administrator of the hub for that right."
            )),
            (code @ (400 | 404 | 409 | 422), _) => Self {
                code,
                message: format!("{why}."),
            },
            _ => Self::unavailable(format!("The hub cannot answer now ({why}).")),
        }
    }
}

impl IntoResponse for Problem {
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
    (code, [(CONTENT_TYPE, "application/json")], text(value)).into_response()
}

/// JSON of one of our own types.
pub fn text(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("our maps have strings as keys")
}
