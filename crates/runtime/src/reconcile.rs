//! The result of a reconcile.

use std::time::Duration;

use farshore_common::{Cause, CauseKind};

/// When to reconcile an object again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requeue {
    /// When something changes.
    Change,
    /// After this time, or when something changes.
    After(Duration),
}

impl From<Option<Duration>> for Requeue {
    fn from(after: Option<Duration>) -> Self {
        after.map_or(Self::Change, Self::After)
    }
}

/// Why a reconcile failed: what it was doing and what went wrong.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct ReconcileError(pub Cause);

impl ReconcileError {
    /// An error of this cause or text.
    pub fn new(cause: impl Into<Cause>) -> Self {
        Self(cause.into())
    }

    /// Puts what was being done in front: `reading ProtectionGroup dr-m/shop`.
    #[must_use]
    pub fn during(self, doing: impl std::fmt::Display) -> Self {
        Self(self.0.during(doing))
    }

    /// Whether another writer changed the object meanwhile.
    pub fn is_conflict(&self) -> bool {
        self.0.kind == CauseKind::Conflict
    }
}

impl From<Cause> for ReconcileError {
    fn from(cause: Cause) -> Self {
        Self(cause)
    }
}

impl From<ReconcileError> for Cause {
    fn from(error: ReconcileError) -> Self {
        error.0
    }
}

/// Adds what was being done to an error.
pub trait During<T> {
    /// See [`ReconcileError::during`].
    fn during(self, doing: impl std::fmt::Display) -> Result<T, ReconcileError>;
}

impl<T, E: Into<ReconcileError>> During<T> for Result<T, E> {
    fn during(self, doing: impl std::fmt::Display) -> Result<T, ReconcileError> {
        self.map_err(|e| e.into().during(doing))
    }
}
