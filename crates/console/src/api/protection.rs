//! Protecting VMs, and managing groups.

use farshore_client::dependents;
use farshore_site_recovery_api::protection_group::DesiredState;
use farshore_site_recovery_api::protection_request::SyncMode;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, names};
use farshore_workloads::board::objects::id_of;
use http::StatusCode;
use kube::ResourceExt;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Call;
use super::endpoints::Written;
use crate::error::{ApiError, Result};

/// A VM to protect.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Protection {
    pub(super) vm_namespace: String,
    pub(super) vm_name: String,
    /// The cluster that runs it.
    pub(super) source_cluster: String,
    pub(super) sync_mode: SyncMode,
    /// With false, the objects around the VM are not copied to the standby.
    pub(super) copy_dependencies: Option<bool>,
}

impl Protection {
    pub(super) fn spec(&self) -> Value {
        let mut spec = json!({
            "vmNamespace": self.vm_namespace, "vmName": self.vm_name, "sourceCluster": self.source_cluster,
            "syncMode": self.sync_mode,
        });
        if let Some(copies) = self.copy_dependencies {
            spec["copyDependencies"] = copies.into();
        }
        spec
    }
}

/// A group to create.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NewGroup {
    name: String,
    members: Vec<Place>,
    rpo_target_seconds: i64,
}

/// The new members and RPO target of a group. Its other fields stay unchanged.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GroupChange {
    /// The generation of the group that you edited. The change is refused if the group has changed since.
    generation: i64,
    members: Vec<Place>,
    rpo_target_seconds: i64,
}

/// Whether the VMs of a group should run.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GroupState {
    desired_state: DesiredState,
}

/// A member of a group, with its start order.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Place {
    /// Name of its ProtectionRequest.
    request: String,
    start_order: i32,
    start_delay_seconds: i32,
}

fn spec(members: &[Place], rpo_target_seconds: i64) -> Value {
    let member = |place: &Place| json!({"protectionRequestRef": place.request, "startOrder": place.start_order, "startDelaySeconds": place.start_delay_seconds});
    json!({"members": Value::from_iter(members.iter().map(member)), "sla": {"rpoTargetSeconds": rpo_target_seconds}})
}

pub async fn protect(call: Call, asked: Protection) -> Result<Written> {
    let all: Vec<ProtectionRequest> = call.hub().list(Some(&call.namespace()), "").await?;
    create_request(&call, &asked, &all).await
}

/// The request is named as pgctl names it, beside `all` of the zone.
pub(super) async fn create_request(
    call: &Call,
    asked: &Protection,
    all: &[ProtectionRequest],
) -> Result<Written> {
    let vm = format!("{}/{}", asked.vm_namespace, asked.vm_name);
    if let Some(there) = all.iter().find(|request| request.vm().to_string() == vm) {
        return Err(ApiError::conflict(format!(
            "VM {vm} already has ProtectionRequest {}.",
            there.name_any()
        )));
    }
    let wished = [asked.vm_name.clone(), vm.replace('/', "-")];
    let free = wished.iter().find(|name| {
        names::fits_label(name) && all.iter().all(|request| request.name_any() != **name)
    });
    let mut metadata = call.metadata("vm");
    if let Some(name) = free {
        (metadata["name"], metadata["generateName"]) = (json!(name), Value::Null);
    }
    call.create::<ProtectionRequest>(metadata, asked.spec())
        .await
}

pub async fn dependents_of_vm(call: Call) -> Result<Vec<String>> {
    let (vms, namespace) = (
        [call.get::<ProtectionRequest>().await?.vm()],
        call.namespace(),
    );
    Ok(dependents::of_vms(&call.hub().client, &namespace, &vms).await)
}

pub async fn unprotect(call: Call) -> Result<Written> {
    call.delete::<ProtectionRequest>().await
}

pub async fn create_group(call: Call, asked: NewGroup) -> Result<Written> {
    let metadata = json!({"name": asked.name});
    let spec = spec(&asked.members, asked.rpo_target_seconds);
    call.create::<ProtectionGroup>(metadata, spec).await
}

pub async fn change_group(call: Call, asked: GroupChange) -> Result<Written> {
    let name = call.name("group");
    // A new status changes the resourceVersion too.
    for _ in 0..3 {
        let group: ProtectionGroup = call.get().await?;
        if group.metadata.generation != Some(asked.generation) {
            break;
        }
        let patch = json!({"metadata": {"resourceVersion": group.resource_version()}, "spec": spec(&asked.members, asked.rpo_target_seconds)});
        match call.patch::<ProtectionGroup>(patch).await {
            Err(error) if error.is(StatusCode::CONFLICT) => {}
            written => return written,
        }
    }
    Err(ApiError::conflict(format!(
        "Group {name} was changed in the meantime. Reload it and try again."
    )))
}

pub async fn set_state(call: Call, asked: GroupState) -> Result<Written> {
    let patch = json!({"spec": {"desiredState": asked.desired_state}});
    call.patch::<ProtectionGroup>(patch).await
}

pub async fn dependents_of_group(call: Call) -> Result<Vec<String>> {
    let id = id_of(&call.get::<ProtectionGroup>().await?);
    Ok(dependents::of_workload(&call.hub().client, &id).await)
}

pub async fn delete_group(call: Call) -> Result<Written> {
    call.delete::<ProtectionGroup>().await
}
