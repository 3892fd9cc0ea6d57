//! The type of a DisasterOperation, which an instance's status names too.

use serde::de::value::StrDeserializer;
use serde::{Deserialize, Deserializer};

/// The `operationType` of a failover to a recovery point.
pub const RESTORE: &str = "restore";

/// Reads [`RESTORE`] as a failover.
pub(crate) fn read<'de, D: Deserializer<'de>>(from: D) -> Result<OperationType, D::Error> {
    match String::deserialize(from)?.as_str() {
        RESTORE => Ok(OperationType::Failover),
        other => OperationType::deserialize(StrDeserializer::<D::Error>::new(other)),
    }
}

string_enum! {
    /// Type of an operation.
    pub enum OperationType {
        Failover = "failover", Reprotect = "reprotect", Undo = "undo", Cancel = "cancel", Reset = "reset",
        Pause = "pause", Resume = "resume", SyncOnce = "synconce", SyncData = "syncdata", SyncResource = "syncresource",
        Drill = "drill", DrillCleanup = "drill-cleanup",
    }
}
