//! A relocation loses nothing: the application is removed, both clusters become secondary, and only then is the target
//! promoted (S4 6.3).

use farshore_ramen_api::Action;
use farshore_ramen_api::conditions::{CLUSTER_DATA_PROTECTED, CLUSTER_DATA_READY, DATA_READY};
use farshore_ramen_api::drpc::{Phase, Primary, Progression, Stage};
use farshore_ramen_api::vrg::{Role, State};

use super::wish::{self, Want};
use super::{Outcome, Pass, Site, Step, at, failover, gate, refused, settle, wait};

const GOES_ON: &str = "It goes on by itself; to call it off, set spec.preferredCluster back";
const BY_GITOPS: &str = "It goes on when the application and its PVCs are gone from there, and the storage has sent the last writes. A PVC that GitOps leaves behind you must delete. To call it off, set spec.preferredCluster back";
const BY_HAND: &str = "It goes on when you have removed the application and its PVCs from the cluster that it leaves; to call it off, set spec.preferredCluster back";

pub(super) fn run(pass: &mut Pass, primary: &Primary) -> Outcome {
    let o = pass.o;
    let own = failover::sites(o, "preferredCluster")
        .and_then(|(target, other)| may_begin(pass, primary, target, other));
    gate::pass(pass, Action::Relocate, own)?;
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
    let not_yet = |what: &str, by, site: &Site| {
        refused(
            "Waiting",
            wait(
                what,
                by,
                "The application is left as it is; the relocation begins when that is over",
                site.look(),
            ),
        )
    };
    if primary.stage == Stage::Vacating {
        return Ok(());
    }
    if let Some(silent) = [source, target]
        .into_iter()
        .find(|site| site.view.unknown().is_some())
    {
        let next = "It begins when both clusters answer. If the source is lost, only a failover moves the application";
        return refused(
            "Waiting",
            wait(
                "The relocation has not begun",
                silent.unready(),
                next,
                silent.look(),
            ),
        );
    }
    if wish::is_metro(pass.o) && target.is_fenced() {
        let name = &target.name;
        let command = format!(
            r#"Give it the storage back, then say so with: kubectl patch drcluster {name} --type=merge -p '{{"spec":{{"clusterFence":"ManuallyUnfenced"}}}}'"#
        );
        return refused(
            "Waiting",
            wait(
                "The relocation has not begun",
                format!("cluster {name} is fenced"),
                "It begins when the fence is lifted",
                command,
            ),
        );
    }
    if primary.stage == Stage::Promoting && pass.last_placed() == target.name {
        return Ok(());
    }
    let protects = [CLUSTER_DATA_READY, DATA_READY, CLUSTER_DATA_PROTECTED];
    let running = source.answer(&Want::new(primary, Role::Primary, primary.action));
    if primary.stage != Stage::Placed
        || running.is_none()
        || !protects.iter().all(|type_| source.says(type_))
    {
        return not_yet(
            &format!(
                "current cluster ({}) has not completed protection actions",
                source.name
            ),
            source.lacks(&protects),
            source,
        );
    }
    if !settle::is_secondary(primary, target) {
        return not_yet(
            "clean up secondaries is pending, peer is not ready",
            target.unready(),
            target,
        );
    }
    failover::has_a_copy(pass, target)
}

/// Has GitOps remove the application, between two words to its VRG: that the deletion of its PVCs will be no loss, and that
/// the stores must be up to date.
fn stop(pass: &mut Pass, primary: &Primary, source: &Site) -> Outcome {
    if source.role() == Some(Role::Secondary) {
        return Ok(());
    }
    let step = |progression, what: &str, by| {
        at(
            Phase::Relocating,
            progression,
            wait(what, by, GOES_ON, source.look()),
        )
    };
    let clearing = pass.o.placement.towards(&[]);
    let want = Want {
        prepare_for_final_sync: true,
        run_final_sync: clearing.is_none(),
        ..Want::new(primary, Role::Primary, primary.action)
    };
    wish::send(pass, source, &want);
    match (clearing, source.answer(&want)) {
        (Some(write), Some(status)) if status.prepare_for_final_sync_complete => {
            pass.steps.push(Step::Write(write));
            step(
                Progression::ClearingPlacement,
                "Starting quiescing for relocation",
                format!("the placement still names {}", source.name),
            )
        }
        (Some(_), _) => step(
            Progression::PreparingFinalSync,
            "The application is not stopped yet",
            source.lacks(&[]),
        ),
        (None, Some(status))
            if status.final_sync_complete && source.says(CLUSTER_DATA_PROTECTED) =>
        {
            Ok(())
        }
        (None, _) => step(
            Progression::RunningFinalSync,
            "The application is stopped, and its volumes are not demoted yet",
            source.lacks(&[CLUSTER_DATA_PROTECTED]),
        ),
    }
}

fn demote(pass: &mut Pass, primary: &Primary, site: &Site, action: Action) -> Outcome {
    let want = Want::new(primary, Role::Secondary, Some(action));
    wish::send(pass, site, &want);
    // After Relocate a VRG is Secondary only once the other side has all its data.
    if site
        .answer(&want)
        .is_some_and(|status| status.state == Some(State::Secondary))
    {
        return Ok(());
    }
    let (progression, next) = if settle::is_by_hand(pass.o) {
        (Progression::WaitOnUserToCleanUp, BY_HAND)
    } else {
        (Progression::EnsuringVolumesAreSecondary, BY_GITOPS)
    };
    let by = site.unready();
    at(
        Phase::Relocating,
        progression,
        wait(
            "waiting for VRGs to move to secondaries everywhere",
            by,
            next,
            site.look(),
        ),
    )
}

/// The action was removed half way. Either cluster could be meant, and the rest of its group may be on the way to one.
pub(super) fn interrupted(pass: &Pass, primary: &Primary) -> Outcome {
    let command = format!(
        "Go back with: {}",
        pass.o.set_action(Action::Relocate, &primary.cluster)
    );
    let by = "spec.action was removed in the middle of a relocation";
    at(
        Phase::Relocating,
        Progression::Paused,
        wait(
            "The application is stopped or stopping",
            by,
            "It stays so until an action names a cluster",
            command,
        ),
    )
}
