//! What a credential may do, from the `resourceRules` of a SelfSubjectRulesReview.

use serde_json::Value;

use crate::object::{items, text};

/// Whether the rules allow a verb on every object of a resource, such as `pods` or `pods/exec`.
pub fn allows(rules: &Value, group: &str, resource: &str, verb: &str) -> bool {
    allows_on(rules, [group, resource, verb], &Value::Null)
}

/// What a role's rule grants and the `granted` rules do not, each as `verb resource.group`.
pub fn lacking(rule: &Value, granted: &Value) -> Vec<String> {
    let all = |field: &str| items(&rule[field]).map(text);
    let mut lacking = Vec::new();
    for group in all("apiGroups") {
        for resource in all("resources") {
            for verb in all("verbs") {
                if !allows_on(granted, [group, resource, verb], &rule["resourceNames"]) {
                    let permission = format!("{verb} {resource}.{group}");
                    lacking.push(permission.trim_end_matches('.').into());
                }
            }
        }
    }
    lacking
}

/// `names` lists the objects. Null stands for all.
fn allows_on(rules: &Value, [group, resource, verb]: [&str; 3], names: &Value) -> bool {
    items(rules).any(|rule| {
        let has = |field: &str, value: &str| items(&rule[field]).any(|it| it == value || it == "*");
        let only = Vec::from_iter(items(&rule["resourceNames"]));
        has("apiGroups", group)
            && has("resources", resource)
            && has("verbs", verb)
            && (only.is_empty() || (names.is_array() && items(names).all(|it| only.contains(&it))))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_rule_for_certain_objects_grants_nothing_on_others() {
        let rule = |verbs: &[&str], names: Value| json!({"apiGroups": [""], "resources": ["secrets"], "verbs": verbs, "resourceNames": names});
        let granted = json!([rule(&["*"], json!(["a"])), rule(&["list"], Value::Null)]);
        assert!(allows(&granted, "", "secrets", "list"));
        assert!(!allows(&granted, "", "secrets", "get"));
        assert!(lacking(&rule(&["get"], json!(["a"])), &granted).is_empty());
        assert_eq!(
            lacking(&rule(&["get", "list"], json!(["b"])), &granted),
            ["get secrets"]
        );
    }
}
