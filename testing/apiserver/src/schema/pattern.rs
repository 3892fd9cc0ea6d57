//! Patterns of schemas: Go's regular expressions, of which each is put into the words of the `regex` crate.
//!
//! Most of the two languages is the same. They differ in character classes (Go's are flat, and those of Perl know ASCII
//! alone), in braces that repeat nothing, and in some escapes (regexp/syntax).

use regex::Regex;

use super::compiled::Compiled;

/// How often something can be repeated.
const MOST: u32 = 1000;

/// The expression of a pattern, or what Go says is wrong with it.
pub(super) fn compile(pattern: &str) -> Result<Regex, String> {
    static COMPILED: Compiled<Regex> = Compiled::new();
    COMPILED.get(pattern, compile_anew)
}

fn compile_anew(pattern: &str) -> Result<Regex, String> {
    let told = |problem: String| format!("error parsing regexp: {problem}");
    let mut translation = Translation {
        rest: pattern,
        out: String::with_capacity(pattern.len() + 16),
        nameless: false,
    };
    translation.all().map_err(told)?;
    let compiled = Regex::new(&translation.out);
    compiled.map_err(|error| {
        let error = error.to_string();
        go_error(pattern, &error).map_or(error, told)
    })
}

/// What Go says of the common faults that only the compiler finds.
fn go_error(pattern: &str, error: &str) -> Option<String> {
    Some(if error.contains("unclosed group") {
        format!("missing closing ): `{pattern}`")
    } else if error.contains("unopened group") {
        format!("unexpected ): `{pattern}`")
    } else if error.contains("repetition operator missing expression") {
        let operator = pattern.chars().find(|c| "*+?{".contains(*c));
        let operator = operator.map(String::from).unwrap_or_default();
        format!("missing argument to repetition operator: `{operator}`")
    } else {
        return None;
    })
}

/// The ASCII class that a letter behind a backslash stands for; the capital letter is all else.
fn perl_class(letter: char) -> Option<&'static str> {
    Some(match letter.to_ascii_lowercase() {
        'd' => "0-9",
        'w' => "0-9A-Za-z_",
        's' => "\\t\\n\\f\\r ",
        _ => return None,
    })
}

struct Translation<'p> {
    /// What is still to be read.
    rest: &'p str,
    /// Whether no `:]` is left.
    nameless: bool,
    out: String,
}

impl<'p> Translation<'p> {
    fn next(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    /// What was read since `from`.
    fn since(&self, from: &'p str) -> &'p str {
        &from[..from.len() - self.rest.len()]
    }

    fn literal(&mut self, c: char) {
        self.out
            .push_str(&regex::escape(c.encode_utf8(&mut [0; 4])));
    }

    fn all(&mut self) -> Result<(), String> {
        // Where the repetition began that what follows would repeat again.
        let mut repeated: Option<&str> = None;
        while !self.rest.is_empty() {
            let from = self.rest;
            if self.repetition()? {
                if self.rest.starts_with('?') {
                    self.next();
                    self.out.push('?');
                }
                if let Some(before) = repeated {
                    let twice = self.since(before);
                    return Err(format!("invalid nested repetition operator: `{twice}`"));
                }
                repeated = Some(from);
                continue;
            }
            repeated = None;
            match self.next() {
                Some('\\') => self.escape(from)?,
                Some('[') => self.class(from)?,
                Some('(') => self.group(from)?,
                Some(c @ ('{' | '}')) => self.literal(c),
                Some(c) => self.out.push(c),
                None => {}
            }
        }
        Ok(())
    }

    /// Where the name of a class that begins here, as `[:alpha:]`, has its end.
    fn end_of_name(&mut self) -> Option<usize> {
        // Looked for in vain once, there is none further on.
        let found = match self.nameless {
            true => None,
            false => self.rest[2..].find(":]"),
        };
        self.nameless = found.is_none();
        found.map(|end| end + 2)
    }

    /// Reads `*`, `+`, `?` or `{1,2}`. False where there is none: a brace of another form stands for itself.
    fn repetition(&mut self) -> Result<bool, String> {
        if self.rest.starts_with(['*', '+', '?']) {
            let operator = self.next();
            self.out.extend(operator);
            return Ok(true);
        }
        let Some(rest) = self.rest.strip_prefix('{') else {
            return Ok(false);
        };
        // Only what can be a repetition is looked through: others may be many.
        let other = |c: char| !c.is_ascii_digit() && c != ',';
        let (inside, after) = rest.split_at(rest.find(other).unwrap_or(rest.len()));
        let Some(after) = after.strip_prefix('}') else {
            return Ok(false);
        };
        let digits = |t: &str| !t.is_empty() && t.bytes().all(|b| b.is_ascii_digit());
        let (least, most) = match inside.split_once(',') {
            Some((least, most)) => (least, Some(most)),
            None => (inside, None),
        };
        if !digits(least) || !most.is_none_or(|m| m.is_empty() || digits(m)) {
            return Ok(false);
        }
        let count = |t: &str| t.parse::<u32>().ok().filter(|n| *n <= MOST);
        let (low, high) = (count(least), most.filter(|m| !m.is_empty()).map(count));
        let fits = low.is_some() && high.is_none_or(|h| h.is_some() && h >= low);
        if !fits {
            return Err(format!("invalid repeat count: `{{{inside}}}`"));
        }
        self.rest = after;
        self.out.push_str(&format!("{{{inside}}}"));
        Ok(true)
    }

    /// What stands behind a parenthesis: only Go's own flags and names.
    fn group(&mut self, from: &str) -> Result<(), String> {
        self.out.push('(');
        let Some(flags) = self.rest.strip_prefix('?') else {
            return Ok(());
        };
        let looks_back = flags.starts_with("<=") || flags.starts_with("<!");
        if flags.starts_with("P<") || flags.starts_with('<') && !looks_back {
            return Ok(());
        }
        let end = flags.find(|c: char| !matches!(c, 'i' | 'm' | 's' | 'U' | '-'));
        match end.and_then(|end| flags[end..].chars().next().map(|c| (end, c))) {
            Some((_, ':' | ')')) => Ok(()),
            Some((end, c)) => {
                let shown = &from[..2 + end + c.len_utf8()];
                Err(format!("invalid or unsupported Perl syntax: `{shown}`"))
            }
            None => Err(format!("missing closing ): `{from}`")),
        }
    }

    /// An escape outside of a class.
    fn escape(&mut self, from: &'p str) -> Result<(), String> {
        let Some(c) = self.rest.chars().next() else {
            return Err("trailing backslash at end of expression: ``".into());
        };
        if let Some(class) = perl_class(c) {
            self.next();
            let not = if c.is_ascii_uppercase() { "^" } else { "" };
            self.out.push_str(&format!("[{not}{class}]"));
            return Ok(());
        }
        match c {
            'b' => self.out.push_str("(?-u:\\b)"),
            'A' | 'B' | 'z' => self.out.extend(['\\', c]),
            'Q' => {
                self.next();
                let (quoted, after) = self.rest.split_once("\\E").unwrap_or((self.rest, ""));
                self.out.push_str(&regex::escape(quoted));
                self.rest = after;
                return Ok(());
            }
            'p' | 'P' => return self.unicode_class(from),
            _ => {
                let c = self.escaped(from)?;
                self.literal(c);
                return Ok(());
            }
        }
        self.next();
        Ok(())
    }

    /// The character that an escape stands for; the backslash is read.
    fn escaped(&mut self, from: &'p str) -> Result<char, String> {
        let invalid = |read: &str| format!("invalid escape sequence: `{read}`");
        let Some(c) = self.next() else {
            return Err("trailing backslash at end of expression: ``".into());
        };
        let number = |text: &str, base: u32| {
            let number = u32::from_str_radix(text, base).ok();
            number.and_then(char::from_u32)
        };
        let found = match c {
            'a' => Some('\u{7}'),
            'f' => Some('\u{c}'),
            'n' => Some('\n'),
            'r' => Some('\r'),
            't' => Some('\t'),
            'v' => Some('\u{b}'),
            'x' => {
                let (digits, after) = match self.rest.strip_prefix('{') {
                    Some(rest) => rest.split_once('}').unwrap_or(("", "")),
                    None => self.rest.split_at_checked(2).unwrap_or(("", "")),
                };
                self.rest = after;
                number(digits, 16)
            }
            // One digit alone would refer to a group.
            '0'..='7' => {
                let octal = |c: char| ('0'..='7').contains(&c);
                let more = self.rest.chars().take(2).take_while(|c| octal(*c)).count();
                if c != '0' && more == 0 {
                    return Err(invalid(self.since(from)));
                }
                self.rest = &self.rest[more..];
                number(&self.since(from)[1..], 8)
            }
            c if c.is_ascii() && !c.is_ascii_alphanumeric() => Some(c),
            _ => None,
        };
        found.ok_or_else(|| invalid(self.since(from)))
    }

    /// `\pL`, `\p{Greek}` or `\p{^Greek}`, in a class or not; the backslash is read.
    fn unicode_class(&mut self, from: &'p str) -> Result<(), String> {
        let mut negated = self.next() == Some('P');
        let name = match self.rest.strip_prefix('{') {
            Some(rest) => {
                let (name, after) = rest.split_once('}').unwrap_or((rest, ""));
                self.rest = after;
                name
            }
            None => {
                let begin = self.rest;
                self.next();
                self.since(begin)
            }
        };
        let plain = name.strip_prefix('^').unwrap_or(name);
        negated ^= plain != name;
        let known = !plain.is_empty() && plain.chars().all(|c| c.is_alphanumeric() || c == '_');
        if !known {
            let shown = self.since(from);
            return Err(format!("invalid character class range: `{shown}`"));
        }
        let letter = if negated { 'P' } else { 'p' };
        self.out.push_str(&format!("\\{letter}{{{plain}}}"));
        Ok(())
    }

    /// A class, behind its bracket. A bracket or a minus inside is a character like others.
    fn class(&mut self, from: &'p str) -> Result<(), String> {
        let unclosed = || format!("missing closing ]: `{from}`");
        self.out.push('[');
        if self.rest.starts_with('^') {
            self.next();
            self.out.push('^');
        }
        let mut first = true;
        loop {
            if self.rest.starts_with(']') && !first {
                self.next();
                self.out.push(']');
                return Ok(());
            }
            first = false;
            let here = self.rest;
            if here.starts_with("[:")
                && let Some(end) = self.end_of_name()
            {
                let name = &here[..end + 2];
                let letters = name[2..end].trim_start_matches('^');
                if !NAMED.contains(&letters) {
                    return Err(format!("invalid character class range: `{name}`"));
                }
                self.out.push_str(name);
                self.rest = &here[end + 2..];
                continue;
            }
            if let Some(letter) = here.strip_prefix('\\').and_then(|r| r.chars().next()) {
                if let Some(class) = perl_class(letter) {
                    self.rest = &here[2..];
                    match letter.is_ascii_uppercase() {
                        true => self.out.push_str(&format!("[^{class}]")),
                        false => self.out.push_str(class),
                    }
                    continue;
                }
                if matches!(letter, 'p' | 'P') {
                    self.next();
                    self.unicode_class(here)?;
                    continue;
                }
            }
            let low = self.class_char(from)?;
            let mut high = low;
            if self.rest.starts_with('-') && !self.rest.starts_with("-]") && self.rest.len() > 1 {
                self.next();
                high = self.class_char(from)?;
                if high < low {
                    let range = self.since(here);
                    return Err(format!("invalid character class range: `{range}`"));
                }
            }
            if self.rest.is_empty() {
                return Err(unclosed());
            }
            let code = |c: char| format!("\\x{{{:x}}}", u32::from(c));
            self.out.push_str(&code(low));
            if high != low {
                self.out.push_str(&format!("-{}", code(high)));
            }
        }
    }

    fn class_char(&mut self, class: &'p str) -> Result<char, String> {
        let from = self.rest;
        match self.next() {
            Some('\\') => self.escaped(from),
            Some(c) => Ok(c),
            None => Err(format!("missing closing ]: `{class}`")),
        }
    }
}

/// The classes of POSIX.
const NAMED: [&str; 14] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct",
    "space", "upper", "word", "xdigit",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn much_that_only_begins_is_read_once() {
        for piece in ["{", "{1", "[[:a]"] {
            let long = piece.repeat(500_000);
            let mut translation = Translation {
                rest: &long,
                out: String::new(),
                nameless: false,
            };
            assert_eq!(translation.all(), Ok(()), "{piece}");
        }
    }

    #[test]
    fn patterns_match_as_in_go() {
        for (pattern, yes, no) in [
            ("^\\d$", "7", "٧"),
            ("^[x\\d]$", "7", "٧"),
            ("^\\w+$", "a_1", "é"),
            ("^[\\w.-]+$", "a.b-1", "é"),
            ("^a\\sb$", "a\tb", "a\u{a0}b"),
            ("^\\D$", "٧", "7"),
            ("^[^\\d]$", "٧", "7"),
            ("^[\\S]$", "\u{a0}", " "),
            ("^\\\\d$", "\\d", "7"),
            ("^\\[\\d]$", "[7]", "7"),
            ("x\\b", "x", "xy"),
            // A bracket inside a class is a character.
            ("^[[]\\d$", "[7", "[d"),
            ("^[[\\d]$", "[", "]"),
            ("^[]a]$", "]", "b"),
            ("^[^]a]$", "b", "]"),
            ("^[a[b]$", "[", "]"),
            // The colon of a name that begins is not that of its end.
            ("^[[:]]$", ":]", ":"),
            ("^[[:a]$", ":", ":]"),
            // So is a minus behind a class, and what `regex` takes for operations on classes.
            ("^[\\w-.]$", "-", "+"),
            ("^[\\w-.]$", ".", "/"),
            ("^[a-c-e]$", "-", "d"),
            ("^[a&&b]$", "&", "c"),
            ("^[~~]$", "~", "a"),
            ("^[a-]$", "-", "b"),
            ("^[-a]$", "-", "b"),
            ("^[[:alpha:]_]$", "_", "1"),
            ("^[[:^alpha:]]$", "1", "a"),
            ("^[\\]\\\\]$", "]", "["),
            ("^[\\x41-C]$", "B", "D"),
            ("^[\\pL]$", "é", "1"),
            ("^\\p{^Lu}$", "a", "A"),
            // Braces that repeat nothing stand for themselves.
            ("^a{,2}$", "a{,2}", "aa"),
            ("^{}$", "{}", ""),
            ("^a{2}$", "aa", "a"),
            ("^a{1,}$", "aaa", ""),
            ("^\\_\\<\\/$", "_</", "x"),
            ("^\\Qa.b\\E.$", "a.bc", "axbc"),
            ("^\\101\\x{42}$", "AB", "ab"),
            ("^(?i)a(?P<n>b)$", "AB", "ac"),
            ("^(?i:a)b*?$", "Abb", "AB"),
        ] {
            let regex = compile(pattern).unwrap_or_else(|e| panic!("{pattern}: {e}"));
            assert!(regex.is_match(yes), "{pattern} and {yes}");
            assert!(!regex.is_match(no), "{pattern} and {no}");
        }
    }

    #[test]
    fn what_go_cannot_compile_is_told_in_its_words() {
        for (pattern, problem) in [
            ("[a", "missing closing ]: `[a`"),
            ("x[", "missing closing ]: `[`"),
            ("[]", "missing closing ]: `[]`"),
            ("(a", "missing closing ): `(a`"),
            ("a)", "unexpected ): `a)`"),
            ("*a", "missing argument to repetition operator: `*`"),
            ("a**", "invalid nested repetition operator: `**`"),
            ("a{2}{3}", "invalid nested repetition operator: `{2}{3}`"),
            ("a{1001}", "invalid repeat count: `{1001}`"),
            ("a{2,1}", "invalid repeat count: `{2,1}`"),
            ("\\q", "invalid escape sequence: `\\q`"),
            ("(a)\\1", "invalid escape sequence: `\\1`"),
            ("[\\b]", "invalid escape sequence: `\\b`"),
            ("[a-\\d]", "invalid escape sequence: `\\d`"),
            ("[b-a]", "invalid character class range: `b-a`"),
            ("[a--b]", "invalid character class range: `a--`"),
            ("[[:nope:]]", "invalid character class range: `[:nope:]`"),
            ("(?=a)", "invalid or unsupported Perl syntax: `(?=`"),
            ("(?x)a", "invalid or unsupported Perl syntax: `(?x`"),
            ("a\\", "trailing backslash at end of expression: ``"),
        ] {
            let told = compile(pattern).map(|r| r.to_string());
            let wanted = format!("error parsing regexp: {problem}");
            assert_eq!(told, Err(wanted), "{pattern}");
        }
    }
}
