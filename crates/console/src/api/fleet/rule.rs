//! The rule of a group, by which the zone manager protects VMs and makes them members.

use farshore_client::rest;
use farshore_common::meta;
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::rule::{Restart, Rule, RuleStatus, Window};
use farshore_workloads::{git, response_types};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::find_group;
use crate::api::Call;
use crate::api::endpoints::Written;
use crate::error::{ApiError, Result};
use crate::hub;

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

/// The hub takes a null in a new object as an absent field.
fn spec(rule: &NewRule) -> Value {
    json!({"rule": {
        "namespaces": rule.namespaces, "selector": rule.selector, "sourceCluster": rule.source_cluster,
        "restart": rule.restart, "window": rule.window, "copyDependencies": rule.copy_dependencies,
    }})
}

impl NewRule {
    pub(super) fn rule(&self) -> Result<Rule> {
        hub::parse(spec(self)["rule"].take())
    }
}

fn ensure_not_from_git(group: &ProtectionGroup) -> Result<()> {
    match git::manager(&group.metadata) {
        Some(tool) => Err(ApiError::conflict(format!(
            "{tool} manages group {}, and would undo this change. Change spec.rule in the group's source instead.",
            meta::name(&group.metadata)
        ))),
        None => Ok(()),
    }
}

/// The hub's warnings for the rule of the group with this name, or its refusal. Nothing is stored.
pub(super) async fn check(
    call: &Call,
    name: &str,
    group: Option<&ProtectionGroup>,
    rule: &NewRule,
) -> Result<Vec<String>> {
    let (client, namespace) = (&call.hub().client, call.namespace());
    let Some(group) = group else {
        let new = json!({"metadata": {"name": name}, "spec": spec(rule)});
        let path = hub::collection::<ProtectionGroup>(Some(&namespace))?;
        return Ok(rest::warnings(client, &path, &hub::typed::<ProtectionGroup>(new)).await?);
    };
    ensure_not_from_git(group)?;
    let path = hub::path::<ProtectionGroup>(&namespace, name)?;
    Ok(rest::patch_warnings(client, &path, &json!({"spec": spec(rule)})).await?)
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
    let name = call.name("group");
    match find_group(&call, name).await? {
        Some(group) => change(&call, &group, spec(&asked)).await,
        None => {
            let metadata = json!({"name": name});
            call.create::<ProtectionGroup>(metadata, spec(&asked)).await
        }
    }
}

/// The members stay.
pub async fn remove(call: Call) -> Result<Written> {
    let group: ProtectionGroup = call.get().await?;
    change(&call, &group, json!({"rule": null})).await
}

async fn change(call: &Call, group: &ProtectionGroup, spec: Value) -> Result<Written> {
    ensure_not_from_git(group)?;
    let patch = json!({"metadata": {"uid": group.metadata.uid}, "spec": spec});
    call.patch::<ProtectionGroup>(patch).await
}
