//! Why a request got no response, taken from the chain of errors that the client returns.

use std::error::Error;

use farshore_common::{Cause, CauseKind, redact};
use rustls::AlertDescription as Alert;

use crate::proxy::ProxyError;
use crate::tls;

/// Classifies a failed request. The text is the API server's own message, where it sent one, without what may quote a secret.
pub fn cause_of(error: &kube::Error) -> Cause {
    match error {
        kube::Error::Api(status) => {
            let kind = match status.code {
                401 => CauseKind::Unauthorized,
                403 => CauseKind::Forbidden,
                409 => CauseKind::Conflict,
                502..=504 => CauseKind::Unreachable,
                _ => CauseKind::Other,
            };
            let mut cause = match redact::message(&status.message).as_str() {
                "" => Cause::new(kind, error.to_string()),
                message => Cause::new(
                    kind,
                    format!("{message} ({} {})", status.code, status.reason),
                ),
            };
            cause.is_invalid = matches!(status.code, 400 | 422);
            cause
        }
        kube::Error::Service(_) | kube::Error::HyperError(_) => match is_certificate(error) {
            true => Cause::new(CauseKind::InvalidCertificate, cause(error)),
            false => Cause::new(CauseKind::Unreachable, cause(error)),
        },
        error => error.to_string().into(),
    }
}

/// The cause of a request that got no response in time.
pub fn timed_out(limit: std::time::Duration) -> Cause {
    Cause::new(
        CauseKind::Unreachable,
        format!("timed out after {} s", limit.as_secs()),
    )
}

/// The error and its causes, outermost first.
fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| {
        // The `source` of an I/O error skips the error that it wraps.
        match error
            .downcast_ref::<std::io::Error>()
            .and_then(|io| io.get_ref())
        {
            Some(wrapped) => Some(wrapped as &(dyn Error + 'static)),
            None => error.source(),
        }
    })
}

/// The innermost cause, such as the invalid certificate or the refused connection, and the proxy if that failed.
pub fn cause(error: &(dyn Error + 'static)) -> String {
    let innermost = chain(error).last().unwrap_or(error);
    let innermost = if innermost.downcast_ref().is_some_and(tls::is_ca_as_server) {
        "invalid peer certificate: it is self-signed. Configure that certificate as the CA; it must have the server's host in its subjectAltName".to_owned()
    } else if is_closed(error) {
        "the connection was closed before a response arrived".to_owned()
    } else {
        innermost.to_string()
    };
    match chain(error).find_map(|error| error.downcast_ref::<ProxyError>()) {
        Some(proxy) => format!("{proxy}: {innermost}"),
        None => innermost,
    }
}

/// The libraries report this in their own terms, such as `tls handshake eof`. A load balancer does it without a server behind it.
fn is_closed(error: &(dyn Error + 'static)) -> bool {
    use std::io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    let mut kinds =
        chain(error).filter_map(|error| Some(error.downcast_ref::<std::io::Error>()?.kind()));
    kinds.any(|kind| {
        matches!(
            kind,
            UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe
        )
    })
}

/// Whether one side of the TLS handshake rejected the other's certificate. The server is up then. A handshake with
/// a proxy does not count: it shows nothing of the server.
pub fn is_certificate(error: &(dyn Error + 'static)) -> bool {
    chain(error)
        .take_while(|error| !error.is::<ProxyError>())
        .filter_map(|error| error.downcast_ref::<rustls::Error>())
        .any(|tls| {
            matches!(
                tls,
                rustls::Error::InvalidCertificate(_)
                    | rustls::Error::NoCertificatesPresented
                    | rustls::Error::AlertReceived(
                        Alert::BadCertificate
                            | Alert::CertificateExpired
                            | Alert::CertificateRequired
                            | Alert::CertificateRevoked
                            | Alert::CertificateUnknown
                            | Alert::UnknownCA
                            | Alert::UnsupportedCertificate
                    )
            )
        })
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    #[test]
    fn a_handshake_that_ends_early_is_a_closed_connection() {
        let eof = std::io::Error::new(std::io::ErrorKind::UnexpectedEof, "tls handshake eof");
        let cause = cause_of(&kube::Error::Service(Box::new(std::io::Error::other(eof))));
        assert_eq!(cause.kind, CauseKind::Unreachable);
        assert_eq!(
            cause.to_string(),
            "the connection was closed before a response arrived"
        );
    }

    #[test]
    fn the_refusal_of_a_job_names_the_webhook_and_not_the_command() {
        let refusal = r#"admission webhook "gate" denied the request: mysql -phunter2"#;
        let status = Status::failure(refusal, "BadRequest").with_code(400);
        let cause = cause_of(&kube::Error::Api(status.boxed()));
        let text = cause.to_string();
        assert!(cause.is_invalid);
        assert!(text.contains("gate") && !text.contains("hunter2"), "{text}");
    }
}
