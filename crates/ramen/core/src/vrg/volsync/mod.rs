//! The PVCs that VolSync replicates, because their storage has only snapshots.
//!
//! The primary has a ReplicationSource for each (`source`). The standby receives into the PVC `<name>-vs-replica`, and keeps a
//! snapshot of the last complete transfer (`destination`, `snapshots`). A change of roles passes the volume between these
//! two PVCs, so that no full copy is made and only the differences cross the link afterwards (`restore`, `replica`):
//!
//! ```text
//!                      demotion                         a snapshot of it is ready
//! application's PVC ─────────────► replica, original ──────────────────────────► replica, receiving
//!         ▲                              │ any promotion                               │
//!         └──────────────────────────────┴─────────────────────────────────────────────┘
//!                        relocation: the same volume; failover: a new one, from the newest snapshot
//! ```

mod destination;
mod movers;
mod objects;
mod parts;
mod received;
mod replica;
mod restore;
mod snapshots;
mod source;

use farshore_common::words::list;
use farshore_common::{Problem, conditions};
use farshore_ramen_api::conditions::{REPLICAS_RETAINED, VOLSYNC_READY};
use jiff::SignedDuration;

pub(super) use destination::{receive, remove};
pub use objects::{Key, Mover, Objects};
pub(super) use parts::Obstacle;
pub(crate) use received::Received;
pub(super) use restore::restore;
pub(super) use source::{is_prepared, send};

use super::{POLL, Pass};

/// How long the key or a load balancer may take.
const SETUP_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

/// Sets VolSyncReady, and tells the hub which key this cluster has.
pub(super) fn report(pass: &mut Pass) {
    let o = pass.o;
    if pass.status.left_out_pvcs.is_empty() {
        pass.report.remove(REPLICAS_RETAINED);
    }
    let is_unused = parts::sources(&pass.status).is_empty() && pass.status.rd_info.is_empty();
    if is_unused || !o.may_use_volsync() {
        (pass.status.vol_sync, pass.status.rd_info) = (None, Vec::new());
        return pass.report.remove(VOLSYNC_READY);
    }
    let status = pass.status.vol_sync.get_or_insert_default();
    status.key_namespace.clone_from(&o.operator_namespace);
    status.key_id = o.volsync.key.as_ref().map(Key::id).unwrap_or_default();
    if let Some(problem) = pass.refused_replica.take() {
        return pass.report.set(VOLSYNC_READY, false, "Error", problem);
    }
    let all = std::mem::take(&mut pass.volsync_problems);
    if all.is_empty() {
        return pass.report.remove(VOLSYNC_READY);
    }
    // No watch reports the key, or that VolSync was installed.
    pass.requeue = pass.requeue.min(POLL);
    let since = conditions::get(&pass.report.conditions, VOLSYNC_READY);
    let since = since.map(|it| it.last_transition_time.0);
    let is_error = all.iter().any(|it| !it.is_passing) || pass.has_lasted(since, SETUP_TIMEOUT);
    let mut causes = Vec::from_iter(all.into_iter().map(|it| it.cause));
    causes.sort();
    causes.dedup();
    let problem = Problem::new("VolSync is not ready on this cluster", list(&causes));
    let reason = if is_error { "Error" } else { "Progressing" };
    pass.report.set(VOLSYNC_READY, false, reason, problem);
}
