//! Protecting several VMs. Each that runs is restarted once, so the console itself begins only a few. For more it stores a rule
//! on their group, and the zone manager paces the restarts.

pub mod preview;
pub mod rule;
mod selection;
mod survey;

use farshore_common::text::is_name;
use farshore_common::{object, words};
use farshore_site_recovery_api::protection_request::SyncMode;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, VmRef};
use farshore_workloads::fleet::{AT_A_TIME, Stage, check_group_name};
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::Call;
use super::endpoints::{Batch, distinct};
use super::protection::{self, Protection};
use crate::error::{ApiError, Result};
use crate::hub;

/// A few VMs to protect at once.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NamedVms {
    /// Each as `namespace/name`.
    vms: Vec<String>,
    /// The cluster that runs them.
    source_cluster: String,
    /// A new group for them.
    group: Option<String>,
    sync_mode: SyncMode,
    /// With false, the objects around the VMs are not copied to the standby.
    copy_dependencies: Option<bool>,
}

fn vm_refs(names: &[String]) -> Result<Vec<VmRef>> {
    distinct("vms", &Vec::from_iter(names.iter().map(String::as_str)))?;
    let parse = |(index, text): (usize, &String)| match text.split_once('/') {
        Some((namespace, name)) if is_name(namespace) && is_name(name) => {
            Ok(VmRef::new(namespace, name))
        }
        _ => Err(ApiError::invalid(format!(
            "vms[{index}]: {text:?} is not namespace/name."
        ))),
    };
    names.iter().enumerate().map(parse).collect()
}

/// Why so many VMs cannot be begun at once, beside the zone's requests.
fn too_many(count: usize, requests: &[ProtectionRequest]) -> Option<String> {
    if count > AT_A_TIME {
        return Some(format!(
            "All {count} VMs would restart at once, and the most is {AT_A_TIME}. Select them by namespace or label and follow the rule, which restarts them in turn."
        ));
    }
    let is_restarting = |it: &&ProtectionRequest| Stage::of(it) == Stage::Restarting;
    let restarting = Vec::from_iter(requests.iter().filter(is_restarting));
    (count + restarting.len() > AT_A_TIME).then(|| {
        format!(
            "At most {AT_A_TIME} VMs restart at once. Wait for {}.",
            words::list_by(&restarting, |it| it.vm().to_string())
        )
    })
}

/// Only a rule waits for a VM's first sync before it makes the VM a member.
fn group_exists(name: &str) -> String {
    format!(
        "Group {name} exists, and could not fail over while a new member syncs. Follow a rule, or add the VMs to it when they are protected."
    )
}

/// A group of the path's zone.
async fn find_group(call: &Call, name: &str) -> Result<Option<ProtectionGroup>> {
    match call.hub().get(&call.namespace(), name).await {
        Err(error) if error.is(StatusCode::NOT_FOUND) => Ok(None),
        found => found.map(Some),
    }
}

pub async fn protect(call: Call, asked: NamedVms) -> Result<Batch> {
    let (vms, namespace) = (vm_refs(&asked.vms)?, call.namespace());
    let mut requests: Vec<ProtectionRequest> = call.hub().list(Some(&namespace), "").await?;
    if let Some(why) = too_many(vms.len(), &requests) {
        return Err(ApiError::conflict(why));
    }
    if let Some(group) = &asked.group {
        check_group_name(group).map_err(|why| ApiError::invalid(format!("group: {why}")))?;
        if find_group(&call, group).await?.is_some() {
            return Err(ApiError::conflict(group_exists(group)));
        }
    }
    let (mut batch, mut members) = (Batch::new(), Vec::new());
    for vm in vms {
        let entry = vm.to_string();
        let one = Protection {
            vm_namespace: vm.namespace,
            vm_name: vm.name,
            source_cluster: asked.source_cluster.clone(),
            sync_mode: asked.sync_mode,
            copy_dependencies: asked.copy_dependencies,
        };
        let written = protection::create_request(&call, &one, &requests).await;
        for request in written.iter().flatten() {
            members.push(json!({"protectionRequestRef": object::name(request)}));
            requests.extend(hub::parse::<ProtectionRequest>(request.clone()).ok());
        }
        batch.push((entry, written));
    }
    if let Some(group) = &asked.group
        && !members.is_empty()
    {
        let (metadata, spec) = (json!({"name": group}), json!({"members": members}));
        let written = call.create::<ProtectionGroup>(metadata, spec).await;
        batch.push((format!("group {group}"), written));
    }
    Ok(batch)
}
