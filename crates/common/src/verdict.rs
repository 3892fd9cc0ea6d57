//! Whether a test of a recovery point marks the point as verified.
//!
//! An engine only sees that a point starts, and damaged data often does. A requester that checks more gives its own verdict.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::{meta, string_enum};

/// On a TestFailover or DisasterDrill of a point: a [`Verdict`].
pub const VERDICT: &str = "farshore.io/verdict";

string_enum! {
    /// The result of the checks that the requester of a test makes on the test copy.
    pub enum Verdict { Pending = "Pending", Passed = "Passed", Failed = "Failed" }
}

impl Verdict {
    /// The verdict on a test. Without the annotation, the engine's own checks are all that there are.
    pub fn of(test: &ObjectMeta) -> Self {
        match meta::annotation(test, VERDICT) {
            "" | "Passed" => Self::Passed,
            "Failed" => Self::Failed,
            _ => Self::Pending,
        }
    }

    /// When the point was verified, after a test that passed the engine's checks at `passed`.
    pub fn verified<T: Ord>(self, before: Option<T>, passed: T) -> Option<T> {
        match self {
            Self::Pending => before,
            Self::Passed => before.max(Some(passed)),
            Self::Failed => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_passed_test_marks_its_point_and_a_failed_one_removes_the_mark() {
        for (annotation, expected) in [
            ("", [Some(2), Some(2), Some(3)]),
            ("Passed", [Some(2), Some(2), Some(3)]),
            ("Pending", [None, Some(1), Some(3)]),
            ("misspelled", [None, Some(1), Some(3)]),
            ("Failed", [None; 3]),
        ] {
            let test = ObjectMeta {
                annotations: Some([(VERDICT.into(), annotation.into())].into()),
                ..ObjectMeta::default()
            };
            let after = [None, Some(1), Some(3)].map(|it| Verdict::of(&test).verified(it, 2));
            assert_eq!(after, expected, "{annotation}");
        }
    }
}
