//! The string formats that the API server checks. Formats that it does not know are not checked.

use std::net::{Ipv4Addr, Ipv6Addr};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::go_time;

/// Whether `text` satisfies `format`; true for formats that nobody checks.
pub(crate) fn is_valid(format: &str, text: &str) -> bool {
    match format {
        // Its letters can be small.
        "date-time" | "datetime" => go_time::utc(&text.to_ascii_uppercase()).is_some(),
        "date" => is_date(text),
        "duration" => is_duration(text),
        "byte" => !text.is_empty() && STANDARD.decode(text).is_ok(),
        "ipv4" => text.parse::<Ipv4Addr>().is_ok(),
        "ipv6" => text.parse::<Ipv6Addr>().is_ok(),
        "cidr" => is_cidr(text),
        "mac" => is_mac(text),
        "uuid" | "uuid3" | "uuid4" | "uuid5" => is_uuid(text),
        "hostname" => is_hostname(text),
        "email" => is_email(text),
        "uri" => is_uri(text),
        _ => true,
    }
}

fn is_date(text: &str) -> bool {
    text.len() == 10 && text.parse::<jiff::civil::Date>().is_ok()
}

/// A duration as Go writes it (`1h30m`, `250ms`, `-1.5s`, `0`), or a number and a unit in words
/// (`3 days`).
fn is_duration(text: &str) -> bool {
    let rest = text.strip_prefix(['-', '+']).unwrap_or(text);
    if rest == "0" {
        return true;
    }
    is_go_duration(rest) || is_worded_duration(text)
}

pub(crate) fn is_go_duration(text: &str) -> bool {
    let mut rest = text;
    while !rest.is_empty() {
        let digits = rest
            .find(|c: char| !c.is_ascii_digit() && c != '.')
            .unwrap_or(rest.len());
        let number = &rest[..digits];
        if number.parse::<f64>().is_err() {
            return false;
        }
        rest = &rest[digits..];
        let units = ["ns", "us", "µs", "μs", "ms", "s", "m", "h"];
        let Some(unit) = units.iter().find(|unit| rest.starts_with(**unit)) else {
            return false;
        };
        rest = &rest[unit.len()..];
    }
    !text.is_empty()
}

fn is_worded_duration(text: &str) -> bool {
    let text = text.trim();
    let digits = text
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(text.len());
    let unit = text[digits..].trim().to_ascii_lowercase();
    let units = [
        "nano",
        "nanosecond",
        "nanoseconds",
        "nanos",
        "micro",
        "microsecond",
        "microseconds",
        "micros",
        "milli",
        "millisecond",
        "milliseconds",
        "millis",
        "second",
        "seconds",
        "sec",
        "secs",
        "minute",
        "minutes",
        "min",
        "mins",
        "hour",
        "hours",
        "hr",
        "hrs",
        "day",
        "days",
        "d",
        "week",
        "weeks",
        "wk",
        "wks",
        "w",
    ];
    digits > 0 && units.contains(&unit.as_str())
}

fn is_cidr(text: &str) -> bool {
    let Some((address, bits)) = text.split_once('/') else {
        return false;
    };
    let Ok(bits) = bits.parse::<u8>() else {
        return false;
    };
    (address.parse::<Ipv4Addr>().is_ok() && bits <= 32)
        || (address.parse::<Ipv6Addr>().is_ok() && bits <= 128)
}

fn is_mac(text: &str) -> bool {
    let parts: Vec<&str> = text.split([':', '-']).collect();
    matches!(parts.len(), 6 | 8)
        && parts
            .iter()
            .all(|p| p.len() == 2 && p.bytes().all(|b| b.is_ascii_hexdigit()))
}

fn is_uuid(text: &str) -> bool {
    let hex: String = text.chars().filter(|c| *c != '-').collect();
    hex.len() == 32 && hex.bytes().all(|b| b.is_ascii_hexdigit())
}

fn is_hostname(text: &str) -> bool {
    !text.is_empty()
        && text.len() <= 255
        && text.trim_end_matches('.').split('.').all(|label| {
            (1..=63).contains(&label.len())
                && !label.starts_with('-')
                && !label.ends_with('-')
                && label
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
        })
}

/// An address, or a name and an address: `Jo <jo@example.com>`.
fn is_email(text: &str) -> bool {
    let text = text.trim();
    let named = text.strip_suffix('>').and_then(|t| t.split_once('<'));
    let (name, address) = named.unwrap_or(("", text));
    let quoted = |name: &str| name.len() > 1 && name.starts_with('"') && name.ends_with('"');
    let named = quoted(name.trim()) || !name.contains(['(', ')', ',', ':', ';', '@', '"', '\\']);
    let whole = address.split_once('@');
    named && whole.is_some_and(|(local, domain)| !local.is_empty() && is_hostname(domain))
}

fn is_uri(text: &str) -> bool {
    // As Go's ParseRequestURI: absolute, or a path from the root.
    text.starts_with('/')
        || text.split_once(':').is_some_and(|(scheme, rest)| {
            scheme.starts_with(|c: char| c.is_ascii_alphabetic())
                && scheme
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'+' | b'-' | b'.'))
                && !rest.is_empty()
        })
}
