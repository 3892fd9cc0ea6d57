//! Macros that the parser does not know: loops over two variables, and `optMap` and `optFlatMap`. They become the loops
//! that it makes of others, so that nobody after it has to know them.

use kube_cel::cel::common::ast::{
    CallExpr, ComprehensionExpr, EntryExpr, Expr, IdedExpr, ListExpr, LiteralValue, MapExpr,
    operators as op,
};

/// The variable that a loop fills, as the parser names it; no expression can name it.
const RESULT: &str = "@result";
/// What is put into a map: a key and a value, or all of another map. No key can be there twice.
pub(super) const INSERT: &str = "@insert";

/// Replaces the macros of an expression and of all below it.
///
/// # Errors
/// What is no name where a name must be.
pub(super) fn expand(expression: &mut IdedExpr) -> Result<(), String> {
    // Ids tell loops from each other; those of the parser are small.
    walk(expression, &mut (1 << 32))
}

fn walk(expression: &mut IdedExpr, next: &mut u64) -> Result<(), String> {
    match &mut expression.expr {
        Expr::Call(call) => {
            for part in call.target.iter_mut().map(|t| &mut **t) {
                walk(part, next)?;
            }
            for part in &mut call.args {
                walk(part, next)?;
            }
        }
        Expr::Select(select) => walk(&mut select.operand, next)?,
        Expr::List(list) => {
            for part in &mut list.elements {
                walk(part, next)?;
            }
        }
        Expr::Map(map) => {
            for entry in &mut map.entries {
                if let EntryExpr::MapEntry(entry) = &mut entry.expr {
                    walk(&mut entry.key, next)?;
                    walk(&mut entry.value, next)?;
                }
            }
        }
        Expr::Comprehension(loops) => {
            for part in [
                &mut loops.iter_range,
                &mut loops.accu_init,
                &mut loops.loop_cond,
                &mut loops.loop_step,
                &mut loops.result,
            ] {
                walk(part, next)?;
            }
        }
        _ => {}
    }
    if let Expr::Call(call) = &expression.expr
        && call.target.is_some()
        && let Some(loops) = replaced(call, next)?
    {
        *next += 1;
        expression.id = *next;
        expression.expr = Expr::Comprehension(Box::new(loops));
    }
    Ok(())
}

fn replaced(call: &CallExpr, next: &mut u64) -> Result<Option<ComprehensionExpr>, String> {
    let (Some(target), arguments) = (&call.target, call.args.as_slice()) else {
        return Ok(None);
    };
    let target = (**target).clone();
    let name = call.func_name.as_str();
    if let ("optMap" | "optFlatMap", [variable, body]) = (name, arguments) {
        *next += 1;
        return Ok(Some(optional(target, ident(variable)?, body, name, *next)));
    }
    let (key, value, filter, body) = match arguments {
        [key, value, body] => (key, value, None, body),
        [key, value, filter, body] if name.starts_with("transform") => {
            (key, value, Some(filter), body)
        }
        _ => return Ok(None),
    };
    let body = body.clone();
    let insert = |arguments| global(INSERT, arguments);
    let (init, condition, step) = match name {
        "all" => (
            literal(LiteralValue::Boolean(true.into())),
            global(op::NOT_STRICTLY_FALSE, vec![result()]),
            global(op::LOGICAL_AND, vec![result(), body]),
        ),
        "exists" => {
            let not = global(op::LOGICAL_NOT, vec![result()]);
            (
                literal(LiteralValue::Boolean(false.into())),
                global(op::NOT_STRICTLY_FALSE, vec![not]),
                global(op::LOGICAL_OR, vec![result(), body]),
            )
        }
        "existsOne" | "exists_one" => {
            let more = global(op::ADD, vec![result(), one()]);
            (
                literal(LiteralValue::Int(0.into())),
                always(),
                global(op::CONDITIONAL, vec![body, more, result()]),
            )
        }
        "transformList" => {
            let item = of(Expr::List(ListExpr::new(vec![body])));
            let empty = of(Expr::List(ListExpr::new(Vec::new())));
            (empty, always(), global(op::ADD, vec![result(), item]))
        }
        "transformMap" => (
            of(Expr::Map(MapExpr::default())),
            always(),
            insert(vec![result(), key.clone(), body]),
        ),
        "transformMapEntry" => (
            of(Expr::Map(MapExpr::default())),
            always(),
            insert(vec![result(), body]),
        ),
        _ => return Ok(None),
    };
    let step = match filter {
        Some(filter) => global(op::CONDITIONAL, vec![filter.clone(), step, result()]),
        None => step,
    };
    let outcome = match name {
        "existsOne" | "exists_one" => global(op::EQUALS, vec![result(), one()]),
        _ => result(),
    };
    Ok(Some(ComprehensionExpr {
        iter_range: target,
        iter_var: ident(key)?,
        iter_var2: Some(ident(value)?),
        accu_var: RESULT.to_owned(),
        accu_init: init,
        loop_cond: condition,
        loop_step: step,
        result: outcome,
    }))
}

/// `target.hasValue() ? optional.of(body) : optional.none()` with the value under a name. The target is evaluated once.
fn optional(
    target: IdedExpr,
    variable: String,
    body: &IdedExpr,
    name: &str,
    id: u64,
) -> ComprehensionExpr {
    let held = format!("@optional{id}");
    let of_held = |function: &str| member(variable_of(&held), function, Vec::new());
    let space = || variable_of("optional");
    let mut bound = of(Expr::Comprehension(Box::new(binding(
        variable,
        of_held("value"),
        body.clone(),
    ))));
    bound.id = id;
    let some = match name {
        "optMap" => member(space(), "of", vec![bound]),
        _ => bound,
    };
    let none = member(space(), "none", Vec::new());
    let choice = global(op::CONDITIONAL, vec![of_held("hasValue"), some, none]);
    binding(held, target, choice)
}

/// A loop of no rounds, which gives a name to a value.
fn binding(name: String, value: IdedExpr, body: IdedExpr) -> ComprehensionExpr {
    ComprehensionExpr {
        iter_range: of(Expr::List(ListExpr::new(Vec::new()))),
        iter_var: "@unused".to_owned(),
        iter_var2: None,
        accu_init: value,
        loop_cond: literal(LiteralValue::Boolean(false.into())),
        loop_step: variable_of(&name),
        accu_var: name,
        result: body,
    }
}

fn ident(expression: &IdedExpr) -> Result<String, String> {
    match &expression.expr {
        Expr::Ident(name) => Ok(name.clone()),
        _ => Err("ERROR: <input>:1:1: argument must be a simple name".to_owned()),
    }
}

fn of(expr: Expr) -> IdedExpr {
    IdedExpr { id: 0, expr }
}

fn literal(value: LiteralValue) -> IdedExpr {
    of(Expr::Literal(value))
}

fn always() -> IdedExpr {
    literal(LiteralValue::Boolean(true.into()))
}

fn one() -> IdedExpr {
    literal(LiteralValue::Int(1.into()))
}

fn variable_of(name: &str) -> IdedExpr {
    of(Expr::Ident(name.to_owned()))
}

fn result() -> IdedExpr {
    variable_of(RESULT)
}

fn global(name: &str, args: Vec<IdedExpr>) -> IdedExpr {
    of(Expr::Call(CallExpr {
        func_name: name.to_owned(),
        target: None,
        args,
    }))
}

fn member(target: IdedExpr, name: &str, args: Vec<IdedExpr>) -> IdedExpr {
    of(Expr::Call(CallExpr {
        func_name: name.to_owned(),
        target: Some(Box::new(target)),
        args,
    }))
}
