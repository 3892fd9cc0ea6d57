//! Protecting several VMs. Each that runs is restarted once, so the console itself begins only a few. For more it stores a rule
//! on their group, and the zone manager paces the restarts.

pub mod preview;
pub mod rule;
mod selection;
pub(super) mod survey;

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::text::is_name;
use farshore_common::{meta, object, words};
use farshore_site_recovery_api::protection_group::GroupMember;
use farshore_site_recovery_api::protection_request::SyncMode;
use farshore_site_recovery_api::{ProtectionRequest, VmRef};
use farshore_workloads::fleet::{AT_A_TIME, Stage};
use farshore_workloads::propose::protect::group;
use farshore_workloads::propose::protect::vms::{
    ProtectVms, RequestOptions, Selection, ZoneObjects,
};
use farshore_workloads::propose::request::{Existing, existing};
use farshore_workloads::propose::{Blocker, BlockerKind, Proposal, Write};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::endpoints::{Batch, distinct};
use super::{Call, operate};
use crate::error::{ApiError, Result};

/// A few VMs to protect at once.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NamedVms {
    /// Each as `namespace/name`.
    vms: Vec<String>,
    /// The cluster that runs them.
    source_cluster: String,
    /// A new group for them, or the one whose rule had them before.
    group: Option<String>,
    sync_mode: SyncMode,
    /// With false, the objects around the VMs are not copied to the standby.
    copy_dependencies: Option<bool>,
}

fn vm_refs(names: &[String]) -> Result<Vec<VmRef>> {
    distinct("vms", &Vec::from_iter(names.iter().map(String::as_str)))?;
    let parse = |text: &String| match text.split_once('/') {
        Some((namespace, name)) if is_name(namespace) && is_name(name) => {
            Ok(VmRef::new(namespace, name))
        }
        _ => Err(ApiError::from(Blocker::invalid(
            "vms",
            format!("{text:?} is not namespace/name."),
        ))),
    };
    names.iter().map(parse).collect()
}

pub(super) fn request_options(
    sync_mode: SyncMode,
    copy_dependencies: Option<bool>,
) -> RequestOptions {
    RequestOptions {
        online: sync_mode == SyncMode::Online,
        skips_dependencies: copy_dependencies == Some(false),
        ..RequestOptions::default()
    }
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

/// Whether the console can begin these VMs at once, and put them into that group.
fn check_named(zone: &ZoneObjects, vms: &[String], name: Option<&str>) -> Result<(), Blocker> {
    if let Some(name) = name {
        group::check_name("group", name)
            .map_err(|wrong| Blocker::invalid("group", wrong.message))?;
    }
    if vms.is_empty() {
        return Err(Blocker::conflict("There is no VM to protect."));
    }
    if let Some(why) = too_many(vms.len(), &zone.requests) {
        return Err(Blocker::conflict(why));
    }
    let Some(stored) = name.and_then(|name| meta::named(&zone.groups, name)) else {
        return Ok(());
    };
    // Only a rule waits for a VM's first sync before it makes the VM a member. It does that for one that was unprotected too.
    let status = stored
        .status
        .as_ref()
        .and_then(|status| status.rule.as_ref());
    if status.is_some_and(|status| vms.iter().all(|vm| status.requested_vms.contains(vm))) {
        return Ok(());
    }
    let why = format!(
        "Group {} exists, and could not fail over while a new member syncs. Follow a rule, or add the VMs to it when they are protected.",
        meta::name(&stored.metadata)
    );
    Err(Blocker::conflict(why).at("group"))
}

/// Creates the request of each VM that the preview would not refuse.
pub(super) async fn create_requests(
    call: &Call,
    zone: &ZoneObjects,
    vms: &[VmRef],
    asked: &ProtectVms,
) -> Result<Batch> {
    let mut refused = BTreeMap::new();
    if let Ok(survey) = Box::pin(survey::run(call, zone, asked)).await? {
        let mut preview = survey.sorted.preview;
        preview.add(&survey.plans, &survey.link);
        for (why, vms) in preview.refused {
            refused.extend(vms.into_iter().map(|vm| (vm, why.clone())));
        }
    }
    let names = zone
        .requests
        .iter()
        .map(|request| meta::name(&request.metadata).to_owned());
    let (mut names, mut batch) = (BTreeSet::from_iter(names), Batch::new());
    for vm in vms {
        let there = zone.requests.iter().find(|request| request.vm() == *vm);
        let own_name = there.map(|there| meta::name(&there.metadata));
        let request = asked.request(&zone.zone, vm, |name| {
            own_name != Some(name) && names.contains(name)
        });
        names.insert(object::name(&request).to_owned());
        let mut proposal = Proposal::default();
        // An equal request joins the one that exists.
        if let Some(there) = there
            && (own_name != Some(object::name(&request))
                || existing(&request, &json!(there)) != Existing::Same)
        {
            let why = format!(
                "VM {vm} already has ProtectionRequest {}.",
                meta::name(&there.metadata)
            );
            proposal.blockers.push(Blocker::conflict(why));
        }
        proposal.writes.push(Write::Create(request));
        let refusal = refused.remove(&vm.to_string());
        proposal
            .blockers
            .extend(refusal.map(|why| Blocker::new(BlockerKind::Denied, why)));
        batch.push((vm.to_string(), operate::send(call, proposal).await));
    }
    Ok(batch)
}

pub async fn protect(call: Call, asked: NamedVms) -> Result<Batch> {
    let (vms, zone) = (vm_refs(&asked.vms)?, survey::zone_objects(&call).await?);
    check_named(&zone, &asked.vms, asked.group.as_deref())?;
    let intent = ProtectVms {
        source: asked.source_cluster,
        selection: Selection::Named(vms.clone()),
        group: asked.group,
        options: request_options(asked.sync_mode, asked.copy_dependencies),
    };
    let mut batch = create_requests(&call, &zone, &vms, &intent).await?;
    let created = batch
        .iter()
        .filter_map(|(_, written)| written.as_ref().ok())
        .flatten();
    let members = Vec::from_iter(created.map(|request| GroupMember {
        protection_request_ref: Some(object::name(request).into()),
        ..GroupMember::default()
    }));
    if let Some(name) = &intent.group
        && meta::named(&zone.groups, name).is_none()
        && !members.is_empty()
    {
        let proposal = group::create(&call.namespace(), name, &members, None);
        batch.push((
            format!("group {name}"),
            operate::send(&call, proposal).await,
        ));
    }
    Ok(batch)
}
