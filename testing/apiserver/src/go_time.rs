//! Times as Go reads them, and the one form in which it writes them: UTC.

use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time};

/// An RFC 3339 time in UTC; `None` for what Go does not read as one. It can be later than any `jiff::Timestamp`.
pub(crate) fn utc(text: &str) -> Option<DateTime> {
    let (seconds, rest) = text.split_at_checked(19)?;
    let outline = seconds.bytes().enumerate().all(|(at, byte)| match at {
        4 | 7 => byte == b'-',
        10 => byte == b'T',
        13 | 16 => byte == b':',
        _ => byte.is_ascii_digit(),
    });
    if !outline {
        return None;
    }
    let number = |from: usize| seconds[from..from + 2].parse::<i8>().ok();
    let day = Date::new(seconds[..4].parse().ok()?, number(5)?, number(8)?).ok()?;
    let (nanoseconds, zone) = fraction(rest)?;
    let time = Time::new(number(11)?, number(14)?, number(17)?, nanoseconds).ok()?;
    day.to_datetime(time).checked_sub(offset(zone)?).ok()
}

/// The nanoseconds at the start of a text, and what follows them.
fn fraction(text: &str) -> Option<(i32, &str)> {
    let Some(rest) = text.strip_prefix(['.', ',']) else {
        return Some((0, text));
    };
    let end = rest
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(rest.len());
    let (digits, zone) = rest.split_at(end);
    let nanoseconds = format!("{digits:0<9}")[..9].parse().ok()?;
    (!digits.is_empty()).then_some((nanoseconds, zone))
}

/// How far a zone, `Z` or such as `+02:00`, is ahead of UTC.
fn offset(zone: &str) -> Option<SignedDuration> {
    if zone == "Z" {
        return Some(SignedDuration::ZERO);
    }
    let ahead = zone.strip_prefix('+');
    let (hours, minutes) = ahead.or(zone.strip_prefix('-'))?.split_once(':')?;
    let number = |text: &str, most: i64| {
        let digits = text.len() == 2 && text.bytes().all(|b| b.is_ascii_digit());
        text.parse::<i64>().ok().filter(|n| digits && *n <= most)
    };
    let minutes = number(hours, 24)? * 60 + number(minutes, 60)?;
    let offset = SignedDuration::from_mins(minutes);
    Some(if ahead.is_some() { offset } else { -offset })
}

/// How Go writes a time of whole seconds.
pub(crate) fn seconds(time: DateTime) -> String {
    time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// How Go writes a time of millionths.
pub(crate) fn micros(time: DateTime) -> String {
    time.strftime("%Y-%m-%dT%H:%M:%S%.6fZ").to_string()
}

#[cfg(test)]
mod tests {
    use super::{micros, seconds, utc};

    #[test]
    fn times_are_written_in_utc() {
        for (text, whole, fine) in [
            ("2024-02-29T01:02:03Z", "2024-02-29T01:02:03Z", "000000"),
            (
                "2024-03-01T01:02:03.9876543219+02:00",
                "2024-02-29T23:02:03Z",
                "987654",
            ),
            (
                "2024-12-31T23:59:59,5-00:30",
                "2025-01-01T00:29:59Z",
                "500000",
            ),
            ("9999-12-31T23:59:59Z", "9999-12-31T23:59:59Z", "000000"),
            ("0001-01-01T00:00:00Z", "0001-01-01T00:00:00Z", "000000"),
        ] {
            let time = utc(text).unwrap();
            assert_eq!(seconds(time), whole, "{text}");
            let head = whole.trim_end_matches('Z');
            assert_eq!(micros(time), format!("{head}.{fine}Z"), "{text}");
        }
    }

    #[test]
    fn other_texts_are_no_times() {
        for text in [
            "",
            "2024-02-29",
            "2024-02-30T01:02:03Z",
            "2024-02-29T23:59:60Z",
            "2024-02-29T24:00:00Z",
            "2024-02-29 01:02:03Z",
            "2024-02-29t01:02:03z",
            "2024-02-29T01:02:03",
            "2024-02-29T01:02:03+0200",
            "2024-02-29T01:02:03+02",
            "2024-02-29T01:02:03.Z",
            "2024-02-29T01:02:03Z[UTC]",
            "+024-02-29T01:02:03Z",
            "9999-12-31T23:59:59-01:00",
            "2024-02-29T01:02:0éZ",
        ] {
            assert!(utc(text).is_none(), "{text}");
        }
    }
}
