//! The life of a DisasterDrill. The work is done by two operations: see [`super::operation::drill_steps`].
//!
//! ```text
//! Pending ► Ready ─confirmed─► Executing ► Completed or Failed ─cleanup─► CleaningUp ► CleanedUp
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_common::meta::{entry, name, namespace, time};
use farshore_common::text::given;
use farshore_common::{Note, Problem, Seen};
use farshore_testudo_api::drill::{
    DisasterDrill, DisasterDrillSpec, DisasterDrillStatus, DrillState, RestoreMode,
    ValidationResults, reason,
};
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::meta::annotations::{FORCE_DELETE, RESTART_TIMESTAMP};
use farshore_testudo_api::names;
use farshore_testudo_api::operation::{
    DisasterOperation, DisasterOperationSpec, DrillConfig, OperationState, OperationType,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::instance::{SyncView, Syncs};
use super::operation::drill_steps;
use super::readiness::unavailable;

/// How long a new drill asks a cluster again before it fails.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(30);

/// What a drill goes by.
#[derive(Clone, Debug)]
pub struct Observed {
    pub drill: DisasterDrill,
    /// While it [`validates`]: its instances, or a sentence that says which is missing.
    pub members: Result<Vec<(DisasterInstance, Syncs)>, String>,
    /// Meanwhile too: all namespaces of each member's [`target`].
    pub namespaces: BTreeMap<String, Seen<Vec<ObjectMeta>>>,
    /// The operation that its status names.
    pub operation: Option<DisasterOperation>,
}

/// A write beside the status.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Creates an operation, owned by the drill.
    Create(Box<DisasterOperation>),
    /// Deletes an operation that still runs.
    Abort(String),
    /// Sets `spec.confirmed` and `spec.cleanup` to false, for another run.
    Unconfirm,
    /// Removes the finalizer.
    Release,
}

/// What to write.
#[derive(Clone, Debug)]
pub struct Decision {
    pub status: DisasterDrillStatus,
    pub action: Option<Action>,
    pub notes: Vec<Note>,
}

fn state(drill: &DisasterDrill) -> DrillState {
    drill
        .status
        .as_ref()
        .and_then(|status| status.state)
        .unwrap_or(DrillState::Pending)
}

/// Whether it is checked now: when it is new, and again when it is confirmed.
pub fn validates(drill: &DisasterDrill) -> bool {
    state(drill) == DrillState::Pending
        || (state(drill) == DrillState::Ready && drill.spec.confirmed)
}

/// The cluster on which an instance is drilled. By default, a point is drilled where it would be restored.
pub fn target<'a>(drill: &'a DisasterDrill, instance: &'a DisasterInstance) -> Option<&'a str> {
    let in_place = drill.spec.point.is_some() && instance.lacks_standby();
    let roles = instance.roles();
    named_target(drill).or(roles.map(|(primary, other)| if in_place { primary } else { other }))
}

fn named_target(drill: &DisasterDrill) -> Option<&str> {
    given(&drill.spec.target_cluster)
}

fn annotation<'a>(drill: &'a DisasterDrill, key: &str) -> Option<&'a str> {
    entry(&drill.metadata.annotations, key)
}

/// Takes a drill at most one state further.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let drill = &seen.drill;
    let mut out = Decision {
        status: drill.status.clone().unwrap_or_default(),
        action: None,
        notes: Vec::new(),
    };
    let deleted = drill.metadata.deletion_timestamp.is_some();
    let restart = annotation(drill, RESTART_TIMESTAMP);
    let restarts = restart.is_some() && restart != out.status.observed_restart.as_deref();
    let nothing_left = out.status.clusters.is_empty();
    let ends = deleted || drill.spec.cleanup;
    match state(drill) {
        _ if deleted && (nothing_left || annotation(drill, FORCE_DELETE) == Some("true")) => {
            out.action = Some(Action::Release)
        }
        DrillState::Pending | DrillState::Ready if validates(drill) => out.validate(seen, now),
        DrillState::Executing if deleted => out.begin_cleanup(seen, now),
        DrillState::Executing => out.execute(seen, now),
        DrillState::CleaningUp => out.clean_up(seen, now),
        DrillState::Completed | DrillState::Failed if !nothing_left && (ends || restarts) => {
            out.begin_cleanup(seen, now)
        }
        DrillState::Failed | DrillState::CleanedUp if restarts => {
            if drill.spec.confirmed || drill.spec.cleanup {
                out.action = Some(Action::Unconfirm);
            } else {
                out.status = DisasterDrillStatus {
                    state: Some(DrillState::Pending),
                    ..Default::default()
                };
            }
        }
        _ => {}
    }
    out.status.progress = seen
        .operation
        .as_ref()
        .and_then(|it| it.status.as_ref()?.progress.clone());
    out
}

/// What its operations are told.
pub fn config(spec: &DisasterDrillSpec) -> DrillConfig {
    DrillConfig {
        target_cluster: given(&spec.target_cluster).map(Into::into),
        namespace_mapping: spec.namespace_mapping.clone(),
        network_isolation: spec.network_isolation,
        // Points are tried when the application is damaged, which may fail its syncs.
        skip_validation: spec.skip_validation || spec.point.is_some(),
        restore_policy: spec.restore_policy.clone(),
        velero_hooks: spec.velero_hooks.clone(),
    }
}

impl Decision {
    fn enter(&mut self, state: DrillState, message: String) {
        self.notes.push(Note::normal(state.as_str(), &message));
        self.status.state = Some(state);
        self.status.message = Some(message);
    }

    fn fail(&mut self, reason: &str, message: String, now: Timestamp) {
        self.notes.push(Note::warning(reason, &message));
        self.status.state = Some(DrillState::Failed);
        self.status.reason = Some(reason.into());
        self.status.message = Some(message);
        self.status.completion_time = Some(time(now));
    }

    fn validate(&mut self, seen: &Observed, now: Timestamp) {
        let drill = &seen.drill;
        let was_ready = state(drill) == DrillState::Ready;
        let since = self.status.start_time.get_or_insert(time(now)).0;
        self.status.state = Some(state(drill));
        self.status.observed_restart = annotation(drill, RESTART_TIMESTAMP).map(Into::into);
        let members = match &seen.members {
            Ok(members) => members,
            Err(why) => return self.fail(reason::VALIDATION_FAILED, why.clone(), now),
        };
        let unreachable = seen.namespaces.iter().find_map(|(cluster, seen)| {
            let cause = unavailable(cluster, seen.unknown()?);
            Some(Problem::new("Cannot validate the drill", cause).to_string())
        });
        let validation_error = members.iter().find_map(|(instance, _)| {
            let cluster = target(drill, instance)?;
            let namespaces = seen
                .namespaces
                .get(cluster)
                .and_then(Seen::present)
                .map_or(&[][..], Vec::as_slice);
            drill_steps::validation_error(
                instance,
                &config(&seen.drill.spec),
                &names::label(name(&drill.metadata)),
                cluster,
                namespaces,
            )
        });
        let modes: Result<BTreeMap<String, _>, String> = members
            .iter()
            .map(|(instance, syncs)| {
                Ok((
                    name(&instance.metadata).into(),
                    drill_steps::restore_mode(syncs)?,
                ))
            })
            .collect();
        let oldest = |of: fn(&Syncs) -> &SyncView| {
            let all = members.iter().map(|(_, syncs)| &of(syncs).status);
            all.map(|it| it.last_sync_time.clone()).min().flatten()
        };
        self.status.validation_results = Some(ValidationResults {
            cluster_reachable: unreachable.is_none(),
            instance_valid: validation_error.is_none(),
            backup_available: modes.is_ok(),
            last_data_sync_time: oldest(|it| &it.data),
            last_resource_sync_time: oldest(|it| &it.resources),
        });
        let clusters: Vec<_> = seen.namespaces.keys().cloned().collect();
        let cluster = match clusters.as_slice() {
            [one] if drill.spec.instance_name.is_some() || named_target(drill).is_some() => one,
            _ => "(Auto)",
        };
        if was_ready
            && named_target(drill).is_none()
            && self.status.target_cluster.as_deref() != Some(cluster)
        {
            return self.fail(reason::TOPOLOGY_CHANGED, format!("The secondary cluster changed to {cluster} after the drill became Ready. Run the drill again."), now);
        }
        self.status.target_cluster = Some(cluster.into());
        match (modes, validation_error, unreachable) {
            (Err(why), ..) => self.fail(reason::BACKUP_UNAVAILABLE, why, now),
            (_, Some(why), _) => self.fail(reason::VALIDATION_FAILED, why, now),
            // Once it is confirmed, its operation does the waiting.
            (_, _, Some(why)) if !was_ready && now < since + UNREACHABLE_AFTER => {
                self.status.message = Some(why)
            }
            (_, _, Some(why)) if !was_ready => self.fail(reason::VALIDATION_FAILED, why, now),
            (Ok(modes), ..) => {
                self.status.restore_mode = modes
                    .values()
                    .copied()
                    .reduce(|a, b| if a == b { a } else { RestoreMode::Mixed });
                self.status.instance_restore_modes = modes;
                self.pass(drill, clusters, now);
            }
        }
    }

    fn pass(&mut self, drill: &DisasterDrill, clusters: Vec<String>, now: Timestamp) {
        let (namespace, name) = (namespace(&drill.metadata), name(&drill.metadata));
        if state(drill) == DrillState::Ready {
            self.status.clusters = clusters;
            self.status.execution_time = Some(time(now));
            self.status.operation_name = Some(names::drill_operation(name, now));
            self.enter(DrillState::Executing, "Restoring the backups.".into());
        } else {
            self.status.ready_time = Some(time(now));
            self.enter(DrillState::Ready, format!(r#"The drill starts when you confirm it. Run: kubectl -n {namespace} patch disasterdrill {name} --type merge -p '{{"spec":{{"confirmed":true}}}}'"#));
        }
    }

    /// The name was put into status first, so that an operator that dies makes no second operation.
    fn create(&mut self, seen: &Observed, kind: OperationType) {
        let (drill, mut config) = (&seen.drill, config(&seen.drill.spec));
        // The clean-up looks only there, whatever becomes of the roles.
        if let [cluster] = self.status.clusters.as_slice() {
            config.target_cluster = Some(cluster.clone());
        }
        let spec = DisasterOperationSpec {
            instance_name: drill.spec.instance_name.clone(),
            group_name: drill.spec.group_name.clone(),
            wait_until_ready: drill.spec.wait_until_ready.unwrap_or(true),
            drill_config: Some(config),
            ..DisasterOperationSpec::of(kind)
        };
        let mut operation = DisasterOperation::new(
            self.status.operation_name.as_deref().unwrap_or_default(),
            spec,
        );
        operation.metadata.labels =
            Some(drill_steps::labelled(&names::label(name(&drill.metadata))));
        if kind == OperationType::Drill {
            operation.spec.point.clone_from(&drill.spec.point);
        }
        self.action = Some(Action::Create(Box::new(operation)));
    }

    fn execute(&mut self, seen: &Observed, now: Timestamp) {
        let Some(operation) = &seen.operation else {
            if self.status.steps.is_empty() && self.status.group_progress.is_none() {
                return self.create(seen, OperationType::Drill);
            }
            return self.fail(
                reason::OPERATION_NOT_FOUND,
                "The drill's DisasterOperation was deleted. Set spec.cleanup to remove what the drill created."
                    .into(),
                now,
            );
        };
        let Some(progress) = operation.status.clone() else {
            return;
        };
        self.status.current_step = progress.current_step;
        self.status.steps = progress.steps;
        self.status.group_progress = progress.group_status;
        self.status.restore_name = progress
            .data_restore_name
            .or(progress.resource_restore_name);
        let message = progress.message.unwrap_or_default();
        match operation.state() {
            OperationState::Completed => {
                self.status.completion_time = Some(time(now));
                self.enter(
                    DrillState::Completed,
                    format!(
                        "{message} The test application runs until you set spec.cleanup or delete the drill."
                    ),
                );
            }
            OperationState::Failed => self.fail(reason::DRILL_FAILED, message, now),
            OperationState::Pending | OperationState::Running => {
                self.status.message = Some(message)
            }
        }
    }

    fn begin_cleanup(&mut self, seen: &Observed, now: Timestamp) {
        if let Some(running) = seen
            .operation
            .as_ref()
            .filter(|operation| !operation.has_ended())
        {
            self.action = Some(Action::Abort(name(&running.metadata).into()));
        } else if seen.operation.is_none()
            || self.status.reason.as_deref() != Some(reason::CLEANUP_FAILED)
        {
            // Why the drill itself failed stays on record.
            self.status
                .reason
                .take_if(|reason| reason == reason::CLEANUP_FAILED);
            self.status.operation_name =
                Some(names::drill_cleanup(name(&seen.drill.metadata), now));
            self.enter(
                DrillState::CleaningUp,
                "Deleting the drill's namespaces.".into(),
            );
        }
    }

    fn clean_up(&mut self, seen: &Observed, now: Timestamp) {
        let Some(operation) = &seen.operation else {
            return self.create(seen, OperationType::DrillCleanup);
        };
        let Some(message) = operation
            .status
            .as_ref()
            .and_then(|status| status.message.clone())
        else {
            return;
        };
        match operation.state() {
            OperationState::Completed => {
                self.status.clusters.clear();
                self.enter(DrillState::CleanedUp, "The drill is cleaned up.".into());
            }
            OperationState::Failed => {
                let again = format!(
                    "To retry, delete DisasterOperation {}. To delete the drill without cleanup, annotate it with {FORCE_DELETE}=true.",
                    name(&operation.metadata)
                );
                self.fail(reason::CLEANUP_FAILED, format!("{again} {message}"), now);
            }
            OperationState::Pending | OperationState::Running => {
                self.status.message = Some(message)
            }
        }
    }
}
