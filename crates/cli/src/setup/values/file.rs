//! A file of values. Helm types scalars by YAML 1.1, and no Rust library does that as Helm's does, so the values are built here from
//! a parser's events. What Helm would drop in silence is refused.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use farshore_runtime::kubeconfig::decode;
use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, Tag};
use serde_json::{Map, Value};

/// Largest file, and the most that its aliases may expand to, in bytes. A release's record holds far less.
const LARGEST: usize = 16 << 20;
/// What a node counts towards [`LARGEST`], beside its text.
const NODE_SIZE: usize = 16;
/// Deepest nesting. A record with much more could not be read back.
const DEEPEST: usize = 64;

/// A document, or a part of one.
#[derive(Clone, Default)]
pub struct Node {
    pub value: Value,
    /// The same with a string in place of each number that prints otherwise than it was typed, such as `1.10`.
    pub as_typed: Value,
}

/// The documents of a file, each a map. `-` is standard input. An error is a clause that repeats no value.
pub fn read(name: &str) -> Result<Vec<Node>, String> {
    let source: Box<dyn Read> = match name {
        "-" => Box::new(std::io::stdin()),
        _ => Box::new(std::fs::File::open(name).map_err(|error| error.to_string())?),
    };
    let mut bytes = Vec::new();
    let read = source.take(LARGEST as u64 + 1).read_to_end(&mut bytes);
    if read.map_err(|error| error.to_string())? > LARGEST {
        return Err(format!("it is larger than {} MiB", LARGEST >> 20));
    }
    parse(&bytes)
}

fn parse(bytes: &[u8]) -> Result<Vec<Node>, String> {
    let text = decode(bytes).filter(|text| !text.contains('\0'));
    let text =
        text.ok_or("it is neither UTF-8 nor UTF-16 with a byte order mark. Save it as UTF-8")?;
    let mut reader = Reader::default();
    for event in Parser::new_from_str(&text) {
        let (line, taken) = match event {
            Ok((event, span)) => (span.start.line(), reader.take(event)),
            Err(error) => (error.marker().line(), Err(syntax(error.kind()))),
        };
        taken.map_err(|why| match reader.path() {
            path if path.is_empty() => format!("line {line}: {why}"),
            path => format!("line {line}, at {path}: {why}"),
        })?;
    }
    Ok(reader.documents)
}

fn syntax(error: &ErrorKind) -> String {
    match error {
        ErrorKind::TabNotAllowed
        | ErrorKind::TabInBlockIndentation
        | ErrorKind::TabInIndentation => "YAML allows no tab here. Indent with spaces".into(),
        // The parser would quote the character.
        ErrorKind::UnexpectedCharacter { .. } => {
            "invalid YAML: unexpected character. Put the value in quotes".into()
        }
        _ => format!("invalid YAML: {error}"),
    }
}

/// A map or a list whose end has not been read yet.
struct Open {
    node: Node,
    anchor: usize,
    /// [`Reader::size`] at its start.
    start: usize,
    /// What the next node of a map is for; `None` if it is a key.
    slot: Option<Slot>,
    /// The keys that it has itself, not from a merge.
    own: BTreeSet<String>,
}

enum Slot {
    Key(String),
    Merge,
}

#[derive(Default)]
struct Reader {
    open: Vec<Open>,
    /// Each with its size.
    anchors: BTreeMap<usize, (Node, usize)>,
    size: usize,
    documents: Vec<Node>,
}

impl Reader {
    /// The key that is being read, such as `tolerations[1].key`.
    fn path(&self) -> String {
        let steps = self
            .open
            .iter()
            .map(|open| match (&open.node.value, &open.slot) {
                (Value::Array(list), _) => format!("[{}]", list.len()),
                (_, Some(Slot::Key(key))) => format!(".{key}"),
                _ => String::new(),
            });
        String::from_iter(steps).trim_start_matches('.').into()
    }

    fn take(&mut self, event: Event<'_>) -> Result<(), String> {
        let start = self.size;
        let (node, anchor, start) = match event {
            Event::MappingStart(_, _, Some(tag)) | Event::SequenceStart(_, _, Some(tag))
                if !matches!(tag.core_suffix(), Some("map" | "seq")) =>
            {
                return Err("the value has an unknown YAML tag".into());
            }
            Event::MappingStart(_, anchor, _) => return self.begin(Map::new().into(), anchor),
            Event::SequenceStart(_, anchor, _) => {
                return self.begin(Value::Array(Vec::new()), anchor);
            }
            Event::MappingEnd | Event::SequenceEnd => match self.open.pop() {
                Some(open) => (open.node, open.anchor, open.start),
                None => return Ok(()),
            },
            Event::Scalar(text, style, anchor, tag) => {
                self.grow(NODE_SIZE + text.len())?;
                let is_plain = style == ScalarStyle::Plain;
                if let Some(open) = self.open.last_mut().filter(|it| it.wants_key()) {
                    let is_typed = is_plain && tag.is_none();
                    if is_typed && text == "<<" {
                        open.slot = Some(Slot::Merge);
                        return Ok(());
                    }
                    let read = plain(&text).filter(|_| is_typed);
                    if read.is_some_and(|key| key.is_null() || !prints_as(&key, &text)) {
                        open.slot = Some(Slot::Key(text.into()));
                        return Err("YAML does not read this key as text. Put it in quotes".into());
                    }
                }
                (scalar(&text, is_plain, tag.as_deref())?, anchor, start)
            }
            Event::Alias(anchor) => {
                let (node, size) = self
                    .anchors
                    .get(&anchor)
                    .ok_or("an alias refers to itself")?
                    .clone();
                self.grow(size)?;
                (node, 0, start)
            }
            _ => return Ok(()),
        };
        if anchor != 0 {
            self.anchors
                .insert(anchor, (node.clone(), self.size - start));
        }
        match (self.open.last_mut(), &node.value) {
            (Some(open), _) => return open.add(node),
            (None, Value::Object(_)) => self.documents.push(node),
            (None, Value::Null) => {}
            (None, _) => return Err("it is not a map of values".into()),
        }
        Ok(())
    }

    fn begin(&mut self, empty: Value, anchor: usize) -> Result<(), String> {
        if self.open.len() == DEEPEST {
            return Err(format!("values are nested deeper than {DEEPEST} levels"));
        }
        self.open.push(Open {
            node: Node {
                value: empty.clone(),
                as_typed: empty,
            },
            anchor,
            start: self.size,
            slot: None,
            own: BTreeSet::new(),
        });
        self.grow(NODE_SIZE)
    }

    fn grow(&mut self, size: usize) -> Result<(), String> {
        self.size += size;
        match self.size > LARGEST {
            true => Err(format!(
                "the values, with their aliases, are larger than {} MiB",
                LARGEST >> 20
            )),
            false => Ok(()),
        }
    }
}

impl Open {
    fn wants_key(&self) -> bool {
        self.node.value.is_object() && self.slot.is_none()
    }

    fn add(&mut self, node: Node) -> Result<(), String> {
        if let (Value::Array(values), Value::Array(as_typed)) =
            (&mut self.node.value, &mut self.node.as_typed)
        {
            values.push(node.value);
            as_typed.push(node.as_typed);
            return Ok(());
        }
        match self.slot.take() {
            None => {
                let key = match node.value {
                    Value::String(text) => text,
                    Value::Bool(_) | Value::Number(_) => node.value.to_string(),
                    _ => return Err("a key must be text".into()),
                };
                self.slot = Some(Slot::Key(key.clone()));
                if !self.own.insert(key) {
                    return Err(
                        "the key is given twice, and Helm would drop the first. Join the two"
                            .into(),
                    );
                }
            }
            Some(Slot::Key(key)) => {
                self.node.value[&key] = node.value;
                self.node.as_typed[&key] = node.as_typed;
            }
            // Of several maps, the first wins.
            Some(Slot::Merge) => match (&node.value, &node.as_typed) {
                (Value::Array(values), Value::Array(as_typed)) => {
                    for (value, as_typed) in values.iter().zip(as_typed).rev() {
                        self.merge(value, as_typed)?;
                    }
                }
                (value, as_typed) => self.merge(value, as_typed)?,
            },
        }
        Ok(())
    }

    fn merge(&mut self, map: &Value, as_typed: &Value) -> Result<(), String> {
        for (key, value) in map.as_object().ok_or("<< needs a map, or a list of maps")? {
            // By YAML's rules the map's own key wins, and for Helm the later one.
            if self.own.contains(key) && self.node.value[key] != *value {
                self.slot = Some(Slot::Key(key.clone()));
                return Err(
                    "Helm would replace this key with that of the << below it. Put << first".into(),
                );
            }
            self.node.value[key] = value.clone();
            self.node.as_typed[key] = as_typed[key].clone();
        }
        Ok(())
    }
}

fn prints_as(value: &Value, text: &str) -> bool {
    value.to_string().as_str() == text
}

fn scalar(text: &str, is_plain: bool, tag: Option<&Tag>) -> Result<Node, String> {
    let value = match tag.map(Tag::core_suffix) {
        None if is_plain => plain(text),
        None | Some(Some("str")) => None,
        Some(Some(kind)) => {
            let fits = |value: &Value| match kind {
                "null" => value.is_null(),
                "bool" => value.is_boolean(),
                "int" | "float" => value.is_number(),
                _ => false,
            };
            Some(
                plain(text)
                    .filter(fits)
                    .ok_or("the value does not fit its tag")?,
            )
        }
        Some(None) => {
            return Err(
                "the value has an unknown YAML tag. If it begins with !, put it in quotes".into(),
            );
        }
    };
    let word = text.trim_start_matches(['+', '-']);
    if is_plain && tag.is_none() && [".inf", ".Inf", ".INF", ".nan", ".NaN", ".NAN"].contains(&word)
    {
        return Err("Helm cannot store this number. Put it in quotes".into());
    }
    let value = value.unwrap_or_else(|| text.into());
    let as_typed = match value.is_number() && !prints_as(&value, text) {
        true => text.into(),
        false => value.clone(),
    };
    Ok(Node { value, as_typed })
}

/// What a scalar without quotes is; `None` if it is a string.
fn plain(text: &str) -> Option<Value> {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Some(Value::Null),
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" | "true" | "True" | "TRUE" => {
            Some(true.into())
        }
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" | "false" | "False" | "FALSE" => {
            Some(false.into())
        }
        _ if text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) => {
            let digits = text.replace('_', "");
            integer(&digits).or_else(|| float(&digits))
        }
        _ => None,
    }
}

/// A leading zero makes it octal.
fn integer(text: &str) -> Option<Value> {
    let unsigned = text
        .strip_prefix(['+', '-'])
        .unwrap_or(text)
        .to_ascii_lowercase();
    let (radix, digits) = match unsigned.split_at_checked(2) {
        Some(("0x", digits)) => (16, digits),
        Some(("0o", digits)) => (8, digits),
        Some(("0b", digits)) => (2, digits),
        _ if unsigned.starts_with('0') => (8, unsigned.as_str()),
        _ => (10, unsigned.as_str()),
    };
    let size = u64::from_str_radix(digits, radix)
        .ok()
        .filter(|_| !digits.starts_with('+'))?;
    match text.starts_with('-') {
        true => 0_i64.checked_sub_unsigned(size).map(Value::from),
        false => Some(size.into()),
    }
}

/// A whole one becomes an integer, as on Helm's way through JSON.
fn float(text: &str) -> Option<Value> {
    let number = text
        .parse::<f64>()
        .ok()
        .filter(|number| number.is_finite())?;
    let whole = number.to_string().parse::<i64>();
    Some(whole.map_or(number.into(), Value::from))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn values(bytes: &[u8]) -> Value {
        Value::from_iter(parse(bytes).unwrap().into_iter().map(|it| it.value))
    }

    /// The values are those that Helm 4.2 reads.
    #[test]
    fn scalars_and_merges_are_read_as_helm_reads_them() {
        for (text, value) in [
            (
                "[1.10, 1e3, 1.0, .5, 1., +1, -2]",
                json!([1.1, 1000, 1, 0.5, 1, 1, -2]),
            ),
            (
                "[0, 010, 08, 0o17, 0x1F, 0b11, 1_000]",
                json!([0, 8, 8, 15, 31, 3, 1000]),
            ),
            (
                "[yes, No, y, n, OFF, oN, tRue, 'yes']",
                json!([true, false, true, false, false, "oN", "tRue", "yes"]),
            ),
            (
                "[~, Null, '', inf, -inf, nan, 1e]",
                json!([null, null, "", "inf", "-inf", "nan", "1e"]),
            ),
            (
                "[2001-01-02, 1:30, 0.0.0, 50m]",
                json!(["2001-01-02", "1:30", "0.0.0", "50m"]),
            ),
            ("[!!str 1.10, !!int '3']", json!(["1.10", 3])),
            ("", json!(null)),
            ("\tx\ty\t# comment", json!("x\ty")),
            ("|\n  x", json!("x\n")),
            ("[\n1,\n2\n]", json!([1, 2])),
            (
                "{1: a, true: b, '<<': c}",
                json!({"1": "a", "true": "b", "<<": "c"}),
            ),
            (
                "[&b {p: 1, q: 2}, {<<: *b, p: 5}, {<<: [{p: 7}, *b]}]",
                json!([{"p": 1, "q": 2}, {"p": 5, "q": 2}, {"p": 7, "q": 2}]),
            ),
        ] {
            assert_eq!(
                values(format!("a: {text}").as_bytes()),
                json!([{"a": value}]),
                "{text}"
            );
        }
    }

    #[test]
    fn encodings_line_ends_and_empty_documents_change_nothing() {
        let text = "\u{feff}---\r\na: |\r\n  é\r\n---\r\n# nothing\r\n---\r\nb: 1\r\n---\r\n";
        let utf16 = |unit: fn(u16) -> [u8; 2]| Vec::from_iter(text.encode_utf16().flat_map(unit));
        for bytes in [
            text.into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(values(&bytes), json!([{"a": "é\n"}, {"b": 1}]));
        }
        assert_eq!(values(b""), json!([]));
    }

    #[test]
    fn a_refusal_names_the_line_the_key_and_the_cause() {
        let aliases = (1..30).map(|n| format!("a{n}: &a{n} [*a{0}, *a{0}]\n", n - 1));
        let bomb = format!(
            "a0: &a0 {}\n{}",
            "x".repeat(10_000),
            String::from_iter(aliases)
        );
        let deep = format!("a: {}", "[".repeat(99) + &"]".repeat(99));
        for (text, words) in [
            ("a:\n  b: 1\n  b: 2\n", ["line 3, at a.b", "twice"]),
            ("a:\n\tb: 1\n", ["line 2", "tab"]),
            (
                "a: &a {p: 1}\nb: {p: 2, <<: *a}\n",
                ["line 2, at b.p", "<< first"],
            ),
            ("a:\n- on: 1\n", ["line 2, at a[0].on", "quotes"]),
            ("a: !vault x\n", ["at a", "tag"]),
            ("a: !vault {path: x}\n", ["at a", "tag"]),
            ("a: .inf\n", ["at a", "quotes"]),
            ("a: *b\n", ["line 1", "anchor"]),
            ("a: &a [*a]\n", ["at a[0]", "itself"]),
            ("- a\n", ["line", "not a map"]),
            ("a\0:\0", ["UTF-16", "UTF-8"]),
            (&bomb, ["aliases", "16 MiB"]),
            (&deep, ["at a[0]", "nested"]),
        ] {
            let why = parse(text.as_bytes()).err().unwrap();
            assert!(words.iter().all(|word| why.contains(word)), "{why}");
        }
    }
}
