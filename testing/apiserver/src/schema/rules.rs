//! Evaluates the CEL rules of a schema on a whole object.
//!
//! The levels are walked here and not by kube-cel, because `oldSelf` has to be correlated as the
//! API server does it: by key in lists of type `map`, and not at all in other lists.

use std::cell::OnceCell;

use serde_json::Value;

use super::cel::{self, Violations};
use super::lists::{OldItems, unchanged};
use super::node::{Additional, Node};
use crate::field_error::{child, index, key};

/// Evaluates all rules on a whole object. `settled`: whether the old one has passed them.
pub(crate) fn check(node: &Node, value: &Value, old: Option<&Value>, settled: bool) -> Violations {
    let mut found = Violations::default();
    let before = Before {
        old,
        whole: None,
        settled,
    };
    walk(node, value, before, true, "", &mut found);
    found
}

/// What a part of an object was before a write.
#[derive(Clone, Copy)]
struct Before<'a> {
    old: Option<&'a Value>,
    /// The least part around it of which is known what it was, and what it is.
    whole: Option<&'a Part<'a>>,
    settled: bool,
}

struct Part<'a> {
    node: &'a Node,
    old: &'a Value,
    new: &'a Value,
    /// Each item of a list without keys asks this of the whole list.
    same: OnceCell<bool>,
}

impl Before<'_> {
    /// Whether the part is as it was.
    fn same(self) -> bool {
        self.whole.is_some_and(|part| {
            let compare = || unchanged(part.node, part.old, part.new);
            *part.same.get_or_init(compare)
        })
    }
}

fn walk(
    node: &Node,
    value: &Value,
    before: Before<'_>,
    root: bool,
    path: &str,
    found: &mut Violations,
) {
    if value.is_null() || !node.ruled {
        return;
    }
    let own = before.old.map(|old| Part {
        node,
        old,
        new: value,
        same: OnceCell::new(),
    });
    let old = before.old.filter(|o| !o.is_null());
    let before = Before {
        old,
        whole: own.as_ref().or(before.whole),
        settled: before.settled,
    };
    if let Some(rules) = &node.rules {
        let previous = cel::Previous {
            value: old,
            settled: before.settled,
            same: &|| before.same(),
        };
        cel::evaluate(rules, value, previous, root || node.embedded, path, found);
    }
    match value {
        Value::Object(map) => {
            for (name, sub) in map {
                let (known, here) = match (node.properties.get(name), &node.additional) {
                    (Some(known), _) if known.ruled => (known, child(path, name)),
                    (None, Additional::Schema(known)) if known.ruled => (&**known, key(path, name)),
                    _ => continue,
                };
                let old = old.and_then(|o| o.get(name));
                walk(known, sub, Before { old, ..before }, false, &here, found);
            }
        }
        Value::Array(items) => {
            let Some(known) = node.items.as_deref().filter(|known| known.ruled) else {
                return;
            };
            let earlier = OldItems::of(node, old);
            for (n, item) in items.iter().enumerate() {
                let old = earlier.item(item);
                walk(
                    known,
                    item,
                    Before { old, ..before },
                    false,
                    &index(path, n),
                    found,
                );
            }
        }
        _ => {}
    }
}
