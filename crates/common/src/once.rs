//! Work that must not run a second time on the other cluster.

use serde_json::Value;

use crate::kind::CRON_JOB;
use crate::object::{is_owned_by, true_condition};

/// Whether a Job has completed or failed.
pub fn has_ended(job: &Value) -> bool {
    true_condition(job, "Complete").is_some() || true_condition(job, "Failed").is_some()
}

/// Whether a Job has ended, or is one run of a CronJob, which starts the next one itself.
pub fn must_not_repeat(job: &Value) -> bool {
    has_ended(job) || is_owned_by(job, CRON_JOB.kind)
}
