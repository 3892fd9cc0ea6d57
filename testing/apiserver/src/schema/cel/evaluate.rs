//! The evaluation of expressions as cel-go does it: failures that a loop or an operator may forget, optional values,
//! loops over two variables. Functions of the libraries are those of kube-cel.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use kube_cel::cel::Value as Cel;
use kube_cel::cel::common::ast::{
    CallExpr, ComprehensionExpr, EntryExpr, Expr, IdedExpr, LiteralValue, SelectExpr,
};
use kube_cel::cel::objects::{Key, Map};

use super::authorizer::{self, Ask};
use super::expand::INSERT;
use super::failure::Failure;
use super::functions;
use super::operators::{self, Kind, items, none, opened, some};
use super::standard;
use super::value::MOST;

type Outcome = Result<Cel, Failure>;

/// Evaluates an expression with variables; `rounds` is what the rounds of its loops cost, if that is to be counted.
pub(super) fn evaluate(
    expression: &IdedExpr,
    variables: &[(&str, Cel)],
    rounds: Option<&BTreeMap<u64, u64>>,
    ask: Option<Ask<'_>>,
) -> Outcome {
    let scope = variables.iter();
    let mut evaluation = Evaluation {
        scope: scope
            .map(|(n, v)| ((*n).to_owned(), Ok(v.clone())))
            .collect(),
        rounds,
        ask,
        left: MOST,
    };
    let result = evaluation.of(expression);
    match evaluation.left {
        // An operator may have forgotten it.
        0 => Err(Failure::Spent),
        _ => result,
    }
}

struct Evaluation<'a> {
    scope: Vec<(String, Outcome)>,
    rounds: Option<&'a BTreeMap<u64, u64>>,
    ask: Option<Ask<'a>>,
    left: u64,
}

impl Evaluation<'_> {
    fn of(&mut self, expression: &IdedExpr) -> Outcome {
        match &expression.expr {
            Expr::Literal(literal) => Ok(of_literal(literal)),
            Expr::Ident(name) => self.variable(name),
            Expr::Select(select) => self.select(select),
            Expr::Call(call) => self.call(call),
            Expr::List(list) => {
                let mut all = Vec::with_capacity(list.elements.len());
                for (n, element) in list.elements.iter().enumerate() {
                    let value = self.of(element)?;
                    match list.optional_indices.contains(&n) {
                        true => all.extend(opened(&value).ok_or(Failure::Overload)?),
                        false => all.push(value),
                    }
                }
                Ok(Cel::List(all.into()))
            }
            Expr::Map(map) => {
                let mut all = HashMap::new();
                for entry in &map.entries {
                    let EntryExpr::MapEntry(entry) = &entry.expr else {
                        return Err(Failure::Overload);
                    };
                    let key = operators::key(self.of(&entry.key)?)?;
                    let value = self.of(&entry.value)?;
                    let value = match entry.optional {
                        true => opened(&value).ok_or(Failure::Overload)?,
                        false => Some(value),
                    };
                    if let Some(value) = value {
                        operators::insert(&mut all, key, value)?;
                    }
                }
                Ok(Cel::Map(Map { map: all.into() }))
            }
            Expr::Comprehension(loops) => self.comprehension(expression.id, loops),
            Expr::Struct(_) | Expr::Unspecified => Err(Failure::Overload),
        }
    }

    fn spend(&mut self, price: u64) -> Result<(), Failure> {
        self.left = self.left.saturating_sub(price);
        match self.left {
            0 => Err(Failure::Spent),
            _ => Ok(()),
        }
    }

    fn variable(&self, name: &str) -> Outcome {
        if let Some((_, value)) = self.scope.iter().rev().find(|(n, _)| n == name) {
            return value.clone();
        }
        match functions::TYPES.contains(&name) {
            true => Ok(Kind::of(name)),
            false => Err(Failure::Broken(format!("no such attribute(s): {name}"))),
        }
    }

    fn known(&self, name: &str) -> bool {
        self.scope.iter().any(|(n, _)| n == name)
    }

    fn select(&mut self, select: &SelectExpr) -> Outcome {
        if let Some(name) = functions::qualified_type(select)
            && !self.known(name.split('.').next().unwrap_or_default())
        {
            return Ok(Kind::of(name));
        }
        let operand = self.of(&select.operand)?;
        if let Some(found) = authorizer::field(&operand, &select.field) {
            return Ok(found);
        }
        if let Some(found) = operators::variable(&operand, &select.field) {
            return match select.test {
                true => Ok(Cel::Bool(true)),
                false => found,
            };
        }
        let field = Cel::from(select.field.as_str());
        if let Some(held) = opened(&operand) {
            let found = held
                .map(|held| operators::find(&held, &field))
                .transpose()?;
            let found = found.flatten();
            return Ok(match select.test {
                true => Cel::Bool(found.is_some()),
                false => found.map_or_else(none, flat),
            });
        }
        let found = operators::find(&operand, &field)?;
        match select.test {
            true => Ok(Cel::Bool(found.is_some())),
            false => found.ok_or_else(|| Failure::Broken(format!("no such key: {}", select.field))),
        }
    }

    fn call(&mut self, call: &CallExpr) -> Outcome {
        let mut target = call.target.as_deref();
        let mut name = call.func_name.clone();
        // A function in a namespace looks like a member of a variable.
        if let Some(IdedExpr {
            expr: Expr::Ident(space),
            ..
        }) = target
            && !self.known(space)
            && functions::overloads(&format!("{space}.{name}")).is_some()
        {
            name = format!("{space}.{name}");
            target = None;
        }
        match (name.as_str(), target, call.args.as_slice()) {
            ("_&&_", None, [one, other]) => return self.either(one, other, false),
            ("_||_", None, [one, other]) => return self.either(one, other, true),
            ("_?_:_", None, [condition, yes, no]) => {
                return match self.of(condition)? {
                    Cel::Bool(true) => self.of(yes),
                    Cel::Bool(false) => self.of(no),
                    _ => Err(Failure::Overload),
                };
            }
            ("@not_strictly_false", None, [condition]) => {
                let value = self.of(condition);
                return Ok(Cel::Bool(!matches!(value, Ok(Cel::Bool(false)))));
            }
            ("or" | "orValue", Some(optional), [other]) => {
                let optional = self.of(optional)?;
                return match (opened(&optional).ok_or(Failure::Overload)?, name.as_str()) {
                    (Some(_), "or") => Ok(optional),
                    (Some(held), _) => Ok(held),
                    (None, _) => self.of(other),
                };
            }
            _ => {}
        }
        let mut given = Vec::new();
        for operand in target.into_iter().chain(&call.args) {
            given.push(self.of(operand)?);
        }
        if authorizer::asks(&name, &given) {
            self.spend(authorizer::PRICE)?;
        }
        match authorizer::call(&name, &given, self.ask) {
            Some(found) => found,
            None => standard::call(&name, target.is_some(), given),
        }
    }

    /// And, or: one side that decides is enough, whatever is wrong with the other.
    fn either(&mut self, one: &IdedExpr, other: &IdedExpr, decides: bool) -> Outcome {
        let first = self.of(one);
        if matches!(first, Ok(Cel::Bool(b)) if b == decides) {
            return first;
        }
        let second = self.of(other);
        match (first, second) {
            (_, Ok(Cel::Bool(b))) if b == decides => Ok(Cel::Bool(b)),
            (Ok(Cel::Bool(_)), Ok(Cel::Bool(b))) => Ok(Cel::Bool(b)),
            (Err(why), _) | (Ok(Cel::Bool(_)), Err(why)) => Err(why),
            _ => Err(Failure::Overload),
        }
    }

    fn comprehension(&mut self, id: u64, loops: &ComprehensionExpr) -> Outcome {
        let outside = self.scope.len();
        let result = self.looped(id, loops);
        // Who forgets a failure must not see the variables of the loop.
        self.scope.truncate(outside);
        result
    }

    fn looped(&mut self, id: u64, loops: &ComprehensionExpr) -> Outcome {
        let range = self.of(&loops.iter_range)?;
        let rounds = rounds_of(&range, loops.iter_var2.is_some()).ok_or(Failure::Overload)?;
        let price = self.rounds.map(|r| r.get(&id).copied().unwrap_or(1));
        let outside = self.scope.len();
        let start = self.of(&loops.accu_init);
        self.scope.push((loops.accu_var.clone(), start));
        let collects = Collects::of(loops);
        for (one, other) in rounds {
            if let Some(price) = price {
                self.spend(price)?;
            }
            let goes_on =
                collects.is_some() || self.of(&loops.loop_cond).map(|c| c == Cel::Bool(true))?;
            if !goes_on {
                break;
            }
            self.scope.push((loops.iter_var.clone(), Ok(one)));
            if let (Some(name), Some(other)) = (&loops.iter_var2, other) {
                self.scope.push((name.clone(), Ok(other)));
            }
            let next = match &collects {
                Some(collects) => self.collect(collects, outside),
                None => Some(self.of(&loops.loop_step)),
            };
            self.scope.truncate(outside + 1);
            match next {
                Some(Err(why)) if collects.is_some() => return Err(why),
                Some(next) => self.scope[outside].1 = next,
                None => {}
            }
        }
        self.of(&loops.result)
    }

    /// A round of a loop that only adds to what it has; `None` where it leaves it as it is.
    fn collect(&mut self, collects: &Collects<'_>, place: usize) -> Option<Outcome> {
        match collects.filter.map(|f| self.of(f)) {
            None | Some(Ok(Cel::Bool(true))) => {}
            Some(Ok(Cel::Bool(false))) => return None,
            Some(Ok(_)) => return Some(Err(Failure::Overload)),
            Some(Err(why)) => return Some(Err(why)),
        }
        let mut added = Vec::new();
        for part in collects.added {
            match self.of(part) {
                Ok(value) => added.push(value),
                Err(why) => return Some(Err(why)),
            }
        }
        // Taken out, so that nothing is copied.
        let so_far = std::mem::replace(&mut self.scope[place].1, Ok(Cel::Null));
        Some(so_far.and_then(|so_far| operators::add_all(so_far, added)))
    }
}

/// A loop whose step adds to a list or a map: done in place, for a copy in each round would be dear.
struct Collects<'a> {
    filter: Option<&'a IdedExpr>,
    added: &'a [IdedExpr],
}

impl<'a> Collects<'a> {
    fn of(loops: &'a ComprehensionExpr) -> Option<Self> {
        let call = |expression: &'a IdedExpr| match &expression.expr {
            Expr::Call(call) if call.target.is_none() => {
                Some((call.func_name.as_str(), call.args.as_slice()))
            }
            _ => None,
        };
        let is_result =
            |e: &IdedExpr| matches!(&e.expr, Expr::Ident(name) if *name == loops.accu_var);
        let (filter, step) = match call(&loops.loop_step)? {
            ("_?_:_", [filter, step, other]) if is_result(other) => (Some(filter), call(step)?),
            step => (None, step),
        };
        let added = match step {
            ("_+_", [result, item]) if is_result(result) => match &item.expr {
                Expr::List(list) if list.optional_indices.is_empty() => list.elements.as_slice(),
                _ => return None,
            },
            (INSERT, [result, added @ ..]) if is_result(result) => added,
            _ => return None,
        };
        Some(Self { filter, added })
    }
}

/// What a loop goes over: items or keys; with two variables, places and items, or keys and values. Keys are in order.
fn rounds_of(range: &Cel, two: bool) -> Option<Vec<(Cel, Option<Cel>)>> {
    if let Some(items) = items(range) {
        let number = |n: usize| Cel::Int(i64::try_from(n).unwrap_or(i64::MAX));
        let rounds = items.iter().cloned();
        return Some(match two {
            true => {
                let placed = rounds.enumerate();
                placed.map(|(n, item)| (number(n), Some(item))).collect()
            }
            false => rounds.map(|item| (item, None)).collect(),
        });
    }
    let Cel::Map(map) = range else {
        return None;
    };
    let ordered: BTreeMap<&Key, &Cel> = map.map.iter().collect();
    let rounds = ordered.into_iter();
    Some(rounds.map(|(k, v)| (k.into(), Some(v.clone()))).collect())
}

/// The optional value that something is, or one that holds it.
fn flat(value: Cel) -> Cel {
    match opened(&value) {
        Some(_) => value,
        None => some(value),
    }
}

fn of_literal(literal: &LiteralValue) -> Cel {
    match literal {
        LiteralValue::Boolean(b) => Cel::Bool(*b.inner()),
        LiteralValue::Bytes(bytes) => Cel::Bytes(Arc::new(bytes.inner().to_vec())),
        LiteralValue::Double(n) => Cel::Float(*n.inner()),
        LiteralValue::Int(n) => Cel::Int(*n.inner()),
        LiteralValue::Null => Cel::Null,
        LiteralValue::String(text) => Cel::from(text.inner()),
        LiteralValue::UInt(n) => Cel::UInt(*n.inner()),
    }
}
