//! The condition of a check hook: comparisons such as `{$.status.phase} == {Running}`, with `&&`, `||` and parentheses.
//!
//! Paths are in kubectl's dialect of JSONPath: fields, indexes, `[*]`, and filters that compare one field.

use std::cmp::Ordering;

use serde::Serialize;
use serde_json::Value;

const OPERATORS: [&str; 6] = ["==", "!=", ">=", "<=", ">", "<"];

/// A parsed condition.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Condition(Expression);

#[derive(Clone, Debug, PartialEq, Serialize)]
enum Expression {
    And(Box<[Expression; 2]>),
    Or(Box<[Expression; 2]>),
    Compare(Operand, &'static str, Operand),
}

#[derive(Clone, Debug, PartialEq, Serialize)]
enum Operand {
    Path(Vec<Segment>),
    Literal(Value),
}

#[derive(Clone, Debug, PartialEq, Serialize)]
enum Segment {
    Field(String),
    Index(i64),
    All,
    Filter(Expression),
}

impl Condition {
    /// An error is a clause about the text.
    pub fn parse(text: &str) -> Result<Self, String> {
        // Bounds the recursion.
        if text.matches(['(', '[', '&', '|']).count() > 100 {
            return Err("it has more than 100 brackets and operators".into());
        }
        expression(text).map(Self)
    }

    /// Whether it holds for an object. A comparison with a missing field does not.
    pub fn holds(&self, object: &Value) -> bool {
        self.0.holds(object)
    }
}

/// Splits at the first of these words that is outside brackets and quotes.
fn split<'a>(text: &'a str, words: &[&'static str]) -> Option<(&'a str, &'static str, &'a str)> {
    let (mut depth, mut quote) = (0, None);
    for (at, c) in text.char_indices() {
        if let Some(word) = words
            .iter()
            .find(|word| depth == 0 && quote.is_none() && text[at..].starts_with(**word))
        {
            return Some((&text[..at], word, &text[at + word.len()..]));
        }
        match (quote, c) {
            (Some(open), _) if open == c => quote = None,
            (Some(_), _) => {}
            (None, '"' | '\'') => quote = Some(c),
            (None, '{' | '(' | '[') => depth += 1,
            (None, '}' | ')' | ']') => depth -= 1,
            _ => {}
        }
    }
    None
}

/// As in the original, `&&` does not bind more tightly than `||`: the first of them splits the text.
fn expression(text: &str) -> Result<Expression, String> {
    let text = text.trim();
    if let Some((left, word, right)) = split(text, &["&&", "||"]) {
        let both = Box::new([expression(left)?, expression(right)?]);
        return Ok(if word == "&&" {
            Expression::And(both)
        } else {
            Expression::Or(both)
        });
    }
    if let Some((left, operator, right)) = split(text, &OPERATORS) {
        return Ok(Expression::Compare(
            operand(left)?,
            operator,
            operand(right)?,
        ));
    }
    match within(text, '(', ')') {
        Some(inner) => expression(inner),
        None => Err(format!("{text:?} is not a comparison")),
    }
}

fn within(text: &str, open: char, close: char) -> Option<&str> {
    text.strip_prefix(open)?.strip_suffix(close)
}

fn unquoted(text: &str) -> Option<&str> {
    within(text, '"', '"').or_else(|| within(text, '\'', '\''))
}

fn operand(text: &str) -> Result<Operand, String> {
    let text = within(text.trim(), '{', '}').unwrap_or(text).trim();
    if let Some(rest) = text.strip_prefix(['$', '@']) {
        return path(rest)
            .map(Operand::Path)
            .ok_or_else(|| format!("{text:?} is not a supported JSONPath"));
    }
    let is_word = text.starts_with(|c: char| c.is_alphanumeric() || "_-".contains(c))
        && text
            .chars()
            .all(|c| c.is_alphanumeric() || "_-.".contains(c));
    match unquoted(text).or(is_word.then_some(text)) {
        Some(literal) => Ok(Operand::Literal(literal.into())),
        None => Err(format!(
            "{text:?} is neither a literal nor a JSONPath that begins with $"
        )),
    }
}

fn path(mut rest: &str) -> Option<Vec<Segment>> {
    let mut segments = Vec::new();
    while !rest.is_empty() {
        let segment;
        (segment, rest) = match rest.strip_prefix('.') {
            Some(field) => {
                let end = field
                    .find(|c: char| !c.is_alphanumeric() && !"_-/".contains(c))
                    .unwrap_or(field.len());
                (end > 0).then(|| (Segment::Field(field[..end].into()), &field[end..]))?
            }
            None => {
                let (inner, _, after) = split(rest.strip_prefix('[')?, &["]"])?;
                let segment = match (inner.strip_prefix('?'), unquoted(inner)) {
                    (Some(filter), _) => Segment::Filter(expression(filter).ok()?),
                    (None, Some(field)) => Segment::Field(field.into()),
                    _ if inner == "*" => Segment::All,
                    _ => Segment::Index(inner.parse().ok()?),
                };
                (segment, after)
            }
        };
        segments.push(segment);
    }
    Some(segments)
}

/// The first value that a path leads to.
fn first<'a>(value: &'a Value, path: &[Segment]) -> Option<&'a Value> {
    let Some((segment, rest)) = path.split_first() else {
        return Some(value);
    };
    match segment {
        Segment::Field(name) => first(value.get(name)?, rest),
        Segment::Index(index) => {
            let (list, distance) = (
                value.as_array()?,
                usize::try_from(index.unsigned_abs()).ok()?,
            );
            first(
                list.get(if *index < 0 {
                    list.len().checked_sub(distance)?
                } else {
                    distance
                })?,
                rest,
            )
        }
        Segment::All => value.as_array()?.iter().find_map(|item| first(item, rest)),
        Segment::Filter(filter) => value
            .as_array()?
            .iter()
            .filter(|item| filter.holds(item))
            .find_map(|item| first(item, rest)),
    }
}

impl Operand {
    fn text(&self, object: &Value) -> Option<String> {
        let value = match self {
            Self::Path(path) => first(object, path)?,
            Self::Literal(literal) => literal,
        };
        match value {
            // A condition's status is "True", a field's true.
            Value::String(text) if ["true", "false"].contains(&&*text.to_lowercase()) => {
                Some(text.to_lowercase())
            }
            Value::String(text) => Some(text.clone()),
            Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
            _ => None,
        }
    }
}

impl Expression {
    fn holds(&self, object: &Value) -> bool {
        let (left, operator, right) = match self {
            Self::And(both) => return both.iter().all(|one| one.holds(object)),
            Self::Or(both) => return both.iter().any(|one| one.holds(object)),
            Self::Compare(left, operator, right) => {
                (left.text(object), *operator, right.text(object))
            }
        };
        let Some((left, right)) = left.zip(right) else {
            return false;
        };
        let order = match (left.parse::<f64>(), right.parse::<f64>()) {
            (Ok(left), Ok(right)) => left.partial_cmp(&right),
            _ if operator.contains(['<', '>']) => return false,
            _ => Some(left.cmp(&right)),
        };
        match order {
            Some(Ordering::Equal) => matches!(operator, "==" | "<=" | ">="),
            Some(Ordering::Less) => matches!(operator, "!=" | "<" | "<="),
            Some(Ordering::Greater) => matches!(operator, "!=" | ">" | ">="),
            None => false,
        }
    }
}
