//! The state of a DisasterInstance.
//!
//! ```text
//! Pending ► Initializing ► Protected ► FailingOver ► Active ► FailingBack ► Protected
//! ```
//!
//! An instance remembers three things: its roles, the lock on its standby, and whose turn it is. Operations change the
//! first two through their own status. The state is not remembered but follows from these and from the syncs, so an
//! instance leaves `Failed` and `ConfigError` by itself when the cause is gone.

mod doubts;
mod drift;
mod forecast;
pub mod lost_points;
pub(crate) mod older_copy;
pub mod orphans;
pub mod overlap;
pub mod points;
pub mod recoverable;
mod rpo;
mod state;
mod syncs;
mod unfenced;

use crate::claim_marks::ClaimPatch;
use crate::modifiers::{Direction, check_policy};
use crate::sync::{downtime, last};
use crate::{queue, readiness};
use farshore_common::meta::{self, time};
use farshore_common::{Note, Seen, conditions};
use farshore_testudo_api::app_backup::PODS_MAY_BE_FROZEN;
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::config::DisasterConfig;
use farshore_testudo_api::instance::{
    DEFAULT_SCHEDULE, DisasterInstance, DisasterInstanceStatus, FsmState, StandbyLock, condition,
    reason,
};
use farshore_testudo_api::operation::condition::LOSSLESS;
use farshore_testudo_api::operation::{
    DisasterOperation, OperationType, RoleStatus, StepName, StepState,
};
use farshore_testudo_api::policy::{DisasterPolicy, PolicyType};
use jiff::Timestamp;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
pub use syncs::{SyncView, Syncs};

use super::application::{Application, Automation, TrafficlessPod, Workload};
use super::recoverable::Report;
use super::settings::Settings;

/// What the state of an instance follows from.
#[derive(Clone, Debug)]
pub struct Observed {
    pub instance: DisasterInstance,
    pub config: Option<DisasterConfig>,
    /// Those named by [`DisasterInstance::policy`] that exist.
    pub policies: Vec<DisasterPolicy>,
    pub syncs: Syncs,
    pub contention: downtime::Contention,
    pub settings: Settings,
    /// The operations that name it.
    pub operations: Vec<DisasterOperation>,
    /// The application on the primary and the secondary cluster, if they were looked at this time.
    pub applications: Option<[Seen<Application>; 2]>,
    /// The instances that came before it, if they were looked for this time.
    pub rivals: Option<overlap::EarlierInstances>,
    /// The check of its standby, if it was made this time.
    pub standby: Option<Report>,
    /// The roles of a deleted instance whose points it takes over. Read only until it has its own.
    pub former_roles: Option<RoleStatus>,
    /// The version of the Velero that took the last backup of its data. Read only if a volume has a hook.
    pub velero_version: Option<String>,
}

/// A change to one of the instance's syncs or clusters.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Creates a sync with this `spec.trigger`.
    Create(Part, Value),
    /// Merges this into a sync's `spec.trigger`.
    Trigger(Part, Value),
    /// Deletes a pod that a lossless failover has left on this cluster.
    DeletePod(String, TrafficlessPod),
    /// Marks these PVCs of this cluster as primary.
    MarkClaims(String, Vec<ClaimPatch>),
    /// Holds this automation, and then these workloads, on a cluster that a forced operation could not stop.
    Stop {
        cluster: String,
        automation: Vec<Automation>,
        workloads: Vec<Workload>,
    },
}

/// What to write: the status first, since syncs take their direction from it.
#[derive(Clone, Debug)]
pub struct Decision {
    pub status: DisasterInstanceStatus,
    pub actions: Vec<Action>,
    pub notes: Vec<Note>,
}

/// The status of an instance, and the changes to its syncs.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let before = seen.instance.status.clone().unwrap_or_default();
    let mut status = before.clone();
    let metadata = &seen.instance.metadata;
    if let Some((roles, applications)) = seen.instance.roles().zip(seen.applications.as_ref()) {
        let (drifted, reason, message) =
            drift::evaluate(roles, applications, &seen.syncs.data.status.volumes);
        let mut report = readiness::Report::new(&mut status.conditions, metadata, now);
        report.set(condition::ROLE_DRIFT, drifted, reason, &message);
    }
    if let Some(rivals) = &seen.rivals {
        overlap::evaluate(&seen.instance, rivals, &mut status, now);
    }
    follow_operation(seen, &mut status, now);
    follow_former_primary(seen, &mut status);
    let stopped = unfenced::follow(seen, &mut status);
    follow_scope(&seen.instance, &mut status, now);
    if let Some((config, secondary)) = seen.config.as_ref().zip(status.secondary_cluster.as_ref()) {
        status.scope_change_time = status
            .scope_change_time
            .take()
            .max(config.replaced(secondary).cloned());
    }

    let mut actions = Vec::new();
    if let Some(config) = &seen.config
        && state::overlapping(&status).is_none()
        && (state::misconfigured(seen).is_none() || resume_in_outage(seen, config, &mut status))
    {
        status
            .primary_cluster
            .get_or_insert_with(|| config.spec.source_cluster.clone());
        status
            .secondary_cluster
            .get_or_insert_with(|| config.spec.target_cluster.clone());
        status.data_sync_name = Some(seen.syncs.data.name.clone());
        status.resource_sync_name = Some(seen.syncs.resources.name.clone());
        actions.extend(seen.syncs.both().filter_map(|sync| align(seen, sync, now)));
        actions.extend(
            seen.syncs
                .both()
                .filter_map(|sync| sync_new_scope(sync, &status)),
        );
    }
    actions.extend(mark_claims(seen));
    actions.extend(unfenced::stop(seen, &status));
    actions.extend(delete_source_pods(seen));
    status.last_data_sync_time = seen.syncs.data.status.last_sync_time.clone();
    status.last_resource_sync_time = seen.syncs.resources.status.last_sync_time.clone();
    status.rpo = rpo::of(&seen.syncs, &status);
    status.forced_failover = forecast::of(seen, &status);
    status.older_copy = older_copy::find(&seen.instance, &seen.syncs, seen.config.as_ref());

    let state::Verdict {
        state,
        reason,
        message,
    } = state::of(seen, &status);
    let why = reason.as_deref().unwrap_or(state.as_str());
    let protected = state == FsmState::Protected;
    let mut report = readiness::Report::new(&mut status.conditions, metadata, now);
    report.set(condition::PROTECTED, protected, why, &message);
    report.warn(condition::RESTORE_POLICY_IRREVERSIBLE, irreversible(seen));
    let warnings = report.notes;
    let checked = recoverable::evaluate(seen, &mut status, now);
    repeat_syncs(seen, &mut status, now);
    conditions::observed(&mut status.conditions, metadata.generation);
    let mut notes = Vec::from_iter(checked);
    notes.extend(stopped);
    notes.extend(warnings);
    if (Some(state), &reason) != (before.fsm_state, &before.reason) {
        notes.push(Note {
            warning: reason.is_some(),
            reason: why.into(),
            message: message.clone(),
        });
    }
    status.last_stable_fsm_state = (state == FsmState::ConfigError).then(|| {
        before
            .last_stable_fsm_state
            .unwrap_or(seen.instance.state())
    });
    status.operator_version = Some(farshore_testudo_api::instance::VERSION.into());
    status.fsm_state = Some(state);
    status.reason = reason;
    status.message = Some(message);
    status.available_operations = queue::available(&status);
    let is_synced = seen
        .syncs
        .both()
        .all(|sync| sync.current_success(&status).is_some());
    status.progress = if is_synced {
        None
    } else {
        seen.syncs.progress()
    };
    (
        status.expected_backup_seconds,
        status.expected_restore_seconds,
    ) = seen.syncs.last_sync_seconds().unzip();
    Decision {
        status,
        actions,
        notes,
    }
}

/// Why no sync could run after the next failover. The syncs themselves report a fault of the present direction.
fn irreversible(seen: &Observed) -> Option<String> {
    let (config, spec) = (&seen.config.as_ref()?.spec, &seen.instance.spec);
    let primary = seen
        .instance
        .roles()
        .map_or(&*config.source_cluster, |(primary, _)| primary);
    let direction = Direction::in_config(config, primary).ok()?;
    let policy = spec.restore_policy.as_ref();
    check_policy(policy, direction, &spec.namespaces).ok()?;
    let refusal = check_policy(policy, direction.reversed(), &spec.namespaces).err()?;
    let (_, standby) = direction.clusters();
    Some(format!(
        "After a failover to {standby}, the application could not be protected again or fail back: {}.",
        refusal.message
    ))
}

/// Whether syncs are created although a site is lost: a recreated instance needs them, and roles, to restore a point.
fn resume_in_outage(
    seen: &Observed,
    config: &DisasterConfig,
    status: &mut DisasterInstanceStatus,
) -> bool {
    let why = state::misconfigured(seen).and_then(|it| it.reason);
    if why.as_deref() != Some(reason::CONFIG_NOT_READY) {
        return false;
    }
    let pair = [&config.spec.source_cluster, &config.spec.target_cluster];
    if let Some(roles) = &seen.former_roles
        && pair.contains(&&roles.primary_cluster)
        && pair.contains(&&roles.secondary_cluster)
    {
        status.primary_cluster = Some(roles.primary_cluster.clone());
        status.secondary_cluster = Some(roles.secondary_cluster.clone());
        status.standby_lock = roles.standby_lock;
    }
    status.primary_cluster.is_some() && seen.syncs.both().any(|sync| !sync.exists)
}

/// The former primary is saved from the operation that has shown it, until the application is seen on that cluster again.
fn follow_former_primary(seen: &Observed, status: &mut DisasterInstanceStatus) {
    if let Some(holder) = queue::holder(&seen.instance, &seen.operations)
        && let Some(done) = &holder.status
    {
        let has_switched = holder.spec.operation_type.fails_over()
            && !done.auto_cancel_triggered
            && !seen.instance.lacks_standby();
        let has_undo_point = holder.spec.operation_type == OperationType::Restore
            && (done.steps.iter())
                .any(|it| it.name == StepName::Sync && it.state == StepState::Completed);
        if has_switched {
            status.former_primary_is_saved =
                has_undo_point || conditions::is_true(&done.conditions, LOSSLESS);
        } else if done.target_was_running || holder.spec.operation_type == OperationType::Reset {
            status.former_primary_is_saved = false;
        }
    }
    let runs_there = matches!(&seen.applications, Some([_, Seen::Present(it)])
        if it.runs() || !it.unmanaged_writes.is_empty() || it.other_writer(&seen.syncs.data.status.volumes).is_some());
    if runs_there || status.standby_lock != Some(StandbyLock::FormerPrimary) {
        status.former_primary_is_saved = false;
    }
}

/// No operation waits for its marks, and a standby that is started by hand has none. A sync would overwrite what that wrote
/// as soon as it stops.
fn mark_claims(seen: &Observed) -> Vec<Action> {
    let (Some((primary, secondary)), Some([on_primary, on_secondary])) =
        (seen.instance.roles(), &seen.applications)
    else {
        return Vec::new();
    };
    let instance = meta::name(&seen.instance.metadata);
    let mut actions = Vec::new();
    let mut mark = |cluster: &str, claims: Vec<ClaimPatch>| {
        if !claims.is_empty() {
            actions.push(Action::MarkClaims(cluster.into(), claims));
        }
    };
    if let Some(application) = on_primary.present() {
        mark(primary, application.to_primary(instance).collect());
    }
    if let Some(application) = on_secondary.present() {
        mark(
            secondary,
            application.written_to_primary(instance).collect(),
        );
    }
    actions
}

/// An operation cannot delete its source pods if it ends while their cluster is unreachable.
fn delete_source_pods(seen: &Observed) -> Vec<Action> {
    let is_idle = queue::next(&seen.operations).is_none();
    let (Some((primary, secondary)), Some(applications), true) =
        (seen.instance.roles(), &seen.applications, is_idle)
    else {
        return Vec::new();
    };
    let run = last::run(meta::name(&seen.instance.metadata));
    let mut actions = Vec::new();
    for (cluster, application) in [primary, secondary].into_iter().zip(applications) {
        let pods = application.present().into_iter();
        let left = (pods.flat_map(|it| &it.trafficless_pods))
            .filter(|pod| pod.restore == run && pod.deletion_time.is_none());
        actions.extend(left.map(|pod| Action::DeletePod(cluster.into(), pod.clone())));
    }
    actions
}

/// The conditions that follow from the syncs.
fn repeat_syncs(seen: &Observed, status: &mut DisasterInstanceStatus, now: Timestamp) {
    let mut report = readiness::Report::new(&mut status.conditions, &seen.instance.metadata, now);
    let timeout = seen
        .settings
        .step_timeout(seen.instance.spec.operation_timeout_minutes);
    let alone = seen.syncs.last_sync_seconds();
    match alone.map(|alone| downtime::message(alone, seen.contention, timeout)) {
        Some(message) => _ = report.set(downtime::EXPECTED_DOWNTIME, true, "Measured", &message),
        None => report.warn(downtime::EXPECTED_DOWNTIME, None),
    }
    // Production may be stalled, so this must not stay in a sync's status alone.
    match conditions::get(&seen.syncs.data.status.conditions, PODS_MAY_BE_FROZEN) {
        Some(frozen) => _ = report.set(PODS_MAY_BE_FROZEN, true, &frozen.reason, &frozen.message),
        None => report.warn(PODS_MAY_BE_FROZEN, None),
    }
}

/// Takes over the roles from the operation whose turn it is, and passes the turn on when that has ended.
fn follow_operation(seen: &Observed, status: &mut DisasterInstanceStatus, now: Timestamp) {
    let holder = queue::holder(&seen.instance, &seen.operations);
    if let Some(roles) = holder.and_then(|op| op.status.as_ref()?.role_status.as_ref()) {
        if status.standby_lock != roles.standby_lock
            || status.primary_cluster.as_ref() != Some(&roles.primary_cluster)
        {
            conditions::remove(&mut status.conditions, condition::ROLE_DRIFT);
            if roles.standby_lock.is_none() {
                status.standby_unlock_time = Some(time(now));
            }
        }
        status.primary_cluster = Some(roles.primary_cluster.clone());
        status.secondary_cluster = Some(roles.secondary_cluster.clone());
        status.standby_lock = roles.standby_lock;
    }
    if holder.is_none_or(DisasterOperation::has_ended) {
        status.current_operation = queue::next(&seen.operations);
    }
}

fn scope_hash(instance: &DisasterInstance) -> String {
    let scope = json!([instance.spec.namespaces, instance.spec.label_selector]);
    format!("{:.16}", hex::encode(Sha256::digest(scope.to_string())))
}

fn follow_scope(instance: &DisasterInstance, status: &mut DisasterInstanceStatus, now: Timestamp) {
    let hash = scope_hash(instance);
    if status
        .scope_hash
        .replace(hash.clone())
        .is_some_and(|before| before != hash)
    {
        status.scope_change_time = Some(time(now));
    }
}

/// Asks for a run after the scope has changed. While an operation has the turn, `trigger.manual` is that one's.
fn sync_new_scope(sync: &SyncView, status: &DisasterInstanceStatus) -> Option<Action> {
    let changed = status.scope_change_time.as_ref()?;
    let latest = sync.status.run.as_ref().or(sync.status.history.last())?;
    let asked = sync.trigger.manual != sync.status.observed_manual;
    (latest.start_time < *changed && !asked && !sync.paused && status.current_operation.is_none())
        .then(|| Action::Trigger(sync.part, json!({"manual": changed})))
}

impl Observed {
    /// The policy of one sync, if it names one; or why that cannot be used.
    fn policy(&self, part: Part) -> Result<Option<&DisasterPolicy>, String> {
        let config = self.config.as_ref();
        let Some(name) = config.and_then(|config| self.instance.policy(config, part)) else {
            return Ok(None);
        };
        let wanted = match part {
            Part::Data => PolicyType::DataSync,
            Part::Resources => PolicyType::ResourceSync,
        };
        match meta::named(&self.policies, name) {
            None => Err(format!(
                "DisasterPolicy {name} does not exist. Create it, or use another policy."
            )),
            Some(policy) if policy.spec.type_ != wanted => Err(format!(
                "DisasterPolicy {name} has type {}. Use a policy of type {wanted}.",
                policy.spec.type_
            )),
            Some(policy) => match policy
                .status
                .as_ref()
                .filter(|s| s.reason.as_deref() == Some("InvalidSchedule"))
            {
                Some(status) => Err(format!(
                    "DisasterPolicy {name} is invalid: {}",
                    status.message.as_deref().unwrap_or_default()
                )),
                None => Ok(Some(policy)),
            },
        }
    }
}

/// Gives a sync the schedule of its policy, or the default.
fn align(seen: &Observed, sync: &SyncView, now: Timestamp) -> Option<Action> {
    let policy = seen.policy(sync.part).ok()?;
    let schedule = policy.map_or(Some(DEFAULT_SCHEDULE), |policy| {
        policy.spec.schedule_at(now)
    });
    let zone = policy.and_then(|policy| policy.spec.time_zone.as_deref());
    let trigger = json!({"schedule": schedule, "timeZone": zone});
    if !sync.exists {
        return Some(Action::Create(sync.part, trigger));
    }
    let has = (
        sync.trigger.schedule.as_deref(),
        sync.trigger.time_zone.as_deref(),
    );
    (has != (schedule, zone)).then_some(Action::Trigger(sync.part, trigger))
}
