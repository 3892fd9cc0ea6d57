//! `matchConditions`: CEL expressions over the object, the one it replaces, and the request.

use serde_json::Value;

use crate::schema::authorizer::{self, Ask, Question};
use crate::schema::condition;

/// Whether every condition holds. One that is false decides at once, whatever fails before it; else the failures.
pub(super) fn hold(
    conditions: &[Value],
    object: Option<&Value>,
    old: Option<&Value>,
    request: &Value,
    ask: Ask<'_>,
) -> Result<bool, String> {
    let mut failures = Vec::new();
    for condition in conditions {
        let expression = condition["expression"].as_str().unwrap_or("");
        let mut variables = Vec::new();
        if expression.contains("authorizer") {
            variables.push(("authorizer", authorizer::of(about(request))));
        }
        // Converting a whole object costs far more than a condition does.
        for (name, value) in [
            ("object", object),
            ("oldObject", old),
            ("request", Some(request)),
        ] {
            let paths = selections(expression, name);
            if !paths.is_empty() {
                let paths = Vec::from_iter(paths.iter().map(Vec::as_slice));
                let part = part(value.unwrap_or(&Value::Null), &paths);
                variables.push((name, condition::of(&part)));
            }
        }
        let why = match condition::holds(expression, &variables, ask) {
            Ok(true) => continue,
            Ok(false) => return Ok(false),
            Err(why) => why,
        };
        failures.push(format!(
            "expression '{expression}' resulted in error: {why}"
        ));
    }
    match failures.as_slice() {
        [] => Ok(true),
        [only] => Err(only.clone()),
        many => Err(format!("[{}]", many.join(", "))),
    }
}

/// For each place where an expression names a variable, the fields that it selects there.
fn selections<'a>(expression: &'a str, variable: &str) -> Vec<Vec<&'a str>> {
    let after = |(at, _)| {
        let rest = &expression[at + variable.len()..];
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != '.');
        let (chain, rest) = rest.split_at(end.unwrap_or(rest.len()));
        let mut path = Vec::from_iter(chain.split('.').skip(1));
        // The last part is a function, or is spelled in another way.
        if rest.trim_start().starts_with('(') || chain.ends_with('.') {
            path.pop();
        }
        path
    };
    expression.match_indices(variable).map(after).collect()
}

/// A value with only what is at these paths.
fn part(value: &Value, paths: &[&[&str]]) -> Value {
    let Some(fields) = value.as_object() else {
        return value.clone();
    };
    if paths.iter().any(|path| path.is_empty()) {
        return value.clone();
    }
    let selected = fields.iter().filter_map(|(key, field)| {
        let below = paths.iter().filter(|path| path[0] == key);
        let below = Vec::from_iter(below.map(|path| &path[1..]));
        (!below.is_empty()).then(|| (key.clone(), part(field, &below)))
    });
    Value::Object(selected.collect())
}

/// The request itself, as `authorizer.requestResource` asks about it.
pub(super) fn about(request: &Value) -> Question {
    let text = |at: &str| {
        let text = request.pointer(at).and_then(Value::as_str);
        text.unwrap_or_default().to_owned()
    };
    Question {
        group: text("/requestResource/group"),
        resource: text("/requestResource/resource"),
        subresource: text("/requestSubResource"),
        namespace: text("/namespace"),
        name: text("/name"),
        ..Question::default()
    }
}

#[cfg(test)]
mod tests {
    use crate::schema::condition::problem;
    use serde_json::json;

    use super::*;

    fn conditions(expressions: &[&str]) -> Vec<Value> {
        expressions
            .iter()
            .map(|e| json!({"name": "c", "expression": e}))
            .collect()
    }

    fn nobody(_: &Question) -> (bool, String) {
        (false, String::new())
    }

    #[test]
    fn conditions_ask_what_the_user_may_do_with_what() {
        let request = json!({
            "requestResource": {"group": "apps", "version": "v1", "resource": "deployments"},
            "requestSubResource": "scale", "namespace": "shop", "name": "web",
        });
        let asked = std::cell::RefCell::new(Vec::new());
        let ask = |question: &Question| {
            asked.borrow_mut().push(question.clone());
            (question.verb == "get", "because".to_owned())
        };
        let held = |expression: &str| {
            assert_eq!(problem(expression), None, "{expression}");
            hold(&conditions(&[expression]), None, None, &request, &ask)
        };
        let question = |fill: &dyn Fn(&mut Question)| {
            let mut question = Question {
                verb: "get".into(),
                ..Question::default()
            };
            fill(&mut question);
            question
        };
        for (expression, expected) in [
            (
                "authorizer.requestResource.check('get').allowed()",
                question(&|q| {
                    q.group = "apps".into();
                    q.resource = "deployments".into();
                    q.subresource = "scale".into();
                    q.namespace = "shop".into();
                    q.name = "web".into();
                }),
            ),
            (
                "authorizer.path('/healthz').check('get').reason() == 'because'",
                question(&|q| q.path = "/healthz".into()),
            ),
            (
                "authorizer.serviceAccount('shop', 'web').group('').resource('pods').subresource('log').namespace('n').name('x').check('get').allowed()",
                question(&|q| {
                    q.account = Some(("shop".into(), "web".into()));
                    q.resource = "pods".into();
                    q.subresource = "log".into();
                    q.namespace = "n".into();
                    q.name = "x".into();
                }),
            ),
            (
                "!authorizer.group('').resource('pods').check('get').errored() && authorizer.group('').resource('pods').check('get').error() == ''",
                question(&|q| q.resource = "pods".into()),
            ),
        ] {
            assert_eq!(held(expression), Ok(true), "{expression}");
            assert_eq!(asked.borrow().last(), Some(&expected), "{expression}");
            asked.borrow_mut().clear();
        }
        let other = "authorizer.group('').resource('pods').check('delete').allowed()";
        assert_eq!(held(other), Ok(false));
        // Two looks are what an expression has the budget for.
        let thrice = "[1, 2, 3].all(n, authorizer.path('/').check('get').allowed())";
        let told = held(thrice).unwrap_err();
        assert!(told.ends_with("actual cost limit exceeded"), "{told}");
        for (expression, why) in [
            (
                "authorizer.path('').check('get').allowed()",
                "path must not be empty",
            ),
            (
                "authorizer.group('').resource('').check('get').allowed()",
                "resource must not be empty",
            ),
            (
                "authorizer.serviceAccount('shop', 'A').path('/').check('get').allowed()",
                "Invalid service account name",
            ),
        ] {
            let told = held(expression).unwrap_err();
            assert!(told.contains(why), "{expression}: {told}");
        }
    }

    #[test]
    fn a_condition_that_would_take_for_ever_or_all_memory_is_given_up() {
        let list = vec!["0"; 200].join(", ");
        let deep = ["a", "b", "c", "d"]
            .iter()
            .fold("true".to_owned(), |inner, v| {
                format!("[{list}].all({v}, {inner})")
            });
        let object = json!({"text": "x".repeat(10_000), "list": vec![""; 5_000]});
        for expression in [
            deep.as_str(),
            "object.text.replace('', object.text) != ''",
            "object.list.join(object.text) != ''",
        ] {
            assert_eq!(problem(expression), None);
            let told = hold(
                &conditions(&[expression]),
                Some(&object),
                None,
                &json!({}),
                &nobody,
            );
            let told = told.unwrap_err();
            assert!(told.ends_with("actual cost limit exceeded"), "{told}");
        }
        let short = "object.text.replace('x', 'yz').size() == 20000 && object.list.join('-') != ''";
        let held = hold(
            &conditions(&[short]),
            Some(&object),
            None,
            &json!({}),
            &nobody,
        );
        assert_eq!(held, Ok(true));
    }

    #[test]
    fn a_condition_sees_all_that_it_selects() {
        let object = json!({"metadata": {"name": "ab"}, "spec": {"n": 3, "m": {"a-b": 1}}});
        for expression in [
            "object.metadata.name.endsWith('b') && object.spec.n == 3",
            "object.spec.size() == 2 && object.size () == 2",
            "object.spec.m['a-b'] == 1 && object['spec'].n == 3",
            "object.spec.?n.orValue(0) == 3",
            "object .spec. n == 3",
            "has(object.spec.n) && !has(object.spec.x) && !has(object.status)",
            "object.spec.all(key, key.size() == 1) && 'm' in object.spec",
        ] {
            let all = conditions(&[expression]);
            let held = hold(&all, Some(&object), None, &json!({}), &nobody);
            assert_eq!(held, Ok(true), "{expression}");
        }
    }

    #[test]
    fn one_false_condition_outweighs_failures_and_failures_are_told() {
        let object = json!({"metadata": {"name": "a"}, "spec": {"n": 3}});
        let request = json!({"operation": "CREATE", "userInfo": {"groups": ["system:nodes"]}});
        let hold = |e: &[&str]| hold(&conditions(e), Some(&object), None, &request, &nobody);
        assert_eq!(hold(&["object.spec.n > 2", "oldObject == null"]), Ok(true));
        assert_eq!(
            hold(&["!('system:nodes' in request.userInfo.groups)"]),
            Ok(false)
        );
        assert_eq!(
            hold(&["object.spec.nope == 1", "request.operation == 'DELETE'"]),
            Ok(false)
        );
        assert_eq!(
            hold(&["object.spec.nope == 1", "true"]),
            Err("expression 'object.spec.nope == 1' resulted in error: no such key: nope".into())
        );
        assert!(
            hold(&["object.spec.nope == 1", "object.nope == 1"])
                .unwrap_err()
                .starts_with("[expression")
        );
        assert!(problem("object.spec.n >").is_some());
        assert_eq!(problem("object.spec.n > 1"), None);
        assert_eq!(
            problem("!has(oldObject.spec) && request.userInfo.groups.exists(g, g == 'a')"),
            None
        );
        for (expression, why) in [
            ("request.object.spec.n > 1", "undefined field 'object'"),
            ("objekt.spec.n > 1", "undeclared reference to 'objekt'"),
            ("request.name.matches('(')", "invalid matches argument"),
            ("request.name + 'a'", "must evaluate to bool"),
            (
                "authorizer.group('').check('get').allowed()",
                "no matching overload for 'check'",
            ),
            (
                "authorizer.requestResource.check('get')",
                "must evaluate to bool",
            ),
            (
                "authorizer.resource.check('get').allowed()",
                "does not support field selection",
            ),
        ] {
            let told = problem(expression).unwrap_or_default();
            assert!(told.contains(why), "{expression}: {told}");
        }
    }
}
