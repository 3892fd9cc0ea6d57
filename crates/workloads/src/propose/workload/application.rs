//! The failover or relocation of a Ramen application. A global group acts only when all members ask for the same, so all are patched.

use farshore_common::meta::path;
use farshore_common::{conditions, words};
use farshore_ramen_api::conditions::CONSENT_NEEDED;
use farshore_ramen_api::meta::annotations::ACCEPT_DATA_LOSS;
use farshore_ramen_api::{Action, DRPlacementControl};
use farshore_ramen_core::drpc::is_removed_by_user;
use kube::Resource;
use serde::de::IgnoredAny;

use super::{Failover, last_downtime, not_found, way_back};
use crate::action;
use crate::assess::ramen::{self, Request};
use crate::board::objects::id_of;
use crate::propose::{Blocker, Context, Proposal, WorkloadSteps, Write};

/// The application with this id, and then the others of its global group.
pub fn members<'a>(cx: &Context<'a>, id: &str) -> Vec<&'a DRPlacementControl> {
    let drpc = cx.objects.by_id::<DRPlacementControl>(id);
    drpc.map(|drpc| ramen::members(cx.objects, drpc))
        .unwrap_or_default()
}

pub(super) fn target(cx: &Context, asked: &Failover) -> Result<String, Blocker> {
    let found = cx
        .objects
        .by_id::<DRPlacementControl>(&asked.id)
        .zip(cx.subject(&asked.id));
    let (drpc, row) = found.ok_or_else(|| not_found(cx, &asked.id))?;
    let (active, standby) = (
        row.active_cluster.as_deref(),
        row.standby_cluster.as_deref(),
    );
    if asked.to.is_none() && asked.failback {
        return way_back(cx, &asked.id, home(drpc, active, standby), active);
    }
    let unknown = || {
        Blocker::conflict("Its standby cluster is not known. Name the target.").at("targetCluster")
    };
    asked
        .to
        .as_deref()
        .or(standby)
        .map(String::from)
        .ok_or_else(unknown)
}

/// The cluster that the application came from. A relocation overwrites `preferredCluster`, so there the actions are counted.
fn home<'a>(
    drpc: &'a DRPlacementControl,
    active: Option<&'a str>,
    standby: Option<&'a str>,
) -> Option<&'a str> {
    let status = drpc.status.as_ref()?;
    let actions = status.failovers.unwrap_or(0) + status.relocations.unwrap_or(0);
    match drpc.spec.action {
        Some(Action::Failover) => {
            Some(drpc.spec.preferred_cluster.as_str()).filter(|name| !name.is_empty())
        }
        _ if actions % 2 == 1 => standby,
        _ => active,
    }
}

/// Asks exactly these applications for an action, without a preview.
pub fn writes(all: &[&DRPlacementControl], request: Request) -> Vec<Write> {
    all.iter()
        .map(|drpc| Write::Patch(request.patch(drpc, None)))
        .collect()
}

/// A planned failover is a relocation.
pub(super) fn propose(cx: &Context, asked: &Failover, target: &str) -> Proposal {
    let (name, all) = (cx.reference(&asked.id), members(cx, &asked.id));
    let (action, verb) = if asked.unplanned {
        (Action::Failover, "Fail over")
    } else {
        (Action::Relocate, "Relocate")
    };
    let mut proposal = Proposal::new(&asked.id, format!("{verb} {name} to {target}"));
    let (Some(drpc), Some(row)) = (all.first().copied(), cx.subject(&asked.id)) else {
        return proposal.blocked(not_found(cx, &asked.id));
    };
    let request = Request { action, target };
    if asked.detailed {
        describe_members(&mut proposal, &all, request);
    }
    let unusable = cx.board.unusable(&row.pair);
    let found = match ramen::assess(cx.objects, drpc, request, &unusable, cx.now) {
        Ok(found) => found,
        Err(why) => return proposal.blocked(Blocker::conflict(why)),
    };
    proposal.writes = writes(&all, request);
    if let Some(group) = drpc.global_group() {
        let names = words::list_by(&all, |member| cx.reference(&id_of(*member)));
        proposal.warnings.push(format!(
            "Global group {group} fails over together: {names}."
        ));
        let everywhere = DRPlacementControl::url_path(&(), None) + "?limit=1";
        if cx.answers.list::<IgnoredAny>(&everywhere).is_err() {
            let warning =
                "Not all DRPCs can be listed. It waits until the other members ask for the same.";
            proposal.warnings.push(warning.into());
        }
    }
    proposal.add(None, &found);
    if asked.detailed {
        proposal
            .downtime
            .get_or_insert_with(|| last_downtime(cx, &asked.id));
    } else {
        proposal.steps = found.steps;
    }
    if asked.unplanned && all.iter().any(|member| is_removed_by_user(member)) {
        let purpose =
            "You must delete the application on the old site, which still runs it if it is up.";
        proposal.next = Some(
            action::Action::Explain {
                id: asked.id.clone(),
            }
            .because(purpose),
        );
    }
    if asked.unplanned && asked.force {
        accept_losses(cx, &mut proposal, &all, target);
    }
    proposal
}

fn describe_members(proposal: &mut Proposal, all: &[&DRPlacementControl], request: Request) {
    let Request { action, target } = request;
    for member in all {
        let steps = if request.keeps(member) {
            vec![format!("Keep it on {target}, where it was last placed.")]
        } else {
            ramen::steps(member, request)
        };
        proposal.workloads.push(WorkloadSteps {
            name: path(&member.metadata),
            steps,
        });
    }
    let count = words::count(all.len(), "DRPlacementControl");
    proposal
        .steps
        .push(format!("Request {action} to {target} in {count}."));
    if let Some(group) = all[0].global_group() {
        proposal.steps.push(format!(
            "Wait until all members of {group} request the same and are ready."
        ));
    }
    proposal
        .steps
        .push("Run the steps below for each application.".into());
}

/// Accepts the loss of each member that waits for that. A loss that the operator has not named is never accepted.
fn accept_losses(cx: &Context, proposal: &mut Proposal, all: &[&DRPlacementControl], target: &str) {
    for (drpc, write) in all.iter().zip(&mut proposal.writes) {
        if let Write::Patch(patch) = write
            && drpc.spec.target() == target
            && ramen::needs_consent(drpc)
            && let Some(loss) = conditions::get(drpc.conditions(), CONSENT_NEEDED)
        {
            patch["metadata"]["annotations"][ACCEPT_DATA_LOSS] = target.into();
            let name = cx.reference(&id_of(*drpc));
            proposal
                .steps
                .push(format!("Accept the loss in {name}: {}", loss.message));
        }
    }
}
