//! The proposals for Ramen's applications. A global group acts only when all members ask for the same, so all are patched.

use std::collections::BTreeMap;

use farshore_api::ramen::conditions::{FENCED, PEER_READY, PROTECTED, ROLLED_BACK};
use farshore_api::ramen::meta::annotations::SCHEDULING_DISABLED;
use farshore_api::ramen::meta::labels::GLOBAL_VGR;
use farshore_api::ramen::policy::DrType;
use farshore_api::ramen::{Action, DRCluster, DRPlacementControl, DRPolicy};
use farshore_common::{conditions, meta, object, words};
use farshore_console::board::operations::{RECOVERY_POINT, REQUESTED_BY, REQUESTED_GENERATION};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde_json::{Value, json};

use super::inventory::Inventory;
use super::object::{Kind, Object};
use super::proposal::{Proposal, Write, manifest, same};
use crate::exit::Exit;

type Member<'a> = (&'a Object, &'a DRPlacementControl);

fn group_of(drpc: &DRPlacementControl) -> Option<&str> {
    Some(meta::label(&drpc.metadata, GLOBAL_VGR)).filter(|name| !name.is_empty())
}

/// An application with the others of its global group, whatever the flags select.
pub fn members<'a>(inventory: &'a Inventory, object: &Object) -> Vec<Member<'a>> {
    let group = inventory.resource(object).ok().and_then(group_of);
    let all = inventory
        .all()
        .iter()
        .filter(|other| other.kind == Kind::Drpc);
    let all = all
        .filter_map(|other| Some((other, inventory.resource::<DRPlacementControl>(other).ok()?)));
    let is_peer = |drpc: &DRPlacementControl| {
        group.is_some() && group_of(drpc) == group && drpc.metadata.deletion_timestamp.is_none()
    };
    all.filter(|(other, drpc)| other.id == object.id || is_peer(drpc))
        .collect()
}

fn get<'a>(drpc: &'a DRPlacementControl, type_: &str) -> Option<&'a Condition> {
    conditions::get(&drpc.status.as_ref()?.conditions, type_)
}

/// A planned failover is a relocation. `is_checked` is false with `--skip-plan`.
pub fn failover(
    inventory: &Inventory,
    object: &Object,
    to: Option<&str>,
    planned: bool,
    is_checked: bool,
) -> anyhow::Result<Proposal> {
    let (name, drpc) = (
        &object.reference,
        inventory.resource::<DRPlacementControl>(object)?,
    );
    let policy = drpc.spec.dr_policy_ref.name.as_deref().unwrap_or_default();
    let policy = inventory.resources.get::<DRPolicy>("", policy);
    let mut proposal = Proposal::new(name, format!("Fail over {name}"));
    let Some(target) = to.or(object.standby_cluster.as_deref()) else {
        return Ok(proposal.blocked("Its standby cluster is not known. Name it with --to."));
    };
    let clusters = policy.map_or(&[][..], |policy| &policy.spec.dr_clusters);
    if policy.is_some() && clusters.iter().all(|cluster| cluster != target) {
        let available = words::list(clusters);
        return Ok(proposal.blocked(format!(
            "Its DRPolicy has no cluster {target} (available: {available})."
        )));
    }
    let all = members(inventory, object);
    let is_there = |(member, drpc): &Member| {
        member.active_cluster.as_deref() == Some(target) && drpc.spec.target() == target
    };
    let moving = Vec::from_iter(all.iter().copied().filter(|member| !is_there(member)));
    if moving.is_empty() {
        return Ok(proposal.blocked(format!("It is already placed on {target}.")));
    }

    let (action, verb) = match planned {
        true => (Action::Relocate, "Relocate"),
        false => (Action::Failover, "Fail over"),
    };
    proposal.title = format!("{verb} {name} to {target}");
    proposal.writes = all
        .iter()
        .map(|(_, drpc)| request(drpc, action, target))
        .collect();
    proposal.steps = match planned {
        true => vec![
            "Stop the application, and send its last writes.".into(),
            format!("Promote its volumes on {target}, and place it there."),
            "Data at risk: none.".into(),
        ],
        false => vec![
            format!("Promote its volumes on {target}, and place it there."),
            "Remove it from the old site once that is reachable.".into(),
        ],
    };
    if let Some(group) = group_of(drpc) {
        let names = words::list_by(&all, |(member, _)| member.reference.clone());
        proposal.warnings.push(format!(
            "Global group {group} fails over together: {names}."
        ));
        if inventory
            .resources
            .unread
            .iter()
            .any(|unread| unread.kind == Kind::Drpc.plural())
        {
            proposal.warnings.push(
                "Not all DRPCs can be listed. It waits until the other members ask for the same."
                    .into(),
            );
        }
    }
    for lost in inventory.lost_sites_of(object) {
        proposal.blockers.extend(match lost == target {
            true => Some(format!("The target {lost} is unreachable.")),
            false => planned.then(|| {
                format!("Cluster {lost} is unreachable. If it is lost, add --type unplanned.")
            }),
        });
    }
    add_findings(&mut proposal, &moving, planned);
    if !planned {
        let is_metro =
            policy.and_then(|policy| policy.status.as_ref()?.dr_type) == Some(DrType::Metro);
        match clusters
            .iter()
            .find(|cluster| is_metro && *cluster != target)
        {
            Some(source) => add_fence(&mut proposal, inventory, source),
            None => proposal.steps.push(data_at_risk(&moving)),
        }
    }
    if !is_checked {
        proposal.warnings.append(&mut proposal.blockers);
    }
    Ok(proposal)
}

fn request(drpc: &DRPlacementControl, action: Action, target: &str) -> Write {
    let field = match action {
        Action::Failover => "failoverCluster",
        Action::Relocate => "preferredCluster",
    };
    let mut patch = same(drpc, json!({ "action": action, field: target }));
    // For the console's report: the new primary overwrites the time of the last sync.
    if (drpc.spec.action, drpc.spec.target()) != (Some(action), target) {
        patch["metadata"]["annotations"] = json!({
            REQUESTED_BY: null,
            REQUESTED_GENERATION: drpc.metadata.generation.map(|now| (now + 1).to_string()),
            RECOVERY_POINT: drpc.status.as_ref().and_then(|s| s.last_group_sync_time.as_ref()),
        });
    }
    Write::Patch(patch)
}

/// Members mostly share a cause, so each finding names the first that has it.
fn add_findings(proposal: &mut Proposal, moving: &[Member], planned: bool) {
    let is_empty = |(_, drpc): &&Member| {
        let mut vrg = drpc.status.iter().flat_map(|s| &s.resource_conditions);
        drpc.spec.kube_object_protection.is_none()
            && vrg.all(|vrg| vrg.resource_meta.protectedpvcs.is_empty())
    };
    if let Some((member, _)) = moving.iter().find(is_empty) {
        let name = &member.reference;
        proposal.blockers.push(format!(
            "{name} would start with empty volumes: none of its PVCs is known to be protected."
        ));
    }
    if let Some((member, _)) = moving.iter().find(|(_, drpc)| drpc.spec.dry_run) {
        proposal.blockers.push(format!(
            "{} has spec.dryRun, which blocks every action.",
            member.reference
        ));
    }
    let find = |type_, is_true: bool| {
        moving.iter().find_map(|(member, drpc)| {
            let found = get(drpc, type_).filter(|c| (c.status == "True") == is_true)?;
            Some(format!("{}: {}", member.reference, found.message))
        })
    };
    let unready = find(PEER_READY, false).or_else(|| find(PROTECTED, false).filter(|_| planned));
    match planned {
        // A relocation that waits would stop the application at an unpredictable time.
        true => proposal
            .blockers
            .extend(unready.filter(|_| proposal.blockers.is_empty())),
        false => proposal.warnings.extend(unready),
    }
    let rolled_back = find(ROLLED_BACK, true).filter(|_| planned);
    proposal.blockers.extend(
        rolled_back
            .map(|why| format!("{why} Fix the cause, and remove spec.action from all members.")),
    );
}

fn data_at_risk(moving: &[Member]) -> String {
    let synced = |(member, drpc): &Member| {
        let time = drpc.status.as_ref()?.last_group_sync_time.as_ref()?;
        Some((time.0, member.rpo()))
    };
    match moving.iter().map(synced).min().flatten() {
        Some((time, age)) => format!(
            "Data at risk: all writes after {} ({age} ago).",
            words::moment(time)
        ),
        None => {
            "Data at risk: unknown. Ask the storage system how far its replica is behind.".into()
        }
    }
}

fn add_fence(proposal: &mut Proposal, inventory: &Inventory, source: &str) {
    proposal
        .steps
        .push("Data at risk: none, since both clusters use the same storage.".into());
    let cluster = inventory.resources.get::<DRCluster>("", source);
    let status = cluster.and_then(|cluster| cluster.status.as_ref());
    if !status.is_some_and(|status| conditions::is_true(&status.conditions, FENCED)) {
        proposal.blockers.push(format!(
            r#"Cluster {source} must be fenced first. That cuts all of its applications off from the shared storage. Run: kubectl patch drcluster {source} --type merge -p '{{"spec":{{"clusterFence":"Fenced"}}}}'"#
        ));
    }
}

/// The cluster that the application came from. A relocation overwrites `preferredCluster`, so there the actions are counted.
pub fn home(inventory: &Inventory, object: &Object) -> Option<String> {
    let drpc: &DRPlacementControl = inventory.resource(object).ok()?;
    let status = drpc.status.as_ref()?;
    let moves = status.failovers.unwrap_or(0) + status.relocations.unwrap_or(0);
    match drpc.spec.action {
        Some(Action::Failover) => {
            Some(drpc.spec.preferred_cluster.clone()).filter(|c| !c.is_empty())
        }
        _ if moves % 2 == 1 => object.standby_cluster.clone(),
        _ => object.active_cluster.clone(),
    }
}

/// What `protect placement/NAME` was told.
pub struct NewApplication<'a> {
    pub placement: &'a Value,
    pub policy: Option<&'a str>,
    pub source: Option<&'a str>,
    pub pvc_labels: BTreeMap<String, String>,
}

pub fn protect(inventory: &Inventory, new: &NewApplication) -> anyhow::Result<Proposal> {
    let policies = Vec::from_iter(inventory.resources.all::<DRPolicy>());
    let is_meant = |policy: &&&DRPolicy| {
        new.policy
            .is_none_or(|name| name == meta::name(&policy.metadata))
    };
    let [policy] = Vec::from_iter(policies.iter().filter(is_meant))[..] else {
        let available = words::list_by(&policies, |policy| meta::name(&policy.metadata).into());
        return Err(Exit::Usage.because(format!(
            "choose the DRPolicy with --policy (available: {available})"
        )));
    };
    let clusters = &policy.spec.dr_clusters;
    // No default: on the wrong cluster, Ramen would deploy the application a second time.
    let Some(source) = new
        .source
        .filter(|source| clusters.iter().any(|c| c == source))
    else {
        let available = words::list(clusters);
        return Err(Exit::Usage.because(format!(
            "name the cluster that runs the application with --source: one of {available}"
        )));
    };
    let (namespace, name) = (
        object::namespace(new.placement),
        object::name(new.placement),
    );
    let policy = meta::name(&policy.metadata);
    let title = format!("Protect the application of Placement {namespace}/{name} with Ramen");
    let mut proposal = Proposal::new(&format!("placement/{namespace}/{name}"), title);
    let which = if new.pvc_labels.is_empty() {
        "all of its"
    } else {
        "the selected"
    };
    proposal.steps = vec![
        format!("Keep it placed on {source}. From now on, Ramen decides where it runs."),
        format!("Replicate {which} PVCs by DRPolicy {policy}."),
    ];
    proposal
        .warnings
        .push("The policy and the PVC selector cannot be changed later.".into());
    if object::annotation(new.placement, SCHEDULING_DISABLED) != "true" {
        proposal.blockers.push(format!(
            "Hand the Placement over to Ramen first. Run: kubectl -n {namespace} annotate placement {name} {SCHEDULING_DISABLED}=true"
        ));
    }
    let spec = json!({
        "drPolicyRef": { "name": policy }, "placementRef": { "kind": "Placement", "name": name },
        "preferredCluster": source, "pvcSelector": { "matchLabels": new.pvc_labels },
    });
    let metadata = json!({ "namespace": namespace, "name": name });
    proposal
        .writes
        .push(Write::Create(manifest::<DRPlacementControl>(
            metadata, spec,
        )));
    Ok(proposal)
}

pub fn unprotect(inventory: &Inventory, object: &Object) -> anyhow::Result<Proposal> {
    let (name, drpc) = (
        &object.reference,
        inventory.resource::<DRPlacementControl>(object)?,
    );
    let mut proposal = Proposal::new(name, format!("Stop protecting {name}"));
    proposal.steps.push("End its replication, and remove it from the stores. The application and its PVCs stay where they run.".into());
    proposal.warnings.extend(group_of(drpc).map(|group| {
        format!("The DRPC stays until all of global group {group} are deleted. Volumes that stay on the group's storage turn read-only at its next failover.")
    }));
    proposal.writes.push(Write::Delete(same(drpc, Value::Null)));
    Ok(proposal)
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::*;
    use super::*;

    fn proposed(manifests: &[Value], to: Option<&str>, planned: bool) -> Proposal {
        let inventory = inventory(manifests);
        let pay = inventory.find(&"pay".parse().unwrap()).unwrap();
        failover(&inventory, pay, to, planned, true).unwrap()
    }

    #[test]
    fn all_members_of_a_global_group_get_the_same_action() {
        let mut all = [policy(), drpc("pay"), drpc("tax"), drpc("wiki")];
        for member in &mut all[1..=2] {
            member["metadata"]["labels"] = json!({ GLOBAL_VGR: "lun" });
        }
        let proposal = proposed(&all, None, true);
        let patches = proposal.writes.iter().map(|write| match write {
            Write::Patch(patch) => (object::name(patch), patch["spec"].clone()),
            other => panic!("{other:?}"),
        });
        let spec = json!({ "action": "Relocate", "preferredCluster": "west" });
        assert_eq!(
            Vec::from_iter(patches),
            [("pay", spec.clone()), ("tax", spec)]
        );
        assert!(proposal.blockers.is_empty() && proposal.warnings[0].contains("drpc/tax"));
    }

    #[test]
    fn what_would_wait_or_start_empty_is_refused() {
        let blocker = |all: &[Value], to, planned| proposed(all, to, planned).blockers.concat();
        let mut all = [policy(), drpc("pay")];
        assert!(blocker(&all, Some("east"), true).contains("already placed"));
        assert!(blocker(&all, Some("north"), false).contains("no cluster north"));

        all[1]["status"]["conditions"][2] =
            condition(PROTECTED, "False", "Late", "The sync is late.");
        assert!(blocker(&all, None, true).contains("The sync is late."));
        assert_eq!(blocker(&all, None, false), "");

        all[0]["status"]["drType"] = json!(DrType::Metro);
        assert!(blocker(&all, None, false).contains("patch drcluster east"));
        all[1]["status"]["resourceConditions"] = Value::Null;
        assert!(blocker(&all, None, false).contains("empty volumes"));
    }
}
