//! A small world around the decisions: one instance, two clusters whose pods follow their workloads a moment later, and
//! syncs that take a few moments.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::queue;
use farshore_common::meta::{name, time};
use farshore_common::progress::Progress;
use farshore_common::{Seen, conditions};
use farshore_testudo_api::app_restore::{AppRestore, Part, RestorePhase};
use farshore_testudo_api::config::DisasterConfig;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::operation::{
    DisasterOperation, DisasterOperationStatus, OperationType, StepName,
};
use farshore_testudo_api::sync::{RunResult, SyncState};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::application::{Application, WorkloadKind};
use crate::instance::{self, Syncs};
use crate::operation::{
    Action, Observed, decide, drill_steps, looks_at, lossless, step_at_work, way_back,
};
use crate::recoverable::Report;

const MOMENT: Duration = Duration::from_secs(5);

pub fn object<T: DeserializeOwned>(name: &str, spec: Value) -> T {
    serde_json::from_value(
        json!({"metadata": {"name": name, "namespace": "dr", "uid": name}, "spec": spec}),
    )
    .unwrap()
}

#[derive(Clone)]
pub struct OperationEnv {
    pub now: Timestamp,
    pub instance: DisasterInstance,
    pub config: DisasterConfig,
    pub syncs: Syncs,
    pub record: Option<BTreeMap<String, i32>>,
    pub operations: Vec<DisasterOperation>,
    pub clusters: BTreeMap<&'static str, Application>,
    pub down: BTreeSet<&'static str>,
    /// Pods there neither end nor become ready.
    pub stuck: BTreeSet<&'static str>,
    /// What a check of the standby finds.
    pub standby: Option<Report>,
    pub hooks: crate::operation::restore_hooks::Observed,
    /// The time of one tick.
    pub moment: Duration,
    /// How long a sync takes, and for how much of that it makes progress.
    pub sync_time: (Duration, Duration),
    /// The namespaces of drills, by cluster.
    pub namespaces: BTreeMap<String, Vec<ObjectMeta>>,
    /// Those that have the NetworkPolicy of a drill.
    pub isolated: BTreeSet<String>,
    /// The restores of drills.
    pub restores: Vec<AppRestore>,
    /// Whether the deletion of the instance has finished.
    pub is_gone: bool,
    /// Whether an operation has said that a side may still run.
    warned: bool,
}

impl OperationEnv {
    pub fn protected() -> Self {
        let application = |replicas: i32| {
            let web = json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": {"replicas": replicas}});
            let mut application = Application::default();
            application.add(None, &[(WorkloadKind::Deployment, web)], &[]);
            application
        };
        let sync = json!({"instance": "shop"});
        let mut env = Self {
            now: "2030-01-01T00:00:00Z".parse().unwrap(),
            instance: object(
                "shop",
                json!({"config": "pair", "namespaces": ["shop"], "operationTimeoutMinutes": 3}),
            ),
            config: object(
                "pair",
                json!({"sourceCluster": "east", "targetCluster": "west", "storageRepository": "s3"}),
            ),
            syncs: Syncs::of(
                "shop",
                Some(object("ds", sync.clone())),
                Some(object("rs", sync)),
            ),
            record: Some([("shop/deployments/web".into(), 3)].into()),
            operations: Vec::new(),
            clusters: [("east", application(3)), ("west", application(0))].into(),
            down: BTreeSet::new(),
            stuck: BTreeSet::new(),
            standby: None,
            hooks: Default::default(),
            moment: MOMENT,
            sync_time: (4 * MOMENT, Duration::ZERO),
            namespaces: ["east", "west"]
                .map(|cluster| (cluster.into(), Vec::new()))
                .into(),
            isolated: BTreeSet::new(),
            restores: Vec::new(),
            is_gone: false,
            warned: false,
        };
        env.settle();
        assert_eq!(env.summary(), "Protected east 3:0");
        env
    }

    /// State, primary, and the replicas on east and west.
    pub fn summary(&self) -> String {
        let replicas = |cluster| self.clusters[cluster].workloads[0].replicas;
        format!(
            "{} {} {}:{}",
            self.instance.state(),
            self.instance.roles().unwrap().0,
            replicas("east"),
            replicas("west")
        )
    }

    pub fn reason(&self) -> &str {
        self.instance
            .status
            .as_ref()
            .unwrap()
            .reason
            .as_deref()
            .unwrap_or_default()
    }

    pub fn on(&mut self, cluster: &str) -> &mut Application {
        self.clusters.get_mut(cluster).unwrap()
    }

    /// A switch that begins with `!` is set to false.
    pub fn begin(&mut self, kind: &str, switches: &[&str]) -> usize {
        let mut spec = json!({"operationType": kind, "instanceName": "shop"});
        if kind == "drill" {
            spec["drillConfig"] =
                json!({"namespaceMapping": {"shop": "copy"}, "skipValidation": true});
        }
        for switch in switches {
            spec[switch.trim_start_matches('!')] = (!switch.starts_with('!')).into();
        }
        let mut operation: DisasterOperation =
            object(&format!("{kind}-{}", self.now.as_second()), spec);
        operation.metadata.creation_timestamp = Some(time(self.now));
        self.operations.push(operation);
        self.operations.len() - 1
    }

    pub fn run(&mut self, kind: &str, switches: &[&str]) -> DisasterOperationStatus {
        let operation = self.begin(kind, switches);
        self.settle();
        self.status(operation)
    }

    pub fn status(&self, operation: usize) -> DisasterOperationStatus {
        self.operations[operation]
            .status
            .clone()
            .unwrap_or_default()
    }

    pub fn until(&mut self, reached: impl Fn(&Self) -> bool) {
        for _ in 0..500 {
            if reached(self) {
                return;
            }
            self.tick();
        }
        panic!("stuck: {}", json!(self.operations));
    }

    pub fn until_step(&mut self, operation: usize, step: StepName) {
        self.until(|env| env.status(operation).current_step == Some(step));
    }

    pub fn settle(&mut self) {
        self.until(|env| env.operations.iter().all(DisasterOperation::has_ended));
        (0..12).for_each(|_| self.tick());
    }

    /// Loses a site, and requests only what the instance offers.
    pub fn recover(&mut self, lost: &'static str) {
        self.down.insert(lost);
        // An operation that has only its bookkeeping left ends first, and may change what is offered.
        for _ in 0..2 {
            self.now += Duration::from_secs(1);
            let fallback = self.instance.fallback(lost);
            if fallback.is_some() || self.instance.roles().unwrap().0 == lost {
                let operation = self.begin("failover", &["force"]);
                if let Some(fallback) = fallback {
                    self.operations[operation].spec = fallback.spec;
                }
            }
            self.settle();
        }
    }

    /// The world at each moment of an operation.
    pub fn moments_of(self, kind: &str) -> Vec<Self> {
        self.moments_with(kind, &[])
    }

    pub fn moments_with(mut self, kind: &str, switches: &[&str]) -> Vec<Self> {
        let operation = self.begin(kind, switches);
        let mut all = Vec::new();
        while !self.operations[operation].has_ended() {
            all.push(self.clone());
            self.tick();
        }
        assert_eq!(self.status(operation).reason, None);
        all
    }

    pub fn tick(&mut self) {
        self.now += self.moment;
        for (_, application) in self
            .clusters
            .iter_mut()
            .filter(|(name, _)| !self.stuck.contains(*name))
        {
            application.pods = Vec::from_iter(application.runs().then(|| "Pod shop/web-1".into()));
            application.workloads[0].ready = application.runs();
        }
        self.is_gone |= self.instance.metadata.deletion_timestamp.is_some()
            && !queue::delays_deletion(&self.instance, &self.operations);
        if !self.is_gone {
            self.reconcile_instance();
            self.run_syncs();
        }
        self.run_drills();
        (0..self.operations.len()).for_each(|operation| self.reconcile(operation));
        let at_work = self
            .operations
            .iter()
            .filter(|op| op.spec.operation_type != OperationType::DrillCleanup)
            .filter_map(|op| step_at_work(op.status.as_ref()?));
        assert!(at_work.count() <= 1, "two operations at once");
    }

    fn run_drills(&mut self) {
        for all in self.namespaces.values_mut() {
            all.retain(|it| {
                it.deletion_timestamp
                    .as_ref()
                    .is_none_or(|at| self.now < at.0 + 3 * MOMENT)
            });
        }
        for restore in self
            .restores
            .iter_mut()
            .filter(|it| !it.phase().has_ended())
        {
            let mut namespaces = self.namespaces[&restore.spec.cluster].iter();
            assert!(
                namespaces.any(|it| it.deletion_timestamp.is_none()),
                "a drill restores into a deleted namespace"
            );
            let next = match restore.phase() {
                RestorePhase::Pending => RestorePhase::Restoring,
                _ => RestorePhase::Succeeded,
            };
            restore.status.get_or_insert_default().status = Some(next);
        }
    }

    fn look(&self, cluster: &str) -> Seen<Application> {
        match self.clusters.get(cluster) {
            Some(application) if !self.down.contains(cluster) => Seen::Present(application.clone()),
            _ => Seen::Unknown("no answer".into()),
        }
    }

    fn reconcile_instance(&mut self) {
        let phase = if self.down.is_empty() {
            "Ready"
        } else {
            "NotReady"
        };
        self.config.status.get_or_insert_default().status =
            serde_json::from_value(json!(phase)).unwrap();
        let roles = self
            .instance
            .roles()
            .filter(|_| queue::next(&self.operations).is_none());
        let seen = instance::Observed {
            instance: self.instance.clone(),
            config: Some(self.config.clone()),
            policies: Vec::new(),
            syncs: self.syncs.clone(),
            operations: self.operations.clone(),
            applications: roles.map(|(a, b)| [self.look(a), self.look(b)]),
            contention: Default::default(),
            settings: Default::default(),
            rivals: None,
            former_roles: None,
            velero_version: None,
            standby: None,
        };
        let decision = instance::decide(&seen, self.now);
        self.instance.status = Some(decision.status);
        for action in decision.actions {
            match action {
                instance::Action::Trigger(part, trigger) => {
                    self.act(Action::PatchSync(part, json!({"trigger": trigger})));
                }
                instance::Action::Stop {
                    cluster,
                    automation,
                    workloads,
                } => {
                    let active = &mut self.on(&cluster).automation;
                    active.retain(|it| !automation.contains(it));
                    for workload in workloads {
                        self.act(Action::PatchWorkload {
                            cluster: cluster.clone(),
                            patch: workload.hold(),
                            workload,
                        });
                    }
                }
                other => panic!("{other:?}"),
            }
        }
    }

    fn run_syncs(&mut self) {
        let (source, target) = self.instance.roles().unwrap();
        let last =
            queue::holder(&self.instance, &self.operations).and_then(queue::last_sync_trigger);
        for sync in [&mut self.syncs.data, &mut self.syncs.resources] {
            let is_last = last.is_some() && sync.trigger.manual == last;
            // The objects of a last sync follow its data, and are few.
            let duration = match sync.part {
                Part::Resources if is_last => Duration::ZERO,
                _ => self.sync_time.0,
            };
            let status = &mut sync.status;
            let asked = status.state.is_none() || status.observed_manual != sync.trigger.manual;
            if let Some(mut run) = status
                .run
                .take_if(|run| self.now >= run.start_time.0 + duration)
            {
                run.completion_time = Some(time(self.now));
                run.status = Some(if self.down.is_empty() {
                    RunResult::Completed
                } else {
                    RunResult::Failed
                });
                status.state = Some(if run.succeeded() {
                    SyncState::Ready
                } else {
                    SyncState::Failed
                });
                if run.succeeded() {
                    status.last_success = Some(run.clone());
                }
                status.history.push(run);
            } else if status.observed_repair != sync.trigger.repair {
                status.observed_repair = sync.trigger.repair.clone();
                status.torn.take_if(|_| !self.down.contains("store"));
            } else if status.run.is_none() && asked && (is_last || !self.instance.standby_locked())
            {
                assert!(
                    !is_last || self.clusters[source].pods.is_empty(),
                    "a last sync of a running source"
                );
                assert!(
                    self.warned || self.clusters[target].pods.is_empty(),
                    "a sync into the live cluster {target}"
                );
                status.state = Some(SyncState::InProgress);
                status.observed_manual = sync.trigger.manual.clone();
                let run = json!({
                    "trigger": "Manual", "manual": sync.trigger.manual, "sourceCluster": source, "targetCluster": target,
                    "storageRepository": "s3", "startTime": self.now, "backupTime": self.now, "backupName": "b",
                });
                status.run = serde_json::from_value(run).unwrap();
            }
            status.progress = status.run.as_ref().map(|run| {
                Progress::observe(
                    None,
                    1,
                    2,
                    self.now.min(run.start_time.0 + self.sync_time.1),
                )
            });
        }
    }

    fn reconcile(&mut self, operation: usize) {
        if self.operations[operation].has_ended() {
            let (all, instance) = (&self.operations, Some(&self.instance));
            if all[operation].awaits_failback() {
                let decision = way_back::follow(&all[operation], instance, all, self.now);
                self.operations[operation].status = Some(decision.status);
                for action in decision.actions {
                    self.act(action);
                }
            }
            return;
        }
        let status = self.status(operation);
        let (source, target) = step_at_work(&status)
            .map(|step| looks_at(&self.operations[operation], step.name))
            .unwrap_or_default();
        let look = |wanted, cluster: &Option<String>| {
            self.look(cluster.as_deref().filter(|_| wanted).unwrap_or_default())
        };
        let is_before_stop = conditions::get(&status.conditions, "SourceFenced").is_none();
        let backed_up = match self.operations[operation].spec.operation_type {
            OperationType::Reprotect => look(target, &status.target_cluster),
            _ => look(source, &status.source_cluster),
        };
        let mut seen = Observed {
            operation: self.operations[operation].clone(),
            instance: (!self.is_gone).then(|| self.instance.clone()),
            operations: self.operations.clone(),
            config: Some(self.config.clone()),
            sites: Default::default(),
            syncs: self.syncs.clone(),
            record: self.record.clone(),
            source: look(source, &status.source_cluster),
            target: look(target, &status.target_cluster),
            standby: self.standby.clone().filter(|_| is_before_stop),
            unheld_owners: Vec::new(),
            deleted: BTreeSet::new(),
            hooks: self.hooks.clone(),
            undo: Default::default(),
            drill: drill_steps::Observed {
                namespaces: (self.namespaces.clone().into_iter())
                    .map(|(cluster, all)| (cluster, Seen::Present(all)))
                    .collect(),
                restores: self.restores.clone(),
                isolated: self.isolated.clone(),
                ..Default::default()
            },
            lossless: lossless::Observed {
                wanted: lossless::is_wanted(&self.operations[operation]),
                source: Some(backed_up.map_into(|_| Default::default())),
                ..Default::default()
            },
            settings: Default::default(),
        };
        if seen.operation.spec.operation_type == OperationType::Drill {
            seen.target = Seen::Present(Application::default());
        }
        let decision = decide(&seen, self.now);
        decision
            .actions
            .into_iter()
            .for_each(|action| self.act(action));
        self.warned |= decision.notes.iter().any(|note| note.reason == "NotFenced");
        self.operations[operation].status = Some(decision.status);
    }

    pub fn act(&mut self, action: Action) {
        match action {
            Action::PatchSync(part, spec) => {
                let sync = if part == Part::Data {
                    &mut self.syncs.data
                } else {
                    &mut self.syncs.resources
                };
                sync.paused = spec["paused"].as_bool().unwrap_or(sync.paused);
                for (field, value) in [
                    ("manual", &mut sync.trigger.manual),
                    ("repair", &mut sync.trigger.repair),
                ] {
                    *value = spec["trigger"][field]
                        .as_str()
                        .map(Into::into)
                        .or(value.take());
                }
            }
            Action::PatchWorkload { cluster, patch, .. } => {
                let replicas = patch["spec"]["replicas"].as_i64().unwrap();
                if replicas > 0 {
                    let other = &self.clusters[if cluster == "east" { "west" } else { "east" }];
                    assert!(
                        self.warned || (!other.runs() && other.pods.is_empty()),
                        "started on both clusters without a word"
                    );
                    let mut runs = self
                        .syncs
                        .both()
                        .filter_map(|sync| sync.status.run.as_ref());
                    assert!(
                        self.instance.standby_locked()
                            && runs.all(|run| run.target_cluster != cluster),
                        "started under a restore"
                    );
                }
                let original =
                    patch["metadata"]["annotations"]["testudo.softcdata.com/original-replicas"]
                        .as_str();
                let workload = &mut self.on(&cluster).workloads[0];
                workload.replicas = replicas;
                workload.original_replicas = original.map(|n| n.parse().unwrap());
            }
            Action::DeletePod {
                cluster,
                pod,
                force,
            } => {
                if force || pod.deletion_time.is_none() {
                    self.on(&cluster)
                        .trafficless_pods
                        .retain(|other| *other != pod);
                }
            }
            Action::Create(cluster, _, namespace) if namespace["kind"] == "Namespace" => {
                self.namespaces
                    .entry(cluster)
                    .or_default()
                    .push(crate::typed(&namespace["metadata"]));
            }
            Action::Create(_, _, policy) if policy["kind"] == "NetworkPolicy" => {
                let namespace = farshore_common::object::namespace(&policy);
                self.isolated.insert(namespace.into());
            }
            Action::DeleteNamespace { cluster, name, .. } => {
                self.isolated.remove(&name);
                self.namespaces.entry(cluster).or_default()[0].deletion_timestamp =
                    Some(time(self.now));
            }
            Action::CreateRestore(restore) => self.restores.push(*restore),
            Action::DeleteRestore(restore) => {
                self.restores.retain(|it| name(&it.metadata) != restore)
            }
            Action::PatchAutomation(cluster, object, _) => {
                self.on(&cluster).automation.retain(|it| *it != *object);
            }
            Action::CreateOperation(operation) => {
                let spec = json!(operation.spec);
                let mut created: DisasterOperation = object(name(&operation.metadata), spec);
                created.metadata.creation_timestamp = Some(time(self.now));
                created.metadata.annotations = operation.metadata.annotations;
                self.operations.push(created);
            }
            Action::GiveUpFields { .. } => {}
            other => panic!("{other:?}"),
        }
    }
}

pub fn source_fenced(status: &DisasterOperationStatus) -> &str {
    &conditions::get(&status.conditions, "SourceFenced")
        .unwrap()
        .status
}
