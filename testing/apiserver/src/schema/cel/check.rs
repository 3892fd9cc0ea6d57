//! What is wrong with an expression before it is ever evaluated, and what evaluating it may cost.

use std::collections::BTreeMap;
use std::sync::Arc;

use kube_cel::cel::common::ast::{
    CallExpr, ComprehensionExpr, EntryExpr, Expr, IdedExpr, ListExpr, LiteralValue, SelectExpr,
};
use kube_cel::cel::parser::Parser;

use super::super::compiled::Compiled;
use super::authorizer;
use super::cost::Part;
use super::expand::expand;
use super::functions::{self, Overload};
use super::types::Type;
use super::{standard, value};
use crate::schema::expression;

/// What was found out about an expression.
#[derive(Debug)]
pub(super) struct Checked {
    pub gives: Type,
    /// At most; about the units in which the real server counts.
    pub cost: u64,
    /// What one round of each loop costs at most, by the id of the loop.
    pub rounds: BTreeMap<u64, u64>,
}

/// Parses an expression.
///
/// # Errors
/// What is wrong with its form, in the words of the compiler.
pub(super) fn parse(source: &str) -> Result<Arc<IdedExpr>, String> {
    static PARSED: Compiled<Arc<IdedExpr>> = Compiled::new();
    PARSED.get(source, parse_anew)
}

fn parse_anew(source: &str) -> Result<Arc<IdedExpr>, String> {
    if let Some(why) = expression::problem(source) {
        return Err(why);
    }
    let parser = Parser::new().enable_optional_syntax(true);
    let mut parsed = parser
        .parse(source)
        .map_err(|errors| errors.to_string().replace("\n| ", "\n | "))?;
    expand(&mut parsed)?;
    Ok(Arc::new(parsed))
}

/// Checks the types of a parsed expression; its cost is that for values which are as large as the types say.
///
/// # Errors
/// All places where they cannot be right, in the words of the compiler.
pub(super) fn check(
    source: &str,
    parsed: &IdedExpr,
    variables: &[(&str, Type)],
) -> Result<Checked, String> {
    checked(source, parsed, variables, None)
}

/// The same with the cost that the real server estimates when it is given a schema.
///
/// # Errors
/// As `check`.
pub(super) fn estimate(
    source: &str,
    parsed: &IdedExpr,
    variables: &[(&str, Type)],
) -> Result<Checked, String> {
    let root = variables.first().map(|(_, is)| is);
    checked(source, parsed, variables, root)
}

fn checked(
    source: &str,
    parsed: &IdedExpr,
    variables: &[(&str, Type)],
    root: Option<&Type>,
) -> Result<Checked, String> {
    let scope = variables.iter();
    let mut checker = Checker {
        source,
        scope: scope
            .map(|(n, t)| ((*n).to_owned(), reached(t.clone(), 0)))
            .collect(),
        root,
        faults: Vec::new(),
        rounds: BTreeMap::new(),
    };
    let all = checker.infer(parsed);
    if checker.faults.is_empty() {
        Ok(Checked {
            gives: all.is,
            cost: all.cost,
            rounds: checker.rounds,
        })
    } else {
        Err(checker.faults.join("\n"))
    }
}

struct Checker<'a> {
    source: &'a str,
    scope: Vec<(String, Part)>,
    /// Where estimates look up how large the parts of something are that an expression makes: in the type of `self`, as if
    /// they were its own. So does the real server, and definitions are accepted by what comes out.
    root: Option<&'a Type>,
    faults: Vec<String>,
    rounds: BTreeMap<u64, u64>,
}

impl Checker<'_> {
    /// Notes a fault at the first place where the source has this token.
    fn fault(&mut self, token: &str, what: &str) -> Type {
        let at = place(self.source, token);
        let (before, after) = self.source.split_at(at);
        let line = before.matches('\n').count() + 1;
        let start = before.rfind('\n').map_or(0, |n| n + 1);
        let text = &self.source[start..at + after.find('\n').unwrap_or(after.len())];
        let column = before[start..].chars().count();
        let dots = ".".repeat(column);
        let fault = format!(
            "ERROR: <input>:{line}:{}: {what}\n | {text}\n | {dots}^",
            column + 1
        );
        if !self.faults.contains(&fault) {
            self.faults.push(fault);
        }
        Type::Dyn
    }

    fn infer(&mut self, expression: &IdedExpr) -> Part {
        match &expression.expr {
            Expr::Literal(literal) => literal_part(literal),
            Expr::Ident(name) => self.variable(name),
            Expr::Select(select) => self.select(select),
            Expr::Call(call) => self.call(call),
            Expr::List(list) => self.list(list, false),
            Expr::Map(map) => {
                let (mut key, mut value, mut cost) = (None, None, 30_u64);
                for entry in &map.entries {
                    let EntryExpr::MapEntry(entry) = &entry.expr else {
                        continue;
                    };
                    let (name, part) = (self.infer(&entry.key), self.infer(&entry.value));
                    cost = cost.saturating_add(name.cost).saturating_add(part.cost);
                    let is = match entry.optional {
                        true => self.held(part.is),
                        false => part.is,
                    };
                    self.collect(&mut key, name.is);
                    self.collect(&mut value, is);
                }
                let key = key.unwrap_or(Type::Dyn);
                let value = value.unwrap_or(Type::Dyn);
                let size = map.entries.len() as u64;
                made(Type::Map(Box::new(key), Box::new(value), size), cost, size)
            }
            Expr::Comprehension(comprehension) => self.comprehension(expression.id, comprehension),
            Expr::Struct(named) => {
                let name = &named.type_name;
                let what = format!("undeclared reference to '{name}' (in container '')");
                made(self.fault(name, &what), 40, 1)
            }
            Expr::Unspecified => made(Type::Dyn, 40, 1),
        }
    }

    /// `mixed`: whether its items may be of several types.
    fn list(&mut self, list: &ListExpr, mixed: bool) -> Part {
        let (mut item, mut cost) = (None, 10);
        for (n, element) in list.elements.iter().enumerate() {
            let part = self.infer(element);
            let is = match list.optional_indices.contains(&n) {
                true => self.held(part.is),
                false => part.is,
            };
            cost = part.cost.saturating_add(cost);
            self.collect(&mut item, if mixed { Type::Dyn } else { is });
        }
        let item = item.unwrap_or(Type::Dyn);
        let size = list.elements.len() as u64;
        made(Type::List(Box::new(item), size), cost, size)
    }

    /// One more member of a list or a map that is written down: all are of one type, unless one may be of any.
    fn collect(&mut self, so_far: &mut Option<Type>, is: Type) {
        let Some(known) = so_far.take() else {
            *so_far = Some(is);
            return;
        };
        if !known.fits(&is) {
            let what = format!("expected type '{known}' but found '{is}'");
            self.fault("", &what);
        }
        *so_far = Some(match (&known, &is) {
            (Type::Dyn, _) | (_, Type::Dyn) => Type::Dyn,
            _ => known.join(is),
        });
    }

    fn variable(&mut self, name: &str) -> Part {
        if let Some((_, known)) = self.scope.iter().rev().find(|(n, _)| n == name) {
            return Part {
                cost: 1,
                ..known.clone()
            };
        }
        if functions::TYPES.contains(&name) {
            return reached(Type::Kind, 1);
        }
        let what = format!("undeclared reference to '{name}' (in container '')");
        made(self.fault(name, &what), 1, 1)
    }

    fn select(&mut self, select: &SelectExpr) -> Part {
        if let Some(name) = functions::qualified_type(select)
            && let Some((space, _)) = name.split_once('.')
            && !self.scope.iter().any(|(n, _)| n == space)
        {
            return reached(Type::Kind, 1);
        }
        let operand = self.infer(&select.operand);
        if matches!(&select.operand.expr, Expr::Ident(name) if name == authorizer::VARIABLE)
            && select.field == authorizer::OF_REQUEST
            && operand.is.fits(&authorizer::variable().1)
        {
            return made(authorizer::of_request(), operand.cost, 1);
        }
        let field = self.field(&operand.is, &select.field);
        if select.test {
            return made(Type::Bool, operand.cost, 1);
        }
        let field = match (&operand.is, self.root) {
            // No schema names the values of a map.
            (Type::Map(..), Some(_)) if operand.reached => field.sized_like(None),
            _ => self.part_of(&operand, field),
        };
        reached(field, operand.cost.saturating_add(1))
    }

    /// The type of a part of something, with sizes from where the server looks them up.
    fn part_of(&self, whole: &Part, part: Type) -> Type {
        match self.root {
            Some(root) if !whole.reached => part.sized_like(Some(root)),
            _ => part,
        }
    }

    fn field(&mut self, operand: &Type, name: &str) -> Type {
        match operand {
            Type::Dyn | Type::Any(_) => Type::Dyn,
            Type::Object(object) => match object.field(name) {
                Some(known) => known.clone(),
                None => {
                    let what = format!("undefined field '{name}'");
                    self.fault(&format!(".{name}"), &what)
                }
            },
            Type::Map(_, value, _) => (**value).clone(),
            // A field of an optional object is optional itself.
            Type::Optional(held) => optional(self.field(held, name)),
            other => {
                let what = format!("type '{other}' does not support field selection");
                self.fault(&format!(".{name}"), &what)
            }
        }
    }

    /// What an optional value holds.
    fn held(&mut self, of: Type) -> Type {
        match of {
            Type::Optional(held) => *held,
            Type::Dyn => Type::Dyn,
            other => {
                let what = format!("expected type 'optional_type(dyn)' but found '{other}'");
                self.fault("?", &what)
            }
        }
    }

    /// `[?_]` and `.?`.
    fn optional_part(&mut self, operand: &IdedExpr, at: &IdedExpr, field: bool) -> Part {
        let whole = self.infer(operand);
        let Part {
            is: at_is, cost, ..
        } = self.infer(at);
        let cost = cost.saturating_add(whole.cost).saturating_add(1);
        let inner = match whole.is {
            Type::Optional(held) => *held,
            other => other,
        };
        let part = match (&inner, &at.expr) {
            (_, Expr::Literal(LiteralValue::String(name))) if field => {
                self.field(&inner, name.inner())
            }
            (Type::Dyn, _) => Type::Dyn,
            (Type::List(item, _), _) if at_is.fits(&Type::Int) => (**item).clone(),
            (Type::Map(key, value, _), _) if at_is.fits(key) => (**value).clone(),
            _ => {
                let what = format!(
                    "found no matching overload for '_[?_]' applied to '({inner}, {at_is})'"
                );
                self.fault("[", &what)
            }
        };
        self.given(optional(part), cost, None, 1)
    }

    /// Texts that are written down and cannot be what the function takes.
    fn literals(&mut self, name: &str, operands: &[&IdedExpr]) {
        let text = |n: usize| match operands.get(n).map(|o| &o.expr) {
            Some(Expr::Literal(LiteralValue::String(text))) => Some(text.inner().to_owned()),
            _ => None,
        };
        match name {
            "matches" | "find" | "findAll" => {
                let Some(Err(why)) = text(1).map(|t| standard::pattern(&t)) else {
                    return;
                };
                let what = match name {
                    "matches" => "invalid matches argument".to_owned(),
                    _ => format!("program instantiation failed: {why}"),
                };
                self.fault(&token(name), &what);
            }
            "duration" | "timestamp" => {
                let given = text(0).map(|t| vec![t.into()]);
                if given.is_some_and(|g| value::call_library(name, false, g).is_err()) {
                    self.fault(&token(name), &format!("invalid {name} argument"));
                }
            }
            _ => {}
        }
    }

    fn call(&mut self, call: &CallExpr) -> Part {
        // A function in a namespace looks like a member of a variable.
        if let Some(target) = &call.target
            && let Expr::Ident(space) = &target.expr
            && !self.scope.iter().any(|(n, _)| n == space)
        {
            let name = format!("{space}.{}", call.func_name);
            if functions::overloads(&name).is_some() {
                return self.function(&name, None, &call.args);
            }
        }
        self.function(&call.func_name, call.target.as_deref(), &call.args)
    }

    fn function(&mut self, name: &str, target: Option<&IdedExpr>, arguments: &[IdedExpr]) -> Part {
        if let ("_?._" | "_[?_]", [operand, at]) = (name, arguments) {
            return self.optional_part(operand, at, name == "_?._");
        }
        let operands: Vec<&IdedExpr> = target.into_iter().chain(arguments).collect();
        self.literals(name, &operands);
        let given = operands.iter().map(|operand| match &operand.expr {
            Expr::List(list) if name == "format" => self.list(list, true),
            _ => self.infer(operand),
        });
        let given: Vec<Part> = given.collect();
        let cost = given.iter().map(|part| part.cost);
        let cost = cost.fold(0, u64::saturating_add);
        let Some(overloads) = functions::overloads(name) else {
            let what = format!("undeclared reference to '{name}' (in container '')");
            return made(self.fault(&format!("{name}("), &what), cost, 1);
        };
        let fitting = overloads
            .iter()
            .filter(|o| o.member == target.is_some())
            .filter_map(|o| Some((o, bound(o, &given)?)))
            .collect::<Vec<_>>();
        let Some((first, letters)) = fitting.first() else {
            let shown: Vec<String> = given.iter().map(|part| part.is.to_string()).collect();
            let shown = match target {
                Some(_) => format!("{}.({})", shown[0], shown[1..].join(", ")),
                None => format!("({})", shown.join(", ")),
            };
            let what = format!("found no matching overload for '{name}' applied to '{shown}'");
            return made(self.fault(&token(name), &what), cost, 1);
        };
        // What is not known may be any of several.
        let gives = match fitting.iter().all(|(o, _)| o.gives.fits(&first.gives)) {
            true => put(&first.gives, letters),
            false => Type::Dyn,
        };
        match (name, &given[..]) {
            ("_&&_" | "_||_", _) => return made(gives, cost, 1),
            ("_?_:_", [condition, yes, no]) => {
                let cost = condition.cost.saturating_add(yes.cost.max(no.cost));
                let size = yes.size.max(no.size);
                return made(gives.sized(size), cost, size);
            }
            ("_[_]", [whole, _]) if !matches!(whole.is, Type::Optional(_)) => {
                return reached(self.part_of(whole, gives), cost.saturating_add(1));
            }
            ("dyn", [part]) => {
                return Part {
                    is: gives,
                    cost: cost.saturating_add(1),
                    ..part.clone()
                };
            }
            _ => {}
        }
        let prices = fitting.iter().map(|(o, _)| o.price.of(&given, &operands));
        let (price, size) = prices
            .reduce(|(a, n), (b, m)| (a.max(b), n.max(m)))
            .unwrap_or((1, None));
        let known = given.first().map_or(0, |part| part.size);
        self.given(gives, cost.saturating_add(price), size, known)
    }

    /// What a call gives. Of texts and lists whose size no rule tells, estimates expect the worst; with values at hand
    /// they are as long as what they are made of.
    fn given(&self, is: Type, cost: u64, size: Option<u64>, known: u64) -> Part {
        let size = match size {
            Some(size) => size,
            None if is.is_scalar() => 1,
            None if self.root.is_some() => u64::MAX,
            None => known.max(32),
        };
        made(is.sized(size), cost, size)
    }

    fn comprehension(&mut self, id: u64, loops: &ComprehensionExpr) -> Part {
        let range = self.infer(&loops.iter_range);
        let (item, second) = match &range.is {
            Type::List(item, _) => match loops.iter_var2 {
                Some(_) => (Type::Int, (**item).clone()),
                None => ((**item).clone(), Type::Dyn),
            },
            Type::Map(key, value, _) => ((**key).clone(), (**value).clone()),
            Type::Dyn | Type::Any(_) => (Type::Dyn, Type::Dyn),
            other => {
                let what = format!(
                    "expression of type '{other}' cannot be range of a comprehension (must be list, map, or dynamic)"
                );
                self.fault("", &what);
                (Type::Dyn, Type::Dyn)
            }
        };
        let [item, second] = [item, second].map(|is| reached(self.part_of(&range, is), 0));
        let start = self.infer(&loops.accu_init);
        let start_cost = start.cost;
        let outside = self.scope.len();
        self.scope.push((loops.accu_var.clone(), start));
        self.scope.push((loops.iter_var.clone(), item));
        if let Some(name) = &loops.iter_var2 {
            self.scope.push((name.clone(), second));
        }
        let condition = self.infer(&loops.loop_cond);
        let step = self.infer(&loops.loop_step);
        self.scope.truncate(outside + 1);
        // Without rounds only a name is given to a value.
        if !is_binding(loops) {
            let (is, size) = match step.is {
                Type::List(..) | Type::Map(..) => (step.is.sized(range.size), range.size),
                other => (other, 1),
            };
            self.scope[outside].1 = made(is, 0, size);
        }
        let result = self.infer(&loops.result);
        self.scope.truncate(outside);
        let round = condition.cost.saturating_add(step.cost).max(1);
        self.rounds.insert(id, round);
        let all = range.size.saturating_mul(round);
        let cost = [range.cost, start_cost, all, result.cost];
        Part {
            cost: cost.into_iter().fold(0, u64::saturating_add),
            reached: false,
            ..result
        }
    }
}

/// Whether a loop over nothing only names a value, as the macros of optional values do.
fn is_binding(loops: &ComprehensionExpr) -> bool {
    let nothing = matches!(&loops.iter_range.expr, Expr::List(list) if list.elements.is_empty());
    let never =
        matches!(&loops.loop_cond.expr, Expr::Literal(LiteralValue::Boolean(b)) if !*b.inner());
    nothing && never
}

/// What an expression makes.
fn made(is: Type, cost: u64, size: u64) -> Part {
    Part {
        is,
        cost,
        size,
        reached: false,
    }
}

/// What is there before an expression looks at it.
fn reached(is: Type, cost: u64) -> Part {
    Part {
        size: is.size(),
        is,
        cost,
        reached: true,
    }
}

/// The optional type of a value, or itself if it is one.
fn optional(of: Type) -> Type {
    match of {
        Type::Optional(_) => of,
        other => Type::Optional(Box::new(other)),
    }
}

fn literal_part(literal: &LiteralValue) -> Part {
    let (is, size) = match literal {
        LiteralValue::Boolean(_) => (Type::Bool, 1),
        LiteralValue::Bytes(bytes) => {
            let size = bytes.inner().len() as u64;
            (Type::Bytes(size), size)
        }
        LiteralValue::Double(_) => (Type::Double, 1),
        LiteralValue::Int(_) => (Type::Int, 1),
        LiteralValue::Null => (Type::Null, 1),
        LiteralValue::String(text) => {
            let size = text.inner().chars().count() as u64;
            (Type::Text(size), size)
        }
        LiteralValue::UInt(_) => (Type::Uint, 1),
    };
    made(is, 0, size)
}

/// What the letters of a form stand for when it is given these operands; `None` if they do not fit.
fn bound(overload: &Overload, given: &[Part]) -> Option<BTreeMap<char, Type>> {
    if overload.takes.len() != given.len() {
        return None;
    }
    let mut letters = BTreeMap::new();
    let fit = overload.takes.iter().zip(given);
    fit.into_iter()
        .all(|(wanted, part)| bind(wanted, &part.is, &mut letters))
        .then_some(letters)
}

fn bind(wanted: &Type, is: &Type, letters: &mut BTreeMap<char, Type>) -> bool {
    match (wanted, is) {
        (Type::Any(letter), _) => {
            let known = letters.remove(letter).unwrap_or(Type::Dyn);
            let fits = known.fits(is);
            letters.insert(*letter, known.join(is.clone()));
            fits
        }
        (Type::List(a, _), Type::List(b, _)) | (Type::Optional(a), Type::Optional(b)) => {
            bind(a, b, letters)
        }
        (Type::Map(a, b, _), Type::Map(c, d, _)) => bind(a, c, letters) && bind(b, d, letters),
        (wanted, is) => wanted.fits(is),
    }
}

fn put(form: &Type, letters: &BTreeMap<char, Type>) -> Type {
    match form {
        Type::Any(letter) => letters.get(letter).cloned().unwrap_or(Type::Dyn),
        Type::List(item, size) => Type::List(Box::new(put(item, letters)), *size),
        Type::Optional(inner) => Type::Optional(Box::new(put(inner, letters))),
        Type::Map(key, value, size) => Type::Map(
            Box::new(put(key, letters)),
            Box::new(put(value, letters)),
            *size,
        ),
        other => other.clone(),
    }
}

/// How an operator is written.
fn token(name: &str) -> String {
    match name {
        "_?_:_" => "?".into(),
        "_[_]" => "[".into(),
        "@in" => " in ".into(),
        "!_" => "!".into(),
        "-_" => "-".into(),
        name if name.starts_with('_') && name.ends_with('_') => name.trim_matches('_').into(),
        name => format!("{name}("),
    }
}

/// The first place of a token outside of quotes: its dot, its bracket, or its beginning.
fn place(source: &str, token: &str) -> usize {
    if token.is_empty() {
        return 0;
    }
    let mut quote = None;
    for (at, c) in source.char_indices() {
        match quote {
            Some(open) if c == open && !source[..at].ends_with('\\') => quote = None,
            Some(_) => {}
            None if c == '"' || c == '\'' => quote = Some(c),
            None if source[at..].starts_with(token) => {
                let word = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || c == '_');
                let begins = token.starts_with(|c: char| c.is_alphanumeric());
                let ends = token.ends_with(|c: char| c.is_alphanumeric());
                let inside = (begins && word(source[..at].chars().last()))
                    || (ends && word(source[at + token.len()..].chars().next()));
                if !inside {
                    return at
                        + if token.ends_with('(') {
                            token.len() - 1
                        } else {
                            0
                        }
                        + usize::from(token == " in ");
                }
            }
            None => {}
        }
    }
    0
}
