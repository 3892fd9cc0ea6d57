//! The type of a DisasterOperation, which an instance's status names too.

string_enum! {
    /// Type of an operation.
    pub enum OperationType {
        Failover = "failover", Reprotect = "reprotect", Undo = "undo", Cancel = "cancel", Reset = "reset",
        Pause = "pause", Resume = "resume", SyncOnce = "synconce", SyncData = "syncdata", SyncResource = "syncresource",
        Drill = "drill", DrillCleanup = "drill-cleanup", Restore = "restore",
    }
}

impl OperationType {
    /// Whether it moves the application to the standby. A restore is a failover to a recovery point.
    pub fn fails_over(self) -> bool {
        matches!(self, Self::Failover | Self::Restore)
    }
}
