//! CronJobs: what their Jobs are made from, and when (pkg/apis/batch, github.com/robfig/cron).

use serde_json::{Map, Value, json};

use super::{fallback, job, not_negative, one_of, text, workload};
use crate::field_error::FieldError;
use crate::meta;

type Errors = Vec<FieldError>;

pub(super) fn defaults(spec: &mut Map<String, Value>) {
    fallback(spec, "concurrencyPolicy", || json!("Allow"));
    fallback(spec, "suspend", || json!(false));
    fallback(spec, "successfulJobsHistoryLimit", || json!(3));
    fallback(spec, "failedJobsHistoryLimit", || json!(1));
    if let Some(template) = spec.get_mut("jobTemplate").and_then(Value::as_object_mut) {
        super::drop_null_creation_time(template);
    }
    // What only a Job has is filled in when it is made.
    let job = spec.get_mut("jobTemplate").and_then(|j| j.get_mut("spec"));
    if let Some(job) = job.and_then(Value::as_object_mut) {
        workload::template(job, "Never");
    }
}

/// The rules of a CronJob; only a new one needs a name that leaves room for those of its Jobs.
pub(super) fn validate(new: &Value, old: Option<&Value>, errors: &mut Errors) {
    let nothing = Value::Null;
    let spec = new.get("spec").unwrap_or(&nothing);
    let path = "spec.schedule";
    match text(spec, "schedule") {
        "" => errors.push(FieldError::required(path, "")),
        schedule if schedule.contains("TZ") => {
            let why = "cannot use TZ or CRON_TZ in schedule, use timeZone field instead";
            errors.push(FieldError::invalid(path, json!(schedule), why));
        }
        schedule => {
            if let Err(why) = read(schedule) {
                errors.push(FieldError::invalid(path, json!(schedule), why));
            }
        }
    }
    not_negative(new, "spec.startingDeadlineSeconds", errors);
    if let Some(zone) = spec.get("timeZone").and_then(Value::as_str) {
        let why = match zone {
            "" => Some("timeZone must be nil or non-empty string".into()),
            "Local" => Some(
                "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones"
                    .into(),
            ),
            zone => (!is_zone(zone)).then(|| format!("unknown time zone {zone}")),
        };
        errors.extend(why.map(|why| FieldError::invalid("spec.timeZone", json!(zone), why)));
    }
    let policies = ["Allow", "Forbid", "Replace"];
    let path = "spec.concurrencyPolicy";
    one_of(path, text(spec, "concurrencyPolicy"), &policies, errors);
    if let Some(selector) = meta::field(spec, "jobTemplate.spec.selector") {
        let path = "spec.jobTemplate.spec.selector";
        let why = "`selector` will be auto-generated";
        errors.push(FieldError::invalid(path, selector.clone(), why));
    }
    let template = meta::field(spec, "jobTemplate.spec").cloned();
    let mut found = Vec::new();
    job::rules(&json!({"spec": template.unwrap_or_default()}), &mut found);
    errors.extend(found.into_iter().map(|mut error| {
        error.path = format!("spec.jobTemplate.{}", error.path);
        error
    }));
    for field in ["successfulJobsHistoryLimit", "failedJobsHistoryLimit"] {
        not_negative(new, &format!("spec.{field}"), errors);
    }
    if old.is_none() && meta::name(new).len() > 52 {
        let why = "must be no more than 52 characters";
        errors.push(FieldError::invalid(
            "metadata.name",
            json!(meta::name(new)),
            why,
        ));
    }
}

/// Whether there is a time zone of this name, which is written in one way only.
fn is_zone(name: &str) -> bool {
    let other = |known: jiff::tz::TimeZoneName| {
        known.as_str() != name && known.as_str().eq_ignore_ascii_case(name)
    };
    jiff::tz::TimeZone::get(name).is_ok() && !jiff::tz::db().available().any(other)
}

/// The least and the most of a field, and its names, of which the first stands for the least.
type Bounds = (usize, usize, &'static [&'static str]);

const FIELDS: [Bounds; 5] = [
    (0, 59, &[]),
    (0, 23, &[]),
    (1, 31, &[]),
    (
        1,
        12,
        &[
            "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
        ],
    ),
    (0, 6, &["sun", "mon", "tue", "wed", "thu", "fri", "sat"]),
];

/// Why a text is no schedule.
fn read(schedule: &str) -> Result<(), String> {
    const KNOWN: [&str; 7] = [
        "yearly", "annually", "monthly", "weekly", "daily", "midnight", "hourly",
    ];
    if let Some(name) = schedule.strip_prefix('@') {
        let every = name.strip_prefix("every ");
        return match every.map(crate::schema::formats::is_go_duration) {
            Some(true) => Ok(()),
            Some(false) => Err(format!(
                "failed to parse duration {schedule}: time: invalid duration {:?}",
                every.unwrap_or_default()
            )),
            None if KNOWN.contains(&name) => Ok(()),
            None => Err(format!("unrecognized descriptor: {schedule}")),
        };
    }
    let fields: Vec<&str> = schedule.split_whitespace().collect();
    if fields.len() != FIELDS.len() {
        let count = fields.len();
        let fields = fields.join(" ");
        return Err(format!(
            "expected exactly 5 fields, found {count}: [{fields}]"
        ));
    }
    let ranges = fields.iter().zip(FIELDS);
    ranges
        .flat_map(|(field, bounds)| field.split(',').map(move |range| (range, bounds)))
        .filter(|(range, _)| !range.is_empty())
        .try_for_each(|(text, bounds)| range(text, bounds))
}

/// `*`, `a` or `a-b`, and a step: `a-b/n`.
fn range(text: &str, (least, most, names): Bounds) -> Result<(), String> {
    let number = |text: &str| {
        let named = names.iter().position(|n| n.eq_ignore_ascii_case(text));
        named.map_or_else(|| parse(text), |at| Ok(at + least))
    };
    let mut parts = text.split('/');
    let ends: Vec<&str> = parts.next().unwrap_or_default().split('-').collect();
    let (from, mut to) = match ends[..] {
        ["*" | "?", ..] => (least, most),
        [one] => (number(one)?, number(one)?),
        [from, to] => (number(from)?, number(to)?),
        _ => return Err(format!("too many hyphens: {text}")),
    };
    let step = parts.next().map(parse).transpose()?;
    if parts.next().is_some() {
        return Err(format!("too many slashes: {text}"));
    }
    if step.is_some() && ends.len() == 1 {
        to = most;
    }
    if from < least {
        return Err(format!(
            "beginning of range ({from}) below minimum ({least}): {text}"
        ));
    }
    if to > most {
        return Err(format!(
            "end of range ({to}) above maximum ({most}): {text}"
        ));
    }
    if from > to {
        return Err(format!(
            "beginning of range ({from}) beyond end of range ({to}): {text}"
        ));
    }
    if step == Some(0) {
        return Err(format!("step of range should be a positive number: {text}"));
    }
    Ok(())
}

fn parse(text: &str) -> Result<usize, String> {
    text.parse().map_err(|_| {
        format!("failed to parse int from {text}: strconv.Atoi: parsing {text:?}: invalid syntax")
    })
}

#[cfg(test)]
mod tests {
    use super::read;

    #[test]
    fn schedules_are_those_of_cron() {
        for good in [
            "* * * * *",
            "*/5 0-12/2 1,15 jan-MAR mon",
            "5/10 * ? * 0",
            "@daily",
            "@every 1h30m",
        ] {
            assert_eq!(read(good), Ok(()), "{good}");
        }
        for (bad, why) in [
            ("foo", "expected exactly 5 fields, found 1: [foo]"),
            ("60 * * * *", "end of range (60) above maximum (59): 60"),
            ("* * 0 * *", "beginning of range (0) below minimum (1): 0"),
            (
                "5-3 * * * *",
                "beginning of range (5) beyond end of range (3): 5-3",
            ),
            (
                "*/0 * * * *",
                "step of range should be a positive number: */0",
            ),
            (
                "a * * * *",
                "failed to parse int from a: strconv.Atoi: parsing \"a\": invalid syntax",
            ),
            ("1-2-3 * * * *", "too many hyphens: 1-2-3"),
            ("@never", "unrecognized descriptor: @never"),
            (
                "@every day",
                "failed to parse duration @every day: time: invalid duration \"day\"",
            ),
        ] {
            assert_eq!(read(bad), Err(why.into()), "{bad}");
        }
    }
}
