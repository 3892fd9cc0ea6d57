//! Whether somebody may give rights away: nobody makes or binds a role that may do more than they may themselves.
//!
//! Pure, as all of this: the words are those of kube-apiserver.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{Gone, Granted, Policy, User, granted, list, role_named, rules_of, text};

/// Why a role or a binding may not be written.
#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    /// It would give more than the user has.
    Forbidden(String),
    /// The role that is to be bound is not there.
    NoRole(Gone),
    /// The reference cannot be followed at all.
    BadReference(String),
    /// The role is of a kind that does not exist.
    UnknownKind(String),
}

/// Whether a user who is not trusted with more may write a Role or a ClusterRole: only with rules they hold in
/// its namespace ("" for a ClusterRole).
pub fn may_write_role(
    user: User<'_>,
    namespace: &str,
    new: &Value,
    old: Option<&Value>,
    policy: &Policy<'_>,
) -> Result<(), Refusal> {
    let held = granted(user, namespace, policy);
    let rules = new.get("rules").and_then(Value::as_array);
    let rules: Vec<&Value> = rules.into_iter().flatten().collect();
    let resource = match namespace {
        "" => "clusterroles",
        _ => "roles",
    };
    holds(user, &held, &rules, resource)?;
    // What a role gathers is not known beforehand, and who takes the rule away keeps it from shrinking.
    if gathers(new) || old.is_some_and(gathers) {
        let everything = [
            json!({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}),
            json!({"verbs": ["*"], "nonResourceURLs": ["*"]}),
        ];
        if !missing(&held, &everything.iter().collect::<Vec<_>>()).is_empty() {
            let why = "must have cluster-admin privileges to use the aggregationRule";
            return Err(Refusal::Forbidden(why.into()));
        }
    }
    Ok(())
}

/// Whether a user who is not trusted with the role may bind it: only if they hold all of its rules. `namespace` is that
/// of the binding.
pub fn may_bind(
    user: User<'_>,
    namespace: &str,
    reference: &Value,
    policy: &Policy<'_>,
) -> Result<(), Refusal> {
    let (kind, name) = (text(reference, "kind"), text(reference, "name"));
    match kind {
        "Role" if namespace.is_empty() => {
            return Err(Refusal::BadReference(
                "Namespace parameter required.".into(),
            ));
        }
        "Role" | "ClusterRole" if name.is_empty() => {
            return Err(Refusal::BadReference("Name parameter required.".into()));
        }
        "Role" | "ClusterRole" => {}
        _ => {
            let why = format!("unsupported role reference kind: {kind:?}");
            return Err(Refusal::UnknownKind(why));
        }
    }
    let role = role_named(kind, name, namespace, policy).map_err(Refusal::NoRole)?;
    let mut rules: Vec<&Value> = Vec::new();
    let _ = rules_of(role, policy, &mut BTreeSet::new(), &mut |rule| {
        if !rules.contains(&rule) {
            rules.push(rule);
        }
        std::ops::ControlFlow::Continue(())
    });
    let resource = match namespace {
        "" => "clusterrolebindings",
        _ => "rolebindings",
    };
    holds(user, &granted(user, namespace, policy), &rules, resource)
}

/// Whether an update changes nothing but what lets an object go: its finalizers and owners.
pub fn only_lets_go(new: &Value, old: &Value) -> bool {
    bare(new, true) == bare(old, true)
}

/// A copy without what counts for nothing: empty values, and the fields by which an object is let go.
fn bare(value: &Value, whole: bool) -> Option<Value> {
    const GO: [&str; 4] = ["ownerReferences", "finalizers", "selfLink", "managedFields"];
    let kept = match value {
        Value::Object(map) => {
            let fields = map.iter().filter_map(|(field, value)| {
                let mut value = value.clone();
                if whole && field == "metadata" {
                    let metadata = value.as_object_mut();
                    metadata
                        .into_iter()
                        .for_each(|m| m.retain(|f, _| !GO.contains(&f.as_str())));
                }
                Some((field.clone(), bare(&value, false)?))
            });
            Value::Object(fields.collect())
        }
        Value::Array(items) => {
            let items = items.iter().map(|i| bare(i, false).unwrap_or_default());
            Value::Array(items.collect())
        }
        other => other.clone(),
    };
    let empty = match &kept {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(map) => map.is_empty(),
        _ => false,
    };
    (!empty).then_some(kept)
}

fn gathers(role: &Value) -> bool {
    let selectors = role.pointer("/aggregationRule/clusterRoleSelectors");
    selectors
        .and_then(Value::as_array)
        .is_some_and(|l| !l.is_empty())
}

fn holds(
    user: User<'_>,
    held: &Granted<'_>,
    wanted: &[&Value],
    resource: &str,
) -> Result<(), Refusal> {
    let missing = missing(held, wanted);
    if missing.is_empty() {
        return Ok(());
    }
    let mut why = format!(
        "user {:?} (groups={}) is attempting to grant RBAC permissions not currently held:\n{}",
        user.name,
        quoted(user.groups),
        told(&missing).join("\n")
    );
    if !held.errors.is_empty() {
        let errors: Vec<String> = {
            let gone = held.errors.iter();
            gone.map(|g| g.by_resource(resource)).collect()
        };
        let errors = match errors.as_slice() {
            [only] => only.clone(),
            many => format!("[{}]", many.join(", ")),
        };
        why = format!("{why}; resolution errors: [{errors}]");
    }
    Err(Refusal::Forbidden(why))
}

/// The smallest part of a rule: one verb on one thing. It is held by a single rule or not at all.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part<'a> {
    Resource {
        group: &'a str,
        resource: &'a str,
        /// The only object it is about.
        name: Option<&'a str>,
        verb: &'a str,
    },
    Url {
        url: &'a str,
        verb: &'a str,
    },
}

/// The parts of some rules that nobody with `held` holds, in the order of the rules.
fn missing<'a>(held: &Granted<'_>, wanted: &[&'a Value]) -> Vec<Part<'a>> {
    let mut missing = Vec::new();
    for rule in wanted {
        each_part(rule, &mut |part| {
            if !held.rules.iter().any(|(rule, _)| covers(rule, part)) {
                missing.push(part);
            }
        });
    }
    missing
}

fn each_part<'a>(rule: &'a Value, show: &mut dyn FnMut(Part<'a>)) {
    let names: Vec<Option<&str>> = match list(rule, "resourceNames").next() {
        None => vec![None],
        Some(_) => list(rule, "resourceNames").map(Some).collect(),
    };
    for group in list(rule, "apiGroups") {
        for resource in list(rule, "resources") {
            for verb in list(rule, "verbs") {
                for &name in &names {
                    show(Part::Resource {
                        group,
                        resource,
                        name,
                        verb,
                    });
                }
            }
        }
    }
    for url in list(rule, "nonResourceURLs") {
        list(rule, "verbs").for_each(|verb| show(Part::Url { url, verb }));
    }
}

/// Whether who holds a rule holds this part of another.
fn covers(rule: &Value, part: Part<'_>) -> bool {
    let has = |key: &str, value: &str| list(rule, key).any(|v| v == "*" || v == value);
    let named = || list(rule, "resourceNames").next().is_some();
    match part {
        Part::Resource {
            group,
            resource,
            name,
            verb,
        } => {
            let of_any = resource.split_once('/').map(|(_, sub)| format!("*/{sub}"));
            has("verbs", verb)
                && has("apiGroups", group)
                && (has("resources", resource)
                    || of_any.is_some_and(|any| list(rule, "resources").any(|r| r == any)))
                && (!named()
                    || name.is_some_and(|name| list(rule, "resourceNames").any(|n| n == name)))
        }
        Part::Url { url, verb } => {
            let within = |own: &str| {
                own == url || own.ends_with('*') && url.starts_with(own.trim_end_matches('*'))
            };
            has("verbs", verb) && !named() && list(rule, "nonResourceURLs").any(within)
        }
    }
}

/// What is missing, a line for each resource, object or URL.
fn told(missing: &[Part<'_>]) -> Vec<String> {
    let mut verbs: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    let mut lines = BTreeSet::new();
    for part in missing {
        match *part {
            Part::Resource {
                group,
                resource,
                name,
                verb,
            } => verbs.entry((group, resource, name)).or_default().push(verb),
            Part::Url { url, verb } => {
                lines.insert(format!("{{NonResourceURLs:[{url:?}], Verbs:[{verb:?}]}}"));
            }
        }
    }
    for ((group, resource, name), verbs) in verbs {
        let name = name.map_or(String::new(), |n| format!(", ResourceNames:[{n:?}]"));
        lines.insert(format!(
            "{{APIGroups:[{group:?}], Resources:[{resource:?}]{name}, Verbs:{}}}",
            quoted(&verbs)
        ));
    }
    lines.into_iter().collect()
}

/// A list of texts as Go prints it.
fn quoted<T: AsRef<str>>(texts: &[T]) -> String {
    let texts: Vec<String> = texts.iter().map(|t| format!("{:?}", t.as_ref())).collect();
    format!("[{}]", texts.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rbac::tests::defaults;

    fn resources(groups: &[&str], resources: &[&str], verbs: &[&str]) -> Value {
        json!({"apiGroups": groups, "resources": resources, "verbs": verbs})
    }

    fn named(names: &[&str]) -> Value {
        json!({"apiGroups": [""], "resources": ["secrets"], "resourceNames": names, "verbs": ["get"]})
    }

    fn urls(urls: &[&str]) -> Value {
        json!({"nonResourceURLs": urls, "verbs": ["get"]})
    }

    /// What is missing of one rule to who holds others.
    fn lines(held: &[Value], wanted: &Value) -> Vec<String> {
        let held = Granted {
            rules: held.iter().map(|r| (r, String::new())).collect(),
            errors: Vec::new(),
        };
        told(&missing(&held, &[wanted]))
    }

    #[test]
    fn a_rule_is_held_when_every_part_of_it_is_held_by_some_rule() {
        let held = [
            resources(&[""], &["pods"], &["get", "list"]),
            resources(&["apps"], &["pods", "deployments"], &["get"]),
        ];
        assert!(lines(&held, &resources(&["", "apps"], &["pods"], &["get"])).is_empty());
        assert_eq!(
            lines(
                &held,
                &resources(&["", "apps"], &["pods"], &["list", "get", "watch"])
            ),
            [
                r#"{APIGroups:[""], Resources:["pods"], Verbs:["watch"]}"#,
                r#"{APIGroups:["apps"], Resources:["pods"], Verbs:["list" "watch"]}"#
            ]
        );
        assert!(lines(&[], &resources(&[""], &["pods"], &[])).is_empty());
    }

    #[test]
    fn a_star_is_held_by_a_star_only() {
        let one = resources(&["g"], &["r"], &["v"]);
        for star in [
            resources(&["*"], &["r"], &["v"]),
            resources(&["g"], &["*"], &["v"]),
            resources(&["g"], &["r"], &["*"]),
        ] {
            assert!(
                lines(std::slice::from_ref(&star), &one).is_empty(),
                "{star}"
            );
            assert!(
                lines(std::slice::from_ref(&star), &star).is_empty(),
                "{star}"
            );
            assert_eq!(lines(std::slice::from_ref(&one), &star).len(), 1, "{star}");
        }
    }

    #[test]
    fn subresources_of_all_are_held_apart_from_their_resources() {
        let of = |resource: &str| resources(&["apps"], &[resource], &["get"]);
        for (held, wanted, covered) in [
            ("*/scale", "deployments/scale", true),
            ("*/scale", "*/scale", true),
            ("*/scale", "deployments", false),
            ("*/scale", "deployments/status", false),
            ("*/scale", "*", false),
            ("deployments/scale", "*/scale", false),
            ("deployments", "deployments/scale", false),
            ("*", "deployments/scale", true),
            ("*", "*/scale", true),
            ("*/a/b", "x/a/b", true),
            ("*/b", "x/a/b", false),
        ] {
            let missing = lines(&[of(held)], &of(wanted));
            assert_eq!(missing.is_empty(), covered, "{held} and {wanted}");
        }
    }

    #[test]
    fn who_holds_some_objects_does_not_hold_all() {
        for (held, wanted, covered) in [
            (&[][..], &["a"][..], true),
            (&["a", "b"], &["b", "a"], true),
            (&["a"], &["a", "b"], false),
            (&["a"], &[], false),
            (&["*"], &["a"], false),
        ] {
            let missing = lines(&[named(held)], &named(wanted));
            assert_eq!(missing.is_empty(), covered, "{held:?} and {wanted:?}");
        }
        assert_eq!(
            lines(&[named(&["a"])], &named(&["a", "b"])),
            [r#"{APIGroups:[""], Resources:["secrets"], ResourceNames:["b"], Verbs:["get"]}"#]
        );
    }

    #[test]
    fn a_path_is_held_by_itself_or_by_a_beginning_of_it() {
        for (held, wanted, covered) in [
            ("/a", "/a", true),
            ("/a", "/a/b", false),
            ("/a/*", "/a/b/c", true),
            ("/a/*", "/a/*", true),
            ("/a/*", "/a/b*", true),
            ("/a/*", "/a", false),
            ("/a/b*", "/a/*", false),
            ("*", "/a", true),
            ("*", "*", true),
            ("/*", "*", false),
        ] {
            let missing = lines(&[urls(&[held])], &urls(&[wanted]));
            assert_eq!(missing.is_empty(), covered, "{held} and {wanted}");
        }
        let resource = resources(&["*"], &["*"], &["*"]);
        assert_eq!(
            lines(&[resource], &urls(&["/a"])),
            [r#"{NonResourceURLs:["/a"], Verbs:["get"]}"#]
        );
        assert_eq!(
            lines(&[urls(&["*"])], &resources(&[""], &["pods"], &["get"])).len(),
            1
        );
    }

    #[test]
    fn the_roles_that_everybody_holds_may_be_given_to_others() {
        let groups = ["system:authenticated".to_owned()];
        let user = User {
            name: "ada",
            groups: &groups,
        };
        let role = |rules: Value| json!({"metadata": {"name": "r"}, "rules": rules});
        let (roles, bindings) = (defaults("ClusterRole"), defaults("ClusterRoleBinding"));
        let fresh = Policy {
            cluster_roles: &roles,
            cluster_role_bindings: &bindings,
            ..Policy::default()
        };
        let all = role(json!([urls(&["/version", "/apis/apps/v1"])]));
        assert_eq!(may_write_role(user, "", &all, None, &fresh), Ok(()));
        let more = role(json!([urls(&["/metrics"])]));
        let why = "user \"ada\" (groups=[\"system:authenticated\"]) is attempting to grant RBAC permissions not currently held:\n\
            {NonResourceURLs:[\"/metrics\"], Verbs:[\"get\"]}";
        assert_eq!(
            may_write_role(user, "", &more, None, &fresh),
            Err(Refusal::Forbidden(why.into()))
        );
    }

    #[test]
    fn only_finalizers_and_owners_let_an_object_go() {
        let old = json!({"metadata": {"name": "r", "labels": {"a": "b"}}, "rules": [{"verbs": ["get"], "resourceNames": []}]});
        let with = |at: &str, field: &str, value: Value| {
            let mut new = old.clone();
            new.pointer_mut(at).unwrap()[field] = value;
            new
        };
        for (at, field, value) in [
            ("/metadata", "finalizers", json!(["example.com/f"])),
            ("/metadata", "ownerReferences", json!([{"uid": "u"}])),
            ("/metadata", "managedFields", json!([{}])),
            ("/metadata", "annotations", json!({})),
            ("/rules/0", "resourceNames", json!(null)),
            ("", "aggregationRule", json!(null)),
        ] {
            assert!(only_lets_go(&with(at, field, value), &old), "{field}");
        }
        for (at, field, value) in [
            ("/metadata", "labels", json!(null)),
            ("/metadata", "annotations", json!({"a": "b"})),
            ("/metadata", "resourceVersion", json!("1")),
            ("/rules/0", "verbs", json!(["get", "list"])),
            ("/rules/0", "finalizers", json!(["x"])),
            ("", "rules", json!([])),
        ] {
            assert!(!only_lets_go(&with(at, field, value), &old), "{field}");
        }
    }
}
