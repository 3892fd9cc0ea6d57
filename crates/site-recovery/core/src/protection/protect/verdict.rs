//! The ways in which a check of a request fails.

use farshore_common::{Cause, Problem, Seen};

pub(crate) enum Verdict {
    /// Not now.
    Wait(&'static str, Box<Problem>),
    /// Not like this.
    Refuse(&'static str, Box<Problem>),
    /// Refused in the exact words of admission.
    Invalid(&'static str, String),
}

pub(crate) fn refuse<T>(reason: &'static str, problem: Problem) -> Result<T, Verdict> {
    Err(Verdict::Refuse(reason, Box::new(problem)))
}

pub(crate) fn cannot(cause: impl Into<Cause>) -> Problem {
    Problem::new("The VM cannot be protected", cause)
}

pub(crate) fn wait<T>(reason: &'static str, problem: Problem) -> Result<T, Verdict> {
    Err(Verdict::Wait(reason, Box::new(problem)))
}

pub(crate) fn not_yet(cause: impl Into<Cause>) -> Problem {
    Problem::new("Protection is waiting", cause)
}

/// What a check needs, or the wait until that has been read. A list that is absent is empty.
pub(crate) fn known<'a, T>(seen: &'a Seen<T>, what: &str) -> Result<Option<&'a T>, Verdict> {
    match seen.unknown() {
        Some(why) => wait("Validating", not_yet(format!("{what} are unknown ({why})"))),
        None => Ok(seen.present()),
    }
}
