//! A failed request to an API server as the CLI and the console report it to the user who made it.

use crate::failure;

/// Why the request failed. The CLI maps it to an exit code, the console to an HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The credential is rejected, or a login plugin did not return one.
    Unauthorized,
    /// The user lacks a permission.
    Forbidden,
    /// An admission webhook denied the request.
    Denied,
    /// The request is invalid or conflicts with the stored object; with its HTTP status.
    Invalid(u16),
    /// The object does not exist.
    NotFound,
    /// The server does not serve the kind.
    NotServed,
    /// The server is up, but the TLS handshake failed.
    InvalidCertificate,
    /// The server or a webhook is unreachable or overloaded. A write may have been carried out.
    Unavailable,
    /// Anything else.
    Other,
}

/// Classifies the error, and describes it without a final full stop. `server` is a name such as `the hub`.
pub fn classify(error: &kube::Error, server: &str) -> (Rejection, String) {
    use Rejection::*;
    use kube::Error::{Api, Auth, HyperError, ReadEvents, Service};
    let Api(status) = error else {
        let why = failure::cause(error);
        let why = why.trim_end_matches('.');
        return match error {
            Auth(_) => (
                Unauthorized,
                format!("the login to {server} failed: {why}. Log in again"),
            ),
            _ if failure::is_certificate(error) => (
                InvalidCertificate,
                format!("{server} responds, but the TLS certificate check failed: {why}"),
            ),
            HyperError(_) | Service(_) | ReadEvents(_) => {
                (Unavailable, format!("{server} is unreachable: {why}"))
            }
            _ => (
                Other,
                format!("{server} sent an unreadable response: {error}"),
            ),
        };
    };
    // Kubernetes marks the results of admission webhooks only in its message.
    let why = status.message.trim_end_matches('.');
    let names_object = status.details.as_ref().is_some_and(|d| !d.name.is_empty());
    match (status.code, why.split_once("denied the request: ")) {
        (401, _) => (
            Unauthorized,
            format!(
                "{server} rejects your credential: it has expired, was revoked or belongs to another cluster. Log in again"
            ),
        ),
        _ if why.contains("failed calling webhook") => (
            Unavailable,
            format!(
                "{server} cannot validate the request: {why}. Check that the webhook's operator is running"
            ),
        ),
        (429 | 500.., _) => (Unavailable, format!("{server} is unavailable: {why}")),
        (_, Some((_, why))) => (Denied, why.into()),
        (403, _) => (
            Forbidden,
            format!("{why}. Ask an administrator of {server} for this permission"),
        ),
        (code @ (400 | 409 | 422), _) => (Invalid(code), why.into()),
        (404, _) if names_object => (NotFound, why.into()),
        (404, _) => (NotServed, why.into()),
        _ => (Other, format!("{server} returned an error: {why}")),
    }
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    #[test]
    fn a_webhook_that_denies_differs_from_one_that_is_down_and_from_rbac() {
        let of = |code, message: &str| {
            let status = Status::failure(message, "").with_code(code);
            classify(&kube::Error::Api(status.boxed()), "the hub")
        };
        assert_eq!(
            of(
                403,
                r#"admission webhook "w" denied the request: no such group."#
            ),
            (Rejection::Denied, "no such group".into())
        );
        assert_eq!(of(500, "failed calling webhook").0, Rejection::Unavailable);
        assert_eq!(of(403, "pods is forbidden").0, Rejection::Forbidden);
        assert_eq!(of(404, "404 page not found").0, Rejection::NotServed);
    }
}
