//! Finds `status.primary` again, from the VRGs, for a DRPC that has none or an old one: a new hub, or one from a backup.
//!
//! The spec may be as old as the backup. So the hub goes on by itself only where spec and clusters tell the same story, and
//! otherwise changes nothing until a person has set the action anew.

use farshore_common::Problem;
use farshore_common::meta::annotation;
use farshore_ramen_api::conditions::{AVAILABLE, CLUSTER_DATA_READY, PEER_READY, READY_TO_MOVE};
use farshore_ramen_api::drpc::{Phase, Primary, Progression, Stage};
use farshore_ramen_api::meta::annotations::{DESTINATION, PRIMARY_CLUSTER};
use farshore_ramen_api::vrg::Role;
use farshore_ramen_api::{Action, VolumeReplicationGroup};

use super::{
    Observed, Outcome, Pass, Site, blocked, describe_action, desired_vrg, protected, refused,
    routine,
};
use crate::{epoch, stored};

/// Every VRG that a cluster or a store shows, with the cluster that it is of.
fn vrgs(o: &Observed) -> impl Iterator<Item = (&str, &VolumeReplicationGroup)> {
    let kept = stored::newest(&o.stores).and_then(|stored| stored.vrg.as_ref());
    let kept = kept.map(|vrg| (annotation(&vrg.metadata, DESTINATION), vrg));
    let shown = o.sites.iter().flat_map(|site| {
        [&site.view, &site.sent]
            .into_iter()
            .filter_map(|seen| Some((site.name.as_str(), seen.present()?)))
    });
    kept.into_iter().chain(shown)
}

/// The highest epoch that anybody has heard of.
pub(super) fn latest_epoch(o: &Observed) -> i64 {
    vrgs(o)
        .map(|(_, vrg)| epoch(&vrg.metadata).max(vrg.observed_epoch().unwrap_or(0)))
        .max()
        .unwrap_or(0)
}

fn is_vacated(vrg: &VolumeReplicationGroup) -> bool {
    vrg.spec.role() == Some(Role::Secondary) || vrg.spec.prepare_for_final_sync
}

pub(super) fn is_needed(o: &Observed) -> bool {
    match o.primary() {
        Some(primary) => {
            // A relocation begins within an epoch, so a record from just before it is told by the VRG alone.
            let vrg = o.site(&primary.cluster).and_then(Site::vrg);
            let left =
                vrg.is_some_and(|vrg| epoch(&vrg.metadata) == primary.epoch && is_vacated(vrg));
            primary.epoch < latest_epoch(o) || (primary.stage == Stage::Placed && left)
        }
        None => o
            .status()
            .is_none_or(|status| status.refused_by_group.is_empty()),
    }
}

/// The cluster that was promoted last, if the VRGs tell. Those of another implementation have no epoch, and tell only
/// while just one is primary.
fn last_primary(o: &Observed) -> Option<&Site> {
    let latest = latest_epoch(o);
    let mut named = vrgs(o)
        .filter(|(_, vrg)| epoch(&vrg.metadata) == latest)
        .filter_map(|(cluster, vrg)| match latest {
            0 => (vrg.spec.role() == Some(Role::Primary)).then_some(cluster),
            _ => Some(annotation(&vrg.metadata, PRIMARY_CLUSTER)),
        });
    let Some(first) = named.next() else {
        return o.sites.iter().find(|site| was_primary_in(site, latest));
    };
    named.all(|other| other == first).then(|| o.site(first))?
}

/// Old ManifestWorks overwrite the specs of both VRGs. These do not follow, so their status still tells what they are.
fn was_primary_in(site: &Site, epoch: i64) -> bool {
    let restore = site.last_condition(CLUSTER_DATA_READY);
    site.view.present().and_then(|vrg| vrg.observed_epoch()) == Some(epoch)
        && restore.is_some_and(|restore| restore.reason != "Unused")
}

/// What a site's VRG is known to be, if only from a store.
fn known<'a>(o: &'a Observed, site: &Site) -> Option<&'a VolumeReplicationGroup> {
    vrgs(o)
        .filter(|(cluster, _)| *cluster == site.name)
        .map(|(_, vrg)| vrg)
        .max_by_key(|vrg| epoch(&vrg.metadata))
}

enum Finding {
    /// There is nothing to recover.
    Fresh,
    /// Spec and clusters agree.
    Agreed,
    /// They do not, or nobody can tell; a failover is a way on.
    Ask(String),
    /// Likewise, and a person must look first.
    Stop(String),
}

fn find(o: &Observed) -> Finding {
    let spec = &o.drpc.spec;
    let unreadable: Vec<&Site> = o
        .sites
        .iter()
        .filter(|site| site.view.unknown().is_some())
        .collect();
    let wanted = describe_action(spec.action, spec.target());
    let reaches_target = unreadable.iter().all(|site| site.name != spec.target());
    if unreadable.len() == o.sites.len() {
        return Finding::Stop("both clusters are unreachable".into());
    }
    if vrgs(o).next().is_none() {
        let unread = !o.stores.is_empty() && stored::unreadable(&o.stores).len() == o.stores.len();
        return match unreadable.first() {
            Some(site) if unread || !reaches_target => Finding::Stop(format!(
                "{} and may be running the application",
                site.unready()
            )),
            _ => Finding::Fresh,
        };
    }
    if o.sites
        .iter()
        .all(|site| site.role() == Some(Role::Secondary))
    {
        return Finding::Stop("Both VRGs have the same secondary state".into());
    }
    let Some(site) = last_primary(o).or(unreadable.first().copied()) else {
        return Finding::Ask("the VRGs do not show which cluster was primary last".into());
    };
    let name = &site.name;
    match known(o, site).filter(|vrg| vrg.spec.role() == Some(Role::Primary)) {
        _ if site.view.unknown().is_some() => Finding::Ask(format!(
            "Failover is allowed - Primary is assumed to be on the failed cluster {name}"
        )),
        Some(vrg) if name == spec.target() && vrg.spec.action == spec.action => Finding::Agreed,
        // RamenDR leaves a VRG's action as it is when the DRPC's is removed. To stay where the placement is moves nothing.
        Some(_)
            if latest_epoch(o) == 0
                && unreadable.is_empty()
                && o.placement.active() == [name.clone()]
                && (spec.action.is_none() || name == spec.target()) =>
        {
            Finding::Agreed
        }
        Some(vrg) if name == spec.target() && !unreadable.is_empty() => Finding::Stop(format!(
            "the spec has {wanted}, but the VRG on {name} has {}",
            describe_action(vrg.spec.action, name)
        )),
        _ => Finding::Ask(format!(
            "{name} was promoted last, which does not match the spec ({wanted}, cluster {:?})",
            spec.target()
        )),
    }
}

pub(super) fn run(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    if !is_needed(o) {
        return Ok(());
    }
    if let Some(site) = o.sites.iter().find(|site| site.pending && !is_paused(o)) {
        let wait = Problem::new("Initialization", site.unready());
        return routine(true, refused("Initiating", wait));
    }
    // An edit of another field is no consent to the action of a backup. Two edits may have removed it and set it again.
    let edited = o.status().is_some_and(|status| {
        let (spec, generation) = (&o.drpc.spec, o.drpc.metadata.generation);
        match generation.unwrap_or(0) - status.observed_generation.unwrap_or(0) {
            1 => status.observed_action != describe_action(spec.action, spec.target()),
            edits => edits > 1,
        }
    });
    let told = is_paused(o) && edited && o.drpc.spec.action.is_some();
    let (stop, by) = match find(o) {
        Finding::Fresh => return Ok(()),
        Finding::Agreed => return adopt(pass),
        _ if told && vrgs(o).next().is_some() => return adopt(pass),
        Finding::Ask(by) => (false, by),
        Finding::Stop(by) => (true, by),
    };
    pass.steps.extend(
        o.sites
            .iter()
            .filter_map(|site| desired_vrg::adopt(o, site)),
    );
    pass.report.remove(READY_TO_MOVE);
    let answering = o.sites.iter().filter(|site| site.view.unknown().is_none());
    let best = last_primary(o)
        .filter(|site| site.view.unknown().is_none())
        .into_iter()
        .chain(answering)
        .next();
    let problem = Problem::new("Operation Paused - User Intervention Required", by)
.advise("Nothing changes until the clusters match the spec or you set spec.action again (if it is already correct, remove it first)");
    let problem = match best {
        Some(site) => problem
            .advise(format!("The following command fails over to {}", site.name))
            .run(o.set_action(Action::Failover, &site.name)),
        None => problem.run("kubectl describe drcluster"),
    };
    match stop {
        true => pass
            .report
            .set(PEER_READY, false, "Paused", "User Intervention Required"),
        false => pass
            .report
            .set(PEER_READY, true, "Success", "Failover allowed"),
    }

    let progression = Some(Progression::Paused);
    blocked(Phase::WaitForUser, progression, "Paused", problem)
}

fn is_paused(o: &Observed) -> bool {
    o.drpc
        .condition(AVAILABLE)
        .is_some_and(|available| available.reason == "Paused")
}

/// Writes down what the VRGs tell. The spec is then followed from there, with every check of a move.
fn adopt(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    let target = o.pair(o.drpc.spec.target());
    // Of two primaries the person has chosen one; of none, the application was where it is to leave.
    let fallback = target.map(|(target, other)| {
        if target.role() == Some(Role::Primary) {
            target
        } else {
            other
        }
    });
    let Some(site) = last_primary(o).or(fallback) else {
        let cause = "the spec names no cluster of the DRPolicy";
        return refused("Paused", o.invalid("The DRPC is paused", cause));
    };
    let vrg = known(o, site);
    let overwritten = vrg.is_some_and(|vrg| epoch(&vrg.metadata) < latest_epoch(o));
    let vacating = !overwritten && vrg.is_some_and(is_vacated);
    let rising = site.view.present().is_some()
        && !site.reports(Role::Primary)
        && !o.placement.active().contains(&site.name);
    // A failover that had not placed the application yet: it still runs, and writes, where it is retained.
    let entries = o.placement.entries();
    let source = match &entries[..] {
        [only] if only.retained && only.cluster != site.name => Some(&only.cluster),
        _ => None,
    };
    let stage = if vacating {
        Stage::Vacating
    } else if rising || source.is_some() {
        Stage::Promoting
    } else {
        Stage::Placed
    };
    let epoch = Some(latest_epoch(o))
        .filter(|epoch| *epoch > 0)
        .unwrap_or(pass.report.now.as_second());
    pass.status.primary = Some(Primary {
        cluster: site.name.clone(),
        epoch,
        // The other cluster's spec may say primary too.
        action: match overwritten {
            true => Some(Action::Failover),
            false => vrg.and_then(|vrg| vrg.spec.action),
        },
        stage,
    });
    pass.reopen();
    pass.place_on(source.unwrap_or(&site.name));
    let kept = stored::newest(&o.stores).and_then(|stored| stored.vrg.as_ref());
    if let Some(vrg) = site.view.present().or(kept) {
        protected::remember(pass, vrg);
    }
    Ok(())
}
