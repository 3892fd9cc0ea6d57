//! What starts an application after the loss of a site when a forced failover cannot. Plans and tools share this.

use crate::instance::{DisasterInstance, StandbyLock};
use crate::operation::{DisasterOperationSpec, OperationType};

/// An operation that starts the application on older data, so it needs the user's consent.
#[derive(Clone, Debug, PartialEq)]
pub struct Fallback {
    /// It supersedes whatever the loss has interrupted. Once it has completed, the other cluster is the primary.
    pub spec: DisasterOperationSpec,
    /// Sentences that name the loss.
    pub loss: String,
}

impl DisasterInstance {
    /// What to request instead of a forced failover if this cluster is lost. None if that failover is the right request, if
    /// the application does not depend on the cluster, or if no consistent copy is known.
    pub fn fallback(&self, lost: &str) -> Option<Fallback> {
        let (primary, secondary) = self.roles()?;
        let forced = |operation_type| DisasterOperationSpec {
            instance_name: self.metadata.name.clone(),
            force: true,
            ..DisasterOperationSpec::of(operation_type)
        };
        let (spec, loss) = match self.standby_lock() {
            Some(StandbyLock::Failover | StandbyLock::Undo) if lost == secondary => (
                forced(OperationType::Cancel),
                format!(
                    "An unfinished operation was taking the application to cluster {lost}. It returns to {primary}, without anything that it wrote on {lost}."
                ),
            ),
            _ if lost != primary => return None,
            Some(StandbyLock::FormerPrimary | StandbyLock::Undo) => (
                forced(OperationType::Undo),
                format!(
                    "Cluster {secondary} has not been synced since the application last ran there. All writes on {lost} since then are missing."
                ),
            ),
            Some(StandbyLock::Failover) | None => {
                let copy = self.status.as_ref()?.older_copy.as_ref()?;
                let spec = match &copy.point {
                    Some(point) => DisasterOperationSpec {
                        point: Some(point.clone()),
                        ..forced(OperationType::Restore)
                    },
                    None => DisasterOperationSpec {
                        allow_incomplete_standby: true,
                        ..forced(OperationType::Failover)
                    },
                };
                (spec, copy.loss.clone())
            }
        };
        Some(Fallback { spec, loss })
    }
}
