//! A failover promotes the target without waiting for the source, which may be gone. `converge` cleans that up when it is back.

use farshore_common::words::list_by;
use farshore_common::{Cause, Problem, Seen, conditions};
use farshore_ramen_api::Action;
use farshore_ramen_api::conditions::{DATA_PROTECTED, FAILOVER_ACTIVATED};
use farshore_ramen_api::drpc::{Phase, Progression};
use farshore_ramen_api::vrg::Role;
use jiff::SignedDuration;

use super::{Observed, Outcome, Pass, Site, at, consensus, desired_vrg, refused};
use crate::fence;

/// How long a group waits for a member whose replica is behind. The members' reports of one resync arrive one by one.
const CATCH_UP: SignedDuration = SignedDuration::from_mins(1);

/// The target of the action, and the other cluster.
pub(super) fn sites<'a>(o: &'a Observed, field: &str) -> Outcome<(&'a Site, &'a Site)> {
    let target = o.drpc.spec.target();
    let by = match o.pair(target) {
        _ if o.drpc.spec.dry_run => {
            "spec.dryRun is not supported, and no action runs while it is set".into()
        }
        Some((site, _)) if site.is_retired() => format!("DRCluster {target} is being deleted"),
        Some(pair) => return Ok(pair),
        None if target.is_empty() => format!("missing value for spec.{field}"),
        None => format!(
            "spec.{field} is {target}, but the DRPolicy has {}",
            list_by(&o.sites, |site| site.name.clone())
        ),
    };
    refused("ValidationFailed", o.invalid("The action cannot start", by))
}

pub(super) fn run(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    let sites = sites(o, "failoverCluster");
    let own = sites.and_then(|(target, source)| {
        // The group's storage is promoted only when every VRG asks for it. This member then waits in `may_start`.
        if consensus::is_awaited(o) {
            if follows_without_consent(pass, target, source) {
                return Ok(());
            }
            return is_valid(pass, target);
        }
        has_replica(pass, target)
            .and(is_valid(pass, target))
            .and(has_no_foreign_pvc(pass, target))
    });
    consensus::check(pass, Action::Failover, own)?;
    let (target, source) = self::sites(o, "failoverCluster")?;
    is_unfenced(o, target, "The failover cannot start")?;
    // Going back to where the application last ran takes nothing from anybody.
    if pass.last_placed() != target.name {
        if desired_vrg::is_metro(o) {
            is_fenced(source)?
        } else {
            is_prepared(pass, target)?
        }
    }
    let loss = loss_on(pass, target).map(|cause| cause.to_string());
    pass.promote(&target.name, Some(Action::Failover));
    pass.status.unaccepted_loss = loss;
    Ok(())
}

/// Whether a member lets its group's storage be promoted although its own replica is behind. That costs it nothing once the
/// source is lost: no resync is left to wait for, and the source is demoted only when this member has started.
fn follows_without_consent(pass: &Pass, target: &Site, source: &Site) -> bool {
    let start = pass.status.action_start_time.as_ref();
    start.is_some_and(|start| pass.report.now >= start.0 + CATCH_UP)
        && source.is_unreadable()
        && source.may_be_lost()
        && target.view.present().is_some()
        // Its promotion would restore its resources, and so start it.
        && !pass.o.protects_kube_objects()
}

/// What keeps a member of a global group from being placed on volumes that were promoted for the others.
pub(super) fn may_start(pass: &Pass, target: &Site) -> Outcome {
    if let Some(loss) = &pass.status.unaccepted_loss
        && !pass.o.drpc.accepts_loss_on(&target.name)
    {
        let problem = Problem::new(invalid_target(target), loss.as_str())
            .advise("Its volumes were promoted for the other members of its group")
            .advise("To start on them as they are, accept the data loss")
            .run(pass.o.accept_loss_on(&target.name));
        return refused("Waiting", problem);
    }
    // A hub that was rebuilt during the promotion has no record, and can only go by what the target has restored.
    if pass.status.resource_conditions.is_some() || target.shown().protected_pvcs.is_empty() {
        has_replica(pass, target)?;
    }
    has_no_foreign_pvc(pass, target)
}

/// With no PVC on record, nothing could tell that one is missing on the target: GitOps would make them all anew there, and
/// then remove the only copy.
pub(super) fn has_replica(pass: &Pass, target: &Site) -> Outcome {
    let (o, name) = (pass.o, &target.name);
    if pass.status.has_data_for(name)
        || (o.protects_kube_objects() && o.has_capture())
        || o.drpc.accepts_loss_on(name)
    {
        return Ok(());
    }
    let fact = format!("The application would start on {name} with empty volumes");
    let problem = Problem::new(fact, "none of its PVCs is known to be protected")
        .advise("The action starts when a PVC is protected; see the condition Protected")
        .advise("If the application has no data to keep, accept the data loss")
        .run(o.accept_loss_on(name));
    refused("Waiting", problem)
}

/// The application would start beside, or on, a volume that is not its own.
fn has_no_foreign_pvc(pass: &Pass, target: &Site) -> Outcome {
    match target.foreign_pvcs() {
        Some(cause) if pass.last_placed() != target.name => {
            refused("Waiting", Problem::new("The failover cannot start", cause))
        }
        _ => Ok(()),
    }
}

fn invalid_target(target: &Site) -> String {
    format!(
        "unable to start failover, spec.FailoverCluster ({}) is not a valid Secondary target",
        target.name
    )
}

/// Whether the target has the application's data, as far as that was replicated.
fn is_valid(pass: &Pass, target: &Site) -> Outcome {
    let (what, name) = (invalid_target(target), &target.name);
    if matches!(target.view, Seen::Unknown(_)) {
        return refused("Waiting", Problem::new(what, target.unready()));
    }
    let Some(loss) = loss_on(pass, target) else {
        return Ok(());
    };
    let problem = Problem::new(what, loss)
        .advise(format!(
            "The failover starts when {name} is Secondary and in sync"
        ))
        .advise("To use its replica as it is, accept the data loss")
        .run(pass.o.accept_loss_on(name));
    refused("Waiting", problem)
}

/// Why the target may lack more than the last writes, unless the user has accepted that.
fn loss_on(pass: &Pass, target: &Site) -> Option<Cause> {
    let name = &target.name;
    let is_secondary = target.role() == Some(Role::Secondary)
        && target.reports(Role::Secondary)
        && target.is_true(DATA_PROTECTED);
    // A relocation promotes its target only after that has all the data.
    let was_synced = (pass.status.primary.as_ref()).is_some_and(|primary| {
        primary.cluster == *name && primary.action == Some(Action::Relocate)
    });
    if is_secondary || was_synced || pass.last_placed() == name || pass.o.drpc.accepts_loss_on(name)
    {
        return None;
    }
    Some(if target.role() == Some(Role::Primary) {
        format!(
            "it has not been demoted and lacks all writes on {} since the last failover",
            pass.last_placed()
        )
        .into()
    } else if target.vrg().and_then(|vrg| vrg.spec.action) == Some(Action::Failover) {
        format!(
            "it has not resynced and may lack all writes on {} since the last failover; {}",
            pass.last_placed(),
            target.unready()
        )
        .into()
    } else {
        target.unready()
    })
}

/// The application could not use shared storage on a fenced target.
pub(super) fn is_unfenced(o: &Observed, target: &Site, fact: &str) -> Outcome {
    let shared = target.cluster.as_ref().filter(|_| desired_vrg::is_metro(o));
    fence::target_is_unfenced(fact, shared).or_else(|problem| refused("Waiting", *problem))
}

/// Shared storage would be written from both sides.
pub(super) fn is_fenced(source: &Site) -> Outcome {
    fence::source_is_fenced(&source.name, source.cluster.as_ref())
        .or_else(|problem| at(Phase::FailingOver, Progression::WaitForFencing, *problem))
}

fn is_prepared(pass: &Pass, target: &Site) -> Outcome {
    let modes = || {
        target
            .cluster
            .iter()
            .flat_map(|cluster| &cluster.status)
            .flat_map(|status| &status.maintenance_modes)
    };
    let lacking: Vec<_> = pass
        .status
        .required_maintenance_modes
        .iter()
        .filter(|required| {
            !modes().any(|mode| {
                mode.storage_provisioner == required.storage_provisioner
                    && mode.target_id == required.target_id
                    && conditions::is_true(&mode.conditions, FAILOVER_ACTIVATED)
            })
        })
        .collect();
    if lacking.is_empty() {
        return Ok(());
    }
    let reported = modes()
        .filter(|mode| lacking.iter().any(|own| own.target_id == mode.target_id))
        .find_map(|mode| conditions::get(&mode.conditions, FAILOVER_ACTIVATED))
        .filter(|activated| !activated.message.is_empty());
    let by = format!(
        "the storage on {} has not activated the MaintenanceMode for {}{}",
        target.name,
        list_by(&lacking, |mode| mode.target_id.clone()),
        reported.map_or(String::new(), |activated| format!(
            " ({})",
            activated.message
        ))
    );
    let fact = "Waiting for spec.failoverCluster to meet failover prerequisites";
    let command = format!("kubectl --context {} describe maintenancemode", target.name);
    let wait = Problem::new(fact, by).run(command);
    at(
        Phase::FailingOver,
        Progression::WaitForStorageMaintenanceActivation,
        wait,
    )
}
