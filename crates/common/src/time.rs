//! Durations and times as people type them, and as our tools print them. Every flag and field is read here.

use std::fmt;
use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo, Timestamp};
use kube::core::Rule;

/// Go counts nanoseconds in 64 bits, which is 292 years.
const LONGEST_IN_GO: Duration = Duration::from_nanos(i64::MAX as u64);

/// Why a text is not a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidDuration {
    /// It has no known form.
    Malformed,
    /// It has months or years, or an `M`, which means minutes in some tools and months in others.
    Ambiguous,
    /// It is below zero.
    Negative,
    /// It is beyond what we, or the peer that gets it, can count.
    TooLong,
}

impl fmt::Display for InvalidDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fault = match self {
            Self::Malformed => "",
            Self::Ambiguous => "months, years and M are ambiguous (m means minutes); ",
            Self::Negative => "it is negative; ",
            Self::TooLong => "it is too long; ",
        };
        write!(
            f,
            "{fault}expected a number with the unit s, m, h, d or w, such as 90s, 1h30m or 30d"
        )
    }
}

impl std::error::Error for InvalidDuration {}

impl InvalidDuration {
    /// The message for a field that has this text.
    pub fn in_field(self, path: &str, text: &str) -> String {
        format!("{path} is {text:?}: {self}")
    }
}

/// Seconds in the largest unit of which there are two, as kubectl shows ages.
pub fn short(seconds: u64) -> String {
    let mut units = [(86_400, 'd'), (3600, 'h'), (60, 'm')].into_iter();
    let (size, unit) = units
        .find(|(size, _)| seconds >= 2 * size)
        .unwrap_or((1, 's'));
    format!("{}{unit}", seconds / size)
}

/// Text that is copied from the console has no-break spaces.
fn with_plain_spaces(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

fn units(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| c.is_ascii_digit() || c == '.')
}

/// Reads `90s`, `720h0m0s`, `30d`, `2w`, `3 h 5 min` or `0`. A day has 24 hours.
pub fn duration(text: &str) -> Result<Duration, InvalidDuration> {
    let text = with_plain_spaces(text);
    let read = |text: &str| {
        let span: Span = if text == "0" { "0s" } else { text }.parse().ok()?;
        span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()
    };
    if let Some(length) = read(&text) {
        return length.try_into().map_err(|_| InvalidDuration::Negative);
    }
    let calendar = [
        "M", "mo", "mos", "month", "months", "y", "yr", "yrs", "year", "years",
    ];
    if units(&text).any(|unit| calendar.contains(&unit.trim())) {
        return Err(InvalidDuration::Ambiguous);
    }
    // If the same text is valid with small numbers, their size is the fault.
    let mut small = Vec::from_iter(
        text.chars()
            .map(|c| if c.is_ascii_digit() { '1' } else { c }),
    );
    small.dedup_by(|a, b| (*a, *b) == ('1', '1'));
    match read(&String::from_iter(small)) {
        Some(length) if length.is_negative() => Err(InvalidDuration::Negative),
        Some(_) if !text.contains(['.', ',']) => Err(InvalidDuration::TooLong),
        _ => Err(InvalidDuration::Malformed),
    }
}

/// As [`duration`], in the type that times are computed with.
pub fn signed_duration(text: &str) -> Result<SignedDuration, InvalidDuration> {
    duration(text)?
        .try_into()
        .map_err(|_| InvalidDuration::TooLong)
}

/// Reads how long ago something was: `2h` or `2h ago`.
pub fn age(text: &str) -> Result<Duration, InvalidDuration> {
    let text = with_plain_spaces(text);
    duration(text.strip_suffix(" ago").unwrap_or(&text))
}

/// A duration as Go reads it, for Velero: `30d` becomes `720h`. A text that Go reads already is kept.
pub fn go_duration(text: &str) -> Result<String, InvalidDuration> {
    let length = duration(text)?;
    if length > LONGEST_IN_GO {
        return Err(InvalidDuration::TooLong);
    }
    if text != "0" && units(text).all(|unit| ["", "h", "m", "s", "ms"].contains(&unit)) {
        return Ok(text.into());
    }
    Ok(match (length.as_secs(), length.subsec_nanos()) {
        (seconds, 0) if seconds.is_multiple_of(3600) => format!("{}h", seconds / 3600),
        (seconds, 0) if seconds.is_multiple_of(60) => format!("{}m", seconds / 60),
        (seconds, 0) => format!("{seconds}s"),
        (seconds, nanos) => format!("{seconds}.{nanos:09}s"),
    })
}

/// Reads a time with its zone: `2027-01-02T06:45:49Z`, the console's `2027-01-02 06:45:49 UTC`, or what Velero and
/// `kubectl describe` print. A stored value is read with this, because an age would mean another time at each reading.
pub fn timestamp(text: &str) -> Option<Timestamp> {
    let text = with_plain_spaces(text);
    let is_utc = |word: &str| word.eq_ignore_ascii_case("UTC");
    let is_offset = |word: &str| word.starts_with(['+', '-']);
    let is_zone = |word: &str| word.chars().all(|c| c.is_ascii_uppercase()) && !word.ends_with('M');
    let joined = match Vec::from_iter(text.split(' '))[..] {
        [time, zone] if is_utc(zone) => format!("{time}Z"),
        [day, time, zone] if is_utc(zone) => format!("{day}T{time}Z"),
        [day, time, offset] if is_offset(offset) => format!("{day}T{time}{offset}"),
        [day, time, offset, zone] if is_offset(offset) && is_zone(zone) => {
            format!("{day}T{time}{offset}")
        }
        // RFC 2822 reads a zone's name that it does not know as UTC, so only an offset will do.
        [_, _, _, _, _, offset] if is_offset(offset) => {
            return Some(jiff::fmt::rfc2822::parse(&text).ok()?.timestamp());
        }
        _ => text.clone(),
    };
    joined.parse().ok()
}

/// Reads a [`timestamp`], an [`age`] or `now`.
pub fn moment(text: &str, now: Timestamp) -> Result<Timestamp, String> {
    let fault = match (timestamp(text), age(text)) {
        (Some(time), _) => return Ok(time),
        _ if text.trim() == "now" => return Ok(now),
        // 10:00:00 is also a valid duration, but is meant as a time of day.
        _ if text.contains(':') => "",
        (_, Ok(age)) => match now.checked_sub(age) {
            // RFC 3339 has no year below zero.
            Ok(time) if !time.to_string().starts_with('-') => return Ok(time),
            _ => "it is too long ago; ",
        },
        (_, Err(InvalidDuration::TooLong)) => "it is too long ago; ",
        _ => "",
    };
    Err(format!(
        "{fault}expected a time with its zone, such as 2026-03-01T09:30:00Z or \"2026-03-01 09:30 UTC\", or an age in s, m, h, d or w, such as \"2h ago\""
    ))
}

/// A [`moment`] that has passed. It has whole seconds as the API stores them, so a dry run selects what the run will.
pub fn past(text: &str, now: Timestamp) -> Result<Timestamp, String> {
    match crate::conditions::whole_second(moment(text, now)?) {
        time if time <= now => Ok(time),
        _ => Err("that is in the future; check its time zone".into()),
    }
}

/// The units that a CRD's rule knows: their names, their seconds, and the most digits.
const RULE_UNITS: [(&str, u32, u8); 5] = [
    ("w|weeks?", 604_800, 4),
    ("d|days?", 86_400, 5),
    ("h|hrs?|hours?", 3600, 6),
    ("m|mins?|minutes?", 60, 6),
    ("s|secs?|seconds?", 1, 9),
];

/// The rule of a CRD's field that no webhook checks. Unlike a pattern, it has a message. The field needs a `maxLength`.
///
/// In `expression`, `IS_DURATION` is true for the usual forms, all of which [`duration`] reads. `SECONDS` is their length,
/// without a unit's fraction.
pub fn rule(expression: &str, message: &str) -> Rule {
    let parts =
        RULE_UNITS.map(|(names, _, digits)| format!(r"([0-9]{{1,{digits}}}[ \xa0]?({names}) ?)?"));
    let is_duration = format!(
        "self != '' && self.matches('^({}|[0-9]{{1,6}}[.][0-9]{{1,9}}[hms])$')",
        parts.concat()
    );
    let terms = RULE_UNITS.map(|(names, seconds, _)| {
        format!(r"int('0' + self.find('[0-9.]+[ \xa0]?{names:.1}').find('[0-9]+')) * {seconds}")
    });
    let expression = expression
        .replace("IS_DURATION", &is_duration)
        .replace("SECONDS", &format!("({})", terms.join(" + ")));
    Rule::new(expression).message(message)
}

#[cfg(test)]
mod tests {
    use super::InvalidDuration::{Ambiguous, Malformed, Negative, TooLong};
    use super::*;

    fn now() -> Timestamp {
        "2026-03-01T12:00:00.5Z".parse().unwrap()
    }

    #[test]
    fn a_duration_is_read_and_converted_for_go() {
        for (text, seconds, go) in [
            ("0", 0, "0h"),
            ("90s", 90, "90s"),
            ("1.5h", 5400, "1.5h"),
            ("720h0m0s", 2_592_000, "720h0m0s"),
            ("30d", 2_592_000, "720h"),
            (" 2w\n", 1_209_600, "336h"),
            ("1d1s", 86_401, "86401s"),
            ("3\u{a0}h 5\u{a0}min", 11_100, "185m"),
            ("1.5 s", 1, "1.500000000s"),
            ("2 hours", 7200, "2h"),
            ("PT1M", 60, "1m"),
        ] {
            assert_eq!(duration(text).unwrap().as_secs(), seconds, "{text}");
            assert_eq!(go_duration(text).unwrap(), go);
            assert_eq!(go_duration(go).unwrap(), go);
        }
        assert_eq!(go_duration("110000d"), Err(TooLong));
    }

    #[test]
    fn a_wrong_duration_is_refused_with_its_fault() {
        for (fault, texts) in [
            (Malformed, ["", "5", "soon", "1h 名"]),
            (Ambiguous, ["1M", "1mo", "2 years", "P1M"]),
            (Negative, ["-5s", "-1d", "2h ago", "-99999999999h"]),
            (
                TooLong,
                [
                    "999999999h",
                    "99999999w",
                    "1d 9999999999999s",
                    "99999999999999999999999d",
                ],
            ),
        ] {
            assert_eq!(texts.map(duration), [Err(fault); 4], "{texts:?}");
        }
    }

    #[test]
    fn a_time_in_the_past_has_a_zone_or_is_an_age() {
        for text in [
            "2026-03-01T10:00:00Z",
            "2026-03-01T13:00:00+03:00",
            "2026-03-01 10:00:00 UTC",
            "2026-03-01T10:00 utc",
            "2026-03-01 11:00:00 +0100 CET",
            "Sun, 01 Mar 2026 05:00:00 -0500",
            "2h",
            "2h ago",
            "1\u{a0}h 60\u{a0}min ago",
        ] {
            let read = past(text, now()).map(|time| time.to_string());
            assert_eq!(read.as_deref(), Ok("2026-03-01T10:00:00Z"), "{text}");
        }
        for text in [
            "2026-03-01T10:00:00",
            "2026-03-01 10:00:00 CET",
            "Sun, 01 Mar 2026 10:00:00 CET",
            "2026-03-01 UTC",
            "2026-03-01T13:00:00Z",
            "10:00",
            "10:00:00",
            "-2h",
            "1M ago",
            "200000w",
            "999999w",
            "",
        ] {
            assert!(past(text, now()).is_err(), "{text}");
        }
    }

    #[test]
    fn what_a_message_prints_is_read_back() {
        for seconds in [1, 119, 720, 3600, 11_100, 2_592_000] {
            let length = SignedDuration::from_secs(seconds);
            for printed in [
                crate::progress::rounded(seconds),
                format!("{length:#}"),
                length.to_string(),
            ] {
                assert_eq!(signed_duration(&printed), Ok(length), "{printed}");
            }
        }
        assert_eq!(
            past(&crate::words::moment(now()), now()),
            past("now", now())
        );
    }
}
