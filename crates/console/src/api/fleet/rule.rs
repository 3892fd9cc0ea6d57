//! The rule of a group, by which the zone manager protects VMs and makes them members.

use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::rule::{Restart, Rule, RuleStatus, Window};
use farshore_workloads::propose::protect::rule::{self as propose, SetRule, keep_unset};
use farshore_workloads::response_types;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::survey;
use crate::api::endpoints::Written;
use crate::api::{Call, operate};
use crate::error::Result;

/// The fields of `spec.rule` that the console sets. It refuses others: a misspelled selector would match every VM.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NewRule {
    pub(super) namespaces: Vec<String>,
    /// A label selector. Without it, all VMs of the namespaces match.
    pub(super) selector: Option<String>,
    /// The cluster that runs the VMs.
    pub(super) source_cluster: String,
    pub(super) restart: Restart,
    /// Required with InWindow.
    pub(super) window: Option<Window>,
    /// With false, the objects around the VMs are not copied to the standby.
    pub(super) copy_dependencies: Option<bool>,
    /// Label selectors, in the order in which their VMs start. Without it, the rule keeps the order that it has.
    pub(super) start_order: Option<Vec<String>>,
    /// With false, it is refused if the group has a rule for other VMs.
    pub(super) replace_rule: Option<bool>,
}

response_types! {
    /// A group's rule, and how far it has come.
    pub struct GroupRule {
        /// Null if it has none.
        rule: Option<Rule>,
        /// Null until the zone manager has reported on it.
        status: Option<RuleStatus>,
    }
}

impl NewRule {
    /// `stored` is the group, if it exists.
    pub(super) fn intent(self, group: &str, stored: Option<&ProtectionGroup>) -> SetRule {
        let mut rule = Rule::new(self.namespaces, self.selector);
        rule.source_cluster = Some(self.source_cluster);
        rule.restart = Some(self.restart);
        rule.window = self.window;
        rule.copy_dependencies = self.copy_dependencies;
        if let Some(old) = stored.and_then(|stored| stored.spec.rule.as_ref()) {
            keep_unset(&mut rule, old);
        }
        if let Some(order) = self.start_order {
            rule.start_order = order;
        }
        SetRule {
            group: group.into(),
            rule,
            replaces: self.replace_rule != Some(false),
        }
    }
}

pub async fn get(call: Call) -> Result<GroupRule> {
    let group: ProtectionGroup = call.get().await?;
    Ok(GroupRule {
        rule: group.spec.rule,
        status: group.status.and_then(|it| it.rule),
    })
}

/// Creates the group if it does not exist.
pub async fn set(call: Call, asked: NewRule) -> Result<Written> {
    let stored = match call.get::<ProtectionGroup>().await {
        Err(error) if error.is(StatusCode::NOT_FOUND) => None,
        found => Some(found?),
    };
    let intent = asked.intent(call.name("group"), stored.as_ref());
    let proposal = intent.propose(&survey::zone(&call).await?, stored.as_ref());
    let mut written = operate::send(&call, proposal).await?;
    if written.is_empty() {
        written.push(json!(stored));
    }
    Ok(written)
}

/// The members stay.
pub async fn remove(call: Call) -> Result<Written> {
    let group: ProtectionGroup = call.get().await?;
    operate::send(&call, propose::remove(&group)).await
}
