//! The syntax of Helm's `--set`.

use serde_json::Value;

/// Far more entries than a list of values has. It keeps a mistyped index from filling the memory.
const LONGEST_LIST: usize = 1000;
/// Helm's limit on the steps of a key.
const DEEPEST: usize = 31;

#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    Key(String),
    Index(usize),
}

/// The assignments of one flag, such as `a.b[0]=x,c={1,2}`.
pub fn parse(mut rest: &str, value_of: fn(String) -> Value) -> Option<Vec<(Vec<Step>, Value)>> {
    let mut all = Vec::new();
    while !rest.is_empty() {
        let path = path(&mut rest)?;
        let value = match rest.strip_prefix('{') {
            Some(inside) => {
                rest = inside;
                let list = list(&mut rest, value_of)?;
                rest = rest.strip_prefix(',').unwrap_or(rest);
                list.into()
            }
            None => value_of(until(&mut rest, ",").0),
        };
        all.push((path, value));
    }
    Some(all)
}

/// Takes the text before the first of `stops` that has no backslash before it, and that character.
fn until(rest: &mut &str, stops: &str) -> (String, Option<char>) {
    let (mut text, mut chars) = (String::new(), rest.chars());
    let stop = loop {
        match chars.next() {
            Some('\\') => text.extend(chars.next()),
            Some(c) if !stops.contains(c) => text.push(c),
            stop => break stop,
        }
    };
    *rest = chars.as_str();
    (text, stop)
}

/// Takes a key and its `=`.
fn path(rest: &mut &str) -> Option<Vec<Step>> {
    let (mut steps, mut opened_by) = (Vec::new(), '.');
    while opened_by != '=' && steps.len() < DEEPEST {
        let (text, stop) = until(rest, ".[=,");
        steps.push(match opened_by {
            '.' if !text.is_empty() => Step::Key(text),
            '[' => {
                let index = text.strip_suffix(']')?.parse().ok();
                Step::Index(index.filter(|index| *index < LONGEST_LIST)?)
            }
            _ => return None,
        });
        opened_by = stop?;
    }
    (opened_by == '=').then_some(steps)
}

/// Takes the entries and the `}`. For Helm, `{}` has one empty string, which no list of the charts accepts.
fn list(rest: &mut &str, value_of: fn(String) -> Value) -> Option<Vec<Value>> {
    let mut entries = Vec::new();
    loop {
        let (text, stop) = until(rest, ",}");
        let is_last = stop? == '}';
        if !(is_last && text.is_empty() && entries.is_empty()) {
            entries.push(value_of(text));
        }
        if is_last {
            return Some(entries);
        }
    }
}

/// As Helm types a value: a number with a point or a leading zero stays text.
pub fn typed(text: String) -> Value {
    match (text.to_ascii_lowercase().as_str(), text.parse::<i64>()) {
        ("true", _) => true.into(),
        ("false", _) => false.into(),
        ("null", _) => Value::Null,
        (_, Ok(number)) if text == "0" || !text.starts_with('0') => number.into(),
        _ => text.into(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The values are those that Helm 4.2 reads.
    #[test]
    fn values_have_helms_types() {
        let text = r"a=2,a=0,a=+5,a=1.10,a=007,a=1e3,a=TRUE,a=yes,a=Null,a=,a=x\,y=z,a=x={b,a={x,1},a=99999999999999999999,";
        let values = parse(text, typed).unwrap().into_iter().map(|it| it.1);
        assert_eq!(
            Value::from_iter(values),
            json!([
                2,
                0,
                5,
                "1.10",
                "007",
                "1e3",
                true,
                "yes",
                null,
                "",
                "x,y=z",
                "x={b",
                ["x", 1],
                "99999999999999999999"
            ])
        );
        assert_eq!(parse("", typed), Some(Vec::new()));
        assert_eq!(parse("a={}", typed).unwrap()[0].1, json!([]));
    }

    #[test]
    fn keys_have_indexes_and_escapes() {
        let key = |text: &str| Step::Key(text.into());
        assert_eq!(
            parse(r"a\.io/b[1][0].c\[2]=x", typed).unwrap()[0].0,
            [key("a.io/b"), Step::Index(1), Step::Index(0), key("c[2]")]
        );
        for wrong in ["a", "a,b=1", "a[0]b=1", "a[-1]=1", "a.=1", "a={1", "a={1}x"] {
            assert_eq!(parse(wrong, typed), None, "{wrong}");
        }
    }
}
