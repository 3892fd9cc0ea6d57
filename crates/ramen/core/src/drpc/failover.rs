//! A failover promotes the target without waiting for the source, which may be gone. `settle` cleans that up when it is back.

use farshore_common::words::list_by;
use farshore_common::{Seen, conditions};
use farshore_ramen_api::Action;
use farshore_ramen_api::conditions::{DATA_PROTECTED, FAILOVER_ACTIVATED};
use farshore_ramen_api::drpc::{Phase, Progression};
use farshore_ramen_api::meta::annotations;
use farshore_ramen_api::vrg::{Role, State};

use super::{Observed, Outcome, Pass, Site, at, gate, refused, wait, wish};

/// The target of the action, and the other cluster.
pub(super) fn sites<'a>(o: &'a Observed, field: &str) -> Outcome<(&'a Site, &'a Site)> {
    let target = o.drpc.spec.target();
    let by = match o.pair(target) {
        _ if o.drpc.spec.dry_run => {
            "spec.dryRun is not supported, and no real move is made in its place".into()
        }
        Some((site, _)) if site.is_retired() => format!("DRCluster {target} is being deleted"),
        Some(pair) => return Ok(pair),
        None if target.is_empty() => format!("missing value for spec.{field}"),
        None => format!(
            "spec.{field} is {target}, and the DRPolicy has {}",
            list_by(&o.sites, |site| site.name.clone())
        ),
    };
    refused(
        "ValidationFailed",
        wait(
            "The action has not begun",
            by,
            "It begins when the spec is corrected",
            o.kubectl("get", "-o yaml"),
        ),
    )
}

pub(super) fn run(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    let sites = sites(o, "failoverCluster");
    let own = sites.and_then(|(target, _)| has_a_copy(pass, target).and(is_valid(pass, target)));
    gate::pass(pass, Action::Failover, own)?;
    let (target, source) = self::sites(o, "failoverCluster")?;
    // Going back to where the application last ran takes nothing from anybody.
    if pass.last_placed() != target.name {
        if wish::is_metro(o) {
            is_fenced(source)?
        } else {
            is_prepared(pass, target)?
        }
    }
    pass.promote(&target.name, Some(Action::Failover));
    Ok(())
}

/// With no PVC on record, nothing could tell that one is missing on the target: GitOps would make them all anew there, and
/// then remove the only copy.
pub(super) fn has_a_copy(pass: &Pass, target: &Site) -> Outcome {
    let (o, name) = (pass.o, &target.name);
    let known = pass.status.resource_conditions.as_ref();
    if known.is_some_and(|vrg| !vrg.resource_meta.protectedpvcs.is_empty())
        || pass.last_placed() == name
        || o.accepts_loss_on(name)
    {
        return Ok(());
    }
    let consent = format!("{}={name}", annotations::ACCEPT_DATA_LOSS);
    refused(
        "Waiting",
        wait(
            format!("The application would start on {name} with empty volumes"),
            "none of its PVCs is known to have been protected",
            "It is left as it is; the action begins when one is. See the condition Protected",
            format!(
                "If it has no data to keep, move it with: {}",
                o.kubectl("annotate", &consent)
            ),
        ),
    )
}

/// Whether the target has the application's data, as far as that was replicated.
fn is_valid(pass: &Pass, target: &Site) -> Outcome {
    let (o, name) = (pass.o, &target.name);
    let what = format!(
        "unable to start failover, spec.FailoverCluster ({name}) is not a valid Secondary target"
    );
    let is_secondary = target.role() == Some(Role::Secondary)
        && target
            .status()
            .is_some_and(|status| status.state == Some(State::Secondary))
        && target.says(DATA_PROTECTED);
    let by = match target.view {
        Seen::Unknown(_) => {
            return refused(
                "Waiting",
                wait(
                    what,
                    target.unready(),
                    "It begins when that cluster answers",
                    target.look(),
                ),
            );
        }
        _ if is_secondary || pass.last_placed() == name || o.accepts_loss_on(name) => return Ok(()),
        _ if target.role() == Some(Role::Primary) => format!(
            "it has not been demoted, and lacks all that was written on {} after the last failover",
            pass.last_placed()
        ),
        _ if target.vrg().and_then(|vrg| vrg.spec.action) == Some(Action::Failover) => format!(
            "it has not caught up, and may lack all that was written on {} after the last failover; {}",
            pass.last_placed(),
            target.unready()
        ),
        _ => target.unready(),
    };
    refused(
        "Waiting",
        wait(
            what,
            by,
            "It begins when that cluster is Secondary and in sync",
            o.accept_loss_on(name),
        ),
    )
}

/// Shared storage would be written from both sides.
fn is_fenced(source: &Site) -> Outcome {
    if source.is_fenced() {
        return Ok(());
    }
    let name = &source.name;
    let command = format!(
        r#"Cut it off from the storage, then say so with: kubectl patch drcluster {name} --type=merge -p '{{"spec":{{"clusterFence":"ManuallyFenced"}}}}'"#
    );
    let by = format!("current home cluster {name} is not fenced");
    at(
        Phase::FailingOver,
        Progression::WaitForFencing,
        wait(
            "The target is not promoted",
            by,
            "It is promoted after the fence",
            command,
        ),
    )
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
    let by = format!(
        "the storage on {} has not activated the MaintenanceMode for {}",
        target.name,
        list_by(&lacking, |mode| mode.target_id.clone())
    );
    let wait = wait(
        "Waiting for spec.failoverCluster to meet failover prerequisites",
        by,
        "The target is promoted after that",
        format!("kubectl --context {} describe maintenancemode", target.name),
    );
    at(
        Phase::FailingOver,
        Progression::WaitForStorageMaintenanceActivation,
        wait,
    )
}
