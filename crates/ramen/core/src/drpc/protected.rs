//! The condition Protected, and what else the DRPC repeats of its primary VRG.

use std::collections::BTreeSet;

use farshore_common::Problem;
use farshore_common::conditions::{self, Truth};
use farshore_common::doubt::DOUBTED;
use farshore_common::meta::{self, path};
use farshore_common::problem::split_command;
use farshore_ramen_api::conditions::{
    CLUSTER_DATA_PROTECTED, CLUSTER_DATA_READY, DATA_PROTECTED, DATA_READY,
    DESTINATION_INFO_AVAILABLE, HOOKS_READY, KUBE_OBJECTS_PROTECTED, NO_CLUSTER_DATA_CONFLICT,
    PROTECTED, RECOVERABLE, VOLSYNC_READY,
};
use farshore_ramen_api::drpc::{Phase, Primary, RequiredMode, ResourceConditions, Stage};
use farshore_ramen_api::meta::UNSCHEDULED;
use farshore_ramen_api::meta::annotations::APP_NAMESPACE;
use farshore_ramen_api::vrg::{Role, State};
use farshore_ramen_api::{Action, VolumeReplicationGroup};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use super::vrg_namespace::NO_PVCS;
use super::{
    Observed, Pass, Site, checks, converge, gaps, left_out, objects, recoverable, removed, syncing,
    unreplicated, volsync,
};
use crate::vrg::kube_objects::last_capture;

/// The conditions of a primary that must hold, and what each is about.
const NEEDED: [(&str, &str); 5] = [
    (CLUSTER_DATA_READY, "restoring workload resources"),
    (DATA_READY, "readying workload data"),
    (DATA_PROTECTED, "protecting workload data"),
    (NO_CLUSTER_DATA_CONFLICT, "checking for conflicts"),
    (CLUSTER_DATA_PROTECTED, "protecting workload resources"),
];

/// Those that count only if they are False. They come first, because the others repeat them.
const OPTIONAL: [(&str, &str); 4] = [
    (VOLSYNC_READY, "sending workload data"),
    (HOOKS_READY, "running hooks"),
    (KUBE_OBJECTS_PROTECTED, "capturing workload resources"),
    (DESTINATION_INFO_AVAILABLE, "waiting for destination info"),
];

pub(super) fn report(pass: &mut Pass) {
    let o = pass.o;
    let primary = pass.status.primary.clone().filter(|_| {
        !matches!(
            pass.status.phase,
            Some(Phase::Deleting | Phase::WaitForUser)
        )
    });
    let Some((primary, (home, peer))) =
        primary.and_then(|primary| o.pair(&primary.cluster).map(|pair| (primary, pair)))
    else {
        pass.report.remove(RECOVERABLE);
        pass.report.remove(DOUBTED);
        return pass.report.set(
            PROTECTED,
            false,
            "Unknown",
            "The application is not protected; see the condition Available",
        );
    };
    repeat_vrg(pass, &primary, home);
    // While the application is on its way, what was last known of it is what counts.
    if let Some(vrg) = home.view.present().filter(|_| has_run_on(pass, &primary)) {
        remember(pass, vrg);
        remember_new_pvcs(pass, home);
    }
    if has_run_on(pass, &primary)
        && let Some(known) = &mut pass.status.resource_conditions
    {
        removed::add_restorable(o, peer, &mut known.resource_meta.protectedpvcs);
    }
    let broken = fault(o, home, peer).map(|problem| (Truth::False, "Error", problem.into()));
    let (truth, reason, message) =
        match broken.unwrap_or_else(|| verdict(pass, &primary, home, peer)) {
            (Truth::True, ..) if primary.stage != Stage::Placed => {
                progressing("The application is being placed; see the condition Available")
            }
            verdict => verdict,
        };
    pass.report.set(PROTECTED, truth, reason, message);
    recoverable::report(pass, home, peer);
    left_out::report(pass, home, peer);
    removed::report(pass, home, peer);
    unreplicated::report(pass, home, peer);
}

/// Repeats the conditions of the primary's VRG, in the record of its PVCs.
fn repeat_vrg(pass: &mut Pass, primary: &Primary, home: &Site) {
    let o = pass.o;
    // The hub has lost the record during a group's failover. An empty one would say that no PVC was ever protected.
    if pass.status.resource_conditions.is_none()
        && o.group().is_some()
        && primary.stage == Stage::Promoting
        && primary.action == Some(Action::Failover)
    {
        return;
    }
    let repeated = pass.status.resource_conditions.get_or_insert_default();
    let meta = &mut repeated.resource_meta;
    meta.kind = "VolumeReplicationGroup".into();
    meta.namespace = o.namespace().unwrap_or_default().into();
    meta.name = meta::name(&o.drpc.metadata).into();
    meta.generation = home.view.present().and_then(|vrg| vrg.metadata.generation);
    repeated.conditions = home
        .view
        .present()
        .and_then(|vrg| Some(vrg.status.as_ref()?.conditions.clone()))
        .unwrap_or_default();
}

/// A target that is demoted again before it got the application knows only what it could restore.
fn has_run_on(pass: &Pass, primary: &Primary) -> bool {
    match primary.stage {
        Stage::Promoting => false,
        Stage::Placed => true,
        Stage::Vacating => pass.last_placed() == primary.cluster,
    }
}

/// While one PVC keeps a VRG from being primary, the others are in use. A failover must miss them if they are not stored.
fn remember_new_pvcs(pass: &mut Pass, home: &Site) {
    let (Some(status), Some(known)) = (home.status(), &mut pass.status.resource_conditions) else {
        return;
    };
    let known = &mut known.resource_meta.protectedpvcs;
    for pvc in &status.protected_pvcs {
        if conditions::is_true(&pvc.conditions, DATA_READY) && !known.contains(&pvc.name) {
            known.push(pvc.name.clone());
        }
    }
}

/// While the application is on its way, the last known capture and syncs count.
pub(super) fn repeat_captures_and_syncs(pass: &mut Pass) {
    let o = pass.o;
    let placed = (pass.status.primary.as_ref()).filter(|it| has_run_on(pass, it));
    let home = placed.and_then(|primary| o.site(&primary.cluster));
    let captured = home.and_then(|home| last_capture(home.shown())?.end_time.clone());
    let status = &mut pass.status;
    status.fails_over_without_capture = o.fails_over_without_capture() && captured.is_none();
    let time = &mut status.last_kube_object_protection_time;
    *time = captured
        .or(time.take())
        .filter(|_| o.protects_kube_objects());
    if let Some(home) = home.filter(|it| it.view.present().is_some()) {
        let sources = home.shown().vol_sync.iter().flat_map(|it| &it.sources);
        status.vol_sync_pvcs = sources.map(|it| it.pvc.name.clone()).collect();
        if let Some((_, standby)) = o.pair(&home.name) {
            removed::add_restorable(o, standby, &mut status.vol_sync_pvcs);
        }
        status.newest_group_sync_time = match home.shown().rbd_syncs[..] {
            [] => None,
            _ => syncing::newest_group_sync(home).map(Time),
        };
    }
}

/// Why the hub could not carry out a failover or the spec, whatever the VRGs report.
fn fault(o: &Observed, home: &Site, peer: &Site) -> Option<Problem> {
    let fact = "The application is not protected";
    if let Some(why) = checks::fault(o) {
        return Some(o.invalid(fact, why));
    }
    let cause = (home.fault().or_else(|| peer.fault())).or_else(|| o.failure().cloned());
    let invalid = || {
        let why = volsync::invalid_settings(o)?;
        Some(o.invalid(fact, format!("spec.volSyncSpec is invalid: {why}")))
    };
    (cause.map(|cause| Problem::new(fact, cause))).or_else(invalid)
}

/// Keeps what a failover needs to know of a running primary, which may be gone by then.
pub(super) fn remember(pass: &mut Pass, vrg: &VolumeReplicationGroup) {
    let Some(status) = vrg
        .status
        .as_ref()
        .filter(|status| status.state == Some(State::Primary))
    else {
        return;
    };
    let meta = &mut pass
        .status
        .resource_conditions
        .get_or_insert_with(ResourceConditions::default)
        .resource_meta;
    meta.namespace = meta::namespace(&vrg.metadata).into();
    meta.protectedpvcs = status
        .protected_pvcs
        .iter()
        .map(|pvc| pvc.name.clone())
        .collect();
    meta.pvcgroups.clone_from(&status.pvcgroups);
    let modes = status.protected_pvcs.iter().filter_map(|pvc| {
        let id = pvc
            .replication_id
            .as_ref()
            .filter(|id| id.modes.iter().any(|mode| mode == "Failover"))?;
        Some(RequiredMode {
            storage_provisioner: pvc.csi_provisioner.clone(),
            target_id: id.id.clone(),
        })
    });
    pass.status.required_maintenance_modes = BTreeSet::from_iter(modes).into_iter().collect();
    pass.status
        .last_group_sync_time
        .clone_from(&status.last_group_sync_time);
    pass.status
        .last_group_sync_duration
        .clone_from(&status.last_group_sync_duration);
    pass.status.last_group_sync_bytes = status.last_group_sync_bytes;
}

type Verdict = (Truth, &'static str, String);

fn progressing(message: impl Into<String>) -> Verdict {
    (Truth::False, "Progressing", message.into())
}

fn unknown(message: impl Into<String>) -> Verdict {
    (Truth::Unknown, "Unknown", message.into())
}

fn verdict(pass: &Pass, primary: &Primary, home: &Site, peer: &Site) -> Verdict {
    let (Some(vrg), Some(status)) = (home.view.present(), home.status()) else {
        return unknown(Problem::new(
            format!(
                "Missing VolumeReplicationGroup status from cluster {}",
                home.name
            ),
            home.unready(),
        ));
    };
    // It explains what the primary reports of its replication.
    if let Some(said) = unreplicated::asks_consent(peer) {
        return (Truth::False, "Error", said.message.clone());
    }
    let subject = |site: &Site| {
        format!(
            "VolumeReplicationGroup ({}) on cluster {}",
            path(&vrg.metadata),
            site.name
        )
    };
    let own = subject(home);
    for (type_, about) in OPTIONAL {
        if let Some(said) = home.condition(type_).filter(|said| said.status == "False") {
            return unmet(&own, home, said, about);
        }
    }
    for (type_, about) in NEEDED {
        match home.condition(type_) {
            Some(said)
                if said.status == "True"
                    || (type_ == DATA_PROTECTED && said.reason == "Replicating") => {}
            Some(said) if said.status == "False" => return unmet(&own, home, said, about),
            _ => {
                return unknown(format!(
                    "{own} is not reporting any status about {about}, retrying till {type_} condition is met"
                ));
            }
        }
    }
    if vrg.spec.role() != Some(Role::Primary) || status.state != Some(State::Primary) {
        return progressing(format!("{own} is not primary"));
    }
    let has_pvcs = !status.protected_pvcs.is_empty();
    if !has_pvcs && let Some(kept) = removed::notice(pass.o, home, peer) {
        return (
            Truth::False,
            "Error",
            format!("The application has no PVC left. {kept}"),
        );
    }
    if !has_pvcs && !pass.o.protects_kube_objects() {
        if let Some(said) = home
            .condition(RECOVERABLE)
            .filter(|it| it.reason == "PartlyProtected")
        {
            return (Truth::False, NO_PVCS, said.message.clone());
        }
        let elsewhere = match vrg.spec.protected_namespaces[..] {
            [] => format!(
                " If the application is in another namespace, create its ApplicationSet, or set the annotation {APP_NAMESPACE}."
            ),
            _ => String::new(),
        };
        let message = format!(
            "{own} protects nothing: no PVC matches spec.pvcSelector.{elsewhere} If the selector is wrong, recreate the DRPC"
        );
        return (Truth::False, NO_PVCS, message);
    }
    // It explains a missing or late sync.
    if let Some(said) = peer.condition(VOLSYNC_READY) {
        return unmet(&subject(peer), peer, said, "receiving workload data");
    }
    // Storage that keeps its own time tells none.
    let scheduled = vrg
        .spec
        .async_
        .as_ref()
        .is_some_and(|spec| spec.scheduling_interval != UNSCHEDULED);
    if scheduled && has_pvcs && syncing::newest_group_sync(home).is_none() {
        let (new, sent) = syncing::split_unsynced(home, &syncing::unsynced(home));
        let sentence = |pvcs: &[_], state: &str| match pvcs {
            [] => String::new(),
            all => format!(". PVC {} {state}", syncing::names(all)),
        };
        let pvcs = sentence(&new, "has not synced yet")
            + &sentence(
                &sent,
                "has synced, but the standby has no ready snapshot of it",
            );
        return progressing(format!(
            "{own} is not reporting any lastGroupSyncTime as primary, retrying till status is met{pvcs}"
        ));
    }
    if let Some(gap) = gaps::first(pass.o, home, peer, pass.report.now) {
        let reason = if gap.passing { "Progressing" } else { "Error" };
        return (Truth::False, reason, gap.problem.into());
    }
    let conflict = peer.condition(NO_CLUSTER_DATA_CONFLICT);
    match conflict.filter(|said| said.reason == "ClusterDataConflictSecondary") {
        Some(said) => unmet(&subject(peer), peer, said, "checking for conflicts"),
        None if !converge::is_secondary(primary, peer) => match peer.view.unknown() {
            Some(_) => unknown(Problem::new(
                "The state of the replica is unknown",
                peer.unready(),
            )),
            None => progressing(format!("There is no replica yet: {}", peer.unready())),
        },
        None => (
            Truth::True,
            "Protected",
            format!(
                "{own} is protecting required resources and data{}",
                objects::managed(home)
            ),
        ),
    }
}

/// Repeats the VRG's message, which names the PVC.
fn unmet(subject: &str, site: &Site, said: &Condition, about: &str) -> Verdict {
    match said.reason.as_str() {
        "Progressing" | "Uploading" => progressing(format!(
            "{subject} is progressing on {about}. {}",
            said.message
        )),
        _ => {
            let fact = format!("{subject} is reporting errors {about}");
            let message = match &*said.type_ {
                // Its message ends in the command that resolves the conflict.
                NO_CLUSTER_DATA_CONFLICT => format!("{fact}. {}", said.message),
                VOLSYNC_READY if split_command(&said.message).1.is_some() => said.message.clone(),
                _ => Problem::new(fact, &*said.message)
                    .run(site.object().describe_command())
                    .into(),
            };
            (Truth::False, "Error", message)
        }
    }
}
