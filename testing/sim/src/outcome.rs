//! The result of a run.

use serde::{Deserialize, Serialize};

/// A violation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The name of the invariant.
    pub invariant: String,
    /// What was seen, with its time.
    pub text: String,
}

/// The result of one run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Outcome {
    /// Broken invariants, in order.
    pub violations: Vec<Violation>,
    /// The log.
    pub lines: Vec<String>,
    /// Virtual time that passed, in seconds, including the time up to the checkpoint.
    pub seconds: f64,
    /// Virtual time up to the checkpoint, in seconds.
    pub checkpoint_seconds: f64,
}

impl Outcome {
    /// A run that did not come to its end.
    pub fn broken(invariant: &str, text: String) -> Self {
        let invariant = invariant.into();
        Self {
            violations: vec![Violation { invariant, text }],
            ..Self::default()
        }
    }
}

/// The first line in which two logs differ: number, one, other.
pub fn difference(one: &[String], other: &[String]) -> Option<(usize, String, String)> {
    let end = || "(the log ends)".to_string();
    let at = (0..one.len().max(other.len())).find(|n| one.get(*n) != other.get(*n))?;
    let line = |log: &[String]| log.get(at).cloned().unwrap_or_else(end);
    Some((at, line(one), line(other)))
}

/// The name of an invariant, and how it was violated.
pub type Broken = (&'static str, String);
