//! What evaluating a call may cost, and how large what it gives can be.
//!
//! The numbers are those of the real server (cel-go's cost checker and the libraries of Kubernetes), since definitions are
//! accepted or refused by them. `tests/differential/costs.yaml` has one of each.

use kube_cel::cel::common::ast::{Expr, IdedExpr, LiteralValue};

use super::types::Type;

/// What is known of an expression before it is evaluated.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub is: Type,
    /// At most.
    pub cost: u64,
    /// The most characters, bytes, items or entries.
    pub size: u64,
    /// Whether it is reached from a variable through fields, items and values alone: the schema says how large it is.
    pub reached: bool,
}

/// What a call costs beyond its operands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CostFormula {
    /// One.
    Unit,
    /// A tenth of the characters of the first operand.
    Text,
    /// The same, and what it gives is no longer.
    Part,
    /// A fifth, for reading and writing.
    Twice,
    /// Bytes from a text: a character has up to four.
    Encode,
    /// A text in quotes, of which every character may need a backslash.
    Quote,
    /// What is left of a text, and what is put into it.
    Replace,
    /// The parts of a text: one for each character, or as many as the last operand says.
    Split,
    /// All items of a list and what is put between them.
    Join,
    /// A tenth of the characters of the second.
    Argument,
    /// A tenth of the shorter of two.
    Shorter,
    /// Two texts in a row.
    Texts,
    /// Two lists in a row, which are not copied.
    Lists,
    /// One for each item of the last operand.
    Items,
    /// One for each item of the first, and a tenth of its characters.
    Walk,
    /// Characters of the one times those of the other.
    Search,
    /// The same where the second is a regular expression.
    Match,
    /// The same where a format has one.
    Format,
    /// Items of the one times those of the other.
    Product,
    /// The same in both directions.
    Products,
    /// Whether an address lies in a range.
    Address,
    /// Whether a range lies in a range.
    Range,
    /// A look at who may do what: two for each expression.
    Authorizer,
}

impl CostFormula {
    pub fn read(word: &str) -> Self {
        match word {
            "text" => Self::Text,
            "part" => Self::Part,
            "twice" => Self::Twice,
            "encode" => Self::Encode,
            "quote" => Self::Quote,
            "replace" => Self::Replace,
            "split" => Self::Split,
            "join" => Self::Join,
            "argument" => Self::Argument,
            "shorter" => Self::Shorter,
            "texts" => Self::Texts,
            "lists" => Self::Lists,
            "items" => Self::Items,
            "walk" => Self::Walk,
            "search" => Self::Search,
            "match" => Self::Match,
            "format" => Self::Format,
            "product" => Self::Product,
            "products" => Self::Products,
            "address" => Self::Address,
            "range" => Self::Range,
            "authorizer" => Self::Authorizer,
            _ => Self::Unit,
        }
    }

    /// The cost for these operands, and the size of what the call gives, if anything is known of it.
    pub fn of(self, given: &[Part], operands: &[&IdedExpr]) -> (u64, Option<u64>) {
        let size = |n: usize| given.get(n).map_or(1, |part| part.size);
        let tenth = |n: u64| n.div_ceil(10);
        let (first, second) = (size(0), size(1));
        let sum = first.saturating_add(second);
        match self {
            Self::Unit => (1, None),
            Self::Text => (tenth(first), None),
            Self::Part => (tenth(first), Some(first)),
            Self::Twice => (first.div_ceil(5), None),
            Self::Encode => (tenth(first), Some(first.saturating_mul(4))),
            Self::Quote => (
                tenth(first),
                Some(first.saturating_mul(2).saturating_add(2)),
            ),
            Self::Replace => (first.div_ceil(5), Some(replaced(given, operands))),
            Self::Split => {
                let most = match operands.get(2).map(|o| &o.expr) {
                    Some(Expr::Literal(LiteralValue::Int(most))) => {
                        u64::try_from(*most.inner()).ok()
                    }
                    _ => None,
                };
                (first.div_ceil(5), Some(most.unwrap_or(first)))
            }
            Self::Join => {
                let between = first.saturating_sub(1).saturating_mul(match given.len() {
                    1 => 0,
                    _ => second,
                });
                let all = first
                    .saturating_mul(items_of(given))
                    .saturating_add(between);
                (tenth(all), Some(all))
            }
            Self::Argument => (tenth(second), None),
            // Quantities, addresses and the like are numbers.
            Self::Shorter
                if matches!(
                    given,
                    [
                        Part {
                            is: Type::Library(_),
                            ..
                        },
                        _
                    ]
                ) =>
            {
                (1, None)
            }
            Self::Shorter => (tenth(first.min(second)), None),
            Self::Texts => (tenth(sum), Some(sum)),
            Self::Lists => (1, Some(sum)),
            Self::Items => (second, None),
            Self::Walk => {
                let item = match given.first().map(|part| &part.is) {
                    Some(Type::List(item, _))
                        if matches!(**item, Type::Text(_) | Type::Bytes(_)) =>
                    {
                        tenth(items_of(given))
                    }
                    _ => 0,
                };
                (first.saturating_mul(item.saturating_add(1)), None)
            }
            Self::Search => (tenth(first).saturating_mul(tenth(second)), None),
            Self::Match => {
                let text = tenth(first.saturating_add(1));
                (text.saturating_mul(second.div_ceil(4)), Some(first))
            }
            Self::Format => (tenth(second).saturating_mul(32), None),
            Self::Product => (first.saturating_mul(second).saturating_add(1), None),
            Self::Products => {
                let both = first.saturating_mul(second).saturating_mul(2);
                (both.saturating_add(1), None)
            }
            Self::Address | Self::Range => {
                let compared = if self == Self::Address { 4 } else { 7 };
                let read = match given {
                    [
                        _,
                        Part {
                            is: Type::Text(_), ..
                        },
                    ] => tenth(second),
                    _ => 0,
                };
                (compared + read, None)
            }
            Self::Authorizer => (350_000, None),
        }
    }
}

/// How large the items of the first operand, a list, can be. Of one that an expression makes nothing is known.
fn items_of(given: &[Part]) -> u64 {
    match given.first() {
        Some(Part {
            is: Type::List(item, _),
            reached: true,
            ..
        }) => item.size(),
        _ => u64::MAX,
    }
}

/// How long a text can be after something in it was replaced.
fn replaced(given: &[Part], operands: &[&IdedExpr]) -> u64 {
    let [text, old, new, ..] = given else {
        return u64::MAX;
    };
    let literal = matches!(operands[1].expr, Expr::Literal(_));
    match if literal { old.size } else { 0 } {
        // It may stand around every character.
        0 => text
            .size
            .saturating_add(1)
            .saturating_mul(new.size)
            .saturating_add(text.size),
        least if new.size <= least => text.size,
        least => text.size.div_ceil(least).saturating_mul(new.size),
    }
}
