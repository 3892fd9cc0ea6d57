//! Online verification. DRBD's state is the same after one that completed and one that was aborted, so a comparison counts
//! only if this process began it and has seen every event since.

use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};

use farshore_site_recovery_api::drbd::{DiskState, ReplicationState};
use farshore_site_recovery_core::drbd::model::{ResourceState, Series, VerifyStep};

use super::Drbd;
use crate::kernel::KernelError;

impl Drbd {
    fn verify_steps(&self) -> MutexGuard<'_, BTreeMap<String, VerifyStep>> {
        self.verify_steps
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn verify(&self, name: String, step: VerifyStep) -> Result<(), KernelError> {
        let commands: &[&[&str]] = match (step, self.series().await?) {
            // Without a start, DRBD continues where an aborted verification ended.
            (VerifyStep::Compare(_), _) => &[&["--", "--start=0", "verify"]],
            // DRBD 9 resyncs nothing when it reconnects with the same data generation.
            (VerifyStep::Resync(_), Series::V9) => {
                &[&["--", "--reset-bitmap=no", "invalidate-remote"]]
            }
            (VerifyStep::Resync(_), Series::V84) => &[&["disconnect"], &["connect"]],
        };
        // First: the connection may be lost before the command has ended.
        self.verify_steps().insert(name.clone(), step);
        for words in commands {
            if let Err(error) = self.drbdadm(&name, words).await {
                self.verify_steps().remove(&name);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Discards the comparison of one resource, or of all. DRBD resumes a resync by itself.
    pub(super) fn discard_comparison(&self, resource: Option<&str>) {
        self.verify_steps().retain(|name, step| {
            matches!(step, VerifyStep::Resync(_)) || resource.is_some_and(|r| r != name.as_str())
        });
    }

    /// The last step that still counts for a resource in this state.
    pub(super) fn verify_step(&self, state: &ResourceState) -> Option<VerifyStep> {
        if state.replication_state != ReplicationState::Established
            || state.disk_state.min(state.peer_disk_state) != DiskState::UpToDate
        {
            self.discard_comparison(Some(&state.name));
        }
        self.verify_steps().get(&state.name).copied()
    }
}
