//! The status of a DRGlobalGroup.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::conditions;
use farshore_common::meta;
use farshore_ramen_api::DRPlacementControl;
use farshore_ramen_api::conditions::{AVAILABLE, PEER_READY, PROTECTED};
use farshore_ramen_api::global_group::{DRGlobalGroupStatus, GroupMember};

use super::drpc::describe_action;

/// How many members have `waitsFor`. An object must stay below etcd's limit.
const MAX_DETAILED: usize = 100;

/// The view of these DRPCs.
pub fn view(drpcs: &[DRPlacementControl]) -> DRGlobalGroupStatus {
    let mut members: Vec<GroupMember> = drpcs.iter().map(member).collect();
    members.sort_by_key(|member| member.waits_for.is_empty());
    // An application that runs does not wait, although its old cluster may still be lost.
    let available = |drpc: &&DRPlacementControl| conditions::is_true(drpc.conditions(), AVAILABLE);
    let waiting = drpcs.len() - drpcs.iter().filter(available).count();
    members
        .iter_mut()
        .skip(MAX_DETAILED)
        .for_each(|member| member.waits_for.clear());
    let mut wishes = BTreeMap::<String, usize>::new();
    for drpc in drpcs {
        let wish = match drpc.metadata.deletion_timestamp {
            Some(_) => "to leave".into(),
            None => describe_action(drpc.spec.action, drpc.spec.target()),
        };
        *wishes.entry(wish).or_default() += 1;
    }
    let clusters: BTreeSet<&str> = drpcs
        .iter()
        .filter_map(|drpc| Some(drpc.primary()?.cluster.as_str()))
        .collect();
    let wishes: Vec<String> = wishes
        .iter()
        .map(|(wish, n)| format!("{n} {} {wish}", if *n == 1 { "wants" } else { "want" }))
        .collect();
    DRGlobalGroupStatus {
        size: members.len() as i64,
        waiting: waiting as i64,
        cluster: Vec::from_iter(clusters).join(","),
        summary: wishes.join(", "),
        members,
    }
}

fn member(drpc: &DRPlacementControl) -> GroupMember {
    let (namespace, name) = meta::namespace_and_name(&drpc.metadata);
    let status = drpc.status.as_ref();
    let unmet = [AVAILABLE, PEER_READY, PROTECTED]
        .into_iter()
        .filter_map(|type_| drpc.condition(type_))
        .find(|condition| condition.status != "True");
    GroupMember {
        namespace: namespace.into(),
        name: name.into(),
        action: drpc.spec.action,
        target: drpc.spec.target().into(),
        phase: status.and_then(|status| status.phase),
        progression: status.and_then(|status| status.progression),
        waits_for: unmet
            .map(|condition| condition.message.clone())
            .unwrap_or_default(),
    }
}
