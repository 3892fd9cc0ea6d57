//! The lossless failover: a last sync between the stop of the source and the start of the target.
//!
//! Before the stop, the [`source_pods`] are planned from the running application, tried by dry run, and recorded. The step
//! `Sync` creates those that have not started early (see `early_start`), and only then sets its trigger, so the backup is
//! taken after the application's last pod has gone.
//!
//! The standby stays locked. The syncs answer this one trigger all the same, for as long as the condition `Lossless` is
//! Unknown ([`crate::queue::last_sync_trigger`]). So the step first settles that condition, and then sees the syncs idle.
//!
//! A restore uses the same pods and trigger to back up its stopped source, and a reprotect the same pods.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_common::conditions::{self, Truth};
use farshore_common::object::{
    Object, find, has_finished, is_deleted, label, name, namespace, path, phase, text, uid,
};
use farshore_common::progress::rounded;
use farshore_common::projection::Pod;
use farshore_common::storage::Quota;
use farshore_common::text::shell;
use farshore_common::{Cause, Note, ObjectRef, Problem, Seen, meta, words};
use farshore_testudo_api::app_restore::{FILES_IGNORED, Part, VolumeState};
use farshore_testudo_api::operation::condition::{LOSSLESS, SOURCE_FENCED};
use farshore_testudo_api::operation::{
    DisasterOperation, DisasterOperationStatus, OperationType, StepName, reason,
};
use farshore_testudo_api::sync::Run;
use jiff::SignedDuration;
use serde_json::Value;

use super::source_pods::{self, OPERATION, Plan, Planner, Source};
use super::step::{Halt, Outcome, Step, fail, readable, refuse, skip, wait, wait_on};
use super::syncing::FORCED_SYNC;
use super::{Action, deadline, skipped_hooks, step_at_work};
use crate::application::TrafficlessPod;
use crate::fence::skips_scale_down;
use crate::instance::SyncView;
use crate::kinds::POD;
use crate::queue;
use crate::sync::source_pod::obstacle;
use crate::sync::{downtime, last};
use crate::velero_install::grant;
use crate::volumes::{SCAN_CONTAINER, entry, scan_report};

/// How long a probe may fail to pull its image.
const PULL_LIMIT: Duration = Duration::from_secs(30);
/// How long PreCheck waits for a probe that reports no error.
const PROBE_LIMIT: Duration = Duration::from_mins(2);
/// How long the stopped application waits for the source pods to run.
const START_LIMIT: Duration = Duration::from_mins(5);
/// How long it waits for a PVC that it did not mount. That volume's node may be long gone.
const IDLE_LIMIT: Duration = Duration::from_mins(1);
/// How long it waits for the pods to be gone. They cannot write, so one on a dead node is no reason to stay down.
const REMOVAL_LIMIT: Duration = Duration::from_mins(1);
/// A backup of data is long if it takes so many times that of the objects, which then hardly adds to the downtime.
const LONG_BACKUP: i64 = 10;

/// What a lossless failover goes by.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// See [`is_wanted`].
    pub wanted: bool,
    /// Read only until the stop.
    pub contention: downtime::Contention,
    /// The source pods, as the operation has recorded them.
    pub recorded: Vec<Value>,
    /// Read only in a [`Stage`].
    pub source: Option<Seen<Source>>,
    /// The pods that a dry run has refused, by `namespace/name`.
    pub refusals: BTreeMap<String, Refusal>,
    /// Whether a dry run has refused a pod that would run beside the application.
    pub refuses_early_pods: bool,
    /// Velero's namespace on the source, for the command that updates the credential's permissions.
    pub velero_namespace: String,
}

/// Whether an operation is to have a last sync. The default is decided once, with the steps: a `force` that is added later
/// still tries that sync, and a failover that began without one keeps its steps.
pub fn is_wanted(operation: &DisasterOperation) -> bool {
    let spec = &operation.spec;
    if let Some(chosen) = spec.lossless {
        return chosen;
    }
    if spec.operation_type != OperationType::Failover || skips_scale_down(operation) {
        return false;
    }
    match operation.status.as_ref().map_or(&[][..], |it| &it.steps) {
        [] => spec.is_lossless(),
        steps => steps.iter().any(|step| step.name == StepName::Sync),
    }
}

/// Whether the last sync has ended, or was given up.
pub(super) fn has_result(operation: &DisasterOperation) -> bool {
    let result =
        (operation.status.as_ref()).and_then(|it| conditions::get(&it.conditions, LOSSLESS));
    result.is_some_and(|it| it.status != "Unknown")
}

/// Why the API server would not create a pod.
#[derive(Clone, Debug)]
pub struct Refusal {
    pub cause: Cause,
    /// The namespace's ResourceQuotas, if one of them is all that objects.
    pub quotas: Option<Vec<Quota>>,
}

/// The times at which a lossless failover reads the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// PreCheck.
    Check,
    /// ScaleDownSource, until the stop begins.
    BeforeStop,
    /// The last sync, until its result is known.
    Stopped,
}

impl Stage {
    /// The stage of a failover that asks to be lossless.
    pub fn of(status: &DisasterOperationStatus) -> Option<Self> {
        let get = |type_| conditions::get(&status.conditions, type_);
        if get(LOSSLESS).is_some_and(|result| result.status != "Unknown") {
            return None;
        }
        match step_at_work(status)?.name {
            StepName::PreCheck => Some(Self::Check),
            StepName::ScaleDownSource if get(SOURCE_FENCED).is_none() => Some(Self::BeforeStop),
            StepName::Sync => Some(Self::Stopped),
            _ => None,
        }
    }
}

/// The probe of each namespace that has source pods.
pub fn probes(planner: Planner, plan: &Plan) -> Vec<Value> {
    let firsts = plan.pods.chunk_by(|a, b| namespace(a) == namespace(b));
    firsts.map(|pods| planner.probe(&pods[0])).collect()
}

impl<'a> Step<'a> {
    pub(super) fn planner(&self) -> Outcome<Planner<'a>> {
        Ok(Planner {
            instance: self.instance()?,
            config: self.seen.config.as_ref(),
            sites: &self.seen.sites,
            syncs: &self.seen.syncs,
            cluster: self.source.cluster,
            operation: meta::uid(&self.seen.operation.metadata),
            is_restored: self.seen.lossless.wanted,
            mounts_unused: self.is(OperationType::Reprotect),
        })
    }

    pub(super) fn source_contents(&self) -> Outcome<&'a Source> {
        let seen = self.seen.lossless.source.as_ref();
        readable(self.source.cluster, seen.unwrap_or(&Seen::Absent))
    }

    /// Checks that a last sync can work, before anything is stopped. Returns what to expect, after a space; nothing unless
    /// the failover is to be lossless.
    pub(super) fn check_lossless(&mut self) -> Outcome {
        let Some(stage) = Stage::of(&self.out.status).filter(|_| self.seen.lossless.wanted) else {
            return Ok(String::new());
        };
        let why = match self.prepare_last_sync(stage) {
            Ok(expected) => {
                self.report(
                    LOSSLESS,
                    Truth::Unknown,
                    reason::LAST_SYNC_PENDING,
                    &expected,
                );
                return Ok(format!(" {expected}"));
            }
            Err(Halt::Fail(_, why)) if self.spec.force => why,
            Err(Halt::Fail(reason, why)) => {
                let advice = "With spec.lossless: false, a failover loses the writes after its final backup.";
                return fail(
                    reason,
                    format!("A lossless failover is not possible. {advice} {why}"),
                );
            }
            // Forced, it waits for no cluster here: the steps that follow do, briefly.
            Err(Halt::Blocked(..)) if self.spec.force && stage == Stage::Check => {
                return Ok(String::new());
            }
            Err(Halt::Wait(cause, _) | Halt::Blocked(cause, _))
                if self.force_skips(self.source, self.age, PROBE_LIMIT) =>
            {
                format!("{cause}.")
            }
            Err(halt) => return Err(halt),
        };
        self.skip_last_sync(&why);
        Ok(String::new())
    }

    fn prepare_last_sync(&mut self, stage: Stage) -> Outcome {
        self.check_switches(stage)?;
        let (planner, source) = (self.planner()?, self.source_contents()?);
        let plan = planner.plan(source, true, &self.seen.lossless.recorded);
        let is_needed = |claim: &&String| {
            let (namespace, name) = claim.split_once('/').unwrap_or_default();
            planner.was_copied(namespace, name)
        };
        if let Some(claim) = plan.left_behind.iter().find(is_needed) {
            let why = format!(
                "PVC {claim} has no pod or workload that shows how to mount it. Start its pod."
            );
            return refuse(why);
        }
        if self.spec.lossless != Some(true)
            && let Some(why) = skipped_hooks::refusal(&plan.pods)
        {
            return refuse(why);
        }
        plan.pods
            .iter()
            .try_for_each(|pod| self.check_admission(pod))?;
        self.record(&plan)?;
        self.check_downtime(stage)?;
        let estimate = self.predict_last_sync(stage);
        let mut sentences =
            vec![estimate.unwrap_or("The downtime is unknown: no sync has completed.".into())];
        if stage == Stage::Check {
            sentences.extend(self.check_image(&probes(planner, &plan), source)?);
        }
        let additional = plan
            .pods
            .iter()
            .filter(|pod| source_pods::is_additional(pod));
        let additional: Vec<_> = additional.flat_map(source_pods::copied_claims).collect();
        if !additional.is_empty() {
            let claims = words::list(&additional);
            sentences.push(format!(
                "PVC {claims}, which no pod mounts, adds to that time."
            ));
        }
        if !plan.left_behind.is_empty() {
            let claims = words::list(&plan.left_behind);
            sentences.push(format!("PVC {claims} cannot be copied."));
        }
        sentences.extend(self.exclusions().map(|(sentence, _)| sentence));
        sentences.extend(skipped_hooks::stale_dumps(&plan.pods));
        sentences.extend(skipped_hooks::restore_hooks(&plan.pods));
        sentences.extend(self.ignored_files());
        Ok(sentences.join(" "))
    }

    /// Nothing is stopped for a last sync that would outlast the limit in the preview.
    fn check_downtime(&mut self, stage: Stage) -> Outcome<()> {
        let Some(alone) = self.seen.syncs.last_sync_seconds() else {
            return Ok(());
        };
        let others = self.seen.lossless.contention;
        let worst = downtime::predict(alone, others.worst);
        let longest = *self.out.status.longest_sync_seconds.get_or_insert(worst);
        // An unusually long queue is better waited for while the application runs.
        let previewed =
            SignedDuration::from_secs(downtime::predict(alone, others.usual).min(longest));
        let limit = deadline::timeout(self.seen)
            .while_stopped(previewed)
            .as_secs();
        let predicted = downtime::predict(alone, others.unpaused);
        let is_measured_again = stage == Stage::Check && !self.spec.skip_final_sync;
        if predicted <= limit || is_measured_again || self.spec.force {
            return Ok(());
        }
        refuse(format!(
            "The last sync would take about {}, and its limit is {}. If other instances sync to {}, wait for them. Then try again: a default limit follows the latest sync. Or raise spec.timeoutMinutes.",
            rounded(predicted),
            rounded(limit),
            self.target.cluster
        ))
    }

    fn predict_last_sync(&mut self, stage: Stage) -> Option<String> {
        let others = self.seen.lossless.contention;
        // What runs during PreCheck ends before FinalSync does.
        let queue = match stage {
            Stage::Check if !self.spec.skip_final_sync => others.usual,
            _ => others.current,
        };
        let predicted = downtime::predict(self.seen.syncs.last_sync_seconds()?, queue);
        self.out.status.predicted_sync_seconds = Some(predicted);
        let longest = self.out.status.longest_sync_seconds?;
        let allowed = if stage == Stage::Check {
            longest
        } else {
            predicted.min(longest)
        };
        Some(downtime::describe(
            predicted,
            allowed,
            deadline::timeout(self.seen),
        ))
    }

    fn check_switches(&self, stage: Stage) -> Outcome<()> {
        if self.leaves_source_running() {
            let why = "skipScaleDownSource lets the application go on writing.";
            return refuse(why);
        }
        if self.out.status.resumed {
            let why = format!(
                "An earlier failover may have started the application on cluster {}. Cancel first.",
                self.target.cluster
            );
            return refuse(why);
        }
        let instance = self.instance()?.status.clone().unwrap_or_default();
        let mut syncs = self.seen.syncs.both();
        let failing = syncs.find(|sync| sync.current_failure(&instance).is_some());
        match failing {
            // FinalSync is yet to show whether it works.
            Some(_) if stage == Stage::Check && !self.spec.skip_final_sync => Ok(()),
            Some(sync) => {
                let cause = Cause::of(sync.object(self.namespace()), "failed in its latest run");
                fail(
                    reason::SYNC_FAILED,
                    Problem::new("The last sync would fail", cause),
                )
            }
            None => Ok(()),
        }
    }

    fn check_admission(&self, pod: &Value) -> Outcome<()> {
        let Some(Refusal { cause, quotas }) = self.seen.lossless.refusals.get(&path(pod)) else {
            return Ok(());
        };
        // The pod that it replaces still has its share.
        let will_fit = !source_pods::is_additional(pod)
            && (quotas.as_ref()).is_some_and(|all| !all.iter().any(source_pods::is_overdrawn));
        if will_fit {
            return Ok(());
        }
        let cluster = self.source.cluster;
        let fact = format!(
            "Cluster {cluster} refuses pod {}, which mounts a PVC for the last sync",
            path(pod)
        );
        let (context, namespace) = (shell(cluster), namespace(pod));
        let problem = Problem::new(fact, cause);
        let problem = match quotas {
            Some(_) => problem.run(format!("kubectl --context {context} -n {namespace} describe resourcequota")),
            None => problem
                .advise("Allow the pod in the admission policy. If the credential may not create pods, update its permissions")
                .run(grant("testudo-access.yaml", cluster, &self.seen.lossless.velero_namespace)),
        };
        fail(reason::STEP_FAILED, problem)
    }

    /// The application's pods, from which the plan follows, are about to go.
    fn record(&mut self, plan: &Plan) -> Outcome<()> {
        if plan.pods == self.seen.lossless.recorded {
            return Ok(());
        }
        self.out.actions.push(Action::RecordPods(plan.pods.clone()));
        let operation = meta::name(&self.seen.operation.metadata);
        let operation = ObjectRef::new("DisasterOperation", self.namespace(), operation);
        wait_on(operation, "is recording the pods for the last sync")
    }

    /// No dry run shows whether an image can be pulled. Returns a sentence if a probe could not show it either.
    fn check_image(&mut self, probes: &[Value], source: &Source) -> Outcome<Option<String>> {
        let (mut waiting, mut unchecked) = (None, None);
        for probe in probes {
            let found = find(&source.contents.pods, namespace(probe), name(probe));
            match found {
                Some(pod) if matches!(phase(pod), "Running" | "Succeeded") => {}
                Some(pod) if self.age >= PULL_LIMIT && cannot_pull(pod) => {
                    return self.cannot_start(pod, Some(pod));
                }
                _ if self.age >= PROBE_LIMIT.min(self.timeout / 2) => unchecked = Some(probe),
                None if self.seen.lossless.refusals.contains_key(&path(probe)) => {
                    unchecked = Some(probe)
                }
                None => {
                    self.create(self.source.cluster, POD, probe.clone());
                    waiting = Some(probe);
                }
                Some(_) => waiting = Some(probe),
            }
        }
        if let Some(probe) = waiting {
            return wait_on(
                self.on_source(probe),
                "is pulling the image for the last sync",
            );
        }
        Ok(unchecked.map(|probe| {
            let image = text(&probe["spec"]["containers"][0]["image"]);
            format!(
                "No pod could test that namespace {} can pull {image}.",
                namespace(probe)
            )
        }))
    }

    pub(super) fn on_source(&self, pod: &dyn Object) -> ObjectRef {
        ObjectRef::new("Pod", namespace(pod), name(pod)).on(self.source.cluster)
    }

    /// The pod is deleted when the operation ends, so the message has all that it reported.
    fn cannot_start<T>(&self, pod: &dyn Object, found: Option<&Pod>) -> Outcome<T> {
        let problem = Problem::new(
            format!("{} cannot start", self.on_source(pod)),
            found.map_or("the API server does not create it".into(), obstacle),
        );
        let advice = match found.is_some_and(cannot_pull) {
            true => {
                "Set spec.site.helperImage of the Cluster to an image that it can pull. If the DataSync has spec.trafficlessConfig.image, correct or remove that"
            }
            false => "",
        };
        let events = words::kubectl(self.source.cluster, namespace(pod), "get events");
        fail(reason::STEP_FAILED, problem.advise(advice).run(events))
    }

    /// The step `Sync` of a failover.
    pub(super) fn last_sync(&mut self) -> Outcome {
        let result = conditions::get(&self.out.status.conditions, LOSSLESS);
        let Some(result) = result.filter(|result| result.status != "Unknown").cloned() else {
            self.try_last_sync()?;
            self.forget_standby_warnings();
            return wait("ending the last sync".into(), self.source.show_pods());
        };
        let left = self.delete_source_pods(|_| true);
        // Again: the recovery point has moved, and a run that was abandoned may have torn the standby.
        self.secure_standby()?;
        if let Some(pod) = left.first() {
            if self.now < result.last_transition_time.0 + REMOVAL_LIMIT && self.age < self.timeout {
                return wait_on(pod.clone(), "is being deleted");
            }
            let message = format!("{pod} is still terminating. The failover continues.");
            self.out.notes.push(Note::warning("SourcePodLeft", message));
        }
        match result.reason == reason::LAST_SYNC_SKIPPED {
            true => skip(result.message),
            false => Ok(result.message),
        }
    }

    /// Ends when the condition `Lossless` is settled.
    fn try_last_sync(&mut self) -> Outcome<()> {
        if !self.seen.lossless.wanted {
            self.skip_last_sync("The last sync was turned off.");
            return Ok(());
        }
        // Half of the step's time is left for what follows.
        let limit = FORCED_SYNC.min(self.timeout / 2);
        let synced = self.await_last_runs().and_then(|()| self.check_copied());
        if self.has_last_backup() && !matches!(synced, Err(Halt::Fail(..))) {
            self.advance_scan();
        }
        let why = match synced {
            Err(Halt::Fail(_, why)) if self.spec.force => why,
            Err(Halt::Fail(reason, why))
                if self.seen.syncs.data.is_torn_on(self.target.cluster) =>
            {
                let torn = format!(
                    "The standby on {} is inconsistent until the next sync succeeds.",
                    self.target.cluster
                );
                return fail(reason, format!("{torn} {why}"));
            }
            Err(Halt::Wait(cause, _) | Halt::Blocked(cause, _))
                if self.force_skips(self.source, self.age, limit) =>
            {
                format!("{cause}.")
            }
            Err(halt) => return Err(halt),
            Ok(()) => {
                self.await_scan()?;
                self.report_last_sync();
                return Ok(());
            }
        };
        self.skip_last_sync(&why);
        Ok(())
    }

    fn skip_last_sync(&mut self, why: &str) {
        let message = format!(
            "The failover is not lossless: writes after the recovery point may be only on cluster {}. {why}",
            self.source.cluster
        );
        self.out.actions.clear();
        self.report(LOSSLESS, Truth::False, reason::LAST_SYNC_SKIPPED, &message);
        self.out
            .notes
            .push(Note::warning(reason::LAST_SYNC_SKIPPED, message));
    }

    /// A sentence on the PVCs that their pods exclude, and whether writes may be lost by that: a hook often dumps such a
    /// volume into one that is copied.
    fn exclusions(&self) -> Option<(String, bool)> {
        let sync = &self.seen.syncs.data.status;
        let excluded = self.claims_in(VolumeState::Excluded);
        let hooks = |run: &Run| run.backup_hook_status.as_ref()?.hooks_attempted;
        // The latest may be a last sync, which runs none.
        let has_hooks = sync.history.iter().any(|run| hooks(run) > Some(0));
        let stale = match has_hooks {
            true => {
                ", and no backup hook runs after the stop. If a hook dumps that data, the standby has an earlier dump"
            }
            false => "",
        };
        let sentence = format!(
            "PVC {} is excluded from backups{stale}.",
            words::list(&excluded)
        );
        (!excluded.is_empty()).then_some((sentence, has_hooks))
    }

    fn ignored_files(&self) -> Option<String> {
        let own = conditions::get(&self.out.status.conditions, FILES_IGNORED);
        let of_sync = conditions::get(&self.seen.syncs.data.status.conditions, FILES_IGNORED);
        let found = own.filter(|it| it.status != "False").or(of_sync);
        found.map(|it| it.message.clone())
    }

    fn claims_in(&self, state: VolumeState) -> Vec<String> {
        let volumes = self.seen.syncs.data.status.volumes.iter();
        volumes
            .filter(|v| v.state == state)
            .map(|v| format!("{}/{}", v.namespace, v.pvc))
            .collect()
    }

    fn report_last_sync(&mut self) {
        let mut left = self.claims_in(VolumeState::NotMounted);
        // One that was never bound has no data.
        if let Some(source) = self.source.seen.present() {
            left.retain(|claim| source.claims.contains(&format!("PVC {claim}")));
        }
        let (excluded, may_be_stale) = self.exclusions().unzip();
        let ignored = self.ignored_files();
        let pods = &self.seen.lossless.recorded;
        let stale_dumps = skipped_hooks::stale_dumps(pods);
        let is_complete = left.is_empty()
            && ignored.is_none()
            && may_be_stale != Some(true)
            && stale_dumps.is_none();
        let mut sentences = vec![format!(
            "The last sync began after the application had stopped on {}.",
            self.source.cluster
        )];
        if !left.is_empty() {
            sentences.push(format!("It could not copy PVC {}.", words::list(&left)));
        }
        if is_complete {
            let which = if excluded.is_some() || skipped_hooks::exist(pods) {
                " to a copied PVC"
            } else {
                ""
            };
            sentences.push(format!("No write{which} was lost."));
        }
        sentences.extend(excluded);
        sentences.extend(stale_dumps);
        sentences.extend(skipped_hooks::restore_hooks(pods));
        if let Some(ignored) = ignored {
            sentences.push(format!(
                "Skipped files are only on cluster {}. {ignored}",
                self.source.cluster
            ));
        }
        let reason = match is_complete {
            true => reason::LAST_SYNC_COMPLETED,
            false => reason::VOLUMES_SKIPPED,
        };
        self.report(LOSSLESS, is_complete.into(), reason, &sentences.join(" "));
    }

    /// Has both syncs run from a source that is stopped, and stays so.
    pub(super) fn await_last_runs(&mut self) -> Outcome<()> {
        if let Some(source) = self.source.seen.present() {
            let workloads = source.running().map(ToString::to_string);
            let pods = source.pods.iter().chain(&source.unmanaged_pods).cloned();
            if let Some(writer) = workloads.chain(pods).next() {
                let why = format!(
                    "{writer} runs on cluster {}, so the last sync can miss writes. Suspend whatever starts it.",
                    self.source.cluster
                );
                return fail(reason::STEP_FAILED, why);
            }
        }
        let (data, trigger) = (&self.seen.syncs.data, self.trigger());
        let answer = data.status.answer_to(&trigger);
        let has_backup = self.has_last_backup();
        let is_objects_turn =
            has_backup || answer.is_some_and(Run::succeeded) || !self.backs_data_up_first();
        let resources = is_objects_turn.then(|| self.sync_except(Some(Part::Data)));
        if let Some(Err(failure @ Halt::Fail(..))) = resources {
            return Err(failure);
        }
        if has_backup {
            let is_scanned = self.has_scan_result();
            self.delete_source_pods(|pod| is_scanned || !source_pods::is_scanner(&pod.name));
        } else if self.last_data_run().is_none() && data.trigger.manual.as_ref() != Some(&trigger) {
            self.start_source_pods()?;
        }
        self.sync_except(Some(Part::Resources))?;
        resources.transpose().map(drop)
    }

    /// The run of the data that answers this operation's trigger, whether or not it has ended.
    fn last_data_run(&self) -> Option<&'a Run> {
        let (status, trigger) = (&self.seen.syncs.data.status, self.trigger());
        let running = (status.run.as_ref()).filter(|run| run.manual.as_ref() == Some(&trigger));
        status.answer_to(&trigger).or(running)
    }

    fn has_last_backup(&self) -> bool {
        (self.last_data_run()).is_some_and(|run| run.restore_name.is_some())
    }

    /// Velero takes one backup of a namespace at a time, and runs one restore. After a final sync the objects probably need
    /// none ([`crate::sync::unchanged`]), so they are backed up while the data is restored. Otherwise they come first: they
    /// need no source pods, and are restored while the data is backed up. They also do in a forced failover, which may not
    /// wait for the data; and before a long backup of data, after which their failure would be noticed late.
    fn backs_data_up_first(&self) -> bool {
        let final_sync = queue::final_sync_trigger(&self.seen.operation).unwrap_or_default();
        let objects = self.seen.syncs.resources.status.answer_to(&final_sync);
        let seconds = |sync: &SyncView| {
            let alone = downtime::alone(&sync.status);
            alone.map_or(0, |(backup, _)| backup).max(1)
        };
        let syncs = &self.seen.syncs;
        self.seen.lossless.wanted
            && !self.spec.force
            && objects.is_some_and(Run::succeeded)
            && seconds(&syncs.data) <= LONG_BACKUP * seconds(&syncs.resources)
    }

    /// For a restore, which goes on even if no source pod will start.
    pub(super) fn record_source_pods(&mut self) -> Outcome<()> {
        let Ok(source) = self.source_contents() else {
            return Ok(());
        };
        let recorded = &self.seen.lossless.recorded;
        let plan = self.planner()?.plan(source, true, recorded);
        self.record(&plan)
    }

    /// The PVCs that a reprotect may overwrite, and that no source pod has mounted throughout the backup. None is created
    /// after the trigger, so one that runs now has.
    pub(super) fn unmounted_claims(&self) -> Outcome<Vec<String>> {
        let (planner, source) = (self.planner()?, self.source_contents()?);
        let plan = planner.plan(source, false, &self.seen.lossless.recorded);
        let (mut claims, mut in_use) = (plan.left_behind, Vec::new());
        for pod in &plan.pods {
            let found = find(&source.contents.pods, namespace(pod), name(pod));
            if !found.is_some_and(|pod| phase(pod) == "Running" && !is_deleted(pod)) {
                claims.extend(source_pods::copied_claims(pod));
                // The application may have mounted it only since the last sync.
                if !source_pods::is_additional(pod) {
                    in_use.extend(source_pods::copied_claims(pod));
                }
            }
        }
        claims.retain(|claim| {
            let (namespace, name) = claim.split_once('/').unwrap_or_default();
            in_use.contains(claim)
                || entry(&self.seen.syncs.data.status.volumes, namespace, name)
                    .is_none_or(|v| v.state != VolumeState::NotMounted || v.backup_time.is_some())
        });
        Ok(claims)
    }

    /// The source pods' reports of files that Kopia may skip. A backup that is not restored sets no `FilesIgnored`.
    pub(super) fn scan_findings(&self) -> Outcome<Vec<String>> {
        let (planner, source) = (self.planner()?, self.source_contents()?);
        let pods = source.contents.pods.iter().map(|pod| &**pod);
        let own = pods.filter(|pod| label(pod, OPERATION) == planner.operation);
        let findings = own.filter_map(|pod| {
            let report = scan_report(pod)?;
            (!report.is_empty()).then(|| format!("pod {} reports {report:?}", path(pod)))
        });
        Ok(findings.collect())
    }

    /// A pod that was evicted takes its PVC out of the backup, and the run need not fail for that.
    fn check_copied(&self) -> Outcome<()> {
        let data = &self.seen.syncs.data;
        let answer = data.status.answer_to(&self.trigger());
        let copied = |claim: &String| {
            data.status.volumes.iter().any(|v| {
                *claim == format!("{}/{}", v.namespace, v.pvc)
                    && v.state == VolumeState::Verified
                    && v.backup_time.as_ref() == answer.map(|run| &run.backup_time)
            })
        };
        let planned = self
            .seen
            .lossless
            .recorded
            .iter()
            .flat_map(source_pods::copied_claims);
        let missed: Vec<_> = planned.filter(|claim| !copied(claim)).collect();
        if missed.is_empty() {
            return Ok(());
        }
        let cause = Cause::of(
            data.object(self.namespace()),
            format!("did not copy PVC {}", words::list(&missed)),
        );
        fail(
            reason::SYNC_FAILED,
            Problem::new("The last sync is incomplete", cause),
        )
    }

    pub(super) fn start_source_pods(&mut self) -> Outcome<()> {
        let (planner, source) = (self.planner()?, self.source_contents()?);
        let mut plan = planner.plan(source, false, &self.seen.lossless.recorded);
        if self.age >= IDLE_LIMIT.min(self.timeout / 4) {
            plan.pods.retain(|pod| {
                let found = find(&source.contents.pods, namespace(pod), name(pod));
                !planner.is_dispensable(pod)
                    || found.is_some_and(|pod| phase(pod) == "Running" && !is_deleted(pod))
            });
        }
        self.record(&plan)?;
        let instance = meta::name(&planner.instance.metadata);
        let existing = source
            .contents
            .pods
            .iter()
            .map(|pod| &**pod)
            .filter(|pod| last::is_source_pod(pod, instance));
        let (usable, others): (Vec<&Pod>, Vec<&Pod>) = existing.partition(|pod| {
            label(pod, OPERATION) == planner.operation
                && !(has_finished(pod) || is_deleted(pod))
                && find(&plan.pods, namespace(pod), name(pod)).is_some()
        });
        let is_other = |of: &str| others.iter().any(|pod| uid(pod) == of);
        let trafficless = self.source.application()?.trafficless_pods.iter();
        for pod in trafficless.filter(|pod| pod.deletion_time.is_none() && is_other(&pod.uid)) {
            self.delete_pod(self.source.cluster, pod, false);
        }
        // In the backup, a pod that was left out would fail the run.
        let mut outcome = match others.iter().find(|pod| source_pods::is_additional(pod)) {
            Some(pod) if self.age >= START_LIMIT => return self.cannot_start(pod, Some(pod)),
            Some(pod) => wait_on(self.on_source(pod), "is being deleted"),
            None => Ok(()),
        };
        for wanted in &plan.pods {
            let found = usable.iter().copied().find(|pod| path(pod) == path(wanted));
            match found {
                Some(pod) if phase(pod) == "Running" => continue,
                _ if self.age >= START_LIMIT => return self.cannot_start(wanted, found),
                Some(_) => {}
                None if planner.is_restored => {
                    self.create(self.source.cluster, POD, source_pods::without_scan(wanted));
                }
                None => self.create(self.source.cluster, POD, wanted.clone()),
            }
            outcome = wait_on(self.on_source(wanted), "is starting");
        }
        outcome
    }

    /// Deletes these of the instance's source pods, of whichever operation. Returns those that still exist.
    pub(super) fn delete_source_pods(
        &mut self,
        which: impl Fn(&TrafficlessPod) -> bool,
    ) -> Vec<ObjectRef> {
        let (Some(source), Some(instance)) = (self.source.seen.present(), &self.seen.instance)
        else {
            return Vec::new();
        };
        let run = last::run(meta::name(&instance.metadata));
        let cluster = self.source.cluster;
        let mut left = Vec::new();
        for pod in source
            .trafficless_pods
            .iter()
            .filter(|pod| pod.restore == run && which(pod))
        {
            left.push(ObjectRef::new("Pod", &pod.namespace, &pod.name).on(cluster));
            if pod.deletion_time.is_none() {
                self.delete_pod(cluster, pod, false);
            }
        }
        left
    }

    /// ScaleUpSource. Source pods hold the volumes, so they are deleted; the application need not wait for that to end.
    pub(super) fn return_to_source(&mut self) -> Outcome {
        let before = self.out.actions.len();
        let left = self.delete_source_pods(|_| true);
        let deleting = left.first().filter(|_| self.out.actions.len() > before);
        match (self.scale_up_source(), deleting) {
            (Ok(_) | Err(Halt::Skip(_)), Some(pod)) => wait_on(pod.clone(), "is being deleted"),
            (outcome, _) => outcome,
        }
    }
}

/// Whether our own image is at fault, and not that of an injected init container.
fn cannot_pull(pod: &Pod) -> bool {
    let own = pod
        .container_statuses()
        .filter(|it| it.name == SCAN_CONTAINER);
    own.chain(pod.status.container_statuses.first())
        .any(|it| it.cannot_pull())
}
