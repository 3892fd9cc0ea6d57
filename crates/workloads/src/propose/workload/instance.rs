//! The operations of Testudo's instances and groups.

use farshore_common::words;
use farshore_testudo_api::operation::{DisasterOperationSpec, OperationType};
use farshore_testudo_api::{DisasterConfig, DisasterGroup, DisasterInstance, DisasterOperation};
use serde_json::Value;

use super::{Failover, kind_of, last_downtime, not_found, way_back};
use crate::action::Action;
use crate::assess::Assessment;
use crate::assess::testudo::{Request, assess};
use crate::board::kind::Kind;
use crate::board::objects::{self, id_of, namespace_of, path_in};
use crate::propose::{Blocker, Context, Proposal, WorkloadSteps, Write, request};

/// An operation on an instance or a group of instances.
#[derive(Clone, Debug, PartialEq)]
pub struct Operate {
    pub id: String,
    pub what: OperationType,
    /// Continues if the cluster that the application leaves cannot be synced or stopped.
    pub force: bool,
    pub lossless: Option<bool>,
    /// The cluster that the user takes for the primary. An operation has no direction, so it is refused if the roles have changed.
    pub primary: Option<String>,
    /// As [`Failover::detailed`].
    pub detailed: bool,
}

impl Operate {
    pub fn new(id: &str, what: OperationType) -> Self {
        Self {
            id: id.into(),
            what,
            force: false,
            lossless: None,
            primary: None,
            detailed: false,
        }
    }
}

/// The instance with this id, or the members of that group.
pub fn members<'a>(cx: &Context<'a>, id: &str) -> Vec<&'a DisasterInstance> {
    let Some(group) = cx.objects.by_id::<DisasterGroup>(id) else {
        return Vec::from_iter(cx.objects.by_id::<DisasterInstance>(id));
    };
    let names = group.spec.levels.iter().flatten();
    names
        .filter_map(|name| {
            cx.objects
                .find::<DisasterInstance>(namespace_of(group), name)
        })
        .collect()
}

/// The member that gives a failover its direction. A group that is halfway goes on with those that have not moved.
fn leader<'a>(all: &[&'a DisasterInstance]) -> Option<&'a DisasterInstance> {
    let waiting = all.iter().find(|instance| !instance.lacks_standby());
    waiting.or(all.first()).copied()
}

fn no_primary() -> Blocker {
    Blocker::conflict("It has no primary cluster yet.")
}

pub(super) fn target(cx: &Context, asked: &Failover) -> Result<String, Blocker> {
    let all = members(cx, &asked.id);
    let first = leader(&all).ok_or_else(|| not_found(cx, &asked.id))?;
    if let Some(to) = &asked.to {
        return Ok(to.clone());
    }
    if asked.failback {
        let config = cx.objects.find::<DisasterConfig>("", &first.spec.config);
        let home = config.map(|config| config.spec.source_cluster.as_str());
        return way_back(cx, &asked.id, home, first.roles().map(|roles| roles.0));
    }
    if asked.unplanned {
        let mut sides = all.iter().filter_map(|instance| {
            let (lost, left) = lost_and_left(cx, instance)?;
            instance.fallback(lost).map(|_| left)
        });
        if let Some(left) = sides.next() {
            return Ok(left.into());
        }
    }
    Ok(first.roles().ok_or_else(no_primary)?.1.into())
}

/// The lost cluster of an instance, and the other one. None if both are up, or both are lost.
fn lost_and_left<'a>(cx: &Context, instance: &'a DisasterInstance) -> Option<(&'a str, &'a str)> {
    let is_lost = |cluster: &str| cx.board.outages.iter().any(|outage| outage.id == cluster);
    let (primary, standby) = instance.roles()?;
    match (is_lost(primary), is_lost(standby)) {
        (true, false) => Some((primary, standby)),
        (false, true) => Some((standby, primary)),
        _ => None,
    }
}

fn assess_member(cx: &Context, instance: &DisasterInstance, request: Request) -> Assessment {
    let pair = objects::id::<DisasterConfig>("", &instance.spec.config);
    assess(instance, request, &cx.board.unusable(&pair))
}

/// How a proposal for `subject` names an instance. None if that is the subject.
fn member_name(cx: &Context, subject: &str, instance: &DisasterInstance) -> Option<String> {
    let id = id_of(instance);
    (id != subject).then(|| cx.reference(&id))
}

/// The manifest of an operation on the instance or group with this id.
fn operation(cx: &Context, id: &str, mut spec: DisasterOperationSpec) -> Value {
    let (namespace, name) = path_in(id).split_once('/').unwrap_or_default();
    if kind_of(id) == Some(Kind::DisasterGroup) {
        spec.group_name = Some(name.into());
    } else {
        spec.instance_name = Some(name.into());
    }
    let what = spec.operation_type.as_str().to_lowercase();
    request::new::<DisasterOperation>(cx.objects, namespace, (name, &what), spec.smallest())
}

pub(super) fn fail_over(cx: &Context, asked: &Failover, target: &str) -> Proposal {
    if asked.unplanned
        && let Some(proposal) = fallback(cx, asked, target)
    {
        return proposal;
    }
    plain_failover(cx, asked, target)
}

fn plain_failover(cx: &Context, asked: &Failover, target: &str) -> Proposal {
    let all = members(cx, &asked.id);
    let wrong = match leader(&all).and_then(DisasterInstance::roles) {
        Some((primary, _)) if primary == target => format!("It is already active on {target}."),
        Some((_, standby)) if standby != target => {
            format!("Its standby is {standby}, not {target}.")
        }
        _ => {
            let operation = Operate {
                force: asked.unplanned,
                lossless: asked.lossless,
                detailed: asked.detailed,
                ..Operate::new(&asked.id, OperationType::Failover)
            };
            return operate(cx, &operation);
        }
    };
    let title = format!("Fail over {}", cx.reference(&asked.id));
    Proposal::new(&asked.id, title).blocked(Blocker::conflict(wrong))
}

/// The operations that replace an unplanned failover which the operator would refuse. They need `force`.
fn fallback(cx: &Context, asked: &Failover, target: &str) -> Option<Proposal> {
    let (mut older, mut plain, mut lost) = (Vec::new(), Vec::new(), None);
    for instance in members(cx, &asked.id) {
        let Some((source, _)) = lost_and_left(cx, instance).filter(|sides| sides.1 == target)
        else {
            continue;
        };
        if let Some(found) = instance.fallback(source) {
            older.push((instance, found));
            lost = Some(source);
        } else if instance.roles() == Some((source, target)) {
            plain.push(instance);
        }
    }
    let source = lost?;
    let named = |instance: &DisasterInstance, line: &str| match member_name(cx, &asked.id, instance)
    {
        Some(name) => format!("{name}: {line}"),
        None => line.to_owned(),
    };
    let mut proposal = Proposal::new(
        &asked.id,
        format!("Start {} on {target}", cx.reference(&asked.id)),
    );
    proposal.destructive = true;
    if !asked.force {
        let forced = Failover {
            force: true,
            ..asked.clone()
        }
        .action();
        let losses = older
            .iter()
            .map(|(instance, found)| named(instance, &found.loss));
        if plain.is_empty() {
            let blocker = |loss: String| Blocker::conflict(loss).at("force").then(forced.clone());
            proposal.blockers = losses.map(blocker).collect();
        } else {
            proposal = plain_failover(cx, asked, target);
            proposal
                .warnings
                .extend(losses.map(|loss| format!("{loss} It starts only with force.")));
            proposal.next =
                Some(forced.because("The other members start only if you accept their loss."));
        }
        return Some(proposal);
    }
    for (instance, found) in older {
        let what = found.spec.operation_type;
        let step = format!("Run a forced {what}, which does not wait for {source}.");
        proposal.steps.push(named(instance, &step));
        proposal.data_at_risk.push(named(instance, &found.loss));
        proposal
            .writes
            .push(Write::Create(operation(cx, &id_of(instance), found.spec)));
    }
    // An operation of the group would also give the other members a failover, which competes with theirs.
    for instance in plain {
        proposal
            .steps
            .push(named(instance, &format!("Fail over from {source}.")));
        let found = assess_member(cx, instance, Request::failover(false));
        proposal.add(member_name(cx, &asked.id, instance).as_deref(), &found);
        let spec = DisasterOperationSpec {
            force: true,
            ..DisasterOperationSpec::of(OperationType::Failover)
        };
        proposal
            .writes
            .push(Write::Create(operation(cx, &id_of(instance), spec)));
    }
    // One member that cannot start holds no other.
    proposal.overrule_forecasts();
    if proposal.writes.len() > 1 {
        let warning = "The members start side by side, and not by the group's levels.";
        proposal.warnings.push(warning.into());
    }
    Some(proposal)
}

fn check_input(asked: &Operate) -> Result<(), Blocker> {
    use OperationType::{Drill, DrillCleanup, Restore};
    match asked.what {
        Drill | DrillCleanup => Err(Blocker::invalid(
            "operationType",
            "A drill is not an operationType. Start a test instead.",
        )),
        Restore => Err(Blocker::invalid(
            "operationType",
            "A restore needs a recovery point. Start it from that point.",
        )),
        what if asked.lossless == Some(true) && what != OperationType::Failover => Err(
            Blocker::invalid("lossless", "lossless applies only to a failover."),
        ),
        _ => Ok(()),
    }
}

/// The members that an operation changes, with their primary and standby.
fn affected<'a>(
    cx: &Context<'a>,
    asked: &Operate,
) -> Result<(Vec<&'a DisasterInstance>, &'a str, &'a str), Blocker> {
    check_input(asked)?;
    let mut all = members(cx, &asked.id);
    if all.is_empty() {
        return Err(not_found(cx, &asked.id));
    }
    if asked.what == OperationType::Failover {
        all.retain(|instance| !instance.lacks_standby());
    } else if asked.what == OperationType::Reprotect
        && all.iter().any(|instance| instance.lacks_standby())
    {
        all.retain(|instance| instance.lacks_standby());
    }
    let Some(first) = all.first().copied() else {
        let reprotect = Action::Reprotect {
            id: asked.id.clone(),
        };
        return Err(
            Blocker::conflict("It has had no standby since its last failover.").then(reprotect),
        );
    };
    let (primary, standby) = first.roles().ok_or_else(no_primary)?;
    match &asked.primary {
        Some(expected) if expected != primary => Err(Blocker::conflict(format!(
            "The primary cluster is {primary}, not {expected}. Reload the instance and try again."
        ))
        .at("primaryCluster")),
        _ => Ok((all, primary, standby)),
    }
}

pub(in crate::propose) fn operate(cx: &Context, asked: &Operate) -> Proposal {
    let (name, what) = (cx.reference(&asked.id), asked.what);
    let mut proposal = Proposal::new(&asked.id, format!("Run {what} on {name}"));
    if what == OperationType::Failover {
        proposal.title = format!("Fail over {name}");
    }
    let (all, primary, standby) = match affected(cx, asked) {
        Ok(found) => found,
        Err(blocker) => return proposal.blocked(blocker),
    };
    let spec = DisasterOperationSpec {
        force: asked.force,
        lossless: asked.lossless,
        ..DisasterOperationSpec::of(what)
    };
    let new = operation(cx, &asked.id, spec);
    let running =
        request::running::<DisasterOperation>(cx.objects, namespace_of(all[0]), &new["spec"]);
    proposal.writes.push(Write::Create(new));
    match what {
        OperationType::Failover => {
            describe_failover(cx, &mut proposal, asked, &all, (primary, standby))
        }
        OperationType::Reprotect => describe_reprotect(&mut proposal, &name, (primary, standby)),
        _ => {}
    }
    if let Some(running) = running {
        return proposal.joining(&cx.reference(&id_of(running)));
    }
    let mut can_start = false;
    for instance in &all {
        let found = assess_member(
            cx,
            instance,
            Request::new(what, asked.force, asked.lossless),
        );
        can_start |= found.blockers().is_empty();
        proposal.add(member_name(cx, &asked.id, instance).as_deref(), &found);
        if asked.detailed || proposal.steps.is_empty() {
            proposal.steps = found.steps;
        }
    }
    // A forced failover of a group starts the members that can start.
    if can_start && asked.force {
        proposal.overrule_forecasts();
    }
    // That is no forecast: an earlier operator would do something else.
    if let Some(why) = all
        .iter()
        .find_map(|instance| instance.outdated_operator(what, asked.force))
    {
        proposal
            .blockers
            .retain(|blocker| !blocker.message.ends_with(&why));
        proposal.blockers.insert(0, Blocker::conflict(why));
    }
    if asked.detailed && what == OperationType::Failover {
        proposal
            .downtime
            .get_or_insert_with(|| last_downtime(cx, &asked.id));
    }
    proposal
}

fn describe_failover(
    cx: &Context,
    proposal: &mut Proposal,
    asked: &Operate,
    all: &[&DisasterInstance],
    (source, target): (&str, &str),
) {
    let name = cx.reference(&asked.id);
    let mut namespaces = Vec::from_iter(all.iter().flat_map(|instance| &instance.spec.namespaces));
    namespaces.sort();
    namespaces.dedup();
    let listed = words::list(&namespaces);
    let stop = if asked.force {
        format!("Try to sync, and to stop the workloads of {listed} on {source}.")
    } else {
        format!("Sync, stop the workloads of {listed} on {source}, and sync once more.")
    };
    proposal.title = format!("Fail over {name} from {source} to {target}");
    proposal.steps = vec![
        stop,
        format!("Start them on {target}, and wait until their pods are ready."),
    ];
    if asked.detailed {
        let steps = vec![
            format!("Stop its workloads on {source}."),
            format!("Start them on {target}."),
        ];
        let each = namespaces.into_iter().map(|name| WorkloadSteps {
            name: name.clone(),
            steps: steps.clone(),
        });
        proposal.workloads = each.collect();
    }
    let purpose = format!(
        "After the failover, {name} has no standby until you overwrite its data on {source}."
    );
    proposal.next = Some(
        Action::Reprotect {
            id: asked.id.clone(),
        }
        .because(purpose),
    );
}

fn describe_reprotect(proposal: &mut Proposal, name: &str, (primary, former): (&str, &str)) {
    proposal.title = format!("Protect {name} again, with its standby on {former}");
    proposal.steps = vec![
        format!("Stop its workloads on {former}, if they run."),
        format!("Save {former} as a recovery point, if it may have writes that {primary} lacks."),
        format!("Sync from {primary} to {former}, and resume the schedules."),
    ];
    proposal
        .warnings
        .push(format!("This overwrites its volumes on {former}."));
}
