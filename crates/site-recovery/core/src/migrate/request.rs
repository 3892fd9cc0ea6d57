//! Up to release 0.3.0, the API server wrote `copyDependencies: false` into every ProtectionRequest that left the field out.

use farshore_common::migrate::{Notice, Step};
use farshore_common::object::items;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request::{
    RECOVERABLE, REPLICAS_DIFFER as DIFFER, REPLICAS_VERIFIED, SCHEDULE_INVALID,
};
use serde_json::Value;

/// The console's field manager. It wrote `copyDependencies: false` into each rule whose author left the box empty.
const CONSOLE: &str = "site-recovery-backend";

const fn notice(applies: fn(&Value) -> bool, text: &'static str) -> Notice {
    Notice {
        resource: "protectionrequests",
        applies,
        text,
        blocks: false,
    }
}

fn verification_reports(stored: &Value, reason: &str) -> bool {
    items(&stored["status"]["conditions"])
        .any(|it| it["type"] == REPLICAS_VERIFIED && it["reason"] == reason)
}

pub(super) const COPIES_DEPENDENCIES: Notice = notice(
    |it| {
        it["spec"]["copyDependencies"] != true
            && !super::is_chosen(it, &["spec", "copyDependencies"])
    },
    "the VM's Secrets, ConfigMaps, Services, policies and routes are copied to the standby, unless its rule has copyDependencies: false",
);
pub(super) const COPIES_NETWORKING: Notice = notice(
    |it| {
        it["spec"]["copyDependencies"] == true
            && it["spec"]["copyNetworking"].is_null()
            && it["status"]["copyNetworkingDefault"] != true
    },
    "the VM's policies and routes are copied to the standby",
);
pub(super) const PROTECTS_MORE: Notice = notice(
    |_| true,
    "the VM restarts elsewhere if its node is out of service, unless its group turns nodeFailover off. Its backing claims get its labels, and its copies are isolated",
);
pub(super) const VERIFY_SCHEDULE: Notice = notice(
    |it| verification_reports(it, SCHEDULE_INVALID),
    "a refused schedule or duration takes effect if it is valid now, and its retention then deletes",
);
pub(super) const REPLICAS_DIFFER: Notice = notice(
    |it| verification_reports(it, DIFFER),
    "the replicas differ, so after their next disconnect they wait for a recovery point or resync-from. Resolve that first",
);

/// How the message of the condition `Restoring` began. In release 0.3.0, only that had the RestoreRequest's UID.
const RESTORING: &str = "Protecting the VM of the RestoreRequest with the UID ";

pub(super) const RESTORED_BY: Step = Step {
    kind: "ProtectionRequest",
    marks: &[RESTORING],
    apply: record_restore,
};

fn record_restore(request: &mut Value) {
    let status = &request["status"];
    let condition = items(&status["conditions"]).find(|it| it["type"] == "Restoring");
    let uid = condition.and_then(|it| {
        it["message"]
            .as_str()?
            .strip_prefix(RESTORING)?
            .strip_suffix('.')
    });
    if status["restoredBy"].is_null()
        && let Some(uid) = uid.map(Value::from)
    {
        request["status"]["restoredBy"] = uid;
    }
}

/// Whether the VM's claims of TPM and EFI state must be listed. Release 0.1.0 neither replicated that state nor set this
/// condition, and while the VM is off, only such a claim shows that it has any.
pub fn may_have_unknown_state(request: &ProtectionRequest) -> bool {
    request.status.is_some() && request.condition(RECOVERABLE).is_none()
}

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
    fn a_restore_that_has_begun_gets_its_uid_from_the_message() {
        let message = "Protecting the VM of the RestoreRequest with the UID r-1.";
        let mut stored =
            json!({"status": {"conditions": [{"type": "Restoring", "message": message}]}});
        record_restore(&mut stored);
        assert_eq!(stored["status"]["restoredBy"], "r-1");
        stored["status"]["restoredBy"] = json!("r-2");
        for current in [stored, json!({"spec": {}})] {
            let mut opened = current.clone();
            record_restore(&mut opened);
            assert_eq!(opened, current);
        }
    }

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
