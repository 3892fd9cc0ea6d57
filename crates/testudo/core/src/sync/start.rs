//! The beginning of a run. What is bound to fail does so before a backup is taken.

use std::time::Duration;

use farshore_common::object::{
    Object, annotation, creation_time, find, label, matches, name, namespace, owners, path, text,
};
use farshore_common::projection::{Claim, Pod};
use farshore_common::{LABEL_LIMIT, conditions, meta, words};
use farshore_testudo_api::app_restore::reason::{BUILD_RESTORE_SPEC_FAILED, TARGET_PVC_NOT_READY};
use farshore_testudo_api::app_restore::{AppRestoreSpec, Part, Volume};
use farshore_testudo_api::config::DisasterConfigSpec;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::instance::condition::OVERLAP;
use farshore_testudo_api::names;
use farshore_testudo_api::snapshots::SNAPSHOT_OF;
use farshore_testudo_api::sync::{Cause, Run, SyncState, condition, reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use super::first_backup::Destination;
use super::{Pass, last, templates};
use crate::app_restore::skeleton;
use crate::location;
use crate::modifiers::{ClassKind, Direction, check_classes};
use crate::readiness::Fault;
use crate::sites::Mapping;
use crate::sites::missing::{self, MissingClass, Storage};
use crate::volumes::entry;

/// On a PVC that was deleted and created again: its content may replace the standby's.
const ACCEPT_RECREATED: &str = "testudo.softcdata.com/accept-recreated";

/// Both clusters before a run.
#[derive(Clone, Debug, Default)]
pub struct Inventory {
    /// Protected namespaces that the source lacks or is deleting.
    pub lost_namespaces: Vec<String>,
    /// For a DataSync, the PVCs in the protected namespaces of the source.
    pub claims: Vec<Claim>,
    /// For a ResourceSync that maps their classes, the Ingresses there.
    pub ingresses: Vec<Value>,
    /// The pods there, if the instance has a selector: they bring their PVCs along.
    pub pods: Vec<Pod>,
    /// The workloads there, if the instance has a selector or a PVC is [`Self::gone`].
    pub workloads: Vec<Value>,
    /// The target's StorageClasses, or its IngressClasses if the policy maps them.
    pub classes: Vec<String>,
    /// Read only if there are [`Self::missing_classes`].
    pub storage: Storage,
    /// The version of Velero on the source.
    pub velero_version: Option<String>,
    /// Read only while the sync [has no backup](super::Observed::has_no_backup).
    pub destination: Option<Destination>,
}

impl Inventory {
    /// Those of a DataSync's volumes that the standby has a copy of and the source no longer has.
    pub fn gone<'v>(&self, volumes: &'v [Volume]) -> impl Iterator<Item = &'v Volume> {
        volumes.iter().filter(|v| {
            v.backup_time.is_some() && find(&self.claims, &v.namespace, &v.pvc).is_none()
        })
    }

    /// Names a PVC that a workload of the instance needs and the backup would not have.
    fn missed_claim(&self, instance: &DisasterInstance, volumes: &[Volume]) -> Option<String> {
        let selected = self.selected(instance);
        let mut own = self
            .workloads
            .iter()
            .filter(|w| selects(instance, w) && !skeleton::has_ended(w));
        own.find_map(|workload| {
            let who = format!("{} {}", text(&workload["kind"]), path(workload));
            let is_needed = |v: &&Volume| {
                v.namespace == namespace(workload) && skeleton::names_claim(workload, &v.pvc)
            };
            if let Some(lost) = self.gone(volumes).find(is_needed) {
                return Some(format!(
                    "{who} mounts PVC {}, which the source no longer has. If the data was lost, fail over with skipFinalSync. Otherwise remove the volume from the workload.",
                    lost.pvc
                ));
            }
            let claim = self.claims.iter().find(|claim| {
                namespace(claim) == namespace(workload)
                    && skeleton::mounts(workload, name(claim))
                    && !selected.contains(claim)
                    && label(claim, "velero.io/exclude-from-backup") != "true"
            })?;
            Some(format!(
                "{who} mounts PVC {}, but the instance's labelSelector selects neither the PVC nor its pods. Label the pod template and the PVC, or label the PVC velero.io/exclude-from-backup=true.",
                name(claim)
            ))
        })
    }

    /// Velero before 1.18 puts the name of a namespace's repository into a label of the Job that maintains it.
    fn unmaintained(&self, run: &Run) -> Option<String> {
        location::version(self.velero_version.as_ref()?).filter(|v| *v < [1, 18, 0])?;
        let location = names::location(&run.storage_repository, &run.source_cluster);
        let mut long: Vec<_> = (self.claims.iter())
            .map(|claim| format!("{}-{location}-kopia", namespace(claim)))
            .filter(|name| name.len() > LABEL_LIMIT)
            .collect();
        long.dedup();
        (!long.is_empty()).then(|| format!(
            "Velero on cluster {} cannot maintain BackupRepository {}: the name exceeds {LABEL_LIMIT} characters. Deleted backups free no space. Upgrade Velero to 1.18.",
            run.source_cluster,
            words::list(&long)
        ))
    }

    /// The PVCs that a backup takes.
    pub(super) fn selected(&self, instance: &DisasterInstance) -> Vec<&Claim> {
        let is_mounted = |claim: &Claim| {
            let uses = |pod: &Pod| namespace(pod) == namespace(claim) && pod.uses(name(claim));
            let name = meta::name(&instance.metadata);
            (self.pods.iter())
                .any(|pod| uses(pod) && (selects(instance, pod) || last::is_source_pod(pod, name)))
        };
        (self.claims.iter())
            .filter(|claim| label(claim, SNAPSHOT_OF).is_empty())
            .filter(|claim| selects(instance, claim) || is_mounted(claim))
            .collect()
    }

    /// The PVCs of a backup whose class the target lacks.
    pub fn missing_classes<'a>(
        &'a self,
        instance: &DisasterInstance,
        mapping: Mapping<'a>,
    ) -> Vec<MissingClass<'a>> {
        missing::classes(mapping, &self.selected(instance), &self.classes)
    }

    /// The classes that the instance's PVCs or Ingresses name, each with the object's namespace.
    fn used_classes(&self, instance: &DisasterInstance) -> Vec<(String, String)> {
        let claims = (self.selected(instance).into_iter())
            .map(|it| (namespace(it), it.spec.storage_class_name.as_deref()));
        let ingresses = (self.ingresses.iter().filter(|it| selects(instance, it)))
            .map(|it| (namespace(it), it["spec"]["ingressClassName"].as_str()));
        (claims.chain(ingresses))
            .filter_map(|(namespace, class)| Some((namespace.into(), class?.into())))
            .collect()
    }
}

pub(super) fn selects(instance: &DisasterInstance, object: &dyn Object) -> bool {
    (instance.spec.label_selector.as_ref()).is_none_or(|selector| matches(selector, object))
}

impl<'a> Pass<'a> {
    pub(super) fn start(&mut self, cause: Cause) {
        let sync = &self.observed.sync;
        let mut run = self.new_run(cause);
        self.out.requeue = Some(Duration::ZERO);
        if let Some(point) = self.observed.point_to_restore() {
            return self.begin(Run {
                start_time: run.start_time,
                ..point.clone()
            });
        }
        if cause == Cause::Repair {
            self.out
                .status
                .observed_repair
                .clone_from(&sync.trigger.repair);
            // Once the roles have changed, that cluster has newer data than any backup.
            if let Some(torn) = sync.status.torn_on(&run.target_cluster) {
                run.backup_name.clone_from(&torn.backup_name);
                run.backup_time.clone_from(&torn.backup_time);
                run.source_cluster.clone_from(&torn.source_cluster);
                run.storage_repository.clone_from(&torn.storage_repository);
                self.begin(run);
            }
            return;
        }
        self.note_left_behind(&run);
        run.manual = sync.manual().map(Into::into);
        self.out.status.observed_manual.clone_from(&run.manual);
        let named = Run {
            backup_name: Some(names::backup(&sync.app_backup(), run.backup_time.0)),
            ..run.clone()
        };
        if let Some(Ok(inventory)) = &self.observed.inventory
            && sync.part == Part::Data
        {
            self.warn(
                condition::REPOSITORY_NAME_TOO_LONG,
                inventory.unmaintained(&run),
            );
        }
        match self.has_work(&named) {
            Ok(true) => self.begin(named),
            Ok(false) => self.skip(run),
            Err(fault) => self.fail(run, fault.reason, &fault.cause.to_string()),
        }
    }

    /// When the direction turns, remembers the PVCs whose data stayed on the former primary.
    fn note_left_behind(&mut self, run: &Run) {
        let (status, source) = (&self.observed.sync.status, &run.source_cluster);
        let previous = (status.history.iter()).rfind(|it| !it.source_cluster.is_empty());
        if source.is_empty() || previous.is_none_or(|it| it.source_cluster == *source) {
            return;
        }
        let was_standby =
            (status.last_success.as_ref()).is_some_and(|it| it.target_cluster == *source);
        // The data of those from the turn before is on this source.
        let earlier = &self.observed.sync.status.claims_left_behind;
        let left = crate::volumes::left_behind(&status.volumes).into_iter();
        self.out.status.claims_left_behind = left
            .map(crate::volumes::claim_path)
            .filter(|it| was_standby && !earlier.contains(it))
            .collect();
    }

    fn new_run(&self, trigger: Cause) -> Run {
        let observed = self.observed;
        let (source, target) = observed.direction().unwrap_or_default();
        // A backup is named after its second, and an AppBackup ignores a request older than its last.
        let last = observed
            .backup
            .as_ref()
            .and_then(|backup| backup.spec.action.as_ref());
        // Snapshots are named after it too, and those of a run that failed before its backup may still be terminating.
        let previous = (observed.sync.status.history.last()).filter(|_| observed.from_snapshots);
        let taken =
            (last.map(|action| action.request_at.0)).max(previous.map(|run| run.backup_time.0));
        let free = taken.and_then(|at| at.checked_add(Duration::from_secs(1)).ok());
        Run {
            storage_repository: observed
                .config
                .as_ref()
                .map(|config| config.repository().into())
                .unwrap_or_default(),
            backup_time: Time(free.unwrap_or(self.now).max(self.now)),
            ..Run::new(trigger, source, target, Time(self.now))
        }
    }

    fn begin(&mut self, run: Run) {
        self.out.status.from_snapshots = self.observed.takes_snapshots(&run);
        let status = &mut self.out.status;
        (status.state, status.reason, status.next_retry_time) =
            (Some(SyncState::InProgress), None, None);
        status.last_backup_name.clone_from(&run.backup_name);
        self.keep_running(run);
    }

    fn has_work(&self, run: &Run) -> Result<bool, Fault> {
        let (instance, config) = self.parents()?;
        self.restore_spec(run)?;
        let Some(inventory) = &self.observed.inventory else {
            return Ok(true);
        };
        let inventory = inventory.as_ref().map_err(Clone::clone)?;
        // Such a loss is a disaster, and must not become the restore point.
        let lost = |what: &str| {
            let why = format!(
                "Cluster {} no longer has {what}. If the data was lost, fail over with skipFinalSync. Otherwise recreate the instance.",
                run.source_cluster
            );
            unmet(why)
        };
        if !inventory.lost_namespaces.is_empty() {
            let missing = format!("namespace {}", words::list(&inventory.lost_namespaces));
            if self.observed.sync.status.last_success.is_none() {
                return unmet(format!(
                    "Cluster {} has no {missing}, and no sync has succeeded yet. Create it, or recreate the instance with the right name.",
                    run.source_cluster
                ));
            }
            return lost(&missing);
        }
        let status = &self.observed.sync.status;
        let had_data = status.torn.is_some() || !status.volumes.is_empty();
        let selected = inventory.selected(instance);
        if let Some(claim) = selected.iter().find(|claim| self.is_recreated(claim, run)) {
            let (cluster, namespace, name) = (&run.source_cluster, namespace(claim), name(claim));
            return unmet(format!(
                "PVC {namespace}/{name} was recreated on cluster {cluster}. A sync would erase the old data on the standby. If the data was lost, fail over with skipFinalSync. Otherwise accept the new PVC. Run: kubectl --context {cluster} -n {namespace} annotate pvc {name} {ACCEPT_RECREATED}=true"
            ));
        }
        if let Some(why) = inventory.missed_claim(instance, &status.volumes) {
            return unmet(why);
        }
        let kind = match self.observed.sync.part {
            Part::Data if selected.is_empty() && had_data => {
                return lost("any PVC of the instance");
            }
            Part::Data if selected.is_empty() => return Ok(false),
            Part::Data => ClassKind::Storage,
            Part::Resources => ClassKind::Ingress,
        };
        if let Some(destination) = &inventory.destination {
            destination.check()?;
        }
        if let Some(policy) = &instance.spec.restore_policy {
            let (sites, clusters) = (
                &self.observed.sites,
                (&*run.source_cluster, &*run.target_cluster),
            );
            let mut used = inventory.used_classes(instance);
            used.retain(|(_, class)| sites.class(kind, clusters, class).is_none());
            Direction::in_config(config, &run.source_cluster)
                .and_then(|direction| {
                    check_classes(policy, kind, direction, &used, &inventory.classes)
                })
                .map_err(|refusal| Fault::new(BUILD_RESTORE_SPEC_FAILED, refusal.to_string()))?;
        }
        if let Some(mapping) = self.observed.mapping() {
            let mut needed = inventory.missing_classes(instance, mapping);
            needed.retain(|class| inventory.storage.needs(class));
            if !needed.is_empty() {
                let why = format!(
                    "{} Create the class there, or map it: in spec.site.storageClasses of both Clusters, or in the instance's restorePolicy.storageClassMapping.",
                    missing::sentences(&run.target_cluster, &needed)
                );
                return Err(Fault::new(TARGET_PVC_NOT_READY, why));
            }
        }
        Ok(true)
    }

    /// Whether a PVC is younger than the standby's copy of it. A StatefulSet replaces a lost one by an empty one at once.
    fn is_recreated(&self, claim: &Claim, run: &Run) -> bool {
        let status = &self.observed.sync.status;
        let restored = status
            .history
            .iter()
            .rfind(|run| run.restore_name.is_some() && !run.is_of_point())
            .or(status.last_success.as_ref());
        let copied = restored
            .filter(|last| last.source_cluster == run.source_cluster)
            .and_then(|last| last.completion_time.as_ref());
        let created = creation_time(claim);
        let is_ephemeral = owners(claim).first().is_some_and(|it| it.kind == "Pod");
        let volume = entry(&status.volumes, namespace(claim), name(claim));
        // When a disk dies, runs skip its volume before anybody replaces it.
        let copied = volume.and_then(|v| {
            if v.state.is_carried() {
                copied
            } else {
                copied.and(v.backup_time.as_ref())
            }
        });
        created
            .zip(copied)
            .is_some_and(|(created, copied)| created > copied.0)
            && !is_ephemeral
            && annotation(claim, ACCEPT_RECREATED) != "true"
    }

    pub(super) fn parents(&self) -> Result<(&'a DisasterInstance, &'a DisasterConfigSpec), Fault> {
        let name = &self.observed.sync.instance;
        let why = match (&self.observed.instance, &self.observed.config) {
            (None, _) => {
                format!("DisasterInstance {name} does not exist. Create it, or delete this sync.")
            }
            (Some(instance), None) => format!(
                "DisasterConfig {} does not exist. Create it.",
                instance.spec.config
            ),
            // To Velero that would mean all.
            (Some(instance), _) if instance.spec.namespaces.is_empty() => {
                format!("DisasterInstance {name} protects nothing. Set spec.namespaces.")
            }
            (Some(instance), Some(config)) => return Ok((instance, config)),
        };
        unmet(why)
    }

    pub(super) fn restore_spec(&self, run: &Run) -> Result<AppRestoreSpec, Fault> {
        let sync = &self.observed.sync;
        let (instance, config) = self.parents()?;
        // A repair only finishes what was begun, and a failover may wait for it.
        if let Some(overlap) = conditions::get(instance.conditions(), OVERLAP)
            && run.trigger != Cause::Repair
        {
            return unmet(overlap.message.clone());
        }
        let request = templates::Request {
            part: sync.part,
            instance,
            config,
            sites: &self.observed.sites,
            point: run,
            trafficless: sync.trafficless.as_ref(),
            // Not the state Initializing: the first failure ends that.
            first: sync
                .status
                .last_success
                .as_ref()
                .is_none_or(|run| run.backup_name.is_none()),
            drill: None,
        };
        let mut spec = templates::restore(&request)
            .map_err(|why| Fault::new(BUILD_RESTORE_SPEC_FAILED, why))?;
        // Whatever the policy says: the standby's objects may be the damage.
        if run.is_of_point() && sync.part == Part::Resources {
            spec.template.existing_resource_policy = Some("update".into());
        }
        Ok(spec)
    }
}

fn unmet<T>(why: String) -> Result<T, Fault> {
    Err(Fault::new(reason::DEPENDENCY_FAILED, why))
}
