//! `matchConditions`: expressions over values without a schema.

use std::collections::BTreeMap;
use std::sync::Arc;

use kube_cel::cel::Value as Cel;
use kube_cel::cel::objects::{Key, Map};
use serde_json::Value;

use super::authorizer::{self, Ask};
use super::failure::Failure;
use super::types::{Object, Type};
use super::{check, evaluate};

/// What is wrong with a condition before it is ever evaluated.
pub(crate) fn problem(source: &str) -> Option<String> {
    match checked(source, &variables()) {
        Ok(gives) => (!gives.fits(&Type::Bool)).then(|| "must evaluate to bool".into()),
        Err(why) => Some(why),
    }
}

/// The type of an expression.
///
/// # Errors
/// Why it cannot be compiled.
pub(super) fn checked(source: &str, known: &[(&str, Type)]) -> Result<Type, String> {
    let parsed = check::parse(source);
    let checked = parsed.and_then(|parsed| check::check(source, &parsed, known));
    let checked = checked.map_err(|why| format!("compilation failed: {why}"))?;
    Ok(checked.gives)
}

/// Whether a condition holds.
///
/// # Errors
/// Why it has no value.
pub(crate) fn holds(source: &str, given: &[(&str, Cel)], ask: Ask<'_>) -> Result<bool, String> {
    truth(value(source, given, ask))
}

/// The value of an expression.
pub(super) fn value(source: &str, given: &[(&str, Cel)], ask: Ask<'_>) -> Result<Cel, Failure> {
    // No type says what a round of a loop costs: each costs one.
    let rounds = BTreeMap::new();
    let parsed = check::parse(source).map_err(Failure::Broken)?;
    evaluate::evaluate(&parsed, given, Some(&rounds), Some(ask))
}

/// Whether a value is true, or in words why there is none.
pub(super) fn truth(value: Result<Cel, Failure>) -> Result<bool, String> {
    match value {
        Ok(Cel::Bool(holds)) => Ok(holds),
        Ok(_) => Err("cel expression must evaluate to a bool".into()),
        Err(why) => Err(words(why)),
    }
}

/// Why there is no value.
pub(super) fn words(why: Failure) -> String {
    match why {
        Failure::Broken(why) => why,
        Failure::Overload => "no such overload".into(),
        Failure::Spent => "operation cancelled: actual cost limit exceeded".into(),
    }
}

/// A value as conditions see it.
pub(crate) fn of(value: &Value) -> Cel {
    match value {
        Value::Null => Cel::Null,
        Value::Bool(b) => Cel::Bool(*b),
        Value::Number(n) => match (n.as_i64(), n.as_f64()) {
            (Some(n), _) => Cel::Int(n),
            (None, Some(n)) => Cel::Float(n),
            (None, None) => Cel::Null,
        },
        Value::String(text) => Cel::String(Arc::new(text.clone())),
        Value::Array(list) => Cel::List(Arc::new(list.iter().map(of).collect())),
        Value::Object(map) => {
            let entries = map
                .iter()
                .map(|(k, v)| (Key::String(Arc::new(k.clone())), of(v)));
            Cel::Map(Map {
                map: Arc::new(entries.collect()),
            })
        }
    }
}

/// The variables of conditions: the request is that of `admission.k8s.io/v1`, without the objects.
pub(super) fn variables() -> [(&'static str, Type); 4] {
    let text = || Type::Text(0);
    let object = |name: &str, fields: Vec<(&str, Type)>| {
        let fields: BTreeMap<String, Type> =
            fields.into_iter().map(|(n, t)| (n.into(), t)).collect();
        Type::Object(Arc::new(Object::new(name, fields)))
    };
    let texts = || Type::List(Box::new(text()), 0);
    let named = |name: &str, last: &str| {
        let fields = vec![("group", text()), ("version", text()), (last, text())];
        object(name, fields)
    };
    let kind = || named("kubernetes.GroupVersionKind", "kind");
    let resource = || named("kubernetes.GroupVersionResource", "resource");
    let user = object(
        "kubernetes.UserInfo",
        vec![
            ("username", text()),
            ("uid", text()),
            ("groups", texts()),
            ("extra", Type::Map(Box::new(text()), Box::new(texts()), 0)),
        ],
    );
    let request = object(
        "kubernetes.AdmissionRequest",
        vec![
            ("kind", kind()),
            ("resource", resource()),
            ("subResource", text()),
            ("requestKind", kind()),
            ("requestResource", resource()),
            ("requestSubResource", text()),
            ("name", text()),
            ("namespace", text()),
            ("operation", text()),
            ("userInfo", user),
            ("dryRun", Type::Bool),
            ("options", Type::Dyn),
        ],
    );
    [
        ("object", Type::Dyn),
        ("oldObject", Type::Dyn),
        ("request", request),
        authorizer::variable(),
    ]
}
