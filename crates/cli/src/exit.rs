//! Exit codes, and errors that carry one.

use farshore_workloads::propose::{Blocker, BlockerKind};

/// The exit codes of failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Anything else, such as an operation that ran and failed.
    Error = 1,
    /// The command line is wrong or incomplete.
    Usage = 2,
    /// A cluster is unreachable.
    Unreachable = 3,
    /// A cluster, a safety check or the user refused.
    Refused = 4,
    /// The wait timed out; the operation continues.
    Timeout = 5,
    /// `check --fail-on-warning` found warnings, and no failure.
    Warning = 6,
    /// Ctrl-C ended the wait; the operation continues.
    Interrupted = 130,
}

/// An error with its exit code.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct Failure {
    exit: Exit,
    message: String,
    is_certificate: bool,
}

impl Exit {
    /// An error that ends the tool with this code, whatever context is added to it.
    pub fn because(self, message: impl Into<String>) -> anyhow::Error {
        anyhow::Error::new(Failure {
            exit: self,
            message: message.into(),
            is_certificate: false,
        })
    }

    /// The code that an error ends the tool with.
    pub fn of(error: &anyhow::Error) -> Self {
        error
            .downcast_ref::<Failure>()
            .map_or(Self::Error, |failure| failure.exit)
    }
}

impl From<&Blocker> for Exit {
    fn from(blocker: &Blocker) -> Self {
        match blocker.kind {
            // The hub is reachable, but an operator has sent no preview.
            BlockerKind::Unavailable if blocker.field.is_some() => Self::Error,
            BlockerKind::Invalid => Self::Usage,
            BlockerKind::NotFound => Self::Error,
            BlockerKind::Unavailable => Self::Unreachable,
            BlockerKind::Conflict
            | BlockerKind::WouldFail
            | BlockerKind::Unauthorized
            | BlockerKind::Forbidden
            | BlockerKind::Denied => Self::Refused,
        }
    }
}

/// An [`Exit::Unreachable`] of a cluster that responds with a certificate error.
pub fn certificate_error(message: String) -> anyhow::Error {
    anyhow::Error::new(Failure {
        exit: Exit::Unreachable,
        message,
        is_certificate: true,
    })
}

/// Whether this is a [`certificate_error`].
pub fn is_certificate(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<Failure>()
        .is_some_and(|failure| failure.is_certificate)
}

/// The exit codes, as `--help` lists them.
pub const HELP: &str = "Exit codes:
  0  success
  1  error, or the operation failed
  2  wrong usage
  3  a cluster is unreachable
  4  refused
  5  the wait timed out; the operation continues";

/// The same error and exit code, followed by one more sentence.
pub fn advise(error: &anyhow::Error, advice: &str) -> anyhow::Error {
    Exit::of(error).because(format!("{error:#}\n{advice}"))
}
