//! Values that the cel crate does not have (types, lists that are sets or maps), and the operators that know them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use kube_cel::cel::Value as Cel;
use kube_cel::cel::objects::{Key, Map, Opaque, OptionalValue};

use super::failure::{Failure, failure};

type Outcome = Result<Cel, Failure>;

/// A type as a value.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Kind(String);

impl Kind {
    pub fn of(name: &str) -> Cel {
        Cel::Opaque(Arc::new(Self(name.to_owned())))
    }

    pub fn name(&self) -> &str {
        &self.0
    }
}

impl Opaque for Kind {
    fn runtime_type_name(&self) -> &str {
        "type"
    }
}

/// A list of a schema whose order says nothing.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Unordered {
    items: Arc<Vec<Cel>>,
    /// The fields that tell the items of a map from each other; none for a set.
    keys: Vec<String>,
}

impl Opaque for Unordered {
    fn runtime_type_name(&self) -> &str {
        "list"
    }
}

impl Unordered {
    pub fn of(items: Vec<Cel>, keys: Vec<String>) -> Cel {
        let items = Arc::new(items);
        Cel::Opaque(Arc::new(Self { items, keys }))
    }

    /// Whether two items stand for the same place of the list.
    fn same(&self, one: &Cel, other: &Cel) -> bool {
        if self.keys.is_empty() {
            return equal(one, other);
        }
        self.keys.iter().all(|key| {
            let of = |item: &Cel| find(item, &Cel::from(key.as_str())).ok().flatten();
            match (of(one), of(other)) {
                (Some(one), Some(other)) => equal(&one, &other),
                (None, None) => true,
                _ => false,
            }
        })
    }
}

fn unordered(value: &Cel) -> Option<&Unordered> {
    match value {
        Cel::Opaque(opaque) => opaque.downcast_ref(),
        _ => None,
    }
}

/// The items of a list of either kind.
pub(super) fn items(value: &Cel) -> Option<&Arc<Vec<Cel>>> {
    match value {
        Cel::List(items) => Some(items),
        other => unordered(other).map(|list| &list.items),
    }
}

pub(super) fn some(value: Cel) -> Cel {
    Cel::Opaque(Arc::new(OptionalValue::of(value)))
}

pub(super) fn none() -> Cel {
    Cel::Opaque(Arc::new(OptionalValue::none()))
}

/// What an optional value holds; `None` if it is none.
pub(super) fn opened(value: &Cel) -> Option<Option<Cel>> {
    match value {
        Cel::Opaque(opaque) => {
            let optional = opaque.downcast_ref::<OptionalValue>()?;
            Some(optional.value().cloned())
        }
        _ => None,
    }
}

pub(super) fn key(value: Cel) -> Result<Key, Failure> {
    match value {
        Cel::Int(n) => Ok(Key::Int(n)),
        Cel::UInt(n) => Ok(Key::Uint(n)),
        Cel::Bool(b) => Ok(Key::Bool(b)),
        Cel::String(text) => Ok(Key::String(text)),
        _ => Err(Failure::Broken("unsupported key type".into())),
    }
}

pub(super) fn insert(map: &mut HashMap<Key, Cel>, key: Key, value: Cel) -> Result<(), Failure> {
    if map.contains_key(&key) {
        return Err(Failure::Broken(format!(
            "insert failed: key {key} already exists"
        )));
    }
    map.insert(key, value);
    Ok(())
}

/// What a loop has collected, and what a round adds: an item, a key and a value, or a map.
pub(super) fn add_all(so_far: Cel, added: Vec<Cel>) -> Outcome {
    match so_far {
        Cel::List(mut items) => {
            Arc::make_mut(&mut items).extend(added);
            Ok(Cel::List(items))
        }
        Cel::Map(mut map) => {
            let all = Arc::make_mut(&mut map.map);
            match <[Cel; 2]>::try_from(added) {
                Ok([one, value]) => insert(all, key(one)?, value)?,
                Err(added) => {
                    let Some(Cel::Map(more)) = added.first() else {
                        return Err(Failure::Overload);
                    };
                    let mut more: Vec<_> = more.map.iter().collect();
                    more.sort_by_key(|(key, _)| *key);
                    for (key, value) in more {
                        insert(all, key.clone(), value.clone())?;
                    }
                }
            }
            Ok(Cel::Map(map))
        }
        _ => Err(Failure::Overload),
    }
}

/// What a list has at a place, or a map under a key. What is neither has nothing anywhere: so it is `null` where a field
/// may be missing.
pub(super) fn find(container: &Cel, at: &Cel) -> Result<Option<Cel>, Failure> {
    if let Some(items) = items(container) {
        let place = match at {
            Cel::Int(n) => usize::try_from(*n).ok(),
            Cel::UInt(n) => usize::try_from(*n).ok(),
            Cel::Float(n) if n.fract() == 0.0 && *n >= 0.0 => Some(*n as usize),
            _ => return Err(Failure::Overload),
        };
        return Ok(place.and_then(|n| items.get(n)).cloned());
    }
    let Cel::Map(map) = container else {
        return Ok(None);
    };
    let found = match at {
        Cel::Float(n) if n.fract() == 0.0 && n.abs() < 9e18 => map.get(&Key::Int(*n as i64)),
        Cel::Float(_) => None,
        at => map.get(&key(at.clone())?),
    };
    Ok(found.cloned())
}

/// Numbers are equal across their types; other values of different types never are.
pub(super) fn equal(one: &Cel, other: &Cel) -> bool {
    if let (Some(left), Some(right)) = (items(one), items(other)) {
        let in_order = || left.iter().zip(right.iter()).all(|(a, b)| equal(a, b));
        return left.len() == right.len()
            && match unordered(one) {
                Some(list) => right.iter().all(|b| {
                    let mate = left.iter().find(|a| list.same(a, b));
                    mate.is_some_and(|a| equal(a, b))
                }),
                None => in_order(),
            };
    }
    match (one, other) {
        (Cel::Map(left), Cel::Map(right)) => {
            left.map.len() == right.map.len()
                && left
                    .map
                    .iter()
                    .all(|(key, a)| right.get(key).is_some_and(|b| equal(a, b)))
        }
        (Cel::Opaque(_), Cel::Opaque(_)) => match (opened(one), opened(other)) {
            (Some(Some(a)), Some(Some(b))) => equal(&a, &b),
            (Some(None), Some(None)) => true,
            (None, None) => one == other,
            _ => false,
        },
        _ => match ordering(one, other) {
            Some(Some(order)) => order.is_eq(),
            Some(None) => false,
            None => one == other,
        },
    }
}

/// How two numbers stand to each other, which may be of different types; `Some(None)` where one is not a number.
pub(super) fn ordering(one: &Cel, other: &Cel) -> Option<Option<std::cmp::Ordering>> {
    let whole = |value: &Cel| match value {
        Cel::Int(n) => Some(i128::from(*n)),
        Cel::UInt(n) => Some(i128::from(*n)),
        _ => None,
    };
    if let (Some(a), Some(b)) = (whole(one), whole(other)) {
        return Some(Some(a.cmp(&b)));
    }
    // A number with a fraction and a whole one: compared without losing digits of the whole one.
    let mixed = |a: f64, b: i128| match a {
        _ if a.is_nan() => None,
        _ if a >= 1e20 => Some(std::cmp::Ordering::Greater),
        _ if a <= -1e20 => Some(std::cmp::Ordering::Less),
        _ => {
            let floor = a.floor();
            let order = (floor as i128).cmp(&b);
            Some(match order.is_eq() && a > floor {
                true => std::cmp::Ordering::Greater,
                false => order,
            })
        }
    };
    match (one, other) {
        (Cel::Float(a), Cel::Float(b)) => Some(a.partial_cmp(b)),
        (Cel::Float(a), b) => whole(b).map(|b| mixed(*a, b)),
        (a, Cel::Float(b)) => whole(a).map(|a| mixed(*b, a).map(std::cmp::Ordering::reverse)),
        _ => None,
    }
}

/// Lists one after the other; a set takes what it does not have, a map replaces what has the same keys.
pub(super) fn add(one: Cel, other: Cel) -> Outcome {
    if let (Some(left), Some(right)) = (items(&one), items(&other)) {
        let Some(list) = unordered(&one) else {
            let all = left.iter().chain(right.iter()).cloned();
            return Ok(Cel::List(Arc::new(all.collect())));
        };
        let mut all = (**left).clone();
        for item in right.iter() {
            match all.iter_mut().find(|known| list.same(known, item)) {
                Some(known) => *known = item.clone(),
                None => all.push(item.clone()),
            }
        }
        return Ok(Unordered::of(all, list.keys.clone()));
    }
    if let (Cel::Bytes(a), Cel::Bytes(b)) = (&one, &other) {
        let both = [a.as_slice(), b.as_slice()].concat();
        return Ok(Cel::Bytes(Arc::new(both)));
    }
    (one + other).map_err(failure)
}

/// The name of a value's type.
pub(super) fn type_of(value: &Cel) -> String {
    let name = match value {
        Cel::Null => "null_type",
        Cel::Bool(_) => "bool",
        Cel::Int(_) => "int",
        Cel::UInt(_) => "uint",
        Cel::Float(_) => "double",
        Cel::String(_) => "string",
        Cel::Bytes(_) => "bytes",
        Cel::Duration(_) => "google.protobuf.Duration",
        Cel::Timestamp(_) => "google.protobuf.Timestamp",
        Cel::List(_) => "list",
        Cel::Map(Map { .. }) => "map",
        Cel::Function(..) => "function",
        Cel::Opaque(opaque) if opaque.downcast_ref::<OptionalValue>().is_some() => "optional_type",
        Cel::Opaque(opaque) => return opaque.runtime_type_name().to_owned(),
    };
    name.to_owned()
}

/// The variables of a policy; reading a variable that has no value fails as its expression did.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Variables(pub BTreeMap<String, Result<Cel, Failure>>);

impl Eq for Variables {}

impl Opaque for Variables {
    fn runtime_type_name(&self) -> &str {
        "kubernetes.variables"
    }
}

/// A variable of a policy; `None` where the value is another.
pub(super) fn variable(value: &Cel, name: &str) -> Option<Result<Cel, Failure>> {
    let Cel::Opaque(opaque) = value else {
        return None;
    };
    let variables = opaque.downcast_ref::<Variables>()?;
    variables.0.get(name).cloned()
}
