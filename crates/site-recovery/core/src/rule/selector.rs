//! Label selectors as kubectl takes them.

use std::collections::BTreeMap;

/// All of its terms must hold. An empty one selects everything.
#[derive(Clone, Debug, Default)]
pub struct Selector(Vec<(String, Test)>);

#[derive(Clone, Debug)]
enum Test {
    Exists,
    Absent,
    In(Vec<String>),
    NotIn(Vec<String>),
    Above(i64),
    Below(i64),
}

impl Selector {
    /// The error is a clause that names the term at fault.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        let mut is_in_set = false;
        let ends_term = |c: char| {
            is_in_set = c == '(' || (is_in_set && c != ')');
            c == ',' && !is_in_set
        };
        let parse = |text: &str| {
            term(text.trim()).ok_or_else(|| {
                format!(
                    "{:?} is not a term such as tier=gold, tier!=test, tier in (a,b) or !tier",
                    text.trim()
                )
            })
        };
        let terms: Result<_, _> = text.split(ends_term).map(parse).collect();
        terms.map(Self)
    }

    /// Whether it selects an object with these labels.
    pub fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.0.iter().all(|(key, test)| {
            let value = labels.get(key);
            let number = || value.and_then(|it| it.parse::<i64>().ok());
            match test {
                Test::Exists => value.is_some(),
                Test::Absent => value.is_none(),
                Test::In(all) => value.is_some_and(|it| all.contains(it)),
                Test::NotIn(all) => !value.is_some_and(|it| all.contains(it)),
                Test::Above(limit) => number().is_some_and(|it| it > *limit),
                Test::Below(limit) => number().is_some_and(|it| it < *limit),
            }
        })
    }
}

fn term(text: &str) -> Option<(String, Test)> {
    if let Some(key) = text.strip_prefix('!').map(str::trim) {
        return is_key(key).then(|| (key.into(), Test::Absent));
    }
    let end = text.find(|c: char| c.is_whitespace() || "!=<>(".contains(c));
    let (key, rest) = text.split_at(end.unwrap_or(text.len()));
    let rest = rest.trim();
    let test = if rest.is_empty() {
        Test::Exists
    } else if let Some(one) = rest.strip_prefix("==").or(rest.strip_prefix('=')) {
        Test::In(vec![value(one)?])
    } else if let Some(one) = rest.strip_prefix("!=") {
        Test::NotIn(vec![value(one)?])
    } else if let Some(limit) = rest.strip_prefix('>') {
        Test::Above(value(limit)?.parse().ok()?)
    } else if let Some(limit) = rest.strip_prefix('<') {
        Test::Below(value(limit)?.parse().ok()?)
    } else if let Some(all) = rest.strip_prefix("notin") {
        Test::NotIn(set(all)?)
    } else {
        Test::In(set(rest.strip_prefix("in")?)?)
    };
    is_key(key).then(|| (key.into(), test))
}

fn set(text: &str) -> Option<Vec<String>> {
    let inner = text.trim().strip_prefix('(')?.strip_suffix(')')?;
    inner.split(',').map(value).collect()
}

fn value(text: &str) -> Option<String> {
    let text = text.trim();
    (text.is_empty() || is_word(text)).then(|| text.into())
}

fn is_key(text: &str) -> bool {
    match text.split_once('/') {
        Some((prefix, name)) => farshore_common::text::is_name(prefix) && is_word(name),
        None => is_word(text),
    }
}

fn is_word(text: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric();
    text.len() <= 63
        && text.starts_with(plain)
        && text.ends_with(plain)
        && text.chars().all(|c| plain(c) || "-_.".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_term_of_kubectl_selects_as_it_does_there() {
        let labels = [("tier", "gold"), ("a.io/cpus", "4"), ("empty", "")];
        let labels = BTreeMap::from(labels.map(|(key, value)| (key.into(), value.into())));
        let selects = |text: &str| Selector::parse(text).unwrap().matches(&labels);
        for text in [
            "",
            "tier",
            "tier = gold",
            "tier==gold,!other",
            "other!=x",
            "tier in (silver, gold), other notin (x)",
            "a.io/cpus>3,a.io/cpus<5",
            "empty=",
        ] {
            assert!(selects(text), "{text}");
        }
        for text in [
            "other",
            "!tier",
            "tier!=gold",
            "tier,other=",
            "tier notin(gold)",
            "tier>1",
        ] {
            assert!(!selects(text), "{text}");
        }
        for text in [
            "tier in gold",
            "tier=gold,",
            "=gold",
            "tier=a b",
            "tier in (a",
            "tier: gold",
            "!tier=a",
            "ä",
            "n>x",
        ] {
            assert!(Selector::parse(text).is_err(), "{text}");
        }
    }
}
