//! URLs as Go reads them: absolute ones, and paths from the root.

use std::collections::HashMap;
use std::sync::Arc;

use kube_cel::cel::Value as Cel;
use kube_cel::cel::objects::{Key, Map, Opaque};

use super::failure::Failure;

#[derive(Debug, PartialEq, Eq)]
struct Url {
    scheme: String,
    host: String,
    path: String,
    query: String,
}

impl Opaque for Url {
    fn runtime_type_name(&self) -> &str {
        "kubernetes.URL"
    }
}

/// Calls a function of URLs; `None` if it is none.
pub(super) fn call(name: &str, given: &[Cel]) -> Option<Result<Cel, Failure>> {
    Some(Ok(match (name, given) {
        ("url", [Cel::String(text)]) => match parse(text) {
            Some(url) => Cel::Opaque(Arc::new(url)),
            None => {
                let why = format!("URL parse error during conversion from string: {text:?}");
                return Some(Err(Failure::Broken(why)));
            }
        },
        ("isURL", [Cel::String(text)]) => Cel::Bool(parse(text).is_some()),
        (_, [Cel::Opaque(opaque)]) => {
            let url = opaque.downcast_ref::<Url>()?;
            let (name_of_host, port) = split(&url.host);
            match name {
                "getScheme" => Cel::from(url.scheme.as_str()),
                "getHost" => Cel::from(url.host.as_str()),
                "getHostname" => Cel::from(name_of_host),
                "getPort" => Cel::from(port),
                "getEscapedPath" => Cel::from(escaped(&url.path)),
                "getQuery" => query(&url.query),
                _ => return None,
            }
        }
        _ => return None,
    }))
}

fn parse(text: &str) -> Option<Url> {
    if text.is_empty() || text.chars().any(|c| c.is_ascii_control()) {
        return None;
    }
    let whole = text.split('#').next().unwrap_or_default();
    let (scheme, rest) = match whole.starts_with('/') {
        true => ("", whole),
        false => whole.split_once(':')?,
    };
    let letters = |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.');
    let named =
        scheme.starts_with(|c: char| c.is_ascii_alphabetic()) && scheme.chars().all(letters);
    if !named && !whole.starts_with('/') {
        return None;
    }
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (host, path) = match rest.strip_prefix("//") {
        Some(rest) if !rest.starts_with('/') || !scheme.is_empty() => {
            rest.split_at(rest.find('/').unwrap_or(rest.len()))
        }
        // What does not begin with a slash has no parts.
        _ if !rest.starts_with('/') => ("", ""),
        _ => ("", rest),
    };
    let host = host.rsplit_once('@').map_or(host, |(_, host)| host);
    let bad = |c: char| matches!(c, ' ' | '"' | '\\' | '^' | '`' | '{' | '|' | '}');
    let port = match host.rfind(']') {
        Some(end) => &host[end + 1..],
        None => host.find(':').map_or("", |at| &host[at..]),
    };
    let is_port = |p: &str| {
        p.strip_prefix(':')
            .is_some_and(|p| p.bytes().all(|b| b.is_ascii_digit()))
    };
    if host.contains(bad)
        || (host.starts_with('[') && !host.contains(']'))
        || !(port.is_empty() || is_port(port))
        || unescaped(path).is_none()
        || unescaped(host).is_none()
    {
        return None;
    }
    Some(Url {
        scheme: scheme.to_ascii_lowercase(),
        host: host.to_owned(),
        path: path.to_owned(),
        query: query.to_owned(),
    })
}

/// The name of a host without brackets, and its port.
fn split(host: &str) -> (&str, &str) {
    let end = host.rfind(']').map_or(0, |at| at + 1);
    let (name, port) = match host[end..].rfind(':') {
        Some(at) => (&host[..end + at], &host[end + at + 1..]),
        None => (host, ""),
    };
    let inner = name.strip_prefix('[').and_then(|n| n.strip_suffix(']'));
    (inner.unwrap_or(name), port)
}

/// `None` where a percent sign is followed by no number.
fn unescaped(text: &str) -> Option<String> {
    let bytes = text.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while at < bytes.len() {
        if bytes[at] == b'%' {
            let digits = text.get(at + 1..at + 3)?;
            out.push(u8::from_str_radix(digits, 16).ok()?);
            at += 3;
        } else {
            out.push(bytes[at]);
            at += 1;
        }
    }
    Some(String::from_utf8_lossy(&out).into_owned())
}

fn escaped(path: &str) -> String {
    let mut out = String::with_capacity(path.len());
    for byte in path.bytes() {
        match byte {
            b if b.is_ascii_alphanumeric() || b"%-_.~$&+,/:;=@!'()*[]".contains(&b) => {
                out.push(char::from(b))
            }
            b => out.push_str(&format!("%{b:02X}")),
        }
    }
    out
}

fn query(text: &str) -> Cel {
    let mut all: HashMap<Key, Vec<Cel>> = HashMap::new();
    for pair in text
        .split('&')
        .filter(|p| !p.is_empty() && !p.contains(';'))
    {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let plain = |text: &str| unescaped(&text.replace('+', " "));
        if let (Some(name), Some(value)) = (plain(name), plain(value)) {
            all.entry(name.into()).or_default().push(value.into());
        }
    }
    let all = all
        .into_iter()
        .map(|(name, values)| (name, Cel::List(Arc::new(values))));
    let map = Arc::new(all.collect());
    Cel::Map(Map { map })
}
