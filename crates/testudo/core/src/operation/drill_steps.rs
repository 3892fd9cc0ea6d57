//! The steps of a drill and of its clean-up.
//!
//! A drill restores only into namespaces that it has created, and labels them. Its clean-up deletes only what has that
//! label. So no mapping, however mistyped, overwrites or deletes anything else.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use farshore_common::isolation::{LEFT_OUT, POLICY, confine};
use farshore_common::meta::{entry, name, named};
use farshore_common::users::annotations_for_copy;
use farshore_common::{ObjectRef, Seen};
use farshore_testudo_api::app_restore::{
    AppRestore, OBJECTS_LEFT_OUT, OBJECTS_REDIRECTED, Part, RestorePhase,
};
use farshore_testudo_api::drill::RestoreMode;
use farshore_testudo_api::drill::reason::{BACKUP_UNAVAILABLE, VALIDATION_FAILED};
use farshore_testudo_api::instance::{DisasterInstance, FsmState};
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::names;
use farshore_testudo_api::operation::{
    DisasterOperation, DisasterOperationStatus, DrillConfig, OperationState, StepName, reason,
};
use farshore_testudo_api::restore_policy::ApplyTo;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::json;

use super::Action;
use super::step::{Halt, Outcome, Step, fail, not_found, readable, skip, wait_on};
use crate::app_restore::left_out::exclude;
use crate::app_restore::takes_kind;
use crate::instance::{SyncView, Syncs};
use crate::kinds::{NAMESPACE, SECRET};
use crate::sync::{follow, templates};

/// After this time, the isolation is named as a possible reason why a copy is not ready.
const SLOW_START: Duration = Duration::from_mins(1);
const NEEDS_OF_ISOLATED: &str = "an isolated copy reaches only itself and DNS, and may not be privileged; if it needs more, add a NetworkPolicy or drill with networkIsolation: None";

/// The steps of a drill with a custom resource that is stopped only on the standby: its operator would create empty PVCs as
/// soon as it is restored. Otherwise the resources go first: they decide where PVCs bind.
pub(super) const DATA_FIRST: [StepName; 3] = [
    StepName::RestoreData,
    StepName::RestoreResource,
    StepName::ScaleUp,
];

/// Whether a modifier rule changes a custom resource on the standby, and not in a drill.
pub(super) fn lacks_standby_rule(seen: &super::Observed) -> bool {
    let policy = (seen.instance.as_ref()).and_then(|it| it.spec.restore_policy.as_ref());
    let mut rules = policy.into_iter().flat_map(|it| &it.modifier_rules);
    rules.any(|rule| {
        let group = rule.conditions.group_resource.split_once('.');
        group.is_some_and(|(_, group)| group.contains('.') && !group.ends_with(".k8s.io"))
            && rule.apply_to.contains(&ApplyTo::ResourceSync)
            && !rule.apply_to.contains(&ApplyTo::Drill)
    })
}

/// What only drills and clean-ups look at.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// All namespaces of each cluster that the drill uses.
    pub namespaces: BTreeMap<String, Seen<Vec<ObjectMeta>>>,
    /// The AppRestores with the drill's label.
    pub restores: Vec<AppRestore>,
    /// Its namespaces that have their NetworkPolicy.
    pub isolated: BTreeSet<String>,
    /// Velero's namespace there, for the command that updates the credential's permissions.
    pub velero_namespace: String,
    /// The table of kinds.
    pub table: crate::served::Table,
}

/// The drill's label on an operation that a DisasterDrill has made.
pub fn drill_of(operation: &DisasterOperation) -> Option<&str> {
    label_of(&operation.metadata)
}

/// Value of the drill's label on what an operation makes or removes.
pub fn mark(operation: &DisasterOperation) -> String {
    // No DisasterDrill has an underscore in its name.
    let of_instance = || {
        names::label(&format!(
            "instance_{}",
            operation.spec.instance_name.as_deref().unwrap_or_default()
        ))
    };
    drill_of(operation).map_or_else(of_instance, Into::into)
}

/// The clusters whose namespaces a drill reads: its own, and until it has begun on a third one, the secondary.
pub fn clusters(operation: &DisasterOperation, instance: Option<&DisasterInstance>) -> Vec<String> {
    let Some(status) = &operation.status else {
        return Vec::new();
    };
    let target = status.target_cluster.as_deref();
    let secondary = instance
        .and_then(DisasterInstance::roles)
        .filter(|(primary, secondary)| {
            status.resource_restore_name.is_none()
                && target.is_some_and(|t| t != *primary && t != *secondary)
        });
    let all = target
        .into_iter()
        .chain(secondary.map(|(_, secondary)| secondary));
    all.map(Into::into).collect()
}

/// The drill's label with this value.
pub fn labelled(mark: &str) -> BTreeMap<String, String> {
    [(labels::DRILL.into(), mark.into())].into()
}

fn label_of(metadata: &ObjectMeta) -> Option<&str> {
    entry(&metadata.labels, labels::DRILL)
}

/// Each protected namespace with the namespace of its copy.
pub fn mapping(instance: &DisasterInstance, drill: &DrillConfig) -> BTreeMap<String, String> {
    let pair = |namespace: &String| {
        (
            namespace.clone(),
            drill
                .namespace_mapping
                .get(namespace)
                .unwrap_or(namespace)
                .clone(),
        )
    };
    instance.spec.namespaces.iter().map(pair).collect()
}

/// What the last backups let a drill restore; or a sentence that says which is missing.
pub fn restore_mode(syncs: &Syncs) -> Result<RestoreMode, String> {
    match syncs.both().find(|sync| sync.status.last_success.is_none()) {
        Some(sync) => Err(format!(
            "{sync} has no backup yet. Run the drill when it is Ready."
        )),
        None if syncs.leading().part == Part::Data => Ok(RestoreMode::FullRestore),
        None => Ok(RestoreMode::ResourceOnly),
    }
}

/// Why an instance may not be drilled like this on `cluster`, which has `namespaces`.
pub fn validation_error(
    instance: &DisasterInstance,
    drill: &DrillConfig,
    mark: &str,
    cluster: &str,
    namespaces: &[ObjectMeta],
) -> Option<String> {
    if let Some(why) = state_error(instance, drill) {
        return Some(format!("{why} To drill it regardless, set skipValidation."));
    }
    if drill
        .velero_hooks
        .as_ref()
        .is_some_and(|hooks| hooks.data_backup.is_some())
    {
        return Some("A drill takes no backup. Remove veleroHooks.dataBackup.".into());
    }
    let exists = |to: &str| {
        let mut all = namespaces.iter();
        all.any(|found| name(found) == to && label_of(found) != Some(mark))
    };
    let (from, why) = mapping_errors(instance, drill, cluster, exists).pop_first()?;
    Some(format!(
        "{why} Map {from} to a new namespace in namespaceMapping."
    ))
}

/// Why an instance may not be drilled in its state. The tools ask this too, before they create a drill.
pub fn state_error(instance: &DisasterInstance, drill: &DrillConfig) -> Option<String> {
    let (name, state) = (name(&instance.metadata), instance.state());
    if drill.skip_validation || matches!(state, FsmState::Protected | FsmState::Active) {
        return None;
    }
    Some(format!(
        "DisasterInstance {name} is {}. Wait until it is protected.",
        state.phrase()
    ))
}

/// Why the copy of a protected namespace may not have its name on `cluster`, for each such namespace. `exists` tells whether a
/// namespace is there and belongs to something else. The tools ask this too.
pub fn mapping_errors(
    instance: &DisasterInstance,
    drill: &DrillConfig,
    cluster: &str,
    exists: impl Fn(&str) -> bool,
) -> BTreeMap<String, String> {
    let (primary, secondary) = instance.roles().unwrap_or_default();
    let (mut used, mut errors) = (BTreeSet::new(), BTreeMap::new());
    for (from, to) in mapping(instance, drill) {
        let is_allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
        let letters = to.bytes().all(is_allowed);
        let why = if !letters || !(1..=63).contains(&to.len()) || to.trim_matches('-') != to {
            "is not a valid name: use up to 63 lower-case letters and digits, with - between them"
        } else if cluster == primary && instance.spec.namespaces.contains(&to) {
            "holds the application"
        } else if cluster == secondary && instance.spec.namespaces.contains(&to) {
            "holds the standby"
        } else if exists(&to) {
            "exists and was not created by this drill"
        } else if !used.insert(to.clone()) {
            "is the target of two mappings"
        } else {
            continue;
        };
        errors.insert(from, format!("Namespace {to} on cluster {cluster} {why}."));
    }
    errors
}

/// Stops the restores of a drill that has failed or given way: Velero runs one at a time, and a failover may need it.
pub(super) fn abandoned(seen: &Observed, status: &DisasterOperationStatus) -> Vec<Action> {
    let own = [&status.resource_restore_name, &status.data_restore_name];
    let failed = status.state == Some(OperationState::Failed);
    seen.restores
        .iter()
        .filter(|restore| {
            failed && own.contains(&&restore.metadata.name) && !restore.phase().has_ended()
        })
        .map(|restore| Action::DeleteRestore(name(&restore.metadata).into()))
        .collect()
}

impl<'a> Step<'a> {
    fn drill(&self) -> DrillConfig {
        self.spec.drill_config.clone().unwrap_or_default()
    }

    pub(super) fn restore_resources(&mut self) -> Outcome {
        let name = names::drill_resource_restore(&self.attempt());
        if self.found(&name).is_none() && self.out.status.data_restore_name.is_none() {
            self.create_namespaces()?;
        }
        self.out.status.resource_restore_name = Some(name.clone());
        self.restore(&self.seen.syncs.resources, &name, "resource")
    }

    pub(super) fn restore_data(&mut self) -> Outcome {
        let name = names::drill_data_restore(&self.attempt());
        if self.found(&name).is_none() {
            if restore_mode(&self.seen.syncs) == Ok(RestoreMode::ResourceOnly) {
                return skip("The application has no volumes.");
            }
            if self.out.status.resource_restore_name.is_none() {
                self.restore_secrets(&format!("{name}-secrets"))?;
            }
        }
        self.out.status.data_restore_name = Some(name.clone());
        self.restore(&self.seen.syncs.data, &name, "data")
    }

    /// Where the data goes first, its pods still need their pull secrets.
    fn restore_secrets(&mut self, name: &str) -> Outcome<()> {
        if self.found(name).is_none() {
            self.create_namespaces()?;
            let mut restore = self.new_restore(&self.seen.syncs.resources, name, "resource")?;
            if !takes_kind(&restore.spec.template, SECRET) {
                return Ok(());
            }
            restore.spec.template.included_resources = vec![SECRET.plural.into()];
            self.out
                .actions
                .push(Action::CreateRestore(Box::new(restore)));
        }
        // So that it is stopped if the drill is abandoned.
        self.out.status.data_restore_name = Some(name.into());
        self.restored(name).map(drop)
    }

    /// CronJobs and Jobs stay suspended: a copy must not send the invoices a second time.
    pub(super) fn start_copy(&mut self) -> Outcome {
        let restore = self
            .out
            .status
            .resource_restore_name
            .as_ref()
            .and_then(|name| self.found(name));
        let Some(restored) = restore.and_then(|restore| restore.status.as_ref()) else {
            return not_found("The AppRestore of the resources was deleted. Run the drill again.");
        };
        // Policies add up, so the application's own would open the isolation.
        if self.drill().is_isolated()
            && restore.is_some_and(|it| takes_kind(&it.spec.template, POLICY))
        {
            let why = "The copy was restored without isolation. Run the drill again.";
            return fail(reason::STEP_FAILED, why);
        }
        // Again: a policy may have been deleted since the namespaces were created.
        self.isolate_copy()?;
        let mapping = mapping(self.instance()?, &self.drill());
        let started = self.release(self.target, |workload| {
            let (from, _) = mapping.iter().find(|(_, to)| **to == workload.namespace)?;
            let replicas = *restored.replicas.get(&workload.key(from))?;
            (!workload.kind.is_batch()).then_some(replicas.into())
        })?;
        let started = started + &self.run_restore_hooks()?;
        match self.check_replicas() {
            Ok(_) | Err(Halt::Skip(_)) if self.drill().is_isolated() => Ok(format!(
                "{started} They are isolated if the cluster's network plugin enforces NetworkPolicies."
            )),
            Ok(_) | Err(Halt::Skip(_)) => Ok(format!(
                "{started} They are not isolated, and can reach production."
            )),
            Err(Halt::Wait(cause, command))
                if self.drill().is_isolated() && self.age >= SLOW_START =>
            {
                let cause = format!("{cause} ({NEEDS_OF_ISOLATED})");
                Err(Halt::Wait(cause.into(), command))
            }
            waiting => waiting,
        }
    }

    /// Restores go first: Velero would make a deleted namespace again, without the label.
    pub(super) fn clean_up(&mut self) -> Outcome {
        let mut outcome = Ok("The drill is cleaned up.".into());
        for restore in &self.seen.drill.restores {
            let name = name(&restore.metadata);
            if restore.metadata.deletion_timestamp.is_none() {
                self.out.actions.push(Action::DeleteRestore(name.into()));
            }
            outcome = self.wait_for_restore(name, "is being deleted");
        }
        if !self.seen.drill.restores.is_empty() {
            return outcome;
        }
        if self.seen.drill.namespaces.is_empty() {
            return not_found(
                "The drill's cluster is unknown. Set spec.drillConfig.targetCluster.",
            );
        }
        let mark = mark(&self.seen.operation);
        for (cluster, namespaces) in &self.seen.drill.namespaces {
            for namespace in readable(cluster, namespaces)?
                .iter()
                .filter(|found| label_of(found) == Some(&mark))
            {
                let name = name(namespace);
                if namespace.deletion_timestamp.is_none() {
                    let uid = namespace.uid.clone().unwrap_or_default();
                    self.out.actions.push(Action::DeleteNamespace {
                        cluster: cluster.clone(),
                        name: name.into(),
                        uid,
                    });
                }
                outcome = wait_for_namespace(cluster, name, "deleted");
            }
        }
        outcome
    }

    /// What the names of this attempt's AppRestores are made of.
    fn attempt(&self) -> String {
        format!(
            "{}-{}",
            name(&self.seen.operation.metadata),
            self.trigger().replace(|c: char| !c.is_ascii_digit(), "")
        )
    }

    fn found(&self, restore: &str) -> Option<&'a AppRestore> {
        named(&self.seen.drill.restores, restore)
    }

    fn wait_for_restore(&self, name: &str, clause: &str) -> Outcome {
        wait_on(ObjectRef::new("AppRestore", self.namespace(), name), clause)
    }

    fn create_namespaces(&mut self) -> Outcome<()> {
        restore_mode(&self.seen.syncs).or_else(|why| fail(BACKUP_UNAVAILABLE, why))?;
        let (instance, drill, cluster) = (self.instance()?, self.drill(), self.target.cluster);
        let namespaces = readable(
            cluster,
            self.seen
                .drill
                .namespaces
                .get(cluster)
                .unwrap_or(&Seen::Absent),
        )?;
        let mark = mark(&self.seen.operation);
        if let Some(why) = validation_error(instance, &drill, &mark, cluster, namespaces) {
            return fail(VALIDATION_FAILED, why);
        }
        let find = |namespace: &str| namespaces.iter().find(|found| name(found) == namespace);
        // An interrupted clean-up has deleted it. Velero would recreate it without the drill's label.
        for to in mapping(instance, &drill).values() {
            if find(to).is_some_and(|found| found.deletion_timestamp.is_some()) {
                return wait_for_namespace(cluster, to, "deleted");
            }
        }
        let mut outcome = Ok(());
        for (from, to) in mapping(instance, &drill)
            .into_iter()
            .filter(|(_, to)| find(to).is_none())
        {
            // The copy's pods are admitted, and joined to a mesh, as the application's. A third cluster lacks its namespace.
            let others = self
                .seen
                .drill
                .namespaces
                .values()
                .filter_map(Seen::present);
            let model = find(&from).or_else(|| others.flatten().find(|found| name(found) == from));
            let mut labels = follow::for_drill(model.and_then(|model| model.labels.as_ref()));
            labels.extend(labelled(&mark));
            if drill.is_isolated() {
                confine(&mut labels);
            }
            outcome = wait_for_namespace(cluster, &to, "created");
            let mut annotations =
                follow::for_drill(model.and_then(|model| model.annotations.as_ref()));
            if let Some(model) = model {
                annotations.extend(annotations_for_copy(model, &namespaces[..]));
            }
            let metadata = json!({"name": to, "labels": labels, "annotations": annotations});
            let namespace = NAMESPACE.manifest(json!({"metadata": metadata}));
            self.create(cluster, NAMESPACE, namespace);
        }
        outcome?;
        self.isolate_copy()
    }

    /// Ends when each namespace has its NetworkPolicy, unless the drill has opted out.
    fn isolate_copy(&mut self) -> Outcome<()> {
        let drill = self.drill();
        let mut outcome = Ok(());
        if drill.is_isolated() {
            let labels = labelled(&mark(&self.seen.operation));
            for to in mapping(self.instance()?, &drill).values() {
                outcome = outcome.and(self.isolate(to, &labels));
            }
        }
        outcome
    }

    fn restore(&mut self, sync: &SyncView, name: &str, restore_type: &str) -> Outcome {
        if self.found(name).is_none() {
            let restore = self.new_restore(sync, name, restore_type)?;
            self.out
                .actions
                .push(Action::CreateRestore(Box::new(restore)));
        }
        self.restored(name)
    }

    fn restored(&self, name: &str) -> Outcome {
        let Some(restore) = self.found(name) else {
            return self.wait_for_restore(name, "is running");
        };
        match restore.phase() {
            RestorePhase::Succeeded => {
                let mut sentences =
                    vec![format!("Restored backup {}.", restore.spec.backup_source)];
                if let Some(status) = &restore.status {
                    for key in [OBJECTS_LEFT_OUT, OBJECTS_REDIRECTED] {
                        sentences.extend(status.differences.get(key).cloned());
                    }
                }
                Ok(sentences.join(" "))
            }
            phase if phase.has_ended() => {
                let why = restore
                    .status
                    .as_ref()
                    .and_then(|status| status.message.as_deref());
                fail(
                    reason::STEP_FAILED,
                    format!("AppRestore {name} is {phase}. {}", why.unwrap_or_default()),
                )
            }
            _ => self.wait_for_restore(name, "is running"),
        }
    }

    fn new_restore(
        &self,
        sync: &SyncView,
        restore: &str,
        restore_type: &str,
    ) -> Outcome<AppRestore> {
        let (instance, drill) = (self.instance()?, self.drill());
        let Some(point) = &sync.status.last_success else {
            return fail(
                BACKUP_UNAVAILABLE,
                format!("{sync} has no backup. Run the drill when it is Ready."),
            );
        };
        let mapping = mapping(instance, &drill);
        let request = templates::Request {
            part: sync.part,
            instance,
            config: &self.config()?.spec,
            sites: &self.seen.sites,
            point,
            trafficless: self.seen.syncs.trafficless.as_ref(),
            first: false,
            drill: Some(templates::Drill {
                cluster: self.target.cluster,
                mapping: &mapping,
                policy: drill.restore_policy.as_ref(),
                hooks: drill
                    .velero_hooks
                    .as_ref()
                    .and_then(|hooks| hooks.data_restore.as_ref()),
            }),
        };
        let spec = templates::restore(&request);
        let mut restore =
            AppRestore::new(restore, spec.or_else(|why| fail(reason::STEP_FAILED, why))?);
        if sync.part == Part::Resources {
            let template = &mut restore.spec.template;
            let mut left_out = templates::shared_routes(&request, &self.seen.drill.table);
            if drill.is_isolated() {
                left_out.extend(LEFT_OUT);
            }
            for resource in left_out {
                exclude(template, resource);
            }
        }
        let mut all = labelled(&mark(&self.seen.operation));
        all.insert(
            labels::INSTANCE.into(),
            names::label(name(&instance.metadata)),
        );
        all.insert(labels::RESTORE_TYPE.into(), restore_type.into());
        restore.metadata.labels = Some(all);
        Ok(restore)
    }
}

fn wait_for_namespace<T>(cluster: &str, name: &str, done: &str) -> Outcome<T> {
    let namespace = ObjectRef::new("Namespace", "", name).on(cluster);
    wait_on(namespace, &format!("is being {done}"))
}
