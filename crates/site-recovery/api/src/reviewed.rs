//! The kinds that admission webhooks review.

use farshore_common::admission::Reviewed;

use crate::{
    DRBDReplicationPolicy, DRBDResource, FailoverRequest, ProtectionGroup, ProtectionRequest,
    ProtectionZone, RPOEvent, RestoreRequest, TestFailover,
};

macro_rules! reviewed {
    ($($kind:ty),+) => { $(
        impl Reviewed for $kind {
            fn is_leaving(&self) -> bool {
                self.metadata.deletion_timestamp.is_some()
            }
            fn same_spec(&self, other: &Self) -> bool {
                self.spec == other.spec
            }
        }
    )+ };
}
reviewed!(
    DRBDReplicationPolicy,
    DRBDResource,
    FailoverRequest,
    ProtectionGroup,
    ProtectionRequest,
    ProtectionZone,
    RPOEvent,
    RestoreRequest,
    TestFailover
);
