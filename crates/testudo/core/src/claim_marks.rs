//! The marks of an instance's PVCs. See [`farshore_common::storage::mark`].
//!
//! | when | the PVC becomes | in |
//! | --- | --- | --- |
//! | a sync begins to back it up | primary | `sync::source_marks` |
//! | an operation starts the application on it | primary | [`Application::to_primary`] |
//! | the instance finds it on the primary, or sees a pod of the application write to it | primary | `instance::mark_claims` |
//! | the instance or a restore finds that its workload was started unseen | primary | `application::starts` |
//! | a restore has created it, or has other proof | standby | `app_restore::proof` |
//! | its instance is deleted | unmarked | [`removals`] |
//!
//! [`Application::to_primary`]: crate::application::Application::to_primary

use std::collections::BTreeSet;

use farshore_common::object::{Object, annotation, name, namespace, uid};
use farshore_common::projection::Claim;
use farshore_common::storage::mark::{self, Engine, Mark, Owner, Role};
use farshore_testudo_api::sync::SyncStatus;
use serde_json::{Value, json};

/// Annotation of a standby's PVC whose instance was deleted: `<instance>/<UID of the PVC>`. It identifies the PVC, and
/// allows no sync to overwrite it: the application may have run there since.
pub(crate) const FORMER_OWNER: &str = "testudo.softcdata.com/former-owner";

/// Annotation of a PVC: the generations that its workloads had while they were stopped. See `application::starts`.
pub(crate) const STOPPED_AT: &str = "testudo.softcdata.com/stopped-at";

/// A merge patch for a PVC. It fails on another PVC of the same name.
#[derive(Clone, Debug, PartialEq)]
pub struct ClaimPatch {
    pub namespace: String,
    pub name: String,
    pub patch: Value,
}

impl ClaimPatch {
    pub(crate) fn new(claim: &dyn Object, patch: Value) -> Self {
        Self {
            namespace: namespace(claim).into(),
            name: name(claim).into(),
            patch,
        }
    }

    /// The patch that gives a PVC this mark, unless it has it. What was noted for its earlier role ends with that.
    pub(crate) fn marking(claim: &dyn Object, mark: &Mark) -> Option<Self> {
        let mut patch = mark.patch(claim)?;
        if !annotation(claim, STOPPED_AT).is_empty() {
            patch["metadata"]["annotations"][STOPPED_AT] = Value::Null;
        }
        Some(Self::new(claim, patch))
    }
}

/// An instance as the owner of PVCs. Its name outlasts a lost hub, and its UID does not.
pub(crate) fn owner(instance: &str) -> Owner<'_> {
    Owner {
        engine: Engine::Testudo,
        identity: instance,
    }
}

/// The mark of a PVC, if it is this instance's.
pub(crate) fn own_mark<'a>(claim: &'a dyn Object, instance: &str) -> Option<Mark<'a>> {
    Mark::read(claim).filter(|mark| mark.owner == owner(instance))
}

/// The patch that makes a PVC this instance's primary, unless it is that, or another's.
pub(crate) fn to_primary(claim: &Claim, instance: &str) -> Option<ClaimPatch> {
    let (before, owner) = (Mark::read(claim), owner(instance));
    if before.is_some_and(|mark| mark.owner != owner || mark.role == Role::Primary) {
        return None;
    }
    let mark = Mark {
        owner,
        role: Role::Primary,
        volume: before.and_then(|mark| mark.volume),
    };
    ClaimPatch::marking(claim, &mark)
}

/// Whether an unmarked PVC was a standby when an instance of this name was deleted. Any later mark ends that.
pub(crate) fn is_former_standby(claim: &dyn Object, instance: &str) -> bool {
    Mark::read(claim).is_none()
        && annotation(claim, FORMER_OWNER) == format!("{instance}/{}", uid(claim))
        && annotation(claim, mark::ROLE) == Role::Standby.as_str()
}

/// The patches that remove an instance's marks, so that another engine can protect these PVCs. A standby remembers its
/// owner, so that a recreated instance can save it and take it back. A former primary needs a consent.
pub fn removals<'a>(
    claims: impl IntoIterator<Item = &'a Claim>,
    instance: &str,
) -> Vec<ClaimPatch> {
    let removal = |claim: &Claim| {
        let mut patch = if own_mark(claim, instance)?.role == Role::Primary {
            mark::removal(claim)?
        } else {
            let annotations =
                json!({mark::OWNER: null, FORMER_OWNER: format!("{instance}/{}", uid(claim))});
            json!({"metadata": {"uid": uid(claim), "annotations": annotations}})
        };
        if !annotation(claim, STOPPED_AT).is_empty() {
            patch["metadata"]["annotations"][STOPPED_AT] = Value::Null;
        }
        Some(ClaimPatch::new(claim, patch))
    };
    claims.into_iter().filter_map(removal).collect()
}

/// The clusters on which a DataSync may have marked PVCs.
pub fn clusters(status: &SyncStatus) -> BTreeSet<&str> {
    let runs = (status.history.iter())
        .chain(&status.last_success)
        .chain(&status.run);
    runs.flat_map(|run| [&*run.source_cluster, &*run.target_cluster])
        .filter(|cluster| !cluster.is_empty())
        .collect()
}
