//! Brings the PVCs of one application into the state that its VRG asks for.
//!
//! As primary: `restore` PVs and PVCs from the store, `classify` them by how they are replicated, mark and promote them
//! (`primary`), and `upload` them. As `secondary`: wait until nothing uses them, save their `unreplicated` writes, demote, and
//! let them go. `global` has the rules for a VolumeGroupReplication that many VRGs share, and `volsync` those for PVCs that
//! the storage does not mirror.
//!
//! The status says what was observed, and is written before the steps. What these bring about is seen by the next decision.

mod accounts;
mod ceph;
mod classify;
mod cleanup;
pub mod contents;
mod delete;
mod destination;
mod doubts;
mod first_sync;
mod foreign;
mod global;
pub mod inventory;
pub mod kube_objects;
mod left_out;
mod localize;
pub mod needs;
mod outsiders;
mod pools;
mod primary;
mod pvc;
mod rbd_syncs;
pub mod relocation;
mod removed;
mod replication;
mod restore;
mod secondary;
mod snapshot_source;
mod summary;
#[cfg(test)]
mod tests;
mod unreplicated;
mod upload;
mod user_ranges;
mod verdict;
pub mod volsync;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::conditions::{self, Truth, whole_second};
use farshore_common::converge::Write;
use farshore_common::meta::{self, annotation, label};
use farshore_common::object::Object;
use farshore_common::projection::Pod;
use farshore_common::storage::Snapshot;
use farshore_common::storage::mark::Engine;
use farshore_common::text::shell;

use farshore_common::{Cause, Note, Problem, object, same_but_for};
use farshore_ramen_api::conditions::{
    AUTO_CLEANUP, CLUSTER_DATA_PROTECTED, CLUSTER_DATA_READY, DATA_PROTECTED, DATA_READY,
    KUBE_OBJECTS_READY, NO_CLUSTER_DATA_CONFLICT, RECONCILED, STANDBY_READY,
};
use farshore_ramen_api::config::{self, RamenConfig};
use farshore_ramen_api::meta::{NO_S3, annotations, finalizers, labels};
use farshore_ramen_api::vrg::{Role, State, VolumeReplicationGroupStatus};
use farshore_ramen_api::{Action, VolumeReplicationGroup};
pub use global::{Sibling, users};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, Time};
pub use outsiders::Outsider;
use serde_json::{Value, json};

use super::epoch;
use super::peer_classes::Classes;
use super::permission::{self, Permission};
use super::report::{Report, holds, is_error, with_last_error};
use super::stored::{Pv, Pvc, Stored, Stores};

/// Time between two looks at a VRG that waits for nothing: a store may have lost what it held.
const IDLE_INTERVAL: Duration = Duration::from_mins(10);
/// The same while it waits for a store or a deadline, of which no watch tells.
const POLL: Duration = Duration::from_secs(15);

/// Fields of the status that leave `lastUpdateTime` alone. A secondary would read all its objects again after each sync and
/// each comparison: see [`Observed::inventory_since`].
const UNDATED: &[&str] = &[
    "rdInfo",
    "volSync",
    "comparison",
    "inventory",
    "needs",
    "cephPools",
];

/// What the decision needs. Its methods say which of its fields must be read.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The VRG.
    pub vrg: VolumeReplicationGroup,
    /// Namespace of the operator.
    pub operator_namespace: String,
    /// Its settings.
    pub config: RamenConfig,
    /// The PVCs in [`Self::namespaces`], and those elsewhere that [`Self::owned`] selects.
    pub claims: Vec<Pvc>,
    /// The cluster's classes, for a primary.
    pub classes: Classes,
    /// The ConfigMaps of [`Self::ceph_configs_to_read`] that could be read.
    pub ceph_configs: Vec<Value>,
    /// The stores, as far as [`Self::reads_stores`] says.
    pub stores: Stores,
    /// The stores of [`Self::former_profiles`].
    pub former_stores: Stores,
    /// The PVs of [`Self::volume_names`] that exist.
    pub volumes: Vec<Pv>,
    /// The VolumeReplications and VolumeGroupReplications in the namespaces that it has or had, and the shared one.
    pub replications: Vec<Value>,
    /// The VolumeGroupReplicationContents of those.
    pub contents: Vec<Value>,
    /// The pods in the namespaces of its PVCs, for a secondary that has PVCs, and in those of [`Self::awaited_workloads`].
    pub pods: Vec<Pod>,
    /// The VolumeAttachments of its PVs, likewise.
    pub attachments: Vec<Value>,
    /// The VRGs of its global group on this cluster, itself among them.
    pub siblings: Arc<Vec<Sibling>>,
    /// What [`users`] finds of the whole group. It is read just before the shared VGR is demoted.
    pub group_users: Vec<String>,
    /// What [`relocation::bystanders`] finds, before a relocation stops the application and before it demotes the shared VGR.
    pub bystanders: Vec<String>,
    /// The other volumes on its group's storage, if [`Self::reads_outsiders`]. Their pods are among [`Self::pods`].
    pub outsiders: Option<Vec<Outsider>>,
    /// The StatefulSets in [`Self::stateful_set_namespaces`], once they are read.
    pub stateful_sets: Option<Vec<relocation::StatefulSet>>,
    /// Whether the hub says that its DRPC leaves the group.
    pub leaving: bool,
    /// Why the steps of the last decision failed.
    pub last_error: Option<Cause>,
    /// Its Recipe and Velero's objects.
    pub kube_objects: kube_objects::KubeObjects,
    /// What the application needs.
    pub needs: needs::Check,
    /// The objects on this cluster.
    pub inventory: inventory::Check,
    /// VolSync's objects, if [`Self::reads_volsync`].
    pub volsync: volsync::Objects,
    /// The snapshots of its unreplicated data in [`Self::unreplicated_namespaces`].
    pub unreplicated: Vec<Snapshot>,
    /// Those of [`Self::namespaces_to_check`] that are being deleted.
    pub deleted_namespaces: BTreeSet<String>,
    /// All namespaces if [`Self::reads_all_namespaces`], else those of [`Self::namespaces`] that exist.
    pub cluster_namespaces: Vec<Value>,
}

/// How much of the stores a decision needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reading {
    /// Nothing.
    Nothing,
    /// The VRG in each, to see whether it is up to date.
    Heads,
    /// Everything; one store that has it is enough.
    Any,
    /// Everything in each.
    All,
}

/// One thing to do.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Adds the VRG's finalizer.
    AddFinalizer,
    /// Removes it.
    RemoveFinalizer,
    /// Labels the VRG as one of this global group.
    Join(String),
    /// Writes an object that is this VRG's alone.
    Write(Write),
    /// Writes the shared VGR. Only a decision on siblings that were read after its lock was taken may do so.
    WriteShared(Write),
    /// Makes the store of this profile hold this and nothing else.
    Store(String, Box<Stored>),
    /// Deletes what the store of this profile holds.
    DeleteStored(String),
    /// For `kubeObjectProtection`. These come last, and are taken even if another step has failed.
    KubeObjects(kube_objects::Step),
}

/// What follows.
#[derive(Clone, Debug)]
pub struct Decision {
    /// The status, to be written first.
    pub status: VolumeReplicationGroupStatus,
    /// What to do then, in order.
    pub steps: Vec<Step>,
    /// Events.
    pub notes: Vec<Note>,
    /// When to look again at the latest.
    pub requeue: Duration,
}

impl Observed {
    /// The VRG alone, before anything else is read.
    pub fn new(vrg: VolumeReplicationGroup, operator_namespace: &str, config: RamenConfig) -> Self {
        Self {
            volsync: volsync::Objects::new(&vrg),
            vrg,
            operator_namespace: operator_namespace.into(),
            config,
            claims: Vec::new(),
            classes: Classes::default(),
            ceph_configs: Vec::new(),
            stores: Vec::new(),
            former_stores: Vec::new(),
            volumes: Vec::new(),
            replications: Vec::new(),
            contents: Vec::new(),
            pods: Vec::new(),
            attachments: Vec::new(),
            siblings: Arc::default(),
            group_users: Vec::new(),
            bystanders: Vec::new(),
            outsiders: None,
            stateful_sets: None,
            leaving: false,
            last_error: None,
            kube_objects: Default::default(),
            needs: Default::default(),
            inventory: Default::default(),
            unreplicated: Vec::new(),
            deleted_namespaces: BTreeSet::new(),
            cluster_namespaces: Vec::new(),
        }
    }

    /// The status that the last decision left.
    pub fn recorded(&self) -> &VolumeReplicationGroupStatus {
        VolumeReplicationGroupStatus::or_empty(Some(&self.vrg))
    }

    /// The namespaces of its PVCs. None if it names some that it has no right to.
    pub fn namespaces(&self) -> Vec<&str> {
        let own = meta::namespace(&self.vrg.metadata);
        match &self.vrg.spec.protected_namespaces[..] {
            [] => vec![own],
            named if own == self.config.ramen_ops_namespace => {
                named.iter().map(String::as_str).collect()
            }
            _ => Vec::new(),
        }
    }

    /// What selects its PVCs there.
    fn selector(&self) -> &LabelSelector {
        self.recipe_selector()
            .unwrap_or(&self.vrg.spec.pvc_selector)
    }

    /// The label selector for all that it has marked or made. None if its name does not fit a label.
    pub fn owned(&self) -> Option<String> {
        let (namespace, name) = meta::namespace_and_name(&self.vrg.metadata);
        let keys = (labels::OWNER_NAMESPACE, labels::OWNER_NAME);
        (name.len() <= 63).then(|| format!("{}={namespace},{}={name}", keys.0, keys.1))
    }

    /// The S3 profiles that it no longer names, once its deletion has come to empty them.
    pub fn former_profiles(&self) -> Vec<String> {
        let due = self.is_deleted() && self.is_home() && self.held().next().is_none();
        let mut former = self.recorded().s3_profiles.clone();
        former.retain(|profile| due && !self.vrg.spec.s3_profiles.contains(profile));
        former
    }

    /// Whether it is a secondary that has nothing left to demote.
    pub fn is_standby(&self) -> bool {
        !self.is_primary() && !self.is_deleted() && self.held().next().is_none()
    }

    /// Name of the shared VGR, if it is one of a global group.
    pub fn global(&self) -> Option<&str> {
        Some(label(&self.vrg.metadata, labels::GLOBAL_VGR)).filter(|name| !name.is_empty())
    }

    /// Whether it is to be primary.
    pub fn is_primary(&self) -> bool {
        self.vrg.spec.role() == Some(Role::Primary)
    }

    /// Whether it is being deleted.
    pub fn is_deleted(&self) -> bool {
        self.vrg.metadata.deletion_timestamp.is_some()
    }

    /// The PVCs that it selects or holds.
    pub fn members(&self) -> impl Iterator<Item = &Pvc> {
        self.claims
            .iter()
            .filter(|claim| self.selects(claim) || self.holds(claim))
    }

    /// How much of the stores must be read, once the PVCs are.
    pub fn reads_stores(&self) -> Reading {
        match self.vrg.state() {
            _ if !self.is_primary() && !self.is_deleted() && self.asks_stores() => Reading::Any,
            _ if !self.is_primary() => Reading::Nothing,
            _ if self.is_deleted() => Reading::All,
            _ if restore::is_needed(self) => Reading::Any,
            _ if self.awaits_application() => Reading::Nothing,
            _ if self.is_recovering() && self.is_home() => Reading::Any,
            // Not before: a store that died with its site must not hold up the promotion.
            Some(State::Primary) => Reading::Heads,
            _ if self.is_vacated() => Reading::Heads,
            _ => Reading::Nothing,
        }
    }

    /// Whether a secondary must know whose a PVC is, or whether it could restore. A mere demotion waits for no store.
    fn asks_stores(&self) -> bool {
        let unchecked = self.vrg.status.as_ref().is_none_or(|status| {
            status.observed_generation != self.vrg.metadata.generation
                || conditions::get(&status.conditions, STANDBY_READY).is_some()
        });
        foreign::unheld(self).next().is_some() || (unchecked && self.is_standby())
    }

    /// The PVs that must be read, once the stores are.
    pub fn volume_names(&self) -> BTreeSet<String> {
        let stored = super::stored::newest(&self.stores)
            .filter(|_| self.is_primary())
            .into_iter()
            .flat_map(|stored| stored.claims().map(|(_, volume)| volume));
        self.members()
            .chain(self.snapshot_sources())
            .map(pvc::volume_name)
            .chain(stored)
            .chain(self.volsync_volumes())
            .filter(|name| !name.is_empty())
            .map(Into::into)
            .collect()
    }

    fn selects(&self, claim: &Pvc) -> bool {
        self.matches(claim) && other_engine(claim).is_none()
    }

    /// Whether its spec asks for a PVC, whichever engine protects that.
    fn matches(&self, claim: &Pvc) -> bool {
        self.namespaces().contains(&object::namespace(claim))
            && self.has_volume(claim)
            && !pvc::is_ephemeral(claim)
            && !pvc::is_for_replication(claim)
    }

    /// Whether no VRG protects a PVC.
    fn leaves_out(&self, claim: &Pvc) -> bool {
        !(self.selects(claim)
            || object::is_deleted(claim)
            || pvc::is_protected(claim)
            || pvc::is_for_replication(claim))
    }

    fn owns(&self, object: &dyn Object) -> bool {
        let owner = (
            object::label(object, labels::OWNER_NAMESPACE),
            object::label(object, labels::OWNER_NAME),
        );
        // RamenDR has not always set labels.
        let controls = |by: object::Owner| self.vrg.metadata.uid.as_deref() == Some(by.uid);
        owner == meta::namespace_and_name(&self.vrg.metadata)
            || object::controller(object).is_some_and(controls)
    }

    fn holds(&self, claim: &Pvc) -> bool {
        // Whoever replaces a PVC's labels removes those of its owner.
        let unlabelled = || object::label(claim, labels::OWNER_NAME).is_empty();
        object::has_finalizer(claim, self.finalizer_for(claim))
            && (self.owns(claim) || (unlabelled() && self.selects(claim)))
    }

    /// The PVCs that it has marked.
    pub fn held(&self) -> impl Iterator<Item = &Pvc> {
        self.claims.iter().filter(|claim| self.holds(claim))
    }

    /// Those of them that the storage replicates.
    fn mirrored(&self) -> impl Iterator<Item = &Pvc> {
        self.held().filter(|claim| !self.uses_volsync_for(claim))
    }

    fn finalizer_for(&self, claim: &Pvc) -> &'static str {
        match self.uses_volsync_for(claim) {
            true => finalizers::VOLSYNC_PVC,
            false => finalizers::PVC,
        }
    }

    /// Its S3 profiles that name a store.
    pub(crate) fn store_profiles(&self) -> Vec<String> {
        let profiles = self.vrg.spec.s3_profiles.iter();
        profiles.filter(|it| *it != NO_S3).cloned().collect()
    }

    /// Whether a stored copy is known to come from this cluster.
    fn has_written(&self, copy: &Stored) -> bool {
        let here = annotation(&self.vrg.metadata, annotations::DESTINATION);
        let mut from = copy.vrg.iter();
        !here.is_empty()
            && from.any(|vrg| annotation(&vrg.metadata, annotations::DESTINATION) == here)
    }

    /// Advice for a store that cannot be read. The hub has settings of its own, which may be right.
    fn check_profiles(&self) -> String {
        format!(
            "Check the store, and on this cluster its profile in ConfigMap {}/{} and its Secret",
            self.operator_namespace,
            config::CLUSTER
        )
    }

    fn volume(&self, claim: &Pvc) -> Option<&Pv> {
        object::find(&self.volumes, "", pvc::volume_name(claim))
    }

    /// Whether a relocation is taking the application away.
    fn is_vacated(&self) -> bool {
        self.vrg.spec.prepare_for_final_sync || self.vrg.spec.run_final_sync
    }

    /// Whether a move has promoted it, and has not placed the application yet. Until then the stores are the source's.
    fn awaits_application(&self) -> bool {
        annotation(&self.vrg.metadata, annotations::AWAITS_APPLICATION) == "true"
    }

    /// Whether the application belongs here, and no move is under way.
    fn is_home(&self) -> bool {
        self.is_primary() && !self.is_vacated() && !self.awaits_application()
    }

    /// The command that grants permissions to this cluster's operator.
    pub fn grant_command(&self, all: &BTreeSet<Permission>) -> String {
        permission::grant_command(self.kubectl("").trim_end(), &self.operator_namespace, all)
    }

    /// A kubectl command for this cluster.
    fn kubectl(&self, rest: &str) -> String {
        match annotation(&self.vrg.metadata, annotations::DESTINATION) {
            "" => format!("kubectl {rest}"),
            cluster => format!("kubectl --context {} {rest}", shell(cluster)),
        }
    }
}

/// Another engine that protects a PVC. One that Ramen already protects stays protected.
fn other_engine(claim: &Pvc) -> Option<Engine> {
    if pvc::is_protected(claim) {
        return None;
    }
    Engine::Ramen.other_than(claim)
}

/// One reconcile of a VRG.
struct Pass<'a> {
    o: &'a Observed,
    status: VolumeReplicationGroupStatus,
    report: Report,
    steps: Vec<Step>,
    notes: Vec<Note>,
    requeue: Duration,
    /// What keeps VolSync from working.
    volsync_problems: Vec<volsync::Obstacle>,
    /// Why VolSync does not write to a replica.
    refused_replica: Option<Problem>,
    /// The PVCs whose resync waits for a snapshot.
    unsaved: Vec<unreplicated::Unsaved>,
    /// The PVCs through which those snapshots are taken, as `namespace/name`.
    snapshot_sources: Vec<String>,
}

impl Pass<'_> {
    fn write(&mut self, writes: impl IntoIterator<Item = Write>) {
        self.steps.extend(writes.into_iter().map(Step::Write));
    }

    /// Whether this much has passed since a time. If not, the VRG is reconciled again when it has.
    fn has_lasted(&mut self, since: Option<Timestamp>, timeout: SignedDuration) -> bool {
        let Some(since) = since else {
            return false;
        };
        let left = timeout - self.report.now.duration_since(since);
        if left.is_positive() {
            self.requeue = self.requeue.min(left.unsigned_abs());
        }
        !left.is_positive()
    }

    /// Sets a condition to False. The hub quotes those that block an action and adds its own command, so they have none.
    fn wait(&mut self, type_: &str, reason: &str, problem: Problem) {
        let error = self.o.last_error.as_ref();
        let reason = match (reason, error) {
            ("Progressing", Some(_)) => "Error",
            _ => reason,
        };
        let message = with_last_error(problem, error);
        self.report.set(type_, false, reason, message);
    }
}

/// Decides.
pub fn decide(o: &Observed, now: Timestamp) -> Decision {
    let (spec, generation) = (&o.vrg.spec, o.vrg.metadata.generation);
    let old = o.vrg.status.clone().unwrap_or_default();
    let report = Report::new(&old.conditions, generation, now);
    let mut pass = Pass {
        o,
        status: old.clone(),
        report,
        steps: Vec::new(),
        notes: Vec::new(),
        requeue: IDLE_INTERVAL,
        volsync_problems: Vec::new(),
        refused_replica: None,
        unsaved: Vec::new(),
        snapshot_sources: Vec::new(),
    };
    for type_ in [
        DATA_READY,
        DATA_PROTECTED,
        CLUSTER_DATA_READY,
        CLUSTER_DATA_PROTECTED,
        KUBE_OBJECTS_READY,
        NO_CLUSTER_DATA_CONFLICT,
    ] {
        pass.report.init(
            type_,
            Truth::Unknown,
            "Initializing",
            "Initializing VolumeReplicationGroup",
        );
    }
    pass.report
        .unused(AUTO_CLEANUP, "Workloads are not removed by the operator");
    pass.report.unsupported(&[
        (
            "spec.staticIPTranslationSpec",
            spec.static_ip_translation_spec.is_some(),
        ),
        (
            "spec.volSync",
            !o.may_use_volsync()
                && (spec.vol_sync.as_ref())
                    .is_some_and(|fields| fields.0.keys().any(|key| key != "disabled")),
        ),
    ]);
    if o.is_deleted() {
        if kube_objects::release(&mut pass) {
            delete::run(&mut pass);
        }
    } else if let Some(why) = fault(o) {
        pass.report.set(DATA_READY, false, "Error", why);
        kube_objects::interrupt(&mut pass, "the spec of the VRG is invalid");
    } else {
        if !meta::has_finalizer(&o.vrg.metadata, finalizers::VRG) {
            pass.steps.push(Step::AddFinalizer);
        }
        pass.status.observed_epoch = Some(epoch(&o.vrg.metadata))
            .filter(|epoch| *epoch > 0)
            .or(old.observed_epoch);
        if o.is_primary() {
            kube_objects::adopt(&mut pass);
            primary::run(&mut pass)
        } else {
            pass.status.rbd_syncs.clear();
            secondary::run(&mut pass)
        }
        snapshot_source::prune(&mut pass);
        unreplicated::report(&mut pass);
        volsync::report(&mut pass);
        kube_objects::run(&mut pass);
        needs::run(&mut pass);
    }
    report_failure(&mut pass);
    date_errors(&mut pass);
    let Pass {
        mut status,
        report,
        steps,
        mut notes,
        requeue,
        ..
    } = pass;
    status.conditions = report.conditions;
    status.observed_generation = generation;
    let is = |type_| holds(&status.conditions, type_, generation);
    // A relocation loses nothing, so its secondary is one only when the other side has everything.
    let synced = o.is_primary() || spec.action != Some(Action::Relocate) || is(DATA_PROTECTED);
    let state = spec
        .role()
        .filter(|_| is(DATA_READY) && synced)
        .map_or(State::Unknown, Role::achieved);
    status.state = Some(state);
    if state != State::Unknown && old.state != status.state && !o.is_deleted() {
        notes.push(Note::normal(
            state.as_str(),
            format!("The volumes are {}", spec.replication_state),
        ));
    }
    status.observed_spec = spec.checksum();
    status.s3_profiles = profiles_so_far(o);
    // Most decisions change nothing, which shows without serializing both.
    if old != status && !same_but_for(UNDATED, &json!(old), &json!(status)) {
        status.last_update_time = Some(Time(whole_second(now)));
    }
    Decision {
        status,
        steps,
        notes,
        requeue,
    }
}

/// Dates an error from its own start, although its condition was False before. The hub lets a short one pass.
fn date_errors(pass: &mut Pass) {
    for type_ in [
        DATA_READY,
        DATA_PROTECTED,
        CLUSTER_DATA_READY,
        CLUSTER_DATA_PROTECTED,
    ] {
        let is_failing = conditions::get(&pass.report.conditions, type_).is_some_and(is_error);
        if is_failing && !pass.o.vrg.condition(type_).is_some_and(is_error) {
            pass.report.restart(type_);
        }
    }
}

/// Sets Reconciled. Not every step has a condition that waits for it.
fn report_failure(pass: &mut Pass) {
    let o = pass.o;
    match o.last_error.as_ref().filter(|_| !pass.steps.is_empty()) {
        Some(error) => pass.report.set(RECONCILED, false, "Error", failure(error)),
        None => pass.report.remove(RECONCILED),
    }
}

fn failure(error: &Cause) -> String {
    format!("The cluster's operator cannot proceed: {error}")
}

/// The status of a VRG for which nothing can be decided, because a read has failed.
pub fn unobserved(
    vrg: &VolumeReplicationGroup,
    error: &Cause,
    now: Timestamp,
) -> VolumeReplicationGroupStatus {
    let old = vrg.status.clone().unwrap_or_default();
    let mut report = Report::new(&old.conditions, vrg.metadata.generation, now);
    report.set(RECONCILED, false, "Error", failure(error));
    VolumeReplicationGroupStatus {
        conditions: report.conditions,
        ..old
    }
}

/// The S3 profiles that may hold something of the VRG. A stored copy knows those from before they were recorded.
fn profiles_so_far(o: &Observed) -> Vec<String> {
    let copies = o.stores.iter().filter_map(|(_, seen)| seen.present());
    let vrgs = copies.filter_map(|copy| copy.vrg.as_ref()).chain([&o.vrg]);
    let named = vrgs.flat_map(|vrg| &vrg.spec.s3_profiles);
    let all = BTreeSet::from_iter(named.chain(&o.recorded().s3_profiles));
    all.into_iter().cloned().collect()
}

/// The first requirement of a selector that is invalid. Such a selector selects nothing, which would release every PVC.
fn invalid_requirement(selector: &LabelSelector) -> Option<usize> {
    let mut all = selector.match_expressions.iter().flatten();
    all.position(|requirement| {
        let has_values = requirement.values.iter().flatten().next().is_some();
        match requirement.operator.as_str() {
            "In" | "NotIn" => !has_values,
            "Exists" | "DoesNotExist" => has_values,
            _ => true,
        }
    })
}

/// Why nothing can be done with this spec.
fn fault(o: &Observed) -> Option<String> {
    let spec = &o.vrg.spec;
    let (given, seen) = (epoch(&o.vrg.metadata), o.vrg.observed_epoch());
    Some(if spec.role().is_none() {
        format!(
            "VolumeReplicationGroup state is invalid: spec.replicationState is {:?}; set it to primary or secondary",
            spec.replication_state
        )
    } else if spec.sync.is_some() == spec.async_.is_some() {
        "VolumeReplicationGroup mode is invalid: set one of spec.sync and spec.async".into()
    } else if o.namespaces().is_empty() {
        format!(
            "VolumeReplicationGroup is not in the admin namespace: spec.protectedNamespaces is allowed in namespace {:?} only",
            o.config.ramen_ops_namespace
        )
    } else if let Some(at) = invalid_requirement(&spec.pvc_selector) {
        format!(
            "spec.pvcSelector.matchExpressions[{at}] is invalid: use In or NotIn with values, or Exists or DoesNotExist without"
        )
    } else if o.owned().is_none() {
        "metadata.name exceeds the label limit of 63 characters. Recreate the VolumeReplicationGroup with a shorter name.".into()
    } else if let Some(why) = &o.volsync.invalid {
        format!("spec.volSync is invalid: {why}")
    } else if spec.dry_run {
        "spec.dryRun is not supported, and nothing is promoted while it is set. Remove the field."
            .into()
    } else {
        let seen = seen.filter(|seen| (1..*seen).contains(&given))?;
        format!(
            "The spec has epoch {given}, but this cluster has seen epoch {seen}: the hub was restored from an old backup. The volumes are unchanged until the DRPC catches up. See the DRPC's condition Available."
        )
    })
}
