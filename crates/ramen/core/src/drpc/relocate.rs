//! A relocation loses nothing: the application is removed, both clusters become secondary, and only then is the target
//! promoted.

use farshore_common::hold::{self, Hold};
use farshore_common::words::list;
use farshore_common::{Cause, Note, Problem};
use farshore_ramen_api::conditions::{
    CLUSTER_DATA_PROTECTED, CLUSTER_DATA_READY, DATA_PROTECTED, DATA_READY, FINAL_SYNC_PREPARED,
    KUBE_OBJECTS_PROTECTED, NO_CLUSTER_DATA_CONFLICT, PEER_READY,
};
use farshore_ramen_api::drpc::{Phase, Primary, Progression, Stage};
use farshore_ramen_api::vrg::Role;
use farshore_ramen_api::{Action, DRPlacementControl, VolumeReplicationGroup};

use super::site::DesiredState;
use super::{
    Delivery, Observed, Outcome, Pass, Placement, Site, Step, at, blocked, consensus, converge,
    desired_vrg, downtime, failover, gaps, objects, refused, routine, volsync,
};
use crate::epoch;

const CANCEL: &str = "To cancel, remove spec.action";
const BY_GITOPS: &str = "The application and its PVCs must be gone from the source, and the storage must send the last writes. Delete any PVC that GitOps leaves behind";
const BY_HAND: &str = "Remove the application and its PVCs from the source cluster";
/// What the source reports of its preparation.
const PREPARED: [&str; 3] = [
    FINAL_SYNC_PREPARED,
    KUBE_OBJECTS_PROTECTED,
    CLUSTER_DATA_PROTECTED,
];
const NOT_STARTED: &str = "The relocation cannot start";

pub(super) fn run(pass: &mut Pass, primary: &Primary) -> Outcome {
    let o = pass.o;
    let own = failover::sites(o, "preferredCluster")
        .and_then(|(target, other)| may_begin(pass, primary, target, other));
    consensus::check(pass, Action::Relocate, own)?;
    let (target, source) = failover::sites(o, "preferredCluster")?;
    // Else it was called off before any other cluster was promoted.
    if target.name != primary.cluster {
        if primary.stage == Stage::Placed {
            // A rollback counts from here, and the check of the target has left the condition False.
            pass.report.restart(PEER_READY);
            pass.notes
                .push(Note::normal("RelocationPlanned", removal_notice(&o.drpc)));
        }
        pass.status.primary = Some(Primary {
            stage: Stage::Vacating,
            ..primary.clone()
        });
        if pass.last_placed() == source.name {
            if let Err(mut wait) = vacate(pass, primary, source, target) {
                if let Some(problem) = lost_site(o, source, target, wait.progression) {
                    (wait.problem, wait.routine) = (problem, false);
                }
                return Err(wait);
            }
            wait_for_release(pass)?;
        } else {
            // The application has never run there. Nobody will delete its PVCs, and nothing on them is worth keeping.
            let want = DesiredState::new(primary, Role::Secondary, Some(Action::Failover));
            let demoted = demote(pass, source, &want);
            if !has_refused_promotion(pass, primary, source) {
                demoted?;
            }
        }
    }
    pass.promote(&target.name, Some(Action::Relocate));
    Ok(())
}

/// Stops the application, and ends when both clusters are secondary and the target has its last writes.
fn vacate(pass: &mut Pass, primary: &Primary, source: &Site, target: &Site) -> Outcome {
    let o = pass.o;
    let secondary = DesiredState::new(primary, Role::Secondary, Some(Action::Relocate));
    stop(pass, primary, source, target)?;
    let demoted =
        demote(pass, source, &secondary).or_else(|wait| warn_of_target(o, target).and(Err(wait)));
    let checked = Some(converge::secondary(primary, target));
    let checked = checked.filter(|asked| !asked.check.is_empty());
    demoted.and(demote(pass, target, &checked.unwrap_or(secondary)))?;
    wait_for_destinations(source, target)
}

/// The cause of any wait in `vacate` while a cluster cannot be read. The other cluster only reports its effects.
fn lost_site(
    o: &Observed,
    source: &Site,
    target: &Site,
    step: Option<Progression>,
) -> Option<Problem> {
    let fact = format!("The relocation to {} cannot continue", target.name);
    if source.is_unreadable() && source.may_be_lost() && !target.is_unreadable() {
        let problem = Problem::new(fact, source.unready()).advise(format!(
            "If the cluster is lost, fail over to {}. Writes since the last sync can be lost",
            target.name
        ));
        return Some(problem.run(o.set_action(Action::Failover, &target.name)));
    }
    // Otherwise the application still runs, and its wait reports that.
    let is_stopping = step != Some(Progression::PreparingFinalSync) && !converge::is_by_hand(o);
    if !is_stopping || !target.is_unreadable() {
        return None;
    }
    let cancel = o.kubectl("patch", r#"--type=merge -p '{"spec":{"action":null}}'"#);
    let problem = Problem::new(fact, target.unready()).advise(format!(
        "The application is down until the relocation rolls back to {}",
        source.name
    ));
    Some(problem.advise(CANCEL).run(cancel))
}

/// Whether the user has to delete the application on the cluster that it leaves. Otherwise GitOps does.
pub fn is_removed_by_user(drpc: &DRPlacementControl) -> bool {
    let placement = drpc.spec.placement_ref.name.as_deref().unwrap_or_default();
    placement.is_empty() || !drpc.spec.protected_namespaces.is_empty()
}

/// What a relocation will wait for, and who has to do it.
pub fn removal_notice(drpc: &DRPlacementControl) -> String {
    let who = match is_removed_by_user(drpc) {
        true => "At WaitOnUserToCleanUp, you",
        false => "GitOps",
    };
    let fact = format!("{who} must delete the workloads on the source");
    match drpc.vrg_meta().filter(|vrg| !vrg.protectedpvcs.is_empty()) {
        Some(vrg) => format!(
            "{fact}, and each PVC that no StatefulSet created. The relocation waits for PVC {}.",
            list(&vrg.protectedpvcs)
        ),
        None => format!("{fact}."),
    }
}

/// Nothing is stopped unless it can be started on the target.
fn may_begin(pass: &mut Pass, primary: &Primary, target: &Site, source: &Site) -> Outcome {
    let not_yet = |what: &str, cause| {
        let advice = "The application is unchanged until the relocation starts";
        refused("Waiting", Problem::new(what, cause).advise(advice))
    };
    if primary.stage == Stage::Vacating {
        return Ok(());
    }
    if let Some(unreadable) = [source, target]
        .into_iter()
        .find(|site| site.view.unknown().is_some())
    {
        let advice = match unreadable.may_be_lost() {
            true => "Both clusters must be reachable. If the source is lost, fail over instead",
            false => "Repair the hub's credential for it",
        };
        let problem = Problem::new(NOT_STARTED, unreadable.unready());
        return refused("Waiting", problem.advise(advice));
    }
    failover::is_unfenced(pass.o, target, NOT_STARTED)?;
    if primary.stage == Stage::Promoting && pass.last_placed() == target.name {
        return Ok(());
    }
    if let Err(why) = downtime::chosen_timeout(&pass.o.drpc) {
        return refused("ValidationFailed", pass.o.invalid(NOT_STARTED, why));
    }
    if let Some(fault) = (source.retirement())
        .or_else(|| source.fault())
        .or_else(|| target.fault())
    {
        return not_yet(NOT_STARTED, fault);
    }
    let asked = converge::secondary(primary, target);
    if asked.check == check_of(pass, primary) && target.answer(&asked).is_none() {
        return checking(target);
    }
    let protects = [CLUSTER_DATA_READY, DATA_READY, CLUSTER_DATA_PROTECTED];
    let running = source.answer(&DesiredState::new(primary, Role::Primary, primary.action));
    if primary.stage != Stage::Placed
        || running.is_none()
        || !protects.iter().all(|type_| source.is_true(type_))
    {
        return not_yet(
            &format!(
                "current cluster ({}) has not completed protection actions",
                source.name
            ),
            source.unmet(&protects),
        );
    }
    if !converge::is_secondary(primary, target) {
        return not_yet(
            "clean up secondaries is pending, peer is not ready",
            target.unready(),
        );
    }
    failover::has_replica(pass, target)?;
    let unreplicated = source.condition(DATA_PROTECTED);
    let unreplicated =
        unreplicated.filter(|said| said.status != "True" && said.reason != "Replicating");
    let cause = unreplicated.map(|said| source.quote(said));
    if let Some(cause) = cause.or_else(|| source.denies(NO_CLUSTER_DATA_CONFLICT)) {
        return not_yet(NOT_STARTED, cause);
    }
    if let Some(gap) = gaps::first(pass.o, source, target, pass.report.now) {
        let problem = Problem {
            fact: format!("{NOT_STARTED}. {}", gap.problem.fact),
            ..gap.problem
        };
        return refused("Waiting", problem);
    }
    check(pass, primary, target, asked)
}

fn check_of(pass: &Pass, primary: &Primary) -> String {
    let generation = pass.report.generation.unwrap_or_default();
    format!("{}/{generation}", primary.epoch)
}

/// Shows that the target takes orders now: its agent, its admission and its operator. A status tells nothing of that until the
/// spec changes, so the hub changes `action`, which has no effect on a secondary without PVCs.
fn check(pass: &mut Pass, primary: &Primary, target: &Site, asked: DesiredState) -> Outcome {
    let check = check_of(pass, primary);
    let is_idle = (target.status()).is_some_and(|status| status.protected_pvcs.is_empty());
    // After a cancelled failover, the relocation would wait for the deletion of PVCs that no GitOps knows.
    if !is_idle {
        let cause = Cause::of(target.object(), "has not released its PVCs yet");
        return routine(
            target.is_healthy(),
            refused("Waiting", Problem::new(NOT_STARTED, cause)),
        );
    }
    // Without a consensus nothing begins, and a check made now could be hours old by then.
    if asked.check == check || !consensus::is_reached(pass.o) {
        return Ok(());
    }
    let action = (asked.action != Some(Action::Relocate)).then_some(Action::Relocate);
    let want = DesiredState {
        action,
        check,
        ..asked
    };
    desired_vrg::send(pass, target, &want);
    checking(target)
}

fn checking(target: &Site) -> Outcome {
    let fact = format!("Checking that {} can take the application", target.name);
    let wait = Problem::new(fact, target.unmet(&[]))
        .advise("The application is unchanged until the relocation starts");
    routine(target.is_healthy(), refused("Waiting", wait))
}

/// Has GitOps remove the application, between two words to its VRG: that the deletion of its PVCs will be no loss, and that
/// the stores must be up to date.
fn stop(pass: &mut Pass, primary: &Primary, source: &Site, target: &Site) -> Outcome {
    if source.role() == Some(Role::Secondary) {
        return Ok(());
    }
    let step = |progression, what: &str, cause| {
        let wait = Problem::new(what, cause)
            .advise(CANCEL)
            .run(source.object().describe_command());
        routine(
            source.is_healthy(),
            at(Phase::Relocating, progression, wait),
        )
    };
    let clearing = pass.o.placement.towards(&[]);
    let want = DesiredState {
        prepare_for_final_sync: true,
        run_final_sync: clearing.is_none(),
        ..DesiredState::new(primary, Role::Primary, primary.action)
    };
    desired_vrg::send(pass, source, &want);
    let still_runs = clearing.is_some() || matches!(pass.o.placement, Placement::Manual);
    if still_runs && let Some(cause) = gaps::first_sync(source) {
        return step(
            Progression::PreparingFinalSync,
            "The application is not stopped",
            cause,
        );
    }
    match (clearing, source.answer(&want)) {
        (Some(write), Some(status))
            if status.prepare_for_final_sync_complete && source.is_true(CLUSTER_DATA_PROTECTED) =>
        {
            // The preparation may have taken long.
            let gap = gaps::first(pass.o, source, target, pass.report.now);
            let gap = gap.filter(|gap| !gap.passing).map(|gap| gap.problem.cause);
            if let Some(cause) = (target.failure().or_else(|| source.failure())).or(gap) {
                let wait = Problem::new("The application is not stopped", cause).advise(CANCEL);
                return at(Phase::Relocating, Progression::PreparingFinalSync, wait);
            }
            pass.steps.push(Step::Write(write));
            step(
                Progression::ClearingPlacement,
                "Starting quiescing for relocation",
                format!("the placement still names {}", source.name).into(),
            )
        }
        (Some(_), _) => step(
            Progression::PreparingFinalSync,
            "Preparing to stop the application",
            source.unmet(&PREPARED),
        ),
        (None, Some(status))
            if status.final_sync_complete && source.is_true(CLUSTER_DATA_PROTECTED) =>
        {
            Ok(())
        }
        (None, _) => step(
            Progression::RunningFinalSync,
            "Stopping the application and running the final sync",
            source.unmet(&PREPARED),
        ),
    }
}

fn wait_for_destinations(source: &Site, target: &Site) -> Outcome {
    let Some(cause) = volsync::unfinished(source, target) else {
        return Ok(());
    };
    let wait = Problem::new(
        format!("Receiving the last writes on {}", target.name),
        cause,
    )
    .advise("If this lasts, check VolSync there, and that the clocks of both sites agree")
    .advise(CANCEL);
    let wait = at(
        Phase::Relocating,
        Progression::EnsuringVolumesAreSecondary,
        wait,
    );
    routine(target.is_healthy(), wait)
}

fn wait_for_release(pass: &Pass) -> Outcome {
    if Hold::of(&pass.o.drpc.metadata, pass.report.now) == Hold::Released {
        return Ok(());
    }
    let progression = Some(Progression::EnsuringVolumesAreSecondary);
    blocked(Phase::Relocating, progression, hold::HELD, hold::waiting())
}

/// You are not asked to remove an application that could not start on the target.
fn warn_of_target(o: &Observed, target: &Site) -> Outcome {
    let Some(cause) = target.failure().filter(|_| converge::is_by_hand(o)) else {
        return Ok(());
    };
    let fact = format!("The application could not start on {}", target.name);
    let wait =
        Problem::new(fact, cause).advise("Do not remove it from the source until this is fixed");
    at(
        Phase::Relocating,
        Progression::EnsuringVolumesAreSecondary,
        wait.advise(CANCEL),
    )
}

/// Whether a cluster refuses every spec, and so is still the secondary that it was. It could never confirm a demotion.
fn has_refused_promotion(pass: &Pass, primary: &Primary, site: &Site) -> bool {
    let is_old = |vrg: &VolumeReplicationGroup| epoch(&vrg.metadata) < primary.epoch;
    let refuses = match site.delivery {
        Delivery::Refused(_) => true,
        _ => pass.o.failure().is_some() && site.sent.present().is_some_and(is_old),
    };
    refuses
        && site.role() == Some(Role::Secondary)
        && site.view.present().is_some_and(is_old)
        && site.reports(Role::Secondary)
}

fn demote(pass: &mut Pass, site: &Site, want: &DesiredState) -> Outcome {
    desired_vrg::send(pass, site, want);
    // After Relocate a VRG is Secondary only once the other side has all its data.
    if site.has_reached(want) {
        return Ok(());
    }
    let (progression, next) = if converge::is_by_hand(pass.o) {
        (Progression::WaitOnUserToCleanUp, BY_HAND)
    } else {
        (Progression::EnsuringVolumesAreSecondary, BY_GITOPS)
    };
    let fact = "waiting for VRGs to move to secondaries everywhere";
    let wait = Problem::new(fact, site.unready()).advise(next);
    let wait = wait.advise(volsync::removal_advice(site));
    let wait = wait.advise(objects::cleanup(site));
    let wait = at(Phase::Relocating, progression, wait.advise(CANCEL));
    routine(site.is_healthy() && !converge::is_by_hand(pass.o), wait)
}

/// The record was just recovered, and has no action. The next decision brings the application back.
pub(super) fn withdrawn() -> Outcome {
    let wait = Problem::new("Cancelling the relocation", "spec.action was removed");
    routine(true, refused("Initiating", wait))
}
