//! Jobs and CronJobs on a standby. Velero restores neither their status nor their UID, so annotations carry those.

use farshore_common::object::{annotation, text, uid};
use farshore_testudo_api::meta::annotations::{LAST_SCHEDULE_TIME, SOURCE_UID};
use farshore_testudo_api::restore_policy::ResourceModifierRule;
use serde_json::Value;

use super::plan::{Contents, only_for};
use super::skeleton;
use crate::kinds::{CRON_JOB, JOB, group_resource};
use crate::modifiers::system::{annotate, rule};

/// The rules that set the annotations.
pub(super) fn rules(contents: &Contents) -> Vec<ResourceModifierRule> {
    let jobs = (contents.of(JOB).iter())
        .filter(|job| skeleton::recorded(JOB, job).is_some())
        .map(|job| (JOB, job, SOURCE_UID, uid(job)));
    let cron_jobs = contents.of(CRON_JOB).iter().map(|cron_job| {
        let last = text(&cron_job["status"]["lastScheduleTime"]);
        (CRON_JOB, cron_job, LAST_SCHEDULE_TIME, last)
    });
    let known = jobs.chain(cron_jobs).filter(|(.., it)| !it.is_empty());
    known
        .map(|(kind, object, key, value)| {
            let patches = vec![annotate(key, value)];
            only_for(object, rule(&group_resource(kind), patches))
        })
        .collect()
}

/// Whether the standby's Job is an earlier one than the backup's unfinished Job of that name. Velero cannot tell: every
/// update of a Job is refused.
pub(crate) fn is_earlier(live: &Value, saved: &Value) -> bool {
    let source = annotation(live, SOURCE_UID);
    skeleton::has_ended(live) || (!source.is_empty() && source != uid(saved))
}
