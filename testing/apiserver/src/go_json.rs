//! What Go's `encoding/json` says about a text that is no JSON (clients and people know these sentences), and how it writes
//! what it read.

use serde_json::{Number, Value};

/// What Go calls the type of a value in JSON.
pub(crate) fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

/// Why a value cannot be read into something of another type: `whose` is the field, or `value`.
pub(crate) fn wrong_type(value: &Value, whose: &str, wanted: &str) -> String {
    let found = match value {
        // One that is a number and does not fit is shown.
        Value::Number(n) if wanted == "int64" => format!("number {n}"),
        value => type_of(value).to_owned(),
    };
    format!("json: cannot unmarshal {found} into Go {whose} of type {wanted}")
}

/// A value in JSON as Go writes it, which could stand in a page.
pub(crate) fn written(value: &Value) -> String {
    let text = value.to_string();
    text.replace('&', "\\u0026")
        .replace('<', "\\u003c")
        .replace('>', "\\u003e")
}

/// A text as Go quotes it.
pub(crate) fn quoted(text: &str) -> String {
    let mut out = String::from("\"");
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\u{7}' => out.push_str("\\a"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{b}' => out.push_str("\\v"),
            c if is_print(c) => out.push(c),
            c if (c as u32) < 0x80 => out.push_str(&format!("\\x{:02x}", c as u32)),
            c if (c as u32) < 0x10000 => out.push_str(&format!("\\u{:04x}", c as u32)),
            c => out.push_str(&format!("\\U{:08x}", c as u32)),
        }
    }
    out.push('"');
    out
}

/// Beyond this a number with a fraction or an exponent does not count as an integer: not every integer is a float there.
const EXACT: f64 = 9_007_199_254_740_991.0;

/// Whether a number counts as an integer: what is written as one within 64 bits, or a float that is one exactly.
pub(crate) fn is_integer(number: &Number) -> bool {
    let exact = |f: f64| f.fract() == 0.0 && f.abs() <= EXACT;
    number.is_i64() || !number.is_u64() && number.as_f64().is_some_and(exact)
}

/// Puts numbers into the form in which Go checks them: a float that counts as an integer becomes one, so that a client's
/// integer field can read what another client wrote as `300.0`, and an integer beyond 64 bits becomes a float.
pub(crate) fn settle_numbers(value: &mut Value) {
    each_number(value, &|number| match number.as_f64() {
        Some(float) if number.is_f64() && is_integer(number) => Value::from(float as i64),
        Some(float) if number.is_u64() && !number.is_i64() => Value::from(float),
        _ => Value::Number(number.clone()),
    });
}

/// Whether there is a float without a fraction, which is written as an integer.
pub(crate) fn has_whole_float(value: &Value) -> bool {
    match value {
        Value::Number(number) => number.is_f64() && is_integer(number),
        Value::Object(map) => map.values().any(has_whole_float),
        Value::Array(list) => list.iter().any(has_whole_float),
        _ => false,
    }
}

/// Puts numbers into the form in which they leave Go: a float without a fraction is written without one. Who reads it
/// again finds an integer.
pub(crate) fn write_numbers(value: &mut Value) {
    each_number(value, &|number| match number.as_f64() {
        Some(float) if number.is_f64() && float.fract() == 0.0 && float.abs() < 9.2e18 => {
            Value::from(float as i64)
        }
        _ => Value::Number(number.clone()),
    });
}

fn each_number(value: &mut Value, form: &dyn Fn(&Number) -> Value) {
    match value {
        Value::Number(number) => *value = form(number),
        Value::Object(map) => map.values_mut().for_each(|v| each_number(v, form)),
        Value::Array(list) => list.iter_mut().for_each(|v| each_number(v, form)),
        _ => {}
    }
}

/// The problem with a text, if it has one.
pub(crate) fn problem(text: &[u8]) -> Option<String> {
    let mut scanner = Scanner {
        text,
        at: 0,
        depth: 0,
    };
    let found = scanner.value("looking for beginning of value");
    let found = found.and_then(|()| {
        scanner.space();
        match scanner.text.get(scanner.at) {
            Some(_) => Err(scanner.odd("after top-level value")),
            None => Ok(()),
        }
    });
    found.err()
}

/// How deep objects and arrays can stand in each other: no more than the decoder takes.
pub(crate) const MAX_DEPTH: usize = 127;

/// How many objects and arrays stand in each other.
pub(crate) fn depth(value: &Value) -> usize {
    let deepest = match value {
        Value::Object(map) => map.values().map(depth).max(),
        Value::Array(list) => list.iter().map(depth).max(),
        _ => return 0,
    };
    1 + deepest.unwrap_or_default()
}

/// How many bytes a value is written with, about: what has to be escaped is not counted.
pub(crate) fn size(value: &Value) -> usize {
    match value {
        Value::Object(map) => map.iter().map(|(k, v)| k.len() + 4 + size(v)).sum(),
        Value::Array(items) => items.iter().map(|item| 1 + size(item)).sum(),
        Value::String(text) => text.len() + 2,
        _ => 1,
    }
}

const END: &str = "unexpected end of JSON input";

struct Scanner<'a> {
    text: &'a [u8],
    at: usize,
    /// Objects and arrays that are open.
    depth: usize,
}

impl Scanner<'_> {
    fn space(&mut self) {
        while matches!(self.text.get(self.at), Some(b' ' | b'\t' | b'\r' | b'\n')) {
            self.at += 1;
        }
    }

    /// The sentence about the byte here.
    fn odd(&self, context: &str) -> String {
        match self.text.get(self.at) {
            None => END.into(),
            Some(b'\'') => format!("invalid character '\\'' {context}"),
            Some(b'"') => format!("invalid character '\"' {context}"),
            Some(byte @ (0..=8 | 11 | 12 | 14..=31 | 127)) => {
                format!("invalid character '\\x{byte:02x}' {context}")
            }
            Some(byte) => format!("invalid character {:?} {context}", char::from(*byte)),
        }
    }

    fn next(&mut self) -> Option<u8> {
        self.space();
        self.text.get(self.at).copied()
    }

    fn value(&mut self, context: &str) -> Result<(), String> {
        match self.next() {
            Some(b'{') => self.inside(Self::object),
            Some(b'[') => self.inside(Self::array),
            Some(b'"') => self.string(),
            Some(b't') => self.word("true"),
            Some(b'f') => self.word("false"),
            Some(b'n') => self.word("null"),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ => Err(self.odd(context)),
        }
    }

    /// Go refuses a text of this kind, too, though it has more room.
    fn inside(&mut self, read: fn(&mut Self) -> Result<(), String>) -> Result<(), String> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err("exceeded max depth".into());
        }
        read(self)?;
        self.depth -= 1;
        Ok(())
    }

    fn object(&mut self) -> Result<(), String> {
        self.at += 1;
        if self.next() == Some(b'}') {
            self.at += 1;
            return Ok(());
        }
        loop {
            if self.next() != Some(b'"') {
                return Err(self.odd("looking for beginning of object key string"));
            }
            self.string()?;
            if self.next() != Some(b':') {
                return Err(self.odd("after object key"));
            }
            self.at += 1;
            self.value("looking for beginning of value")?;
            match self.next() {
                Some(b',') => self.at += 1,
                Some(b'}') => {
                    self.at += 1;
                    return Ok(());
                }
                _ => return Err(self.odd("after object key:value pair")),
            }
        }
    }

    fn array(&mut self) -> Result<(), String> {
        self.at += 1;
        if self.next() == Some(b']') {
            self.at += 1;
            return Ok(());
        }
        loop {
            self.value("looking for beginning of value")?;
            match self.next() {
                Some(b',') => self.at += 1,
                Some(b']') => {
                    self.at += 1;
                    return Ok(());
                }
                _ => return Err(self.odd("after array element")),
            }
        }
    }

    fn string(&mut self) -> Result<(), String> {
        self.at += 1;
        loop {
            match self.text.get(self.at) {
                None => return Err(END.into()),
                Some(b'"') => {
                    self.at += 1;
                    return Ok(());
                }
                Some(b'\\') => self.at += 2,
                Some(0..0x20) => return Err(self.odd("in string literal")),
                Some(_) => self.at += 1,
            }
        }
    }

    fn word(&mut self, word: &str) -> Result<(), String> {
        for expected in word.bytes() {
            if self.text.get(self.at) != Some(&expected) {
                let expected = char::from(expected);
                return Err(self.odd(&format!("in literal {word} (expecting {expected:?})")));
            }
            self.at += 1;
        }
        Ok(())
    }

    fn number(&mut self) -> Result<(), String> {
        if self.text.get(self.at) == Some(&b'-') {
            self.at += 1;
        }
        if !matches!(self.text.get(self.at), Some(b'0'..=b'9')) {
            return Err(self.odd("in numeric literal"));
        }
        while matches!(
            self.text.get(self.at),
            Some(b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-')
        ) {
            self.at += 1;
        }
        Ok(())
    }
}

/// Whether Go would print a character as it is: letters, marks, numbers, punctuation, symbols, and the plain space.
pub(crate) fn is_print(c: char) -> bool {
    c == ' ' || !(c.is_control() || c.is_whitespace())
}

#[cfg(test)]
mod tests {
    use super::{is_integer, problem, settle_numbers, write_numbers};
    use serde_json::{Value, json};

    #[test]
    fn integers_are_those_that_go_takes_for_one() {
        for (text, integer, checked, written) in [
            ("5.0", true, "5", "5"),
            ("1E2", true, "100", "100"),
            ("-0.0", true, "0", "0"),
            ("1e15", true, "1000000000000000", "1000000000000000"),
            ("1e16", false, "1e16", "10000000000000000"),
            ("1e18", false, "1e18", "1000000000000000000"),
            (
                "9223372036854775807",
                true,
                "9223372036854775807",
                "9223372036854775807",
            ),
            (
                "-9223372036854775808",
                true,
                "-9223372036854775808",
                "-9223372036854775808",
            ),
            (
                "9223372036854775808",
                false,
                "9223372036854775808.0",
                "9223372036854775808.0",
            ),
            ("99999999999999999999", false, "1e20", "1e20"),
            ("300.5", false, "300.5", "300.5"),
        ] {
            let read = |text: &str| serde_json::from_str::<Value>(text).unwrap();
            let mut value = json!([{ "a": read(text) }]);
            let number = value[0]["a"].as_number().unwrap();
            assert_eq!(is_integer(number), integer, "{text}");
            settle_numbers(&mut value);
            assert_eq!(value[0]["a"], read(checked), "{text} is checked");
            write_numbers(&mut value);
            assert_eq!(value[0]["a"], read(written), "{text} is written");
        }
    }

    #[test]
    fn problems_read_as_in_go() {
        for (text, expected) in [
            ("", "unexpected end of JSON input"),
            ("{", "unexpected end of JSON input"),
            (
                "hello",
                "invalid character 'h' looking for beginning of value",
            ),
            (
                "{a",
                "invalid character 'a' looking for beginning of object key string",
            ),
            ("{\"a\" 1", "invalid character '1' after object key"),
            (
                "{\"a\": 1 2",
                "invalid character '2' after object key:value pair",
            ),
            ("[1 2", "invalid character '2' after array element"),
            ("{} x", "invalid character 'x' after top-level value"),
            ("[".repeat(1_000_000).as_str(), "exceeded max depth"),
            (
                "trust",
                "invalid character 's' in literal true (expecting 'e')",
            ),
        ] {
            assert_eq!(
                problem(text.as_bytes()).as_deref(),
                Some(expected),
                "{text}"
            );
        }
        assert_eq!(
            problem(br#" {"a": [1, -2.5e3, "x\"y", true, null]} "#),
            None
        );
    }
}
