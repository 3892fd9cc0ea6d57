//! The type of a DisasterOperation, which an instance's status names too.

string_enum! {
    /// Type of an operation.
    pub enum OperationType {
        Failover = "failover", Reprotect = "reprotect", Undo = "undo", Cancel = "cancel", Reset = "reset",
        Pause = "pause", Resume = "resume", SyncOnce = "synconce", SyncData = "syncdata", SyncResource = "syncresource",
        Drill = "drill", DrillCleanup = "drill-cleanup",
    }
}
