//! Brings the PVCs of one application into the state that its VRG asks for.
//!
//! As primary: `restore` PVs and PVCs from the store, `classify` them by how they are replicated, mark and promote them
//! (`primary`), and `upload` them. As `secondary`: wait until nothing uses them, demote, and let them go. `global` has the
//! rules for a VolumeGroupReplication that many VRGs share.
//!
//! The status says what was observed, and is written before the steps. What these bring about is seen by the next decision.

mod classify;
mod delete;
mod global;
mod primary;
mod pvc;
mod replication;
mod restore;
mod secondary;
mod summary;
#[cfg(test)]
mod tests;
mod upload;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::conditions::{Truth, whole_second};
use farshore_common::meta::{self, annotation, label};
use farshore_common::text::shell;

use farshore_common::{Cause, Note, Problem, object, status_differs};
use farshore_ramen_api::conditions::{
    AUTO_CLEANUP, CLUSTER_DATA_PROTECTED, CLUSTER_DATA_READY, DATA_PROTECTED, DATA_READY,
    HOOKS_READY, KUBE_OBJECTS_READY, NO_CLUSTER_DATA_CONFLICT,
};
use farshore_ramen_api::config::RamenConfig;
use farshore_ramen_api::meta::{annotations, finalizers, labels};
use farshore_ramen_api::vrg::{Role, State, VolumeReplicationGroupStatus};
use farshore_ramen_api::{Action, VolumeReplicationGroup};
pub use global::{Sibling, users};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use super::peer_classes::Classes;
use super::report::{Report, holds, with_last_error};
use super::stored::{Stored, Stores};
use super::{Write, epoch};

/// Time between two looks at a VRG that waits for nothing: a store may have lost what it held.
const IDLE_INTERVAL: Duration = Duration::from_mins(10);
/// The same while it waits for a store or a deadline, of which no watch tells.
const POLL: Duration = Duration::from_secs(15);

/// What the decision needs. Its methods say which of the later fields must be read.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The VRG.
    pub vrg: VolumeReplicationGroup,
    /// Namespace of the operator.
    pub operator_namespace: String,
    /// Its settings.
    pub config: RamenConfig,
    /// The PVCs in [`Self::namespaces`].
    pub claims: Vec<Value>,
    /// The cluster's classes, for a primary.
    pub classes: Classes,
    /// The stores, as far as [`Self::reads_stores`] says.
    pub stores: Stores,
    /// The PVs of [`Self::volume_names`] that exist.
    pub volumes: Vec<Value>,
    /// The VolumeReplications and VolumeGroupReplications in [`Self::namespaces`], or the shared one.
    pub replications: Vec<Value>,
    /// The VolumeGroupReplicationContents of those.
    pub contents: Vec<Value>,
    /// The pods in [`Self::namespaces`], for a secondary that has PVCs.
    pub pods: Vec<Value>,
    /// The VolumeAttachments of its PVs, likewise.
    pub attachments: Vec<Value>,
    /// The VRGs of its global group on this cluster, itself among them.
    pub siblings: Arc<Vec<Sibling>>,
    /// What [`users`] finds of the whole group. It is read just before the shared VGR is demoted.
    pub group_users: Vec<String>,
    /// Whether the hub says that its DRPC leaves the group.
    pub leaving: bool,
    /// Why the steps of the last decision failed.
    pub last_error: Option<Cause>,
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
            vrg,
            operator_namespace: operator_namespace.into(),
            config,
            claims: Vec::new(),
            classes: Classes::default(),
            stores: Vec::new(),
            volumes: Vec::new(),
            replications: Vec::new(),
            contents: Vec::new(),
            pods: Vec::new(),
            attachments: Vec::new(),
            siblings: Arc::default(),
            group_users: Vec::new(),
            leaving: false,
            last_error: None,
        }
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
    pub fn members(&self) -> impl Iterator<Item = &Value> {
        self.claims
            .iter()
            .filter(|claim| self.selects(claim) || self.holds(claim))
    }

    /// How much of the stores must be read, once the PVCs are.
    pub fn reads_stores(&self) -> Reading {
        match self.vrg.status.as_ref().and_then(|status| status.state) {
            _ if !self.is_primary() => Reading::Nothing,
            _ if self.is_deleted() => Reading::All,
            _ if restore::is_needed(self) => Reading::Any,
            _ if self.awaits_application() => Reading::Nothing,
            // Not before: a store that died with its site must not hold up the promotion.
            Some(State::Primary) => Reading::Heads,
            _ if self.is_vacated() => Reading::Heads,
            _ => Reading::Nothing,
        }
    }

    /// The PVs that must be read, once the stores are.
    pub fn volume_names(&self) -> BTreeSet<&str> {
        let stored = super::stored::newest(&self.stores)
            .into_iter()
            .flat_map(|stored| stored.of(super::kinds::PERSISTENT_VOLUME_CLAIM));
        self.members()
            .chain(stored)
            .map(pvc::volume_name)
            .filter(|name| !name.is_empty())
            .collect()
    }

    fn selects(&self, claim: &Value) -> bool {
        object::matches(&self.vrg.spec.pvc_selector, claim)
            && object::label(claim, labels::CREATED_BY_RAMEN) != "true"
            && object::label(claim, "app.kubernetes.io/created-by") != "volsync"
    }

    fn owns(&self, object: &Value) -> bool {
        (
            object::label(object, labels::OWNER_NAMESPACE),
            object::label(object, labels::OWNER_NAME),
        ) == meta::namespace_and_name(&self.vrg.metadata)
    }

    fn holds(&self, claim: &Value) -> bool {
        self.owns(claim) && object::has_finalizer(claim, finalizers::PVC)
    }

    fn volume(&self, claim: &Value) -> Option<&Value> {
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

    /// A kubectl command for this cluster.
    fn kubectl(&self, rest: &str) -> String {
        match annotation(&self.vrg.metadata, annotations::DESTINATION) {
            "" => format!("kubectl {rest}"),
            cluster => format!("kubectl --context {} {rest}", shell(cluster)),
        }
    }
}

/// One reconcile of a VRG.
struct Pass<'a> {
    o: &'a Observed,
    status: VolumeReplicationGroupStatus,
    report: Report,
    steps: Vec<Step>,
    notes: Vec<Note>,
    requeue: Duration,
}

impl Pass<'_> {
    fn write(&mut self, writes: impl IntoIterator<Item = Write>) {
        self.steps.extend(writes.into_iter().map(Step::Write));
    }

    /// Sets a condition to False. The hub quotes those that block an action and adds its own command, so they have none.
    fn wait(&mut self, type_: &str, reason: &str, problem: Problem) {
        let message = with_last_error(problem, self.o.last_error.as_ref());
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
    for type_ in [AUTO_CLEANUP, HOOKS_READY] {
        pass.report
            .set(type_, true, "Unused", "Recipes are not supported");
    }
    pass.report.unsupported(&[
        (
            "spec.kubeObjectProtection",
            spec.kube_object_protection.is_some(),
        ),
        (
            "spec.staticIPTranslationSpec",
            spec.static_ip_translation_spec.is_some(),
        ),
        (
            "spec.volSync",
            spec.vol_sync
                .as_ref()
                .is_some_and(|fields| fields.0.keys().any(|key| key != "disabled")),
        ),
    ]);
    if o.is_deleted() {
        delete::run(&mut pass);
    } else if let Some(why) = fault(o) {
        pass.report.set(DATA_READY, false, "Error", why);
    } else {
        pass.steps.push(Step::AddFinalizer);
        pass.status.observed_epoch = Some(epoch(&o.vrg.metadata))
            .filter(|epoch| *epoch > 0)
            .or(old.observed_epoch);
        if o.is_primary() {
            primary::run(&mut pass)
        } else {
            secondary::run(&mut pass)
        }
    }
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
    if status_differs(&old, &status) {
        status.last_update_time = Some(Time(whole_second(now)));
    }
    Decision {
        status,
        steps,
        notes,
        requeue,
    }
}

/// Why nothing can be done with this spec.
fn fault(o: &Observed) -> Option<String> {
    let spec = &o.vrg.spec;
    let (given, seen) = (
        epoch(&o.vrg.metadata),
        o.vrg
            .status
            .as_ref()
            .and_then(|status| status.observed_epoch),
    );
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
    } else if meta::name(&o.vrg.metadata).len() > 63 {
        "metadata.name exceeds the label limit of 63 characters. Recreate the VolumeReplicationGroup with a shorter name.".into()
    } else if spec.dry_run {
        "spec.dryRun is not supported, and nothing is promoted while it is set. Remove the field."
            .into()
    } else if let Some(seen) = seen.filter(|seen| (1..*seen).contains(&given)) {
        format!(
            "The spec has epoch {given}, but this cluster has seen epoch {seen}: the hub was restored from an old backup. The volumes are unchanged until the DRPC catches up. See the DRPC's condition Available."
        )
    } else {
        return None;
    })
}
