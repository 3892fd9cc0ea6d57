//! Makes both VRGs and the placement follow `status.primary`, in the one safe order: the primary's volumes, then the
//! application, then the other cluster's demotion, and last the application's removal from there.

use farshore_common::Problem;
use farshore_common::conditions::{self, Truth};
use farshore_common::meta::annotation;
use farshore_common::words::list;
use farshore_ramen_api::Action;
use farshore_ramen_api::conditions::{
    AVAILABLE, CLUSTER_DATA_READY, DATA_PROTECTED, KUBE_OBJECTS_READY, PEER_READY, ROLLED_BACK,
};
use farshore_ramen_api::drpc::{DRPlacementControlStatus, Phase, Primary, Progression, Stage};
use farshore_ramen_api::meta::annotations;
use farshore_ramen_api::vrg::{Role, State};
use serde_json::json;

use super::placement::Entry;
use super::site::DesiredState;
use super::{
    Observed, Outcome, Pass, Placement, Site, Step, at, desired_vrg, failover, last_action,
    left_out, namespaces, objects, refused, routine,
};
use crate::report::holds;

pub(super) fn run(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    let Some(mut primary) = pass.status.primary.clone() else {
        return Ok(());
    };
    let Some((home, peer)) = o.pair(&primary.cluster) else {
        let by = format!(
            "its primary cluster {} is not in its DRPolicy",
            primary.cluster
        );
        let problem =
            Problem::new("The DRPC is paused", by).advise("Restore the clusters of the DRPolicy");
        return refused("Error", problem.run("kubectl get drpolicy -o yaml"));
    };
    namespaces::ensure(pass, &primary);
    if primary.stage == Stage::Vacating {
        report_move(pass, Action::Relocate, &peer.name);
        return Ok(());
    }
    // An action that names the cluster where the application is has nothing to do but to be its last action.
    if let Some(action) = o
        .drpc
        .spec
        .action
        .filter(|_| !o.moves_from(&primary) && primary.stage == Stage::Placed)
    {
        primary.action = Some(action);
    }
    let want = DesiredState::new(&primary, Role::Primary, primary.action);
    desired_vrg::send(pass, home, &want);
    let promoted = if primary.stage == Stage::Promoting {
        loses_nothing(pass, &primary, peer)
            .and_then(|()| is_still_fenced(pass, &primary, peer))
            .and_then(|()| place(pass, &mut primary, home, &want))
    } else {
        Ok(())
    };
    let told = follow(pass, &primary, home, peer);
    let entries = entries(o, &primary, told);
    // The record may be from an old backup, and GitOps would remove the application from where it runs.
    let unconfirmed = primary.stage == Stage::Placed
        && !o.placement.active().contains(&home.name)
        && (home.view.unknown().is_some() || peer.pending);
    if !unconfirmed {
        pass.steps
            .extend(o.placement.towards(&entries).map(Step::Write));
    }
    pass.status.primary = Some(primary.clone());
    let cleaned = report_peer(pass, &primary, peer);
    promoted?;
    record(pass, &primary);
    if !matches!(o.placement, Placement::Manual) && o.placement.active() != [home.name.clone()] {
        let fact = format!("Placing the application on {}", home.name);
        let wait = Problem::new(
            fact,
            "the placement is updated once both clusters have reported their VRGs",
        );
        let wait = at(phases(primary.action).0, Progression::UpdatingPlRule, wait);
        return routine(home.is_healthy(), wait);
    }
    if o.moves_from(&primary) {
        return Ok(());
    }
    let restores = o.protects_kube_objects() && primary.action.is_some();
    if let Some(cause) = home.denies(KUBE_OBJECTS_READY).filter(|_| restores) {
        let wait = Problem::new(format!("Restoring the resources on {}", home.name), cause);
        let phase = phases(primary.action).0;
        let wait = at(phase, Progression::WaitingForResourceRestore, wait);
        return routine(home.is_healthy(), wait);
    }
    // It must not look relocated.
    if let Some(said) = conditions::get(&pass.report.conditions, ROLLED_BACK)
        && home.view.unknown().is_none()
    {
        let fact = format!("The application is back on {}", home.name);
        return refused(ROLLED_BACK, Problem::new(fact, &*said.message));
    }
    report_running(pass, &primary, home, cleaned);
    if cleaned {
        let label = o.placement.exclude_from_backup();
        pass.steps.extend(label.map(Step::Write));
    }
    Ok(())
}

/// The phase while the action runs, and after it.
fn phases(action: Option<Action>) -> (Phase, Phase) {
    match action {
        None => (Phase::Deploying, Phase::Deployed),
        Some(Action::Failover) => (Phase::FailingOver, Phase::FailedOver),
        Some(Action::Relocate) => (Phase::Relocating, Phase::Relocated),
    }
}

/// Whether a person has to remove the application from a cluster.
pub(super) fn is_by_hand(o: &Observed) -> bool {
    matches!(o.placement, Placement::Manual) || !o.drpc.spec.protected_namespaces.is_empty()
}

/// A failover that has been withdrawn, or renamed Relocate, would still discard what the other cluster writes.
fn loses_nothing(pass: &Pass, primary: &Primary, peer: &Site) -> Outcome {
    let (o, name) = (pass.o, &peer.name);
    let asked = o.drpc.spec.action == Some(Action::Failover) && !o.moves_from(primary);
    let still_primary = peer
        .role()
        .map_or(primary.action == Some(Action::Failover), |role| {
            role == Role::Primary
        });
    if asked || !still_primary || pass.last_placed() != name {
        return Ok(());
    }
    let by = format!(
        "a failover promoted {} while {name} is still primary, and completing it would lose writes",
        primary.cluster
    );
    let (fact, then) = match o.drpc.spec.action {
        Some(Action::Relocate) => ("The relocation cannot start", " first and then relocate"),
        _ => ("The failover is paused", ""),
    };
    let problem = Problem::new(fact, by)
        .advise("Set the action to Failover again to accept the loss")
        .advise(format!("To keep the writes, return to {name}{then}"))
        .run(o.set_action(Action::Failover, name));
    refused("Waiting", problem)
}

/// Reports this member's paused failover if another member of its group has already completed the failover.
/// That member waits for this one, so "waiting for the group" would give the user no way to resolve it.
pub(super) fn report_paused_group_failover(pass: &Pass) -> Outcome {
    let o = pass.o;
    let promoting = (pass.status.primary.as_ref()).filter(|it| it.stage == Stage::Promoting);
    let Some((primary, (_, peer))) = promoting.and_then(|it| Some((it, o.pair(&it.cluster)?)))
    else {
        return Ok(());
    };
    let mut members = o.peers.iter();
    match members.any(|it| !it.deleted && it.placed.as_ref() == Some(&primary.cluster)) {
        true => loses_nothing(pass, primary, peer),
        false => Ok(()),
    }
}

/// The source of a failover on shared storage may have been unfenced since it began.
fn is_still_fenced(pass: &Pass, primary: &Primary, peer: &Site) -> Outcome {
    let still_runs = peer.role() != Some(Role::Secondary) && pass.last_placed() == peer.name;
    match primary.action {
        Some(Action::Failover) if still_runs && desired_vrg::is_metro(pass.o) => {
            failover::is_fenced(peer)
        }
        _ => Ok(()),
    }
}

/// Gives the application to the cluster once its volumes are primary, and all there.
fn place(pass: &mut Pass, primary: &mut Primary, home: &Site, want: &DesiredState) -> Outcome {
    let (o, phase, name) = (pass.o, phases(primary.action).0, &home.name);

    if !home.has_reached(want) {
        if let Some(problem) = left_out::asks_consent(o, home) {
            return at(phase, Progression::WaitForReadiness, problem);
        }
        let progression = match (home.answer(want), primary.action) {
            (Some(_), _) if home.is_true(CLUSTER_DATA_READY) => Progression::WaitForReadiness,
            (_, None) => Progression::CreatingMw,
            (None, Some(Action::Failover)) => Progression::FailingOverToCluster,
            _ => Progression::WaitingForResourceRestore,
        };
        let mut wait = Problem::new(format!("Promoting the volumes on {name}"), home.unready());
        if !o.placement.active().contains(name) {
            wait = wait.advise("The application starts when they are primary");
        }
        // No rollback passes a cluster that may have been promoted, and cannot confirm its demotion.
        let last = pass.last_placed();
        if home.is_unreadable() && home.may_be_lost() && !["", name.as_str()].contains(&last) {
            wait = wait
                .advise(format!("If the cluster is lost, fail over to {last}"))
                .run(o.set_action(Action::Failover, last));
        }
        return routine(home.is_healthy(), at(phase, progression, wait));
    }
    let missing = missing_pvcs(&pass.status, home);
    if !missing.is_empty() && primary.action.is_some() && !o.drpc.accepts_loss_on(name) {
        let by = format!(
            "PVC {} is in no S3 store (it was not replicated or not uploaded), so it would be recreated empty",
            list(&missing)
        );
        let problem = Problem::new(format!("The application cannot start on {name}"), by)
.advise("Create the PVC there, bound to its volume, or fail over to the other cluster to cancel")
.advise("To start without that data, accept the data loss")
.run(o.accept_loss_on(name));
        return at(phase, Progression::WaitingForResourceRestore, problem);
    }
    if o.group().is_some() && primary.action == Some(Action::Failover) {
        failover::may_start(pass, home)?;
    }
    primary.stage = Stage::Placed;
    pass.status.unaccepted_loss = None;
    if primary.action.is_some() {
        last_action::placing_on(pass, name);
    }
    pass.place_on(name);
    match primary.action {
        Some(Action::Failover) => *pass.status.failovers.get_or_insert(0) += 1,
        Some(Action::Relocate) => *pass.status.relocations.get_or_insert(0) += 1,
        None => {}
    }
    Ok(())
}

/// The PVCs on record that a promoted cluster lacks. Two namespaces may each have one of the same name.
pub(super) fn missing_pvcs(record: &DRPlacementControlStatus, home: &Site) -> Vec<String> {
    let promoted = (home.status()).filter(|status| status.state == Some(State::Primary));
    let (Some(status), Some(known)) = (promoted, &record.resource_conditions) else {
        return Vec::new();
    };
    let mut missing = known.resource_meta.protectedpvcs.clone();
    for pvc in &status.protected_pvcs {
        if let Some(at) = missing.iter().position(|name| *name == pvc.name) {
            missing.remove(at);
        }
    }
    missing
}

/// What the other cluster is asked for. A primary there is a former one, and what it has written since is given up.
pub(super) fn secondary(primary: &Primary, peer: &Site) -> DesiredState {
    // What a relocation has asked for to check the cluster stays for the rest of the epoch.
    let check = (peer.vrg())
        .map(|vrg| annotation(&vrg.metadata, annotations::RELOCATION_CHECK))
        .filter(|check| check.starts_with(&format!("{}/", primary.epoch)));
    let failed_over = primary.stage == Stage::Placed && primary.action == Some(Action::Failover);
    let given_up = peer.role() == Some(Role::Primary) || (failed_over && check.is_none());
    let action = if given_up {
        Some(Action::Failover)
    } else {
        peer.vrg().and_then(|vrg| vrg.spec.action)
    };
    DesiredState {
        check: check.unwrap_or_default().into(),
        ..DesiredState::new(primary, Role::Secondary, action)
    }
}

/// Whether the other cluster has become the secondary of this primary, and is not in the middle of a resync.
pub(super) fn is_secondary(primary: &Primary, peer: &Site) -> bool {
    peer.has_reached(&secondary(primary, peer)) && peer.is_true(DATA_PROTECTED)
}

/// Makes the other cluster the secondary. Returns whether the application may be removed from there.
fn follow(pass: &mut Pass, primary: &Primary, home: &Site, peer: &Site) -> bool {
    let want = secondary(primary, peer);
    // A former primary is all there is until the new one runs, and again when that is lost. So no order to demote it is
    // left waiting for the day of its return.
    let both_answer = home.view.present().is_some() && peer.view.unknown().is_none();
    if peer.role() != Some(Role::Primary) || (primary.stage == Stage::Placed && both_answer) {
        desired_vrg::send(pass, peer, &want);
    }
    // Open Cluster Management keeps an order for a cluster that it has not yet missed. The application then stays there while
    // the new primary is lost, and its pods keep the volumes from being demoted.
    peer.is_retired() || (peer.answer(&want).is_some() && home.view.unknown().is_none())
}

/// What the placement shall say.
fn entries(o: &Observed, primary: &Primary, peer_told: bool) -> Vec<Entry> {
    let (home, others): (Vec<_>, Vec<_>) = o
        .placement
        .entries()
        .into_iter()
        .partition(|entry| entry.cluster == primary.cluster);
    let retained = others.into_iter().map(|entry| Entry {
        retained: true,
        ..entry
    });
    match primary.stage {
        Stage::Placed => [Entry {
            cluster: primary.cluster.clone(),
            retained: false,
        }]
        .into_iter()
        .chain(retained.filter(|_| !peer_told))
        .collect(),
        Stage::Promoting | Stage::Vacating => home.into_iter().chain(retained).collect(),
    }
}

/// Sets PeerReady, and returns it.
fn report_peer(pass: &mut Pass, primary: &Primary, peer: &Site) -> bool {
    let follows = is_secondary(primary, peer) && !peer.is_retired();
    let ready = primary.stage == Stage::Placed && follows;
    match (primary.stage, primary.action) {
        _ if ready => pass.report.set(PEER_READY, true, "Success", "Ready"),
        (Stage::Promoting, Some(action)) => report_move(pass, action, &primary.cluster),
        _ if follows => pass.report.set(
            PEER_READY,
            false,
            "NotStarted",
            "The first deployment is not complete; see the condition Available",
        ),
        _ => {
            let (state, advice) = match peer.role() {
                _ if peer.is_retired() => (
                    "was removed",
                    "To protect the application again, create a new DRPC with another policy",
                ),
                Some(Role::Secondary) if peer.view.present().is_some() && is_by_hand(pass.o) => (
                    "is not a secondary",
                    "Remove the application from that cluster",
                ),
                _ if primary.action == Some(Action::Failover) => (
                    "is not a secondary and may still run the application",
                    match is_by_hand(pass.o) {
                        true => "Remove the application from that cluster when it returns",
                        false => "Cleanup is automatic",
                    },
                ),
                _ => ("is not a secondary yet", ""),
            };
            let cause = peer.retirement().unwrap_or_else(|| peer.unready());
            let problem = Problem::new(format!("Cluster {} {state}", peer.name), cause);
            let cleanup = match peer.role() {
                Some(Role::Secondary) if !peer.is_retired() => objects::cleanup(peer),
                _ => String::new(),
            };
            let message = pass.message(
                problem.advise(advice).advise(cleanup),
                advice.is_empty() && peer.is_healthy(),
            );
            let truth = if peer.is_unreadable() {
                Truth::Unknown
            } else {
                Truth::False
            };
            pass.report.set(PEER_READY, truth, "Progressing", message);
        }
    }
    ready
}

/// Sets PeerReady while an action takes the application to this cluster.
fn report_move(pass: &mut Pass, action: Action, target: &str) {
    let message = match action {
        Action::Failover => format!("Started failover to cluster {target:?}"),
        Action::Relocate => format!("Relocation in progress to cluster {target:?}"),
    };
    pass.report.set(PEER_READY, false, "NotStarted", message);
}

/// Leaves in the DRPC's annotations, which a backup of the hub keeps, where the application was placed.
fn record(pass: &mut Pass, primary: &Primary) {
    let o = pass.o;
    let action = primary.action.map_or("", Action::as_str);
    let noted = [annotations::LAST_CLUSTER, annotations::LAST_ACTION]
        .map(|key| annotation(&o.drpc.metadata, key));
    let mut marks =
        json!({annotations::LAST_CLUSTER: primary.cluster, annotations::LAST_ACTION: action});
    // A person's consent holds for one move.
    let used = o.drpc.accepts_loss_on(&primary.cluster);
    if used {
        marks[annotations::ACCEPT_DATA_LOSS] = json!(null);
    }
    if used || noted != [&primary.cluster, action] {
        pass.steps
            .push(Step::PatchMetadata(json!({"annotations": marks})));
    }
}

fn report_running(pass: &mut Pass, primary: &Primary, home: &Site, cleaned: bool) {
    let (o, phase) = (pass.o, phases(primary.action).1);
    pass.status.phase = Some(phase);
    pass.status.progression = Some(match cleaned || !pass.status.action_duration.is_empty() {
        true => Progression::Completed,
        false if primary.action.is_none() => Progression::CreatingMw,
        false if is_by_hand(o) => Progression::WaitOnUserToCleanUp,
        false => Progression::CleaningUp,
    });
    if home.view.unknown().is_none() {
        let message = if primary.action.is_none() {
            "Initial deployment completed"
        } else {
            "Completed"
        };
        return pass.report.set(AVAILABLE, true, phase.as_str(), message);
    }
    let other = o.pair(&home.name).map_or("", |(_, other)| &other.name);
    let peer_ready = holds(&pass.report.conditions, PEER_READY, pass.report.generation);
    let mut problem = Problem::new(
        "Cannot confirm that the application is running",
        home.unready(),
    )
    .advise("Failover is never automatic");
    if peer_ready && home.may_be_lost() {
        problem = problem
            .advise(format!("If the cluster is lost, fail over to {other}"))
            .run(o.set_action(Action::Failover, other));
    }
    pass.report
        .set(AVAILABLE, Truth::Unknown, "Unknown", problem);
}
