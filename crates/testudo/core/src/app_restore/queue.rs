//! Velero runs one restore at a time, and waits long for what cannot go on. These checks keep one application's problem from
//! holding up all others.

use std::time::Duration;

use farshore_common::object::{
    Object, annotation, deletion_time, find, is_deleted, name, namespace, phase, text, uid,
};
use farshore_common::projection::Pod;
use farshore_common::{Cause, ObjectRef, meta, words};
use farshore_testudo_api::app_restore::{AppRestore, Part, reason};
use farshore_testudo_api::instance::{DisasterInstance, FsmState};
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::names;
use jiff::Timestamp;
use serde_json::Value;

use super::{Pass, Target, is_queued, prune, verify};
use crate::readiness::Fault;

/// How long a restore that has written nothing may report an obstacle while other applications wait.
const OBSTACLE_LIMIT: Duration = Duration::from_secs(45);
/// The same if it has written, so that its end leaves the standby torn, or if a pod is only slow to start.
const PATIENT_LIMIT: Duration = Duration::from_mins(3);
/// How long the Restore of a standby is waited for in Finalizing.
const FINALIZING_LIMIT: Duration = Duration::from_secs(30);

/// Whether a restore has been without progress for so long that it matters who waits for it.
pub fn may_yield(restore: &AppRestore, now: Timestamp) -> bool {
    let status = restore.status.as_ref().filter(|s| s.outcome.is_none());
    let since = status.and_then(|s| s.last_progress_time.as_ref());
    restore.spec.standby == Some(Part::Data)
        && !is_repair(restore)
        && since.is_some_and(|at| now >= at.0 + OBSTACLE_LIMIT)
}

/// Whether the restores of this instance make way for nobody: a failover waits for them, perhaps with the source stopped.
pub fn has_priority(instance: &DisasterInstance) -> bool {
    matches!(
        instance.state(),
        FsmState::FailingOver | FsmState::FailingBack
    )
}

/// A failover may depend on a repair. Its name is not that of the backup's first restore.
fn is_repair(restore: &AppRestore) -> bool {
    meta::entry(&restore.metadata.labels, labels::OWNER_NAME).is_some_and(|sync| {
        meta::name(&restore.metadata) != names::data_restore(sync, &restore.spec.backup_source)
    })
}

/// Whether the Velero Restore `other` is of another application than `own`, and is queued.
pub fn waits_behind(other: &Value, own: &Value) -> bool {
    let same = |field: &str| other["spec"][field] == own["spec"][field];
    is_queued(other) && !(same("includedNamespaces") && same("namespaceMapping"))
}

impl Pass<'_> {
    /// Velero would wait ten minutes for a namespace to go, and for ever for a pod whose PVC is being deleted.
    pub(super) fn terminating(&self, target: &Target) -> Option<Fault> {
        let about = |reason, object: &dyn Object, of: ObjectRef| {
            let since = deletion_time(object).unwrap_or_default();
            let state = format!("is terminating since {since}");
            Fault::new(reason, Cause::of(of.on(self.cluster()), state))
        };
        if let Some(namespace) = target.namespaces.iter().find(is_deleted) {
            let of = ObjectRef::new("Namespace", "", name(namespace));
            return Some(about(reason::NAMESPACE_TERMINATING, namespace, of));
        }
        // Once Velero runs, its pod keeps the PVC, and the verification reports it.
        let unstarted = self.velero_restore().is_none_or(is_queued);
        self.carried().filter(|_| unstarted).find_map(|volume| {
            let claim = find(&target.claims, &volume.namespace, &volume.pvc)?;
            let of = ObjectRef::new("PersistentVolumeClaim", &volume.namespace, &volume.pvc);
            is_deleted(claim).then(|| about(reason::TARGET_PVC_NOT_READY, claim, of))
        })
    }

    /// Why this running restore must end now: it cannot go on, or does not while others wait.
    pub(super) fn holds_the_queue(&self, target: &Target) -> Option<Fault> {
        let unbegun = target.volume_restores.iter().filter(|copy| is_queued(copy));
        let mut pods = Vec::new();
        for copy in unbegun {
            let Some(pod) = pod_of(copy, target) else {
                let pod = &copy["spec"]["pod"];
                let why = format!(
                    "pod {}/{} was deleted before its volumes were restored",
                    text(&pod["namespace"]),
                    text(&pod["name"])
                );
                return Some(Fault::new(reason::POD_VOLUME_RESTORE_FAILED, why));
            };
            pods.push(pod);
        }
        if target.waiting == 0 || self.is_withdrawn() {
            return None;
        }
        let mut stuck = pods.into_iter().filter(|pod| !has_started(pod));
        let (pod, (state, certain)) = stuck.next().map(|pod| (pod, why_not_started(pod)))?;
        let of_claim = (self.carried())
            .filter(|volume| volume.pod.as_deref() == Some(name(pod)))
            .find_map(|volume| verify::obstacle(volume, target, self.cluster()));
        let limit = match (certain || of_claim.is_some()) && !self.out.status.volumes_written {
            true => OBSTACLE_LIMIT,
            false => PATIENT_LIMIT,
        };
        let fault = of_claim.unwrap_or_else(|| {
            let pod = ObjectRef::new("Pod", namespace(pod), name(pod)).on(self.cluster());
            Fault::new(reason::POD_RUNTIME_FAILED, Cause::of(pod, state))
        });
        let stopped = format!(
            "stopped after {} s without progress, to make way for {}",
            limit.as_secs(),
            words::count(target.waiting, "other restore")
        );
        (self.now >= self.last_progress() + limit)
            .then(|| Fault::new(fault.reason, fault.cause.during(stopped)))
    }

    /// Whether Velero's last phase is waited for no longer. It has one worker, which another Restore's unbound PVC holds for
    /// ten minutes. It only awaits exec hooks, and copies labels and reclaim policies to new PVs.
    pub(super) fn finalizes_too_long(&self, target: &Target) -> bool {
        let spec = &self.observed.restore.spec;
        let before = self.out.status.restore_status.as_ref();
        let has_hook =
            |pod: &Pod| !annotation(pod, "post.hook.restore.velero.io/command").is_empty();
        spec.standby.is_some()
            && spec.template.hooks.is_none()
            && !target.pods.iter().any(has_hook)
            && before.is_some_and(|status| status.phase().starts_with("Finalizing"))
            && self.now >= self.last_progress() + FINALIZING_LIMIT
    }
}

/// The pod that a PodVolumeRestore writes through, unless it is gone.
pub(super) fn pod_of<'a>(copy: &Value, target: &'a Target) -> Option<&'a Pod> {
    (target.pods.iter()).find(|pod| uid(pod) == copy["spec"]["pod"]["uid"])
}

fn has_started(pod: &Pod) -> bool {
    matches!(phase(pod), "Running" | "Succeeded")
        || pod.status.init_container_statuses.iter().any(|c| {
            matches!(&*c.name, "restore-wait" | prune::UNLINKER) && c.state.running.is_some()
        })
}

/// The state of a pod that has not started, and whether that is an error.
fn why_not_started(pod: &Pod) -> (String, bool) {
    let mut init = pod.status.init_container_statuses.iter();
    let waiting = init.find_map(|c| Some(&c.obstacle()?.reason));
    match pod.unscheduled().map(|c| &c.message).or(waiting) {
        Some(why) => (format!("cannot start ({why})"), true),
        None => ("has not started".into(), false),
    }
}
