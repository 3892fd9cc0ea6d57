//! What Testudo adds to cron schedules: warnings, and the forms that an upgrade must not start.

pub use farshore_common::schedule::{Schedule, duration, split_zone, until};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

/// Whether the expression has a form that release 0.1.0 reported as invalid.
pub(super) fn is_new_form(expression: &str) -> bool {
    let (zone, rest) = split_zone(expression);
    let mut fields = rest.split_whitespace().enumerate();
    zone.is_some()
        || rest.starts_with("@every ")
        || rest == "@midnight"
        || fields.any(|(index, field)| matches!(index, 0 | 1 | 3) && field.contains('?'))
}

/// The message for a valid schedule that stays off, because an upgrade alone must not start it. An AppBackup
/// compares its stored message with this one, so the wording must not change.
pub(super) fn stays_off(expression: &str, kind: &str, object: &ObjectMeta) -> String {
    format!(
        "schedule {expression:?} was invalid before the upgrade and stays off. To turn it on, change any field in the spec of {kind} {} (now at generation {})",
        object.name.as_deref().unwrap_or_default(),
        object.generation.unwrap_or_default()
    )
}

/// A warning if a step is larger than its field. `*/90 * * * *` is valid, but runs every hour.
pub fn oversized_step(expression: &str) -> Option<String> {
    let ranges = [
        ("minute", 60),
        ("hour", 24),
        ("day", 31),
        ("month", 12),
        ("weekday", 7),
    ];
    let fields = split_zone(expression).1.split_whitespace();
    fields.zip(ranges).find_map(|(field, (name, size))| {
        let step = |part: &str| part.split_once('/')?.1.parse::<u32>().ok();
        let step = field.split(',').filter_map(step).find(|step| *step > size)?;
        Some(format!(
            "schedule {expression:?} has a step of {step} in the {name} field, which has {size} values, so only the first {name} matches; for a fixed interval use a value such as \"@every 90m\""
        ))
    })
}

#[cfg(test)]
mod tests {
    use jiff::{SignedDuration, Timestamp};

    use super::*;

    fn at(text: &str) -> Timestamp {
        format!("2026-{text}Z").parse().unwrap()
    }

    #[test]
    fn missed_ticks_are_caught_up_once() {
        let schedule = Schedule::parse("*/15 * * * *", None).unwrap();
        let now = at("05-03T10:20:00.5");
        let due = schedule.due(at("05-01T00:00:00"), now).unwrap();
        assert_eq!(due, at("05-03T10:15:00"));
        assert_eq!(schedule.due(due, now), None);
        let next = schedule.next(now).unwrap();
        assert_eq!(schedule.due(due, next), Some(at("05-03T10:30:00")));
    }

    #[test]
    fn a_schedule_is_read_in_its_time_zone() {
        let schedule = Schedule::parse("0 2 * * *", Some("Asia/Shanghai")).unwrap();
        assert_eq!(
            schedule.next(at("05-01T00:00:00")),
            Some(at("05-01T18:00:00"))
        );
    }

    #[test]
    fn a_change_of_the_clocks_neither_drops_nor_doubles_a_run() {
        for start in [at("03-28T22:00:00"), at("10-24T22:00:00")] {
            for (expression, expected) in [("30 2 * * *", 1), ("*/10 * * * *", 36)] {
                let schedule = Schedule::parse(expression, Some("Europe/Berlin")).unwrap();
                let (mut last, mut runs) = (start, 0);
                for minute in 1..=360 {
                    if let Some(tick) =
                        schedule.due(last, start + SignedDuration::from_mins(minute))
                    {
                        (last, runs) = (tick, runs + 1);
                    }
                }
                assert_eq!(runs, expected, "{expression} from {start}");
            }
        }
    }

    #[test]
    fn every_form_that_velero_takes_is_read() {
        // A Friday.
        let now = at("05-01T10:20:00.5");
        for (expression, next) in [
            ("@every 15m", "05-01T10:30:00"),
            ("@every 1h30m", "05-01T10:30:00"),
            ("@every 500ms", "05-01T10:20:01"),
            ("@hourly", "05-01T11:00:00"),
            ("@midnight", "05-02T00:00:00"),
            ("@daily", "05-02T00:00:00"),
            ("@weekly", "05-03T00:00:00"),
            ("@monthly", "06-01T00:00:00"),
            ("? ? ? ? ?", "05-01T10:21:00"),
            ("?/7 * * * *", "05-01T10:21:00"),
            (" 5/20\t* * * *\n", "05-01T10:25:00"),
            ("0 0 * Jun-dec mon,TUE", "06-01T00:00:00"),
            ("CRON_TZ=Asia/Shanghai 0 2 * * *", "05-01T18:00:00"),
            ("TZ=Asia/Shanghai @midnight", "05-01T16:00:00"),
            ("TZ=UTC @every 1h", "05-01T11:00:00"),
            ("*/90 * * * *", "05-01T11:00:00"),
        ] {
            let schedule = Schedule::parse(expression, None).unwrap();
            assert_eq!(schedule.next(now), Some(at(next)), "{expression}");
            let due = schedule.due(at("01-01T00:00:00"), at(next));
            assert_eq!(due, Some(at(next)), "{expression}");
        }
        assert!(Schedule::parse("TZ=UTC @daily", Some("UTC")).is_ok());
        assert!(Schedule::parse("TZ=UTC @daily", Some("Asia/Shanghai")).is_err());
    }

    #[test]
    fn the_forms_that_the_first_release_refused_are_told_from_the_others() {
        for expression in [
            "@every 1h",
            "@midnight",
            "? * * * *",
            "0 0 * ? *",
            "TZ=UTC @daily",
        ] {
            assert!(is_new_form(expression), "{expression}");
        }
        for expression in ["@daily", "0 0 ? * mon", "0 0 1 * ?", "*/90 * * * *"] {
            assert!(!is_new_form(expression), "{expression}");
        }
    }

    #[test]
    fn a_step_beyond_its_field_gets_a_warning() {
        for expression in ["*/90 * * * *", "0 1,*/36 * * *", "TZ=UTC 0 0 */45 * *"] {
            assert!(oversized_step(expression).is_some(), "{expression}");
        }
        for expression in ["*/60 */24 * * *", "@every 90m", "TZ=Etc/GMT-9 @daily"] {
            assert_eq!(oversized_step(expression), None);
        }
    }

    #[test]
    fn what_would_never_tick_is_refused() {
        for expression in ["", "* * * * * *", "61 * * * *", "0 0 30 2 *"] {
            assert!(Schedule::parse(expression, None).is_err(), "{expression}");
        }
        for expression in [
            "@every",
            "@every 0s",
            "@every -1h",
            "@every 1d",
            "@reboot",
            "TZ=UTC",
        ] {
            assert!(Schedule::parse(expression, None).is_err(), "{expression}");
        }
        assert!(Schedule::parse("@hourly", Some("Mars/Olympus")).is_err());
    }

    #[test]
    fn durations_are_read_as_go_writes_them() {
        let read =
            ["720h0m0s", "1.5h", "-1s", "2 hours"].map(|text| duration(text).map(|d| d.as_secs()));
        assert_eq!(read, [Some(2_592_000), Some(5400), None, None]);
    }
}
