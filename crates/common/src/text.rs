//! Escaping, so that text from users' objects stays text in a terminal, a log, a report and a shell.

use std::fmt::Write;

/// Whether a character acts on the display instead of being displayed: controls, line separators and bidi formatting.
fn is_control(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The escapes are JSON's, so a JSON document keeps its value.
fn escape(text: &str, kept: &[char]) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            c if !is_control(c) || kept.contains(&c) => escaped.push(c),
            '\n' => escaped += "\\n",
            '\r' => escaped += "\\r",
            '\t' => escaped += "\\t",
            c => drop(write!(escaped, "\\u{:04x}", u32::from(c))),
        }
    }
    escaped
}

/// One line, with every control character escaped.
pub fn line(text: &str) -> String {
    escape(text, &[])
}

/// As [`line()`], but line feeds and tabs are kept.
pub fn lines(text: &str) -> String {
    escape(text, &['\n', '\t'])
}

/// One word of a POSIX shell command, quoted only if it has to be.
pub fn shell(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_.,:/@+=%".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.into()
    } else {
        format!("'{}'", line(word).replace('\'', r"'\''"))
    }
}

/// Whether this can be the name of an object. A name becomes part of a URL, where other text could address another resource.
pub fn is_name(text: &str) -> bool {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    text.len() <= 253
        && text.starts_with(plain)
        && text.ends_with(plain)
        && text.chars().all(|c| plain(c) || "-.".contains(c))
}

/// Whether a text fits a pattern in which `*` stands for any text.
pub fn fits(pattern: &str, text: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let (middle, end) = tail.rsplit_once('*').unwrap_or(("", tail));
    let between = text.strip_prefix(head).and_then(|it| it.strip_suffix(end));
    let mut parts = middle.split('*');
    between.is_some_and(|all| {
        let rest = parts.try_fold(all, |rest, part| Some(rest.split_once(part)?.1));
        rest.is_some()
    })
}

/// An optional field of a spec, unless it is empty.
pub fn given(field: &Option<String>) -> Option<&str> {
    field.as_deref().filter(|text| !text.is_empty())
}

/// One line of Markdown without HTML, links, images or emphasis. Code spans are kept: they are inert.
pub fn markdown(text: &str) -> String {
    let has_spans = text.matches('`').count().is_multiple_of(2) && !text.contains("``");
    let (mut escaped, mut in_span) = (String::new(), false);
    for c in text.chars() {
        if c == '`' && has_spans {
            in_span = !in_span;
        } else if !in_span && "\\`<[*".contains(c) {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    line(&escaped)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "a\x1b[2J\x07\r\n\t\x7f\u{9b}\u{202e}\u{2067}\u{2028}größe 名 👩‍💻";

    #[test]
    fn control_characters_become_visible_and_other_text_is_kept() {
        let escaped = r"a\u001b[2J\u0007\r\n\t\u007f\u009b\u202e\u2067\u2028größe 名 👩‍💻";
        assert_eq!(line(HOSTILE), escaped);
        assert_eq!(line(escaped), escaped);
        assert_eq!(lines(HOSTILE), escaped.replace(r"\n\t", "\n\t"));
    }

    #[test]
    fn json_keeps_its_value() {
        let value = serde_json::json!({ HOSTILE: [HOSTILE, "\\\u{202e}"] });
        let printed = lines(&format!("{value:#}"));
        assert_eq!(printed.parse::<serde_json::Value>().unwrap(), value);
    }

    #[test]
    fn a_star_stands_for_any_text() {
        for pattern in ["web-1", "*", "web-*", "*-1", "w*b*1", "web-1*"] {
            assert!(fits(pattern, "web-1"), "{pattern}");
        }
        for pattern in ["", "web", "*2", "web-*-1", "w*1*b"] {
            assert!(!fits(pattern, "web-1"), "{pattern}");
        }
    }

    #[test]
    fn a_value_is_one_word_in_a_shell() {
        for (word, quoted) in [
            ("admin@east:6443/db-01", "admin@east:6443/db-01"),
            ("", "''"),
            ("a; $(b) `c`", "'a; $(b) `c`'"),
            ("it's\nid", r"'it'\''s\nid'"),
        ] {
            assert_eq!(shell(word), quoted);
        }
    }

    #[test]
    fn markdown_has_no_markup_but_code_spans() {
        for (text, escaped) in [
            ("![a](b) <img>\n# c", r"!\[a](b) \<img>\n# c"),
            ("run `x <cluster>`", "run `x <cluster>`"),
            ("` <img>", r"\` \<img>"),
            ("``<img>` `", r"\`\`\<img>\` \`"),
            (r"\`<img>`", r"\\`<img>`"),
        ] {
            assert_eq!(markdown(text), escaped);
        }
    }
}
