//! The functions of CEL itself where those of the cel crate differ from cel-go's; all others are called there.

use std::cmp::Ordering;
use std::sync::Arc;

use jiff::tz::{Offset, TimeZone};
use kube_cel::cel::Value as Cel;
use regex::Regex;

use super::expand::INSERT;
use super::failure::Failure;
use super::operators::{self, Kind, add, equal, find, items, none, opened, ordering, some};
use super::url;
use super::value;
use crate::schema::pattern;

type Outcome = Result<Cel, Failure>;

/// Calls a function or an operator. The receiver of a member is the first that is given.
pub(super) fn call(name: &str, member: bool, given: Vec<Cel>) -> Outcome {
    let broken = |why: String| Err(Failure::Broken(why));
    let whole = |n: usize| Ok(Cel::Int(i64::try_from(n).unwrap_or(i64::MAX)));
    let absent = |at: &Cel| match at {
        Cel::String(text) => format!("no such key: {text}"),
        Cel::Int(n) => format!("no such key: {n}"),
        other => format!("no such key: {other:?}"),
    };
    match (name, given.as_slice()) {
        ("_==_", [one, other]) => Ok(Cel::Bool(equal(one, other))),
        ("_!=_", [one, other]) => Ok(Cel::Bool(!equal(one, other))),
        ("!_", [Cel::Bool(b)]) => Ok(Cel::Bool(!b)),
        ("-_", [Cel::Int(n)]) => match n.checked_neg() {
            Some(n) => Ok(Cel::Int(n)),
            None => broken("integer overflow".into()),
        },
        ("-_", [Cel::Float(n)]) => Ok(Cel::Float(-n)),
        ("_<_" | "_<=_" | "_>_" | "_>=_", [one, other]) => {
            let order = match ordering(one, other) {
                Some(None) => return Ok(Cel::Bool(false)),
                Some(order) => order,
                None if operators::type_of(one) != operators::type_of(other) => None,
                None => match (one, other) {
                    (Cel::Bool(a), Cel::Bool(b)) => Some(a.cmp(b)),
                    (Cel::String(a), Cel::String(b)) => Some(a.cmp(b)),
                    (Cel::Bytes(a), Cel::Bytes(b)) => Some(a.cmp(b)),
                    (Cel::Duration(a), Cel::Duration(b)) => Some(a.cmp(b)),
                    (Cel::Timestamp(a), Cel::Timestamp(b)) => Some(a.cmp(b)),
                    _ => None,
                },
            };
            let order = order.ok_or(Failure::Overload)?;
            Ok(Cel::Bool(match name {
                "_<_" => order == Ordering::Less,
                "_<=_" => order != Ordering::Greater,
                "_>_" => order == Ordering::Greater,
                _ => order != Ordering::Less,
            }))
        }
        ("_+_", [_, _]) => {
            let mut both = given.into_iter();
            match (both.next(), both.next()) {
                (Some(one), Some(other)) => add(one, other),
                _ => Err(Failure::Overload),
            }
        }
        (INSERT, [so_far, added @ ..]) => operators::add_all(so_far.clone(), added.to_vec()),
        ("_[_]", [container, at]) => match opened(container) {
            Some(held) => optional_find(held, at),
            None => find(container, at)?.map_or_else(
                || match (items(container), at) {
                    (Some(_), Cel::Int(n)) => broken(format!("index out of bounds: {n}")),
                    (Some(_), _) => broken("index out of bounds".into()),
                    (None, at) => broken(absent(at)),
                },
                Ok,
            ),
        },
        ("_[?_]" | "_?._", [container, at]) => match opened(container) {
            Some(held) => optional_find(held, at),
            None => optional_find(Some(container.clone()), at),
        },
        ("@in", [item, container]) => match items(container) {
            Some(items) => Ok(Cel::Bool(items.iter().any(|known| equal(known, item)))),
            None if !matches!(container, Cel::Map(_)) => Err(Failure::Overload),
            None => Ok(Cel::Bool(find(container, item)?.is_some())),
        },
        ("size", [Cel::String(text)]) => whole(text.chars().count()),
        ("size", [Cel::Bytes(bytes)]) => whole(bytes.len()),
        ("size", [Cel::Map(map)]) => whole(map.map.len()),
        ("size", [list]) => whole(items(list).ok_or(Failure::Overload)?.len()),
        ("type", [value]) => Ok(Kind::of(&operators::type_of(value))),
        ("dyn", [value]) => Ok(value.clone()),
        ("optional.of", [value]) => Ok(some(value.clone())),
        ("optional.none", []) => Ok(none()),
        ("optional.ofNonZeroValue", [value]) => Ok(match is_zero(value) {
            true => none(),
            false => some(value.clone()),
        }),
        ("optional.unwrap" | "unwrapOpt", [list]) => {
            let list = items(list).ok_or(Failure::Overload)?;
            let held: Option<Vec<_>> = list.iter().map(opened).collect();
            let held = held.ok_or(Failure::Overload)?;
            Ok(Cel::List(
                held.into_iter().flatten().collect::<Vec<_>>().into(),
            ))
        }
        ("first" | "last", [list]) => {
            let list = items(list).ok_or(Failure::Overload)?;
            let end = if name == "first" {
                list.first()
            } else {
                list.last()
            };
            Ok(end.cloned().map_or_else(none, some))
        }
        ("hasValue", [optional]) => Ok(Cel::Bool(
            opened(optional).ok_or(Failure::Overload)?.is_some(),
        )),
        ("value", [optional]) => match opened(optional).ok_or(Failure::Overload)? {
            Some(held) => Ok(held),
            None => broken("optional.none() dereference".into()),
        },
        ("matches" | "find" | "findAll", [Cel::String(text), Cel::String(pattern), rest @ ..]) => {
            matched(name, text, pattern, rest)
        }
        ("join" | "replace", _) if member && length(name, &given) > LONGEST => Err(Failure::Spent),
        ("contains", [Cel::String(text), Cel::String(part)]) => {
            Ok(Cel::Bool(text.contains(part.as_str())))
        }
        ("isSorted" | "sum" | "min" | "max" | "indexOf" | "lastIndexOf", [list, rest @ ..])
            if items(list).is_some() && member =>
        {
            let items = items(list)
                .map(|items| items.as_slice())
                .unwrap_or_default();
            of_list(name, items, rest)
        }
        ("sets.contains" | "sets.intersects" | "sets.equivalent", [one, other]) => {
            let (Some(one), Some(other)) = (items(one), items(other)) else {
                return Err(Failure::Overload);
            };
            let within = |item: &Cel, list: &[Cel]| list.iter().any(|known| equal(known, item));
            Ok(Cel::Bool(match name {
                "sets.contains" => other.iter().all(|i| within(i, one)),
                "sets.intersects" => other.iter().any(|i| within(i, one)),
                _ => other.iter().all(|i| within(i, one)) && one.iter().all(|i| within(i, other)),
            }))
        }
        (_, [Cel::Timestamp(_) | Cel::Duration(_), ..]) if name.starts_with("get") => {
            of_time(name, &given)
        }
        ("bool" | "int" | "uint" | "double" | "string" | "bytes", [value]) if !member => {
            converted(name, value)
        }
        ("timestamp", [Cel::Int(seconds)]) => {
            let time = jiff::Timestamp::from_second(*seconds);
            let time = time.map_err(|_| Failure::Broken("timestamp overflow".into()))?;
            value::call_library(name, false, vec![Cel::from(time.to_string())])
        }
        ("timestamp" | "duration", [Cel::Timestamp(_) | Cel::Duration(_)]) => Ok(given[0].clone()),
        ("format", [text @ Cel::String(_), list]) if member && items(list).is_some() => {
            let arguments = items(list).into_iter().flat_map(|all| all.iter());
            let arguments: Result<Vec<Cel>, Failure> = arguments.map(printable).collect();
            let arguments = Cel::List(Arc::new(arguments?));
            value::call_library(name, member, vec![text.clone(), arguments])
        }
        ("format.named", [_]) => Ok(match value::call_library(name, false, given)? {
            Cel::Null => none(),
            format => some(format),
        }),
        ("split", [Cel::String(text), Cel::String(between), rest @ ..]) => {
            Ok(parts(text, between, rest))
        }
        _ => url::call(name, &given).unwrap_or_else(|| value::call_library(name, member, given)),
    }
}

/// What `format` is given for a value: itself, or the text of what it would not print, or not in order.
fn printable(value: &Cel) -> Outcome {
    match value {
        Cel::Duration(_) | Cel::Timestamp(_) => converted("string", value),
        Cel::Map(_) => written(value).map(Cel::from),
        value if items(value).is_some() => written(value).map(Cel::from),
        Cel::Opaque(opaque) => match opaque.downcast_ref::<Kind>() {
            Some(kind) => Ok(Cel::from(kind.name())),
            None => Ok(value.clone()),
        },
        other => Ok(other.clone()),
    }
}

/// A value inside of a list or a map, as an expression would write it.
fn written(value: &Cel) -> Result<String, Failure> {
    if let Some(items) = items(value) {
        let all: Result<Vec<String>, Failure> = items.iter().map(written).collect();
        return Ok(format!("[{}]", all?.join(", ")));
    }
    let text = |value: &Cel| match converted("string", value)? {
        Cel::String(text) => Ok(text),
        _ => Err(Failure::Overload),
    };
    Ok(match value {
        Cel::Map(map) => {
            let mut all = Vec::new();
            for (key, value) in map.map.iter() {
                all.push((written(&key.into())?, written(value)?));
            }
            all.sort();
            let all: Vec<String> = all.iter().map(|(k, v)| format!("{k}:{v}")).collect();
            format!("{{{}}}", all.join(", "))
        }
        Cel::Null => "null".into(),
        Cel::Float(n) if n.is_finite() => format!("{n:.6}"),
        Cel::String(text) => format!("{text:?}"),
        Cel::Bytes(_) => format!("b{:?}", text(value)?),
        Cel::Timestamp(_) => format!("timestamp({:?})", text(value)?),
        Cel::Duration(_) => format!("duration({:?})", text(value)?),
        other => text(other)?.to_string(),
    })
}

/// A text in parts: between empty texts, its characters.
fn parts(text: &str, between: &str, rest: &[Cel]) -> Cel {
    let most = match rest {
        [Cel::Int(n)] => usize::try_from(*n).unwrap_or(usize::MAX),
        _ => usize::MAX,
    };
    let mut all: Vec<Cel> = Vec::new();
    let mut left = Some(text);
    while let Some(text) = left.filter(|t| !between.is_empty() || !t.is_empty()) {
        let cut = match (between.is_empty(), text.chars().next()) {
            _ if all.len() + 1 >= most => None,
            (true, Some(first)) => Some(text.split_at(first.len_utf8())),
            _ => text.split_once(between),
        };
        all.push(cut.map_or(text, |(part, _)| part).into());
        left = cut.map(|(_, after)| after);
    }
    if most == 0 {
        all.clear();
    }
    Cel::List(Arc::new(all))
}

fn optional_find(held: Option<Cel>, at: &Cel) -> Outcome {
    let found = held.map(|held| find(&held, at)).transpose()?.flatten();
    Ok(found.map_or_else(none, |found| match opened(&found) {
        Some(_) => found,
        None => some(found),
    }))
}

fn is_zero(value: &Cel) -> bool {
    match value {
        Cel::Null => true,
        Cel::Bool(b) => !b,
        Cel::Int(n) => *n == 0,
        Cel::UInt(n) => *n == 0,
        Cel::Float(n) => *n == 0.0,
        Cel::String(text) => text.is_empty(),
        Cel::Bytes(bytes) => bytes.is_empty(),
        Cel::Map(map) => map.map.is_empty(),
        Cel::Duration(d) => d.is_zero(),
        Cel::Opaque(_) if opened(value) == Some(None) => true,
        other => items(other).is_some_and(|items| items.is_empty()),
    }
}

/// A pattern in the dialect of Go.
pub(super) fn pattern(source: &str) -> Result<Regex, String> {
    pattern::compile(source)
}

/// The longest text, in bytes, that a function may make of others: more than any object has.
const LONGEST: usize = 16 << 20;

/// How long what `join` and `replace` make can become, in bytes.
fn length(name: &str, given: &[Cel]) -> usize {
    let text = |value: Option<&Cel>| match value {
        Some(Cel::String(text)) => text.len(),
        _ => 0,
    };
    let first = given.first();
    if name == "replace" {
        // An empty text is found before and behind every character.
        let times = text(first) / text(given.get(1)).max(1) + 1;
        return text(first).saturating_add(times.saturating_mul(text(given.get(2))));
    }
    let items = first.and_then(items).map_or(&[][..], |all| all.as_slice());
    let all: usize = items.iter().map(|item| text(Some(item))).sum();
    all.saturating_add(items.len().saturating_mul(text(given.get(1))))
}

fn matched(name: &str, text: &str, source: &str, rest: &[Cel]) -> Outcome {
    let regex = pattern(source).map_err(Failure::Broken)?;
    Ok(match name {
        "matches" => Cel::Bool(regex.is_match(text)),
        "find" => Cel::from(regex.find(text).map_or("", |m| m.as_str())),
        _ => {
            let most = match rest {
                [Cel::Int(n)] => usize::try_from(*n).unwrap_or(usize::MAX),
                _ => usize::MAX,
            };
            let all = regex.find_iter(text).take(most);
            Cel::List(Arc::new(all.map(|m| Cel::from(m.as_str())).collect()))
        }
    })
}

fn of_list(name: &str, items: &[Cel], rest: &[Cel]) -> Outcome {
    let place = |at: Option<usize>| {
        let at = at.and_then(|n| i64::try_from(n).ok());
        Ok(Cel::Int(at.unwrap_or(-1)))
    };
    let less = |a: &Cel, b: &Cel| -> Result<bool, Failure> {
        Ok(call("_<_", false, vec![a.clone(), b.clone()])? == Cel::Bool(true))
    };
    match (name, rest) {
        ("indexOf", [item]) => place(items.iter().position(|known| equal(known, item))),
        ("lastIndexOf", [item]) => place(items.iter().rposition(|known| equal(known, item))),
        ("isSorted", []) => {
            for pair in items.windows(2) {
                if less(&pair[1], &pair[0])? {
                    return Ok(Cel::Bool(false));
                }
            }
            Ok(Cel::Bool(true))
        }
        ("sum", []) => {
            let mut all = items.iter().cloned();
            let first = all.next().unwrap_or(Cel::Int(0));
            all.try_fold(first, add)
        }
        ("min" | "max", []) => {
            let mut all = items.iter();
            let Some(mut best) = all.next() else {
                return Err(Failure::Broken(format!("{name} called on empty list")));
            };
            for item in all {
                let better = match name {
                    "min" => less(item, best)?,
                    _ => less(best, item)?,
                };
                if better {
                    best = item;
                }
            }
            Ok(best.clone())
        }
        _ => Err(Failure::Overload),
    }
}

/// A part of a time in a zone, or the whole of a duration in a unit.
fn of_time(name: &str, given: &[Cel]) -> Outcome {
    let number = match given {
        [Cel::Duration(d)] => match name {
            "getHours" => d.num_hours(),
            "getMinutes" => d.num_minutes(),
            "getSeconds" => d.num_seconds(),
            "getMilliseconds" => d.num_milliseconds(),
            _ => return Err(Failure::Overload),
        },
        [Cel::Timestamp(t), zone @ ..] => {
            let zone = match zone {
                [] => TimeZone::UTC,
                [Cel::String(zone)] => time_zone(zone)?,
                _ => return Err(Failure::Overload),
            };
            let nanos = i32::try_from(t.timestamp_subsec_nanos()).unwrap_or_default();
            let time = jiff::Timestamp::new(t.timestamp(), nanos);
            let time = time
                .map_err(|e| Failure::Broken(e.to_string()))?
                .to_zoned(zone);
            i64::from(match name {
                "getFullYear" => time.year(),
                "getMonth" => i16::from(time.month()) - 1,
                "getDate" => i16::from(time.day()),
                "getDayOfMonth" => i16::from(time.day()) - 1,
                "getDayOfYear" => time.day_of_year() - 1,
                "getDayOfWeek" => i16::from(time.weekday().to_sunday_zero_offset()),
                "getHours" => i16::from(time.hour()),
                "getMinutes" => i16::from(time.minute()),
                "getSeconds" => i16::from(time.second()),
                "getMilliseconds" => time.millisecond(),
                _ => return Err(Failure::Overload),
            })
        }
        _ => return Err(Failure::Overload),
    };
    Ok(Cel::Int(number))
}

/// A zone by its name, or by its hours and minutes from UTC.
fn time_zone(text: &str) -> Result<TimeZone, Failure> {
    let unknown = || Failure::Broken(format!("unknown time zone {text}"));
    let Some((hours, minutes)) = text.split_once(':') else {
        return match text {
            "" | "UTC" => Ok(TimeZone::UTC),
            name => TimeZone::get(name).map_err(|_| unknown()),
        };
    };
    let sign = if hours.starts_with('-') { -1 } else { 1 };
    let hours: i32 = hours.parse().map_err(|_| unknown())?;
    let minutes: i32 = minutes.parse().map_err(|_| unknown())?;
    let offset = Offset::from_seconds(
        hours
            .saturating_mul(3600)
            .saturating_add(sign * minutes.saturating_mul(60)),
    );
    Ok(TimeZone::fixed(offset.map_err(|_| unknown())?))
}

/// The conversions between simple types.
fn converted(to: &str, value: &Cel) -> Outcome {
    let overflow = |what: &str| Failure::Broken(format!("{what} overflow"));
    let text = |text: String| Ok(Cel::from(text));
    match (to, value) {
        ("bool", Cel::Bool(_))
        | ("int", Cel::Int(_))
        | ("uint", Cel::UInt(_))
        | ("double", Cel::Float(_))
        | ("string", Cel::String(_))
        | ("bytes", Cel::Bytes(_)) => Ok(value.clone()),
        ("bool", Cel::String(text)) => match text.as_str() {
            "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(Cel::Bool(true)),
            "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(Cel::Bool(false)),
            _ => Err(no_conversion(value, to)),
        },
        ("int", Cel::UInt(n)) => i64::try_from(*n)
            .map(Cel::Int)
            .map_err(|_| overflow("integer")),
        ("int", Cel::Float(n)) if n.abs() < 9_223_372_036_854_775_807.0 => Ok(Cel::Int(*n as i64)),
        ("int", Cel::Float(_)) => Err(overflow("integer")),
        ("int", Cel::String(text)) => text
            .parse()
            .map(Cel::Int)
            .map_err(|_| no_conversion(value, to)),
        ("int", Cel::Timestamp(t)) => Ok(Cel::Int(t.timestamp())),
        ("int", Cel::Duration(d)) => d
            .num_nanoseconds()
            .map(Cel::Int)
            .ok_or_else(|| overflow("integer")),
        ("uint", Cel::Int(n)) => u64::try_from(*n)
            .map(Cel::UInt)
            .map_err(|_| overflow("unsigned integer")),
        ("uint", Cel::Float(n)) if *n >= 0.0 && *n < 18_446_744_073_709_551_615.0 => {
            Ok(Cel::UInt(*n as u64))
        }
        ("uint", Cel::Float(_)) => Err(overflow("unsigned integer")),
        ("uint", Cel::String(text)) => text
            .parse()
            .map(Cel::UInt)
            .map_err(|_| no_conversion(value, to)),
        ("double", Cel::Int(n)) => Ok(Cel::Float(*n as f64)),
        ("double", Cel::UInt(n)) => Ok(Cel::Float(*n as f64)),
        ("double", Cel::String(text)) => text
            .parse()
            .map(Cel::Float)
            .map_err(|_| no_conversion(value, to)),
        ("bytes", Cel::String(text)) => Ok(Cel::Bytes(Arc::new(text.as_bytes().to_vec()))),
        ("string", Cel::Bool(b)) => text(b.to_string()),
        ("string", Cel::Int(n)) => text(n.to_string()),
        ("string", Cel::UInt(n)) => text(n.to_string()),
        ("string", Cel::Float(n)) => text(shown(*n)),
        ("string", Cel::Bytes(bytes)) => match std::str::from_utf8(bytes) {
            Ok(known) => text(known.to_owned()),
            Err(_) => Err(Failure::Broken(
                "invalid UTF-8 in bytes, cannot convert to string".into(),
            )),
        },
        ("string", Cel::Timestamp(t)) => text(t.to_rfc3339().replace("+00:00", "Z")),
        // In seconds, as Go writes a number.
        ("string", Cel::Duration(d)) => match d.num_nanoseconds() {
            Some(nanos) => text(format!("{}s", nanos as f64 / 1e9)),
            None => text(format!("{}s", d.num_seconds())),
        },
        _ => value::call_library(to, false, vec![value.clone()]),
    }
}

fn no_conversion(value: &Cel, to: &str) -> Failure {
    let from = operators::type_of(value);
    Failure::Broken(format!("type conversion error from '{from}' to '{to}'"))
}

/// A number as Go's `strconv.FormatFloat` writes it with `g` and as few digits as tell it.
fn shown(n: f64) -> String {
    if n.is_nan() {
        return "NaN".into();
    }
    if n.is_infinite() {
        return if n > 0.0 { "+Inf" } else { "-Inf" }.into();
    }
    let scientific = format!("{n:e}");
    let (digits, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or_default();
    match exponent {
        -4..6 => n.to_string(),
        _ => {
            let sign = if exponent < 0 { '-' } else { '+' };
            format!("{digits}e{sign}{:02}", exponent.abs())
        }
    }
}
