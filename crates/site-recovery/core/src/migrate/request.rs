//! Up to release 0.3.0, the API server wrote `copyDependencies: false` into every ProtectionRequest that left the field out.

use farshore_site_recovery_api::ProtectionRequest;
use serde_json::Value;

/// The console's field manager. It wrote `copyDependencies: false` into each rule whose author left the box empty.
const CONSOLE: &str = "site-recovery-backend";

/// Whether the request may have the old default. This release sets `status.migrated` together with the first phase.
pub fn may_have_old_default(request: &ProtectionRequest) -> bool {
    let status = request.status.as_ref();
    status.is_some_and(|it| it.phase.is_some() && !it.migrated) && !request.spec.copy_dependencies
}

/// What the rule of a group says of copying.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleChoice {
    /// Nothing against it.
    Copies,
    /// False, which only the console's form chose.
    OldDefault,
    /// False, from its author. The field has no default on the server.
    OptsOut,
}

/// `group` is the ProtectionGroup with its `managedFields`.
pub fn rule_choice(group: &Value) -> RuleChoice {
    if group["spec"]["rule"]["copyDependencies"] != false {
        return RuleChoice::Copies;
    }
    let path = ["spec", "rule", "copyDependencies"];
    let owners = Vec::from_iter(super::owners(group, &path));
    if !owners.is_empty() && owners.iter().all(|it| it["manager"] == CONSOLE) {
        return RuleChoice::OldDefault;
    }
    RuleChoice::OptsOut
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_consoles_false_in_a_rule_is_no_choice() {
        let choice = |manager: &str, copies: bool| {
            let fields = json!({"f:spec": {"f:rule": {"f:copyDependencies": {}}}});
            rule_choice(&json!({
                "metadata": {"managedFields": [{"manager": manager, "fieldsV1": fields}]},
                "spec": {"rule": {"copyDependencies": copies}},
            }))
        };
        assert_eq!(choice(CONSOLE, false), RuleChoice::OldDefault);
        assert_eq!(choice(CONSOLE, true), RuleChoice::Copies);
        assert_eq!(choice("helm", false), RuleChoice::OptsOut);
    }
}
