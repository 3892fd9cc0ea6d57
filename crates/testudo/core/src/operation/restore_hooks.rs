//! Velero's restore hooks in pod annotations. A sync restores no container of the application, so they run when a failover or
//! drill has started it.
//!
//! Such a hook usually loads a dump that a backup hook wrote. Run twice, or on data that is newer than the dump, it loses
//! writes. So a hook is in status before it starts, is never started again, and is skipped in any doubt.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_common::object::{creation_time, name, namespace, path};
use farshore_common::projection::Pod;
use farshore_common::{Cause, meta, time, words};
use farshore_testudo_api::AppBackup;
use farshore_testudo_api::app_restore::{Volume, VolumeState};
use farshore_testudo_api::operation::condition::RESTORE_HOOKS;
use farshore_testudo_api::operation::{HookState, RestoreHook};
use farshore_testudo_api::operation::{OperationType, reason};
use serde_json::Value;

use super::step::{Halt, Outcome, Step, fail, wait};
use super::{Action, drill_steps};
use crate::application::{HookedPod, has_backup_hook, restore_hook};
use crate::sync::last::was_live;
use crate::volumes::{claim_name, entry, have_run};

/// Velero's default for `exec-timeout`.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How far a cluster's clock may be behind the hub's.
const SKEW: Duration = Duration::from_mins(1);

/// What only restore hooks go by.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// Whether the instance's `spec.runRestoreHooks` is not false.
    pub wanted: bool,
    /// Whether that is true.
    pub is_chosen: bool,
    /// Whether the credential may run commands in the target's pods whose hook has not started.
    pub is_permitted: bool,
    /// Why that could not be found out.
    pub unchecked: Option<Cause>,
    /// The DataSync's AppBackup, which knows the hooks of older backups.
    pub backup: Option<AppBackup>,
    /// The hooks that this process has started, by pod. None while one runs.
    pub results: BTreeMap<String, Option<Result<(), String>>>,
}

/// A hook to start.
#[derive(Clone, Debug, PartialEq)]
pub struct Command {
    pub cluster: String,
    pub namespace: String,
    pub pod: String,
    pub container: String,
    pub command: Vec<String>,
    pub timeout: Duration,
}

impl Command {
    /// Reads the annotations as Velero does.
    fn of(cluster: &str, pod: &Pod) -> Self {
        let (command, named) = (restore_hook(pod, "command"), restore_hook(pod, "container"));
        let first = pod.spec.containers.first().map_or("", |it| &it.name);
        let timeout = time::duration(restore_hook(pod, "exec-timeout")).ok();
        Self {
            cluster: cluster.into(),
            namespace: namespace(pod).into(),
            pod: name(pod).into(),
            container: if named.is_empty() { first } else { named }.into(),
            command: serde_json::from_str(command).unwrap_or_else(|_| vec![command.into()]),
            timeout: timeout.filter(|it| !it.is_zero()).unwrap_or(TIMEOUT),
        }
    }

    fn can_start(&self, pod: &Pod) -> bool {
        let needs_ready =
            ["true", "True", "TRUE", "t", "T", "1"].contains(&restore_hook(pod, "wait-for-ready"));
        let runs = (pod.container_statuses())
            .any(|it| it.name == self.container && it.state.running.is_some());
        // In a ready pod, a container that does not run is a misspelled one. The API server reports that.
        pod.is_ready() || (runs && !needs_ready)
    }
}

impl<'a> Step<'a> {
    /// Ends when every hook has. Returns a sentence after a space, if any has succeeded.
    pub(super) fn run_restore_hooks(&mut self) -> Outcome {
        if !self.seen.hooks.wanted {
            return Ok(String::new());
        }
        self.take_hook_results();
        let (application, cluster) = (self.target.application()?, self.target.cluster);
        if let Some(cause) = &self.seen.hooks.unchecked {
            return Err(Halt::Blocked(cause.clone(), self.target.show_pods()));
        }
        for hooked in &application.hooked_pods {
            self.start_hook(hooked);
        }
        let all = self.out.status.restore_hooks.clone();
        let named = |wanted: &[HookState]| {
            let found = all.iter().filter(|it| wanted.contains(&it.state));
            Vec::from_iter(found.map(|it| match &it.message {
                Some(why) => format!("{} ({why})", it.pod),
                None => it.pod.clone(),
            }))
        };
        let running = named(&[HookState::Running]);
        if !running.is_empty() {
            let cause = format!(
                "the restore hook of pod {} is running on {cluster}",
                words::list(&running)
            );
            return wait(cause, self.target.show_pods());
        }
        let (failed, skipped) = (named(&[HookState::Failed]), named(&[HookState::Skipped]));
        let sentences = [("failed", &failed), ("did not run", &skipped)].into_iter();
        let sentences = sentences.filter(|(_, pods)| !pods.is_empty());
        let bad =
            Vec::from_iter(sentences.map(|(what, pods)| {
                format!("The restore hook {what} in pod {}.", words::list(pods))
            }));
        let succeeded = named(&[HookState::Succeeded]);
        let good = format!("The restore hook ran in pod {}.", words::list(&succeeded));
        if !bad.is_empty() {
            let why = if failed.is_empty() {
                "HookSkipped"
            } else {
                "HookFailed"
            };
            self.report(RESTORE_HOOKS, false.into(), why, &bad.join(" "));
        } else if !succeeded.is_empty() {
            self.report(RESTORE_HOOKS, true.into(), "HooksSucceeded", &good);
        }
        if all
            .iter()
            .any(|it| it.required && it.state == HookState::Failed)
        {
            return fail(reason::STEP_FAILED, bad.join(" "));
        }
        // Also with skipPodReadyCheck: its pods may not exist yet.
        let has_all = |workload: &str, pods: i64| {
            all.iter().filter(|it| it.workload == workload).count() as i64 >= pods
        };
        let mut starting = application
            .running()
            .filter(|it| it.has_restore_hook() && !it.ready);
        if let Some(workload) = starting.find(|it| !has_all(&it.to_string(), it.pod_count().max(1)))
        {
            let cause = format!(
                "the pods of {workload} have not started on {cluster}, and have a restore hook"
            );
            return wait(cause, self.target.show_pods());
        }
        Ok(if succeeded.is_empty() {
            String::new()
        } else {
            format!(" {good}")
        })
    }

    fn take_hook_results(&mut self) {
        let all = self.out.status.restore_hooks.iter_mut();
        for hook in all.filter(|it| it.state == HookState::Running) {
            (hook.state, hook.message) = match self.seen.hooks.results.get(&hook.pod) {
                Some(None) => continue,
                Some(Some(Ok(()))) => (HookState::Succeeded, None),
                Some(Some(Err(why))) => (HookState::Failed, Some(why.clone())),
                None => {
                    let why = "the operator restarted, so the result is unknown; check the data";
                    (HookState::Failed, Some(why.into()))
                }
            };
        }
    }

    fn start_hook(&mut self, hooked: &HookedPod) {
        let (pod, all) = (&hooked.pod, &self.out.status.restore_hooks);
        // A pod that replaces another has another name, and the same data.
        let earlier = all
            .iter()
            .filter(|it| it.workload == hooked.workload)
            .count();
        if earlier as i64 >= hooked.replicas || all.iter().any(|it| it.pod == path(pod)) {
            return;
        }
        let command = Command::of(self.target.cluster, pod);
        let mut hook = RestoreHook::default();
        (hook.pod, hook.workload) = (path(pod), hooked.workload.clone());
        hook.required = restore_hook(pod, "on-error") == "Fail";
        hook.message = self.why_skipped(pod);
        if hook.message.is_some() {
            hook.state = HookState::Skipped;
        } else if command.can_start(pod) {
            self.out.actions.push(Action::RunHook(command));
        } else {
            return;
        }
        self.out.status.restore_hooks.push(hook);
    }

    /// The backup that the target's volumes hold, and those volumes.
    fn restored_backup(&self) -> Option<(&'a str, &'a [Volume])> {
        let (seen, status) = (self.seen, &self.out.status);
        if self.is(OperationType::Drill) {
            let restore = meta::named(&seen.drill.restores, status.data_restore_name.as_ref()?)?;
            return Some((
                &restore.spec.backup_source,
                &restore.status.as_ref()?.volumes,
            ));
        }
        let data = &seen.syncs.data.status;
        let run = data.last_success.as_ref()?;
        let is_whole = status.recovery_point.is_some()
            && (data.volumes.iter()).all(|it| it.backup_time.as_ref() <= Some(&run.backup_time));
        is_whole.then_some((run.backup_name.as_deref()?, &data.volumes))
    }

    fn why_skipped(&self, pod: &Pod) -> Option<String> {
        let (seen, status) = (self.seen, &self.out.status);
        // Its pods may have served clients for long, while it waited for others.
        if !(seen.hooks.is_chosen || self.out.status.restore_hooks_enabled) {
            return Some("this operation began before restore hooks were enabled".into());
        }
        let started = meta::time_or(&status.start_time, self.now);
        if (status.resumed && self.spec.point.is_none())
            || creation_time(pod).is_some_and(|at| at + SKEW < started)
        {
            return Some("the application may have run here before this operation".into());
        }
        let Some((backup, volumes)) = self.restored_backup() else {
            return Some("the volumes do not hold one complete backup".into());
        };
        let own = pod
            .claims()
            .filter_map(|(_, it)| entry(volumes, namespace(pod), &it.claim_name));
        let mut own = own.filter(|it| it.state != VolumeState::Excluded);
        if let Some(volume) = own.find(|it| !was_live(it)) {
            return Some(format!(
                "{} was not copied from a running pod, as after a lossless failover, so a dump in it may be older than its data",
                claim_name(volume)
            ));
        }
        let data = &seen.syncs.data.status;
        let mut runs = data.last_success.iter().chain(&data.history);
        let of_run = runs.find_map(|run| {
            (run.backup_hook_status.as_ref()).filter(|_| run.backup_name.as_deref() == Some(backup))
        });
        let record = seen.hooks.backup.as_ref().and_then(|it| it.record(backup));
        let of_record = record.and_then(|it| it.velero_status.as_ref()?.hook_status.as_ref());
        if !have_run(of_run.or(of_record)) {
            return Some(format!("backup {backup} ran no backup hook, or one failed"));
        }
        let instance = seen.instance.as_ref();
        let hooks = instance.and_then(|it| it.spec.velero_hooks.as_ref()?.data_backup.as_ref());
        let drill = (self.spec.drill_config.as_ref()).filter(|_| self.is(OperationType::Drill));
        let mapping = instance
            .zip(drill)
            .map(|(it, drill)| drill_steps::mapping(it, drill));
        let mapped = mapping.iter().flatten().find(|it| *it.1 == namespace(pod));
        let home = mapped.map_or(namespace(pod), |it| it.0.as_str());
        if !has_backup_hook(pod, home, hooks.unwrap_or(&Value::Null)) {
            return Some(
                "this pod has no backup hook, so a dump in it may be older than its data".into(),
            );
        }
        // Not a failure: with `on-error: Fail`, that would keep the application down in a disaster.
        (!seen.hooks.is_permitted)
            .then(|| "Testudo's credential may not create pods/exec; run the hook yourself".into())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::typed;

    #[test]
    fn only_a_backup_hook_of_the_pod_itself_counts() {
        let pod = |annotations: Value| -> Pod {
            typed(json!({"metadata": {"labels": {"app": "db"}, "annotations": annotations}}))
        };
        let annotated = pod(json!({"pre.hook.backup.velero.io/command": "dump"}));
        assert!(has_backup_hook(&annotated, "shop", &Value::Null));
        let of = |app: &str| json!({"matchLabels": {"app": app}});
        for (hook, counts) in [
            (json!({"pre": [{}]}), true),
            (
                json!({"pre": [{}], "labelSelector": of("db"), "includedNamespaces": ["shop"]}),
                true,
            ),
            (json!({"pre": [{}], "labelSelector": of("redis")}), false),
            (json!({"pre": [{}], "includedNamespaces": ["other"]}), false),
            (json!({"pre": [{}], "excludedNamespaces": ["shop"]}), false),
            (json!({"post": [{}]}), false),
        ] {
            let hooks = json!({"resources": [hook]});
            assert_eq!(
                has_backup_hook(&pod(json!({})), "shop", &hooks),
                counts,
                "{hooks}"
            );
        }
    }
}
