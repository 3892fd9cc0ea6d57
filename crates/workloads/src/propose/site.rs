//! The failover of several workloads at once, such as all of a site.

use std::collections::BTreeSet;

use farshore_plan_api::RecoveryPlan;

use super::failover::{self, Failover};
use super::workload::{family, kind_of};
use super::{Blocker, Context, Proposal};
use crate::board::kind::Kind;
use crate::board::outages::{Recovery, runs_from};
use crate::board::plans::{covered, failover_mode};

/// The runs of the plans whose workloads are all among `ids`, and then the other workloads. `asked.id` is not read.
pub fn propose(cx: &Context, ids: &[String], asked: &Failover) -> Vec<Proposal> {
    let mut ids = ids.to_vec();
    let runs = take_runs(cx, &mut ids, asked);
    let mut all = Vec::from_iter(runs.iter().map(|run| of_run(cx, run, asked)));
    let is_warned = all.iter().any(|run| !run.writes.is_empty());
    let split = split_groups(cx, &mut ids, &runs, asked);
    let (ids, overlapping) = without_members(cx, ids);
    let each = Vec::from_iter(ids.into_iter().map(|id| Failover {
        id,
        ..asked.clone()
    }));
    let is_one_of_several = each.len() + all.len() > 1;
    for one in &each {
        let mut proposal = failover::alone(cx, one);
        // The others would fail over without it.
        if proposal.stalls
            && is_one_of_several
            && !asked.unplanned
            && !asked.queue
            && !asked.skip_preview
        {
            proposal.blockers.push(
                Blocker::would_fail("The failover would not complete now.").at("skipPreview"),
            );
        }
        let own = split.iter().filter(|(member, _)| *member == one.id);
        proposal
            .warnings
            .extend(own.map(|(_, warning)| warning.clone()));
        all.push(proposal);
    }
    if asked.from.is_none() {
        for id in overlapping {
            let name = cx.reference(&id);
            let why =
                format!("{name} shares a member with another group. Fail them over one by one.");
            all.push(
                Proposal::new(&id, format!("Fail over {name}"))
                    .blocked(Blocker::invalid("id", why)),
            );
        }
    }
    if asked.unplanned
        && !is_warned
        && !each.is_empty()
        && let Some(last) = all.last_mut()
    {
        last.warnings.push(failover::split_brain_warning(cx, &each));
    }
    all
}

/// Removes from `ids` the workloads that the returned runs fail over. A run must not move more than was selected.
fn take_runs(cx: &Context, ids: &mut Vec<String>, asked: &Failover) -> Vec<Recovery> {
    if asked.ignore_plans {
        return Vec::new();
    }
    let selected = BTreeSet::from_iter(ids.iter().flat_map(|id| family(cx, id)));
    let active = selected
        .iter()
        .filter_map(|id| cx.subject(id)?.active_cluster.as_deref());
    let sources = match &asked.from {
        Some(from) => BTreeSet::from([from.as_str()]),
        None => active.collect(),
    };
    let mut runs = Vec::new();
    for source in sources {
        runs.extend(runs_from(cx.objects, cx.board, source, asked.unplanned));
    }
    runs.retain(|run| {
        run.workloads.iter().all(|id| selected.contains(id))
            && (asked.to.is_none() || asked.to == run.target_cluster)
            && !failover::has_had_its_run(cx, asked, &run.id)
    });
    ids.retain(|id| !runs.iter().any(|run| run.workloads.contains(id)));
    runs
}

fn of_run(cx: &Context, run: &Recovery, asked: &Failover) -> Proposal {
    let plan = Failover {
        id: run.id.clone(),
        to: run.target_cluster.clone(),
        ..asked.clone()
    };
    let mut proposal = failover::instead_of_workloads(cx, &plan);
    // A run that is at work is joined or overtaken, as its preview decides.
    let running = run
        .running
        .as_ref()
        .filter(|id| kind_of(id) != Some(Kind::RecoveryRun));
    if let Some(id) = running {
        let why = format!("It is already failing over: {}.", cx.reference(id));
        return Proposal::new(&run.id, proposal.title).blocked(Blocker::conflict(why));
    }
    match &run.blocker {
        Some(why) if asked.skip_preview => proposal.warnings.push(why.clone()),
        Some(why) => proposal
            .blockers
            .insert(0, Blocker::would_fail(why).at("ignorePlans")),
        None => {}
    }
    proposal
}

/// Replaces each group of instances that a run has a part of by its other members. Returns those, each with its warning.
fn split_groups(
    cx: &Context,
    ids: &mut Vec<String>,
    runs: &[Recovery],
    asked: &Failover,
) -> Vec<(String, String)> {
    let mut taken = Vec::new();
    for run in runs {
        let plan = cx.objects.by_id::<RecoveryPlan>(&run.id);
        if let Some((plan, target)) = plan.zip(run.target_cluster.as_deref()) {
            let mode = failover_mode(plan, target, asked.unplanned);
            taken.extend(covered(cx.objects, plan, mode));
        }
    }
    let is_split = |id: &mut String| {
        kind_of(id) == Some(Kind::DisasterGroup)
            && family(cx, id).iter().any(|member| taken.contains(member))
    };
    let mut split = Vec::new();
    for group in Vec::from_iter(ids.extract_if(.., is_split)) {
        for member in family(cx, &group) {
            let active = cx
                .subject(&member)
                .and_then(|row| row.active_cluster.as_ref());
            if taken.contains(&member) || (asked.from.is_some() && active != asked.from.as_ref()) {
                continue;
            }
            let (group, name) = (cx.reference(&group), cx.reference(&member));
            let warning = format!(
                "A plan has only a part of {group}, so {name} fails over without that group's order."
            );
            ids.push(member.clone());
            split.push((member, warning));
        }
    }
    split
}

/// Leaves out what another takes along: a member of a Testudo group, or of a global group. Of two groups that overlap, the
/// second is returned apart, and leaves its other members to themselves.
fn without_members(cx: &Context, mut ids: Vec<String>) -> (Vec<String>, Vec<String>) {
    ids.sort_by_key(|id| kind_of(id));
    let (mut taken, mut kept, mut overlapping) = (BTreeSet::new(), Vec::new(), Vec::new());
    for id in ids {
        let members = family(cx, &id);
        if members.iter().all(|member| !taken.contains(member)) {
            taken.extend(members);
            kept.push(id);
        } else if kind_of(&id) == Some(Kind::DisasterGroup) {
            overlapping.push(id);
        }
    }
    (kept, overlapping)
}
