//! Hooks around a failover: Jobs on the target cluster, one after the other.

use farshore_common::{Cause, ObjectRef, Seen, meta};
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::protection_group::{Hook, Hooks, OnFailure};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::{Value, json};

use super::journal::Journal;
use super::observed::Observed;
use super::step::Step;
use crate::new_condition::NewCondition;
use farshore_common::conditions::{self, whole_second};

/// Before the source is stopped, or after the target runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// Before; a failure aborts unless the hook says otherwise.
    Pre,
    /// After; a failure is passed over unless the hook says otherwise.
    Post,
}

impl When {
    /// As it stands in a Job's name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pre => "pre",
            Self::Post => "post",
        }
    }

    fn on_failure(self, hook: &Hook) -> OnFailure {
        hook.on_failure.unwrap_or(match self {
            Self::Pre => OnFailure::Abort,
            Self::Post => OnFailure::Continue,
        })
    }
}

/// How far the hooks are.
#[derive(Clone, Debug, PartialEq)]
pub enum Progress {
    /// All have ended; these failed and were passed over.
    Ended { passed_over: Vec<String> },
    /// One runs, or is to be created by the step.
    Running {
        hook: String,
        cause: Cause,
        step: Option<Step>,
        passed_over: Vec<String>,
    },
    /// One failed, and its failure aborts.
    Aborted { failure: String },
}

/// The hooks of this run: the request's in place of the group's.
pub fn of(seen: &Observed, when: When) -> &[Hook] {
    let group = seen.group.as_ref().and_then(|g| g.spec.hooks.as_ref());
    let hooks: Option<&Hooks> = seen.request.spec.hooks.as_ref().or(group);
    match (hooks, when) {
        (None, _) => &[],
        (Some(hooks), When::Pre) => &hooks.pre_failover,
        (Some(hooks), When::Post) => &hooks.post_failover,
    }
}

/// Follows the hooks since the moment at which their state was entered.
pub fn follow(seen: &Observed, when: When, since: Timestamp, now: Timestamp) -> Progress {
    let mut passed_over = Vec::new();
    // A Job that cannot even be created must end too: each hook has its time after those before it.
    let mut latest_start = since;
    for (index, hook) in of(seen, when).iter().enumerate() {
        let timeout = SignedDuration::from_secs(i64::from(hook.timeout_seconds));
        latest_start += timeout;
        let name = names::hook_job(seen.name(), seen.uid(), when.as_str(), index);
        let title = ObjectRef::new("Job", &hook.namespace, &name).on(&seen.target.cluster);
        let running = |state: &str, step| Progress::Running {
            hook: hook.name.clone(),
            cause: Cause::of(title.clone(), state),
            step,
            passed_over: passed_over.clone(),
        };
        let remembered = remembered(seen, when, index);
        let failure = match seen.jobs.get(&name) {
            Some(Seen::Absent) if remembered.is_some() => match remembered {
                Some(Err(why)) => format!("{title} failed: {why}"),
                _ => continue,
            },
            None => return running("is next", None),
            Some(Seen::Unknown(why)) => {
                return running(&format!("cannot be read ({why})"), None);
            }
            Some(Seen::Absent) if now >= latest_start => {
                let error = seen.trouble.as_ref().map(|error| format!(" ({error})"));
                format!("{title} could not be created{}", error.unwrap_or_default())
            }
            Some(Seen::Absent) => {
                let step = Step::CreateHookJob {
                    cluster: seen.target.cluster.clone(),
                    namespace: hook.namespace.clone(),
                    name: name.clone(),
                    job: job(seen, hook, &name, now + timeout),
                };
                return running("is not created yet", Some(step));
            }
            Some(Seen::Present(job)) => match outcome(job) {
                Some(Ok(())) => continue,
                Some(Err(why)) => format!("{title} failed: {why}"),
                None if deadline(job).unwrap_or(latest_start) <= now => {
                    format!("{title} timed out after {} s", hook.timeout_seconds)
                }
                None => return running("is still running", None),
            },
        };
        let failure = format!("hook {}: {failure}", hook.name);
        match when.on_failure(hook) {
            OnFailure::Abort => return Progress::Aborted { failure },
            OnFailure::Continue => passed_over.push(failure),
        }
    }
    Progress::Ended { passed_over }
}

/// Hooks that have not ended, when there is no time left for them: the names of those that may be
/// passed over, or the failure of the first that may not.
pub fn cut_off(seen: &Observed, when: When) -> Result<Vec<String>, String> {
    let mut passed_over = Vec::new();
    for (index, hook) in of(seen, when).iter().enumerate() {
        let name = names::hook_job(seen.name(), seen.uid(), when.as_str(), index);
        let ended = seen
            .jobs
            .get(&name)
            .and_then(Seen::present)
            .and_then(outcome);
        if ended.is_some() || remembered(seen, when, index) == Some(Ok(())) {
            continue;
        }
        let failure = format!(
            "hook {}: still running when the failover timed out",
            hook.name
        );
        match when.on_failure(hook) {
            OnFailure::Abort => return Err(failure),
            OnFailure::Continue => passed_over.push(failure),
        }
    }
    Ok(passed_over)
}

/// Records the state of each hook's Job, so that a Job that is deleted is not run again.
pub(super) fn remember(seen: &Observed, when: When, journal: &mut Journal) {
    for index in 0..of(seen, when).len() {
        let name = names::hook_job(seen.name(), seen.uid(), when.as_str(), index);
        if let Some(Seen::Present(job)) = seen.jobs.get(&name) {
            let (type_, found) = (record_type(when.as_str(), index), record(job));
            journal.fact(&type_, found.truth, &found.reason, &found.message);
        }
    }
}

fn remembered(seen: &Observed, when: When, index: usize) -> Option<Result<(), String>> {
    let all = &seen.request.status.as_ref()?.conditions;
    outcome_of_deleted(all, &record_type(when.as_str(), index))
}

/// The type of the condition that records a hook.
pub(crate) fn record_type(stage: &str, index: usize) -> String {
    format!("{}.{stage}-{index}", reason::HOOK)
}

/// Status, reason and message of that condition.
pub(crate) fn record(job: &Job) -> NewCondition {
    match outcome(job) {
        Some(Ok(())) => NewCondition::met("Succeeded", "The Job succeeded."),
        Some(Err(why)) => NewCondition::unmet(reason::HOOK_FAILED, why),
        None => NewCondition::unknown(reason::IN_PROGRESS, "The Job has started."),
    }
}

/// The outcome of a Job that does not exist, by its record. None if it never existed.
pub(crate) fn outcome_of_deleted(all: &[Condition], type_: &str) -> Option<Result<(), String>> {
    let record = conditions::get(all, type_)?;
    Some(match record.status.as_str() {
        "True" => Ok(()),
        "False" => Err(record.message.clone()),
        _ => Err("it was deleted before it finished, and is not run again".into()),
    })
}

/// Success, failure with its reason, or not ended.
pub(crate) fn outcome(job: &Job) -> Option<Result<(), String>> {
    let conditions = job.status.as_ref().and_then(|s| s.conditions.as_ref());
    let ended = |type_: &str| {
        let mut all = conditions.into_iter().flatten();
        all.find(|c| c.type_ == type_ && c.status == "True")
    };
    if ended("Complete").is_some() {
        return Some(Ok(()));
    }
    let failed = ended("Failed")?;
    let reason = failed
        .reason
        .clone()
        .unwrap_or_else(|| "no reason given".into());
    Some(Err(match &failed.message {
        Some(message) if !message.is_empty() => format!("{reason}: {message}"),
        _ => reason,
    }))
}

/// When the hook counts as failed, by the manager's clock, as its Job carries it.
pub(crate) fn deadline(job: &Job) -> Option<Timestamp> {
    let annotations = job.metadata.annotations.as_ref()?;
    annotations.get(annotations::HOOK_DEADLINE)?.parse().ok()
}

/// The Job of a hook of this run.
fn job(seen: &Observed, hook: &Hook, name: &str, until: Timestamp) -> Value {
    let zone = meta::name(&seen.zone.metadata);
    let marks = [
        (labels::ZONE, zone.to_owned()),
        (labels::PROTECTION_GROUP, seen.group_name().to_owned()),
        (labels::FAILOVER_REQUEST, label_value(seen.name())),
    ];
    manifest(
        (&hook.job_template, hook.timeout_seconds),
        (&hook.namespace, name),
        marks,
        until,
    )
}

/// A Job from a hook's template, by namespace and name. It ends by itself when the hook's time is over, and stays
/// long enough to be read by whoever follows it and by a person.
pub(crate) fn manifest<'a>(
    (template, timeout_seconds): (&Value, i32),
    (namespace, name): (&str, &str),
    marks: impl IntoIterator<Item = (&'a str, String)>,
    until: Timestamp,
) -> Value {
    let mut job = json!({
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": template.get("metadata").cloned().unwrap_or_else(|| json!({})),
        "spec": template.get("spec").cloned().unwrap_or_else(|| json!({})),
    });
    let until = whole_second(until);
    let metadata = &mut job["metadata"];
    metadata["name"] = name.into();
    metadata["namespace"] = namespace.into();
    for (key, value) in marks {
        metadata["labels"][key] = value.into();
    }
    metadata["annotations"][annotations::HOOK_DEADLINE] = until.to_string().into();
    let spec = &mut job["spec"];
    let timeout = i64::from(timeout_seconds);
    let own = spec["activeDeadlineSeconds"].as_i64().unwrap_or(timeout);
    spec["activeDeadlineSeconds"] = own.min(timeout).into();
    let keep = spec["ttlSecondsAfterFinished"].as_i64().unwrap_or(86_400);
    spec["ttlSecondsAfterFinished"] = keep.max(7_200).into();
    job
}

/// A label holds at most 63 characters and ends with a letter or digit.
fn label_value(name: &str) -> String {
    let cut: String = name.chars().take(63).collect();
    cut.trim_end_matches(['-', '.', '_']).to_string()
}
