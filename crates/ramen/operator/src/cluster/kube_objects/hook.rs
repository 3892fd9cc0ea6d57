//! Runs one operation of a hook, outside any reconcile.

use std::time::Duration;

use farshore_common::object::{annotation, is_deleted, label, name, path, text, uid};
use farshore_common::words::list;
use farshore_common::{Cause, CauseKind, meta};
use farshore_ramen_api::meta::labels::{CREATED_BY_RAMEN, OWNER_NAME, OWNER_NAMESPACE};
use farshore_ramen_core::kinds::{JOB, POD, REPLICA_SET};
use farshore_ramen_core::recipe::hook::{
    self, HOOK_NAME, Operation, Purpose, Scale, Targets, Work,
};
use farshore_runtime::exec::Exec;
use farshore_runtime::frame::{Frame, Objects};
use futures::future::BoxFuture;
use kube::core::ObjectMeta;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

const POLL: Duration = Duration::from_secs(2);
/// Annotation of a Job: the step that created it. After a restart of the operator, that step waits for the same Job.
const STEP: &str = "ramendr.openshift.io/hook-step";

/// The outer error is what a hook waits for. Failed requests are among them, since they may succeed in time.
type Look<T> = Result<Result<T, String>, Cause>;

struct Hook {
    frame: Frame,
    operation: Operation,
}

/// The result of an operation. A success may have a warning.
pub(super) async fn run(
    frame: Frame,
    vrg: ObjectMeta,
    step: String,
    operation: Operation,
    purpose: Purpose,
) -> Result<Option<String>, String> {
    let hook = Hook { frame, operation };
    match &hook.operation.work {
        Work::Exec {
            targets,
            container,
            command,
            single,
            optional,
        } => {
            let required = !*optional
                && (purpose == Purpose::Restore || (*single && purpose == Purpose::Capture));
            let pods = hook
                .until(|| Box::pin(hook.pods(targets, *single, required, purpose)))
                .await?;
            let mut errors = Vec::new();
            for pod in &pods {
                let container = if container.is_empty() {
                    text(&pod["spec"]["containers"][0]["name"])
                } else {
                    container
                };
                let exec = Exec {
                    namespace: farshore_common::object::namespace(pod).into(),
                    pod: name(pod).into(),
                    container: container.into(),
                    command: command.clone(),
                };
                let client = hook.frame.process().client.clone();
                let ran = timeout(hook.timeout(), exec.run(client)).await;
                let ran = ran.unwrap_or_else(|_| {
                    Err(format!("{}, and may still be running", hook.timed_out()))
                });
                errors.extend(ran.err().map(|why| format!("in pod {}: {why}", path(pod))));
                if !errors.is_empty() && purpose != Purpose::Resume && !hook.operation.continues {
                    break;
                }
            }
            match errors[..] {
                [] => Ok(pods.is_empty().then(|| "selected no running pod".into())),
                _ => Err(list(&errors)),
            }
        }
        Work::Check {
            targets,
            condition,
            optional,
        } => {
            let check = || async {
                match hook
                    .some(targets)
                    .await?
                    .iter()
                    .find(|object| !condition.holds(object))
                {
                    Some(object) => {
                        let why = format!("its condition does not hold for {}", path(object));
                        Err(Cause::from(why))
                    }
                    None => Ok(Ok(None)),
                }
            };
            match hook.until(|| Box::pin(check())).await {
                Err(_) if *optional && hook.selected(targets).await?.is_empty() => Ok(None),
                result => result,
            }
        }
        Work::Scale(targets, scale) => hook.until(|| Box::pin(hook.scale(targets, *scale))).await,
        Work::Job { manifest, recreate } => {
            let mut manifest = manifest.clone();
            let (namespace, name) = meta::namespace_and_name(&vrg);
            for (key, value) in [
                (OWNER_NAMESPACE, namespace),
                (OWNER_NAME, name),
                (CREATED_BY_RAMEN, "true"),
            ] {
                manifest["metadata"]["labels"][key] = json!(value);
            }
            manifest["metadata"]["annotations"][STEP] = json!(step);
            hook.until(|| Box::pin(hook.job(&manifest, *recreate)))
                .await
        }
    }
}

/// An error names a check whose objects the operator may not list.
pub(super) async fn may_read(frame: &Frame, checks: &[(String, Operation)]) -> Result<(), String> {
    for (name, operation) in checks {
        let hook = Hook {
            frame: frame.clone(),
            operation: operation.clone(),
        };
        if let Work::Check { targets, .. } = &operation.work
            && let Err(error) = hook.objects(targets).list("").await
            && error.0.kind == CauseKind::Forbidden
        {
            return Err(format!(
                "hook {name} would fail the restore: {error}. Grant that permission on both clusters"
            ));
        }
    }
    Ok(())
}

impl Hook {
    fn timeout(&self) -> Duration {
        Duration::from_secs(self.operation.timeout)
    }

    fn timed_out(&self) -> String {
        format!("it timed out after {} s", self.operation.timeout)
    }

    async fn until<'a, T>(&self, look: impl Fn() -> BoxFuture<'a, Look<T>>) -> Result<T, String> {
        let deadline = Instant::now() + self.timeout();
        loop {
            match look().await {
                Ok(result) => return result,
                Err(why) if Instant::now() >= deadline => {
                    return Err(format!("{}: {why}", self.timed_out()));
                }
                Err(_) => sleep(POLL).await,
            }
        }
    }

    fn objects(&self, targets: &Targets) -> Objects<Value> {
        let place = json!({"apiVersion": targets.api_version, "kind": targets.plural, "metadata": {"namespace": self.operation.namespace}});
        self.frame.home().of_resource(&targets.plural, &place)
    }

    async fn selected(&self, targets: &Targets) -> Result<Vec<Value>, Cause> {
        let all = self.objects(targets).list("").await?;
        Ok(targets.select(all))
    }

    async fn some(&self, targets: &Targets) -> Result<Vec<Value>, Cause> {
        let (plural, namespace) = (&targets.plural, &self.operation.namespace);
        Some(self.selected(targets).await?)
            .filter(|all| !all.is_empty())
            .ok_or_else(|| format!("it selects no {plural} in namespace {namespace}").into())
    }

    async fn pods(
        &self,
        targets: &Targets,
        single: bool,
        required: bool,
        purpose: Purpose,
    ) -> Look<Vec<Value>> {
        let selected = match required {
            true => self.some(targets).await?,
            false => self.selected(targets).await?,
        };
        let owned = |pods: Vec<&Value>| Ok(pods.into_iter().cloned().collect());
        if targets.plural == POD.plural {
            return Ok(owned(hook::running(&selected, single, purpose)?));
        }
        let all = |kind| self.frame.local::<Value>(kind, &self.operation.namespace);
        let (sets, pods) = (all(REPLICA_SET).list("").await?, all(POD).list("").await?);
        let running = hook::pods_of(&selected, &sets, &pods, single, purpose)?;
        Ok(owned(running))
    }

    async fn scale(&self, targets: &Targets, scale: Scale) -> Look<Option<String>> {
        for workload in self.some(targets).await? {
            if let Some(patch) = hook::scale(scale, &workload)? {
                self.objects(targets).merge(name(&workload), &patch).await?;
            }
        }
        Ok(Ok(None))
    }

    async fn job(&self, manifest: &Value, recreate: bool) -> Look<Option<String>> {
        let jobs = self.frame.local::<Value>(JOB, &self.operation.namespace);
        let written = match jobs.get(name(manifest)).await? {
            None => jobs.create_pruned(manifest).await.map(drop),
            Some(job) if is_deleted(&job) => Ok(()),
            Some(job) if !recreate || annotation(&job, STEP) == annotation(manifest, STEP) => {
                match hook::job_result(&job) {
                    Some(result) => return Ok(result.map(|()| None)),
                    None => Ok(()),
                }
            }
            Some(job) if label(&job, HOOK_NAME).is_empty() => {
                return Ok(Err(format!(
                    "Job {} exists, and no hook created it",
                    path(&job)
                )));
            }
            Some(job) => jobs.delete_uid(name(&job), uid(&job)).await,
        };
        written?;
        Err(format!("Job {} has not finished", path(manifest)).into())
    }
}
