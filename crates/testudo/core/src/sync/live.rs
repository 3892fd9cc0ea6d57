//! The backup of live files. Velero reads only what running pods mount, so the run mounts each idle PVC in a source pod.
//!
//! A PVC is idle if only Jobs use it, or nothing. A Job comes first: if it cannot attach its volume, or ends under the copy,
//! the run begins its backup again. The pods are deleted as those of a sync from snapshots are.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use farshore_common::object::{
    WithJson, has_finished, is_deleted, is_owned_by, items, label, name, namespace, path, phase,
    text,
};
use farshore_common::projection::{Claim, Pod};
use farshore_common::users::UserRanges;
use farshore_testudo_api::app_backup::BackupState;
use farshore_testudo_api::app_restore::{Part, VolumeState};
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::names;
use farshore_testudo_api::snapshots::SNAPSHOT_OF;
use farshore_testudo_api::sync::{Cause, Run, reason};
use farshore_testudo_api::velero::BackupSpec;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, Time};
use serde::Deserialize;
use serde_json::{Value, json};

use super::source_pod::{self, claims_of};
use super::start::selects;
use super::{Observed, Pass, last, volume_policy};
use crate::application::{TrafficlessPod, excludes, mounts, names_claim};
use crate::kinds::POD;
use crate::readiness::Fault;
use crate::selectors::require;
use crate::volumes::{LAST_SYNC_LABEL, entry};

/// How long a backup waits for the pods of idle PVCs. It then goes on without them.
const START_LIMIT: Duration = Duration::from_mins(1);
/// Time between looks while they start, and while Velero reads them.
const POLL: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));
/// The last attempt mounts nothing, so that frequent Jobs cannot keep the other PVCs from being copied.
const MOST_RETRIES: i32 = 2;

/// What the source has in the instance's namespaces.
#[derive(Clone, Debug, Default)]
pub struct Source {
    pub workloads: Vec<Value>,
    pub pods: Vec<WithJson<Pod>>,
    pub claims: Vec<Claim>,
    /// The ranges of those namespaces that have any.
    pub user_ranges: Vec<UserRanges>,
    /// The PersistentVolumes of [`Observed::volumes_to_read`].
    pub volumes: Vec<Value>,
    /// The source pods whose creation was refused, as `namespace/name`.
    pub refused: BTreeSet<String>,
    /// The version of its Velero.
    pub velero_version: Option<String>,
}

impl Source {
    /// The pods of the application that have this PVC, also those that have ended.
    fn users<'a>(&'a self, claim: &'a Claim) -> impl Iterator<Item = &'a WithJson<Pod>> {
        self.pods.iter().filter(|pod| {
            namespace(*pod) == namespace(claim)
                && pod.uses(name(claim))
                && label(*pod, labels::TRAFFICLESS) != "true"
        })
    }

    fn own_pods<'a>(&'a self, instance: &'a str) -> impl Iterator<Item = &'a WithJson<Pod>> {
        (self.pods.iter()).filter(|pod| {
            last::is_source_pod(pod, instance) && name(*pod).starts_with(last::IDLE_LIVE)
        })
    }

    /// The workloads whose pods would mount a PVC.
    fn mounting<'a>(&'a self, claim: &'a Claim) -> impl Iterator<Item = &'a Value> {
        (self.workloads.iter())
            .filter(|it| namespace(*it) == namespace(claim) && mounts(it, name(claim)))
    }

    fn is_idle(&self, claim: &Claim) -> bool {
        self.users(claim)
            .all(|pod| has_finished(pod) || is_owned_by(pod, "Job"))
            && !self
                .mounting(claim)
                .any(|it| is_about_to_mount(it, name(claim)))
    }

    /// Whether a pod of the application cannot start because a source pod has its volume.
    fn is_blocked(&self, claim: &Claim, instance: &str) -> bool {
        let has = |mode: &str| claim.spec.access_modes.iter().any(|it| it == mode);
        let mut own = self.own_pods(instance);
        let Some(own) = own.find(|it| namespace(*it) == namespace(claim) && it.uses(name(claim)))
        else {
            return false;
        };
        self.users(claim).any(|pod| {
            let is_elsewhere =
                !["", own.spec.node_name.as_str()].contains(&pod.spec.node_name.as_str());
            phase(pod) == "Pending"
                && (has("ReadWriteOncePod") || (is_elsewhere && !has("ReadWriteMany")))
        })
    }

    /// Whether a pod with this PVC has ended since then.
    fn has_ended_since(&self, claim: &Claim, since: Timestamp) -> bool {
        self.users(claim).any(|pod| {
            items(&pod.json()["status"]["containerStatuses"]).any(|container| {
                let ended = text(&container["state"]["terminated"]["finishedAt"]);
                ended.parse::<Timestamp>().is_ok_and(|at| at >= since)
            })
        })
    }
}

fn is_batch(workload: &Value) -> bool {
    matches!(text(&workload["kind"]), "CronJob" | "Job")
}

/// Whether a workload that mounts a PVC wants a pod for it. That pod must not find the volume taken.
fn is_about_to_mount(workload: &Value, claim: &str) -> bool {
    let spec = &workload["spec"];
    let replicas = spec["replicas"].as_i64().unwrap_or(1);
    if names_claim(workload, claim) {
        return replicas > 0 && !is_batch(workload);
    }
    let first = spec["ordinals"]["start"].as_i64().unwrap_or(0);
    let ordinal = claim.rsplit('-').next().and_then(|it| it.parse().ok());
    ordinal.is_some_and(|it| (first..first + replicas).contains(&it))
}

impl Observed {
    /// Whether the decision needs [`Self::live`].
    pub fn needs_live_source(&self) -> bool {
        let Some(run) = self.sync.status.run.as_ref().filter(|it| self.is_live(it)) else {
            return false;
        };
        let may_retry = !self.sync.status.idle_claims.is_empty() && !self.is_about_to_restore(run);
        run.restore_name.is_none()
            && self.restore.is_none()
            && !self.is_locked()
            && (self.requested(run).is_none() || may_retry)
    }

    /// The names of the PersistentVolumes that decide whether an idle PVC can be copied.
    pub fn volumes_to_read(&self, source: &Source) -> Vec<String> {
        let is_new = |claim: &&Claim| {
            let known = entry(&self.sync.status.volumes, namespace(*claim), name(*claim));
            self.copies_unmounted && !known.is_some_and(|it| it.state.is_carried())
        };
        let idle = self.idle_claims(source).into_iter().filter(is_new);
        idle.map(|it| it.spec.volume_name.clone()).collect()
    }

    fn is_live(&self, run: &Run) -> bool {
        self.sync.part == Part::Data
            && !(self.from_snapshots || run.is_of_point() || self.is_last_sync(&run.manual))
            && run.trigger != Cause::Repair
    }

    /// The template with which a run has requested its backup.
    fn requested(&self, run: &Run) -> Option<&BackupSpec> {
        let spec = &self.backup.as_ref()?.spec;
        (spec.action.as_ref()?.request_at >= run.backup_time).then_some(&spec.template)
    }

    fn idle_claims<'s>(&self, source: &'s Source) -> Vec<&'s Claim> {
        let Some(instance) = &self.instance else {
            return Vec::new();
        };
        let is_idle = |claim: &&Claim| {
            source_pod::holds_data(claim)
                && selects(instance, *claim)
                && source.is_idle(claim)
                && (self.copies_unmounted || source.mounting(claim).any(is_batch))
        };
        source.claims.iter().filter(is_idle).collect()
    }
}

impl Pass<'_> {
    /// Completes the template of a backup. None while the backup has to wait.
    pub(super) fn prepare_live(
        &mut self,
        run: &Run,
        mut template: BackupSpec,
    ) -> Result<Option<BackupSpec>, Fault> {
        let observed = self.observed;
        let Some(instance) = observed.instance.as_ref().filter(|_| observed.is_live(run)) else {
            return Ok(Some(template));
        };
        if let Some(requested) = observed.requested(run) {
            self.watch_idle_claims();
            return Ok(Some(requested.clone()));
        }
        let source = match &observed.live {
            None => return Ok(Some(template)),
            Some(Ok(source)) => source,
            Some(Err(_)) => {
                self.out.requeue = Some(POLL.1);
                return Ok(None);
            }
        };
        let (pods, version) = (&source.pods, source.velero_version.as_deref());
        let (claims, is_first) = (&source.claims, observed.has_no_backup());
        let policy = volume_policy::apply(&mut template, instance, pods, claims, version, is_first)
            .map_err(|why| Fault::new(reason::DEPENDENCY_FAILED, why))?;
        let idle = observed.idle_claims(source);
        self.out.status.idle_claims = idle.iter().map(|it| path(*it)).collect();
        let pods = Vec::from_iter(
            idle.iter()
                .filter_map(|it| self.idle_pod(run, instance, source, it)),
        );
        let is_starting = |claim: &&Claim| source.users(claim).any(|pod| phase(pod) == "Pending");
        let is_ready = self.mount(source, &pods) && !idle.iter().any(is_starting);
        if !is_ready && self.now < run.backup_time.0 + START_LIMIT {
            self.out.requeue = Some(POLL.0);
            return Ok(None);
        }
        if !pods.is_empty() {
            last::select_source_pods(&mut template, &observed.sync.instance);
            spare_source_pods(&mut template);
        }
        self.out.volume_policy = policy;
        self.watch_idle_claims();
        Ok(Some(template))
    }

    /// Pods wake nobody.
    pub(super) fn watch_idle_claims(&mut self) {
        if !self.out.status.idle_claims.is_empty() {
            self.out.requeue = Some(POLL.1);
        }
    }

    /// Gives the run a new backup if a Job is in the way of its present one. Returns whether it did.
    pub(super) fn retry_backup(&mut self, run: &mut Run) -> bool {
        let (observed, retries) = (self.observed, self.retries());
        let (Some(Ok(source)), Some(backup)) = (&observed.live, &observed.backup) else {
            return false;
        };
        let record = backup.record(run.backup_name.as_deref().unwrap_or_default());
        let is_in_the_way = |claim: &Claim| match record.map(|it| it.managed_status) {
            None | Some(BackupState::Completed) => false,
            Some(BackupState::InProgress) => source.is_blocked(claim, &observed.sync.instance),
            Some(_) => source.has_ended_since(claim, run.backup_time.0),
        };
        let mut idle = (source.claims.iter())
            .filter(|it| observed.sync.status.idle_claims.contains(&path(*it)));
        if retries >= MOST_RETRIES || !idle.any(is_in_the_way) {
            return false;
        }
        run.backup_time = Time(self.now.max(run.backup_time.0 + Duration::from_secs(1)));
        run.backup_name = Some(names::backup(
            &observed.sync.app_backup(),
            run.backup_time.0,
        ));
        self.out
            .status
            .last_backup_name
            .clone_from(&run.backup_name);
        self.out.status.backup_retries = Some(retries + 1);
        self.out.requeue = Some(Duration::ZERO);
        true
    }

    fn retries(&self) -> i32 {
        self.observed.sync.status.backup_retries.unwrap_or(0)
    }

    /// The pod for an idle PVC, if it needs one.
    fn idle_pod(
        &self,
        run: &Run,
        instance: &DisasterInstance,
        source: &Source,
        claim: &Claim,
    ) -> Option<Value> {
        let sync = &self.observed.sync;
        let known = entry(&sync.status.volumes, namespace(claim), name(claim));
        if !self.observed.copies_unmounted
            || self.retries() >= MOST_RETRIES
            || source_pod::is_spared(claim, &self.out.status.claims_left_behind)
            || source.users(claim).any(|pod| !has_finished(pod))
            || !source_pod::can_copy(claim, known, &source.volumes)
        {
            return None;
        }
        let mut own = source.mounting(claim).filter(|it| selects(instance, *it));
        let original = match own.find_map(|it| source_pod::template(it, claim)) {
            Some(template) => template,
            None if known.is_some_and(|it| it.state == VolumeState::Excluded) => return None,
            None => source_pod::for_unused(claim, &source.pods, &source.workloads),
        };
        let (volume, _) = claims_of(&original)
            .find(|(volume, it)| *it == name(claim) && !excludes(&original, volume))?;
        let second = run.backup_time.0.as_second();
        let mut pod = source_pod::manifest(
            &original,
            &BTreeMap::from([(volume, name(claim))]),
            &format!("{}{second:x}-{}", last::IDLE_LIVE, name(claim)),
            &sync.instance,
            Some(&self.observed.source_pods(run)),
            &source.user_ranges,
        );
        source_pod::shrink(&mut pod);
        let own = &mut pod["metadata"]["labels"];
        own[SNAPSHOT_OF] = names::label(&sync.instance).into();
        own[labels::TRAFFICLESS_RUN] = format!("{}{second:x}", last::IDLE_LIVE).into();
        Some(pod)
    }

    /// Creates these source pods, and deletes all others. Returns whether that is done, and they run.
    fn mount(&mut self, source: &Source, pods: &[Value]) -> bool {
        let observed = self.observed;
        let own = Vec::from_iter(source.own_pods(&observed.sync.instance));
        let mut is_done = true;
        for &pod in own
            .iter()
            .filter(|it| pods.iter().all(|wanted| path(wanted) != path(**it)))
        {
            is_done = false;
            self.out
                .delete
                .extend((!is_deleted(pod)).then(|| TrafficlessPod::read(pod)));
        }
        for pod in pods
            .iter()
            .filter(|it| !source.refused.contains(&path(*it)))
        {
            let found = own.iter().find(|it| path(**it) == path(pod));
            is_done &= found.is_some_and(|it| phase(*it) == "Running");
            self.out
                .create
                .extend(found.is_none().then(|| (POD, pod.clone())));
        }
        is_done
    }
}

/// Keeps a backup's hooks out of the source pods, which lack the application's programs.
fn spare_source_pods(template: &mut BackupSpec) {
    let hooks = (template.hooks.as_mut()).and_then(|it| it.get_mut("resources")?.as_array_mut());
    for hook in hooks.into_iter().flatten().filter(|it| it.is_object()) {
        if let Ok(selector) = Option::<LabelSelector>::deserialize(&hook["labelSelector"]) {
            let mut selector = selector.unwrap_or_default();
            require(&mut selector, LAST_SYNC_LABEL, "DoesNotExist", &[]);
            hook["labelSelector"] = json!(selector);
        }
    }
}
