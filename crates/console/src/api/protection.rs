//! Protecting VMs, and managing groups.

use farshore_client::dependents;
use farshore_client::protect::{prepare_unprotect, propose_unprotect};
use farshore_site_recovery_api::protection_group::{DesiredState, GroupMember};
use farshore_site_recovery_api::protection_request::SyncMode;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, VmRef};
use farshore_workloads::board::objects::id_of;
use farshore_workloads::propose::protect::group;
use farshore_workloads::propose::protect::unprotect::UnprotectVms;
use farshore_workloads::propose::protect::vms::{ProtectVms, Selection};
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::endpoints::Written;
use super::fleet::{create_requests, request_options, survey};
use super::plan::Plan;
use super::{Call, operate};
use crate::error::{ApiError, Result};

/// A VM to protect.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Protection {
    vm_namespace: String,
    vm_name: String,
    /// The cluster that runs it.
    source_cluster: String,
    sync_mode: SyncMode,
    /// With false, the objects around the VM are not copied to the standby.
    copy_dependencies: Option<bool>,
}

/// How to stop protecting a VM.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Unprotection {
    /// For a VM that you are going to delete: it leaves its group, and stays stopped with its disks.
    retire: bool,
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

fn members(places: Vec<Place>) -> Vec<GroupMember> {
    let member = |place: Place| GroupMember {
        protection_request_ref: Some(place.request),
        vm_ref: None,
        start_order: place.start_order,
        start_delay_seconds: place.start_delay_seconds,
    };
    places.into_iter().map(member).collect()
}

pub async fn protect(call: Call, asked: Protection) -> Result<Written> {
    let vms = [VmRef::new(&asked.vm_namespace, &asked.vm_name)];
    let intent = ProtectVms {
        source: asked.source_cluster,
        selection: Selection::Named(vms.to_vec()),
        group: None,
        options: request_options(asked.sync_mode, asked.copy_dependencies),
    };
    let zone = survey::zone_objects(&call).await?;
    let mut batch = create_requests(&call, &zone, &vms, &intent).await?;
    batch.pop().map_or(Ok(Vec::new()), |(_, written)| written)
}

pub async fn dependents_of_vm(call: Call) -> Result<Vec<String>> {
    let (vms, namespace) = (
        [call.get::<ProtectionRequest>().await?.vm()],
        call.namespace(),
    );
    Ok(dependents::of_vms(&call.hub().client, &namespace, &vms).await)
}

impl Unprotection {
    async fn intent(self, call: &Call) -> Result<UnprotectVms> {
        Ok(UnprotectVms {
            requests: vec![call.get::<ProtectionRequest>().await?],
            keeps_standby: false,
            retires: self.retire,
        })
    }
}

pub async fn plan_unprotection(call: Call, asked: Unprotection) -> Result<Plan> {
    let (intent, zone) = (asked.intent(&call).await?, survey::zone(&call).await?);
    Ok(propose_unprotect(&call.hub().client, &zone, &intent)
        .await?
        .into())
}

pub async fn unprotect_with(call: Call, asked: Unprotection) -> Result<Written> {
    let (intent, zone) = (asked.intent(&call).await?, survey::zone(&call).await?);
    let sender = operate::sender(&call, None);
    let deletion = prepare_unprotect(sender, &zone, &intent).await?;
    operate::send(&call, deletion).await
}

pub async fn unprotect(call: Call) -> Result<Written> {
    unprotect_with(call, Unprotection::default()).await
}

pub async fn create_group(call: Call, asked: NewGroup) -> Result<Written> {
    let (members, rpo) = (members(asked.members), Some(asked.rpo_target_seconds));
    let proposal = group::create(&call.namespace(), &asked.name, &members, rpo);
    operate::send(&call, proposal).await.map_err(|mut error| {
        if error.is(StatusCode::CONFLICT) {
            error.field.get_or_insert_with(|| "name".into());
        }
        error
    })
}

pub async fn change_group(call: Call, asked: GroupChange) -> Result<Written> {
    let (name, members) = (call.name("group"), members(asked.members));
    // A new status changes the resourceVersion too.
    for _ in 0..3 {
        let stored: ProtectionGroup = call.get().await?;
        if stored.metadata.generation != Some(asked.generation) {
            break;
        }
        let proposal = group::change(&stored, &members, Some(asked.rpo_target_seconds));
        match operate::send(&call, proposal).await {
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
