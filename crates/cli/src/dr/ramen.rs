//! The proposals for Ramen's applications. A global group acts only when all members ask for the same, so all are patched.

use std::collections::BTreeMap;

use farshore_ramen_api::conditions::CONSENT_NEEDED;
use farshore_ramen_api::meta::annotations::{ACCEPT_DATA_LOSS, SCHEDULING_DISABLED};

use farshore_common::{conditions, meta, object, spelling, words};
use farshore_ramen_api::{Action, DRPlacementControl, DRPolicy};
use farshore_ramen_core::drpc::is_removed_by_user;
use farshore_workloads::assess::ramen::{self, Request};
use farshore_workloads::board::objects::id_of;
use serde_json::{Value, json};

use super::inventory::Inventory;
use super::object::{Kind, Object};
use super::proposal::{Proposal, Write, manifest};
use crate::cluster::host;
use crate::exit::Exit;

/// The ids of an application and of the others of its global group, whatever the flags select.
pub fn members(inventory: &Inventory, object: &Object) -> Vec<String> {
    let drpc = inventory.resource(object).into_iter();
    let all = drpc.flat_map(|drpc| ramen::members(&inventory.resources, drpc));
    all.map(id_of).collect()
}

/// A planned failover is a relocation.
pub fn failover(
    inventory: &Inventory,
    object: &Object,
    to: Option<&str>,
    planned: bool,
) -> anyhow::Result<Proposal> {
    let (name, drpc, hub) = (
        &object.reference,
        inventory.resource(object)?,
        &inventory.resources,
    );
    let mut proposal = Proposal::new(name, format!("Fail over {name}"));
    let Some(target) = to.or(object.standby_cluster.as_deref()) else {
        return Ok(proposal.blocked("Its standby cluster is not known. Name it with --to."));
    };
    let (action, verb) = match planned {
        true => (Action::Relocate, "Relocate"),
        false => (Action::Failover, "Fail over"),
    };
    let request = Request { action, target };
    let unusable = inventory.board.unusable(&object.pair);
    let found = match ramen::assess(hub, drpc, request, &unusable, host::clock().now()) {
        Ok(found) => found,
        Err(why) => return Ok(proposal.blocked(why)),
    };
    let all = ramen::members(hub, drpc);
    proposal.title = format!("{verb} {name} to {target}");
    proposal.writes = Vec::from_iter(all.iter().map(|it| Write::Patch(request.patch(it, None))));
    proposal.steps.clone_from(&found.steps);
    if let Some(group) = drpc.global_group() {
        let names = words::list_by(&all, |it| inventory.reference(&id_of(*it)));
        proposal.warnings.push(format!(
            "Global group {group} fails over together: {names}."
        ));
        if hub.unread.iter().any(|it| it.kind == Kind::Drpc.plural()) {
            let warning =
                "Not all DRPCs can be listed. It waits until the other members ask for the same.";
            proposal.warnings.push(warning.into());
        }
    }
    proposal.add(name, &found);
    if !planned && all.iter().any(|it| is_removed_by_user(it)) {
        let purpose =
            "You must delete the application on the old site, which still runs it if it is up.";
        proposal.next = Some((format!("explain {name}"), purpose.into()));
    }
    Ok(proposal)
}

/// An unplanned failover that also accepts the loss of each member which waits for that.
pub fn forced_failover(
    inventory: &Inventory,
    object: &Object,
    to: Option<&str>,
) -> anyhow::Result<Proposal> {
    let mut proposal = failover(inventory, object, to, false)?;
    let all = ramen::members(&inventory.resources, inventory.resource(object)?);
    for (drpc, write) in all.into_iter().zip(&mut proposal.writes) {
        let target = drpc.spec.target();
        if let Write::Patch(patch) = write
            && patch["spec"]["failoverCluster"] == target
            && ramen::needs_consent(drpc)
            && let Some(loss) = conditions::get(drpc.conditions(), CONSENT_NEEDED)
        {
            patch["metadata"]["annotations"][ACCEPT_DATA_LOSS] = target.into();
            let name = inventory.reference(&id_of(drpc));
            proposal
                .steps
                .push(format!("Accept the loss in {name}: {}", loss.message));
        }
    }
    Ok(proposal)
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
        let names = policies.iter().map(|policy| meta::name(&policy.metadata));
        let choices = spelling::choices(new.policy.unwrap_or_default(), names);
        return Err(Exit::Usage.because(format!("choose the DRPolicy with --policy {choices}")));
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

#[cfg(test)]
mod tests {
    use farshore_ramen_api::conditions::PROTECTED;
    use farshore_ramen_api::meta::labels::GLOBAL_VGR;
    use farshore_ramen_api::policy::DrType;

    use super::super::fixtures::*;
    use super::*;

    fn proposed(manifests: &[Value], to: Option<&str>, planned: bool) -> Proposal {
        let inventory = inventory(manifests);
        let pay = inventory.find(&"pay".parse().unwrap()).unwrap();
        failover(&inventory, pay, to, planned).unwrap()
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
    fn force_accepts_only_a_loss_that_the_operator_has_named() {
        let mut all = [policy(), drpc("pay"), drpc("tax")];
        for member in &mut all[1..] {
            member["metadata"]["labels"] = json!({ GLOBAL_VGR: "lun" });
            member["spec"]["action"] = json!("Failover");
            member["spec"]["failoverCluster"] = json!("west");
        }
        all[2]["status"]["conditions"][2] = condition(CONSENT_NEEDED, "True", "Any", "It is old.");
        let inventory = inventory(&all);
        let pay = inventory.find(&"pay".parse().unwrap()).unwrap();
        let proposal = forced_failover(&inventory, pay, None).unwrap();
        let accepts = proposal.writes.iter().map(|write| {
            matches!(write, Write::Patch(it) if it["metadata"]["annotations"][ACCEPT_DATA_LOSS] == "west")
        });
        assert_eq!(Vec::from_iter(accepts), [false, true]);
    }

    #[test]
    fn a_deleted_member_fails_over_with_its_group_or_is_refused_alone() {
        for (reason, together) in [("LastCopyKept", 2), ("Deleting", 1)] {
            let mut all = [policy(), drpc("pay"), drpc("tax")];
            for member in &mut all[1..] {
                member["metadata"]["labels"] = json!({ GLOBAL_VGR: "lun" });
            }
            all[2]["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
            all[2]["status"]["conditions"][1] = condition("PeerReady", "False", reason, "");
            let pay = proposed(&all, None, false);
            assert_eq!((pay.writes.len(), pay.blockers.len()), (together, 0));

            let inventory = inventory(&all);
            let tax = inventory.find(&"tax".parse().unwrap()).unwrap();
            assert_eq!(members(&inventory, tax).len(), together);
            let blockers = failover(&inventory, tax, None, false).unwrap().blockers;
            assert_eq!(blockers.concat().contains("no standby"), together == 1);
        }
    }

    #[test]
    fn after_a_loss_a_deleted_member_is_recovered_with_its_group_or_named_apart() {
        for (reason, expected) in [
            ("LastCopyKept", &[(2, false)][..]),
            ("Deleting", &[(1, false), (1, true)][..]),
        ] {
            let mut all = [policy(), drpc("pay"), drpc("tax"), config_without("east")];
            for member in &mut all[1..3] {
                member["metadata"]["labels"] = json!({ GLOBAL_VGR: "lun" });
            }
            all[2]["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
            all[2]["status"]["conditions"][1] = condition("PeerReady", "False", reason, "");
            let inventory = inventory(&all);
            let recoveries = inventory.board.outages[0].recoveries.iter();
            let found = recoveries.map(|it| (it.workloads.len(), it.blocker.is_some()));
            assert_eq!(Vec::from_iter(found), expected, "{reason}");
        }
    }

    #[test]
    fn a_relocation_names_a_former_member_of_its_group() {
        let mut all = [policy(), drpc("pay"), drpc("tax")];
        for member in &mut all[1..] {
            member["metadata"]["labels"] = json!({ GLOBAL_VGR: "lun" });
        }
        all[2]["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        let proposal = proposed(&all, None, true);
        assert_eq!(proposal.writes.len(), 1);
        assert!(proposal.warnings.concat().contains("/tax"));
    }

    #[test]
    fn what_cannot_start_is_refused_and_what_would_wait_is_warned_of() {
        let blocker = |all: &[Value], to, planned| proposed(all, to, planned).blockers.concat();
        let mut all = [policy(), drpc("pay")];
        assert!(blocker(&all, Some("east"), true).contains("already placed"));
        assert!(blocker(&all, Some("north"), false).contains("no cluster north"));

        all[1]["status"]["conditions"][2] =
            condition(PROTECTED, "False", "Late", "The sync is late.");
        assert_eq!(blocker(&all, None, true), "");
        let warnings = proposed(&all, None, true).warnings.concat();
        assert!(warnings.contains("The sync is late.") && warnings.contains("relocation waits"));
        assert_eq!(blocker(&all, None, false), "");

        all[0]["status"]["drType"] = json!(DrType::Metro);
        assert!(blocker(&all, None, false).contains("patch drcluster east"));
        all[1]["status"]["resourceConditions"] = Value::Null;
        assert!(blocker(&all, None, false).contains("empty volumes"));
    }
}
