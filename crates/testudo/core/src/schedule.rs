//! What Testudo adds to cron schedules: warnings.

pub use farshore_common::schedule::{Schedule, for_go, oversized_step, split_zone, until};
use farshore_common::time;

/// The reason of a warning that backups or points expire before the next one is taken.
pub(super) const RETENTION_TOO_SHORT: &str = "RetentionTooShort";

/// The reason and message for a valid schedule that is probably not what its author meant.
pub(super) fn warning(expression: &str, ttl: Option<&str>) -> Option<(String, String)> {
    if let Some(message) = oversized_step(expression) {
        return Some(("StepOutOfRange".into(), message));
    }
    // Velero reads zero as its default.
    let ttl = ttl.filter(|ttl| time::duration(ttl).is_ok_and(|it| !it.is_zero()))?;
    let fact = Schedule::parse(expression, None)
        .ok()?
        .short_retention("ttl", ttl)?;
    Some((
        RETENTION_TOO_SHORT.into(),
        format!("{fact}, so at times there is no backup"),
    ))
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
            "@every 1M",
            "@reboot",
            "TZ=UTC",
        ] {
            assert!(Schedule::parse(expression, None).is_err(), "{expression}");
        }
        assert!(Schedule::parse("@hourly", Some("Mars/Olympus")).is_err());
    }
}
