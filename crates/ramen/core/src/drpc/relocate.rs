//! A relocation loses nothing: the application is removed, both clusters become secondary, and only then is the target
//! promoted.

use farshore_common::Problem;
use farshore_ramen_api::Action;
use farshore_ramen_api::conditions::{CLUSTER_DATA_PROTECTED, CLUSTER_DATA_READY, DATA_READY};
use farshore_ramen_api::drpc::{Phase, Primary, Progression, Stage};
use farshore_ramen_api::vrg::{Role, State};

use super::site::DesiredState;
use super::{
    Outcome, Pass, Site, Step, at, consensus, converge, desired_vrg, failover, refused, routine,
};

const CANCEL: &str = "To cancel, set spec.preferredCluster back";
const BY_GITOPS: &str = "The application and its PVCs must be gone from the source, and the storage must send the last writes. Delete any PVC that GitOps leaves behind";
const BY_HAND: &str = "Remove the application and its PVCs from the source cluster";
const NOT_STARTED: &str = "The relocation cannot start";

pub(super) fn run(pass: &mut Pass, primary: &Primary) -> Outcome {
    let o = pass.o;
    let own = failover::sites(o, "preferredCluster")
        .and_then(|(target, other)| may_begin(pass, primary, target, other));
    consensus::check(pass, Action::Relocate, own)?;
    let (target, source) = failover::sites(o, "preferredCluster")?;
    // Else it was called off before any other cluster was promoted.
    if target.name != primary.cluster {
        pass.status.primary = Some(Primary {
            stage: Stage::Vacating,
            ..primary.clone()
        });
        if pass.last_placed() == source.name {
            stop(pass, primary, source)?;
            let demoted = demote(pass, primary, source, Action::Relocate);
            demoted.and(demote(pass, primary, target, Action::Relocate))?;
        } else {
            // The application has never run there. Nobody will delete its PVCs, and nothing on them is worth keeping.
            demote(pass, primary, source, Action::Failover)?;
        }
    }
    pass.promote(&target.name, Some(Action::Relocate));
    Ok(())
}

/// Nothing is stopped unless it can be started on the target.
fn may_begin(pass: &Pass, primary: &Primary, target: &Site, source: &Site) -> Outcome {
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
        let advice = "Both clusters must be reachable. If the source is lost, fail over instead";
        let problem = Problem::new(NOT_STARTED, unreadable.unready());
        return refused("Waiting", problem.advise(advice));
    }
    if desired_vrg::is_metro(pass.o) && target.is_fenced() {
        let name = &target.name;
        let command = format!(
            r#"kubectl patch drcluster {name} --type=merge -p '{{"spec":{{"clusterFence":"ManuallyUnfenced"}}}}'"#
        );
        let problem = Problem::new(NOT_STARTED, format!("cluster {name} is fenced"))
            .advise("First reconnect it to the storage, then mark it as unfenced");
        return refused("Waiting", problem.run(command));
    }
    if primary.stage == Stage::Promoting && pass.last_placed() == target.name {
        return Ok(());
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
    failover::has_replica(pass, target)
}

/// Has GitOps remove the application, between two words to its VRG: that the deletion of its PVCs will be no loss, and that
/// the stores must be up to date.
fn stop(pass: &mut Pass, primary: &Primary, source: &Site) -> Outcome {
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
    match (clearing, source.answer(&want)) {
        (Some(write), Some(status)) if status.prepare_for_final_sync_complete => {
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
            source.unmet(&[]),
        ),
        (None, Some(status))
            if status.final_sync_complete && source.is_true(CLUSTER_DATA_PROTECTED) =>
        {
            Ok(())
        }
        (None, _) => step(
            Progression::RunningFinalSync,
            "Stopping the application and running the final sync",
            source.unmet(&[CLUSTER_DATA_PROTECTED]),
        ),
    }
}

fn demote(pass: &mut Pass, primary: &Primary, site: &Site, action: Action) -> Outcome {
    let want = DesiredState::new(primary, Role::Secondary, Some(action));
    desired_vrg::send(pass, site, &want);
    // After Relocate a VRG is Secondary only once the other side has all its data.
    if site
        .answer(&want)
        .is_some_and(|status| status.state == Some(State::Secondary))
    {
        return Ok(());
    }
    let (progression, next) = if converge::is_by_hand(pass.o) {
        (Progression::WaitOnUserToCleanUp, BY_HAND)
    } else {
        (Progression::EnsuringVolumesAreSecondary, BY_GITOPS)
    };
    let fact = "waiting for VRGs to move to secondaries everywhere";
    let wait = Problem::new(fact, site.unready()).advise(next);
    at(Phase::Relocating, progression, wait.advise(CANCEL))
}

/// The action was removed half way. Either cluster could be meant, and the rest of its group may be on the way to one.
pub(super) fn interrupted(pass: &Pass, primary: &Primary) -> Outcome {
    let cause = "spec.action was removed during a relocation";
    let problem = Problem::new("The application is stopped or stopping", cause)
        .advise(format!(
            "It stays down until you set an action. The following command returns it to {}",
            primary.cluster
        ))
        .run(pass.o.set_action(Action::Relocate, &primary.cluster));
    at(Phase::Relocating, Progression::Paused, problem)
}
