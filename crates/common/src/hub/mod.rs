//! Who the hub is, for all engines and plans: its identity and epoch, the copies of it that the sites keep, which hub may
//! write those, and how a hub is rebuilt from them. See docs/development/design.md#one-hub.

mod access;
mod copy;
pub mod rebuild;

pub use access::{Access, NEWER_FORMAT, NOT_RECOVERED, Refusal, SUPERSEDED};
pub use copy::{Body, Slot, Stored, only, portable};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};

use crate::kind::{Kind, kind};
use crate::meta;

/// The kind of a hub's record. To create ConfigMaps in `kube-system` would be a far greater permission.
pub const RECORD_KIND: Kind = kind("coordination.k8s.io/v1", "Lease", "leases");
/// The namespace of a hub's record. Its UID is the hub's identity: neither Git nor a backup can give it to another cluster.
pub const NAMESPACE: &str = "kube-system";
/// The name of a hub's record.
pub const RECORD: &str = "farshore-hub";
/// Annotation of the record: the hub's epoch.
pub const EPOCH: &str = "farshore.io/hub-epoch";

/// The condition that reports whether a site has the hub's copy, and its reason while it has.
pub const COPIED: &str = "Copied";
/// Reason of [`COPIED`] while the copy cannot be written.
pub const NOT_COPIED: &str = "NotCopied";

/// A hub, or the writer of a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hub {
    /// UID of its [`NAMESPACE`]. None if a copy does not name its writer.
    pub uid: Option<String>,
    /// It rises each time the hub takes sites over from another.
    pub epoch: i64,
}

/// What a hub stores about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// Its epoch.
    pub epoch: i64,
    /// When `kubectl dr recover` set that.
    pub rebuilt_at: Option<Timestamp>,
    /// The resourceVersion that was read. None if the hub has no record.
    pub version: Option<String>,
}

impl Record {
    /// Reads the Lease. A hub without one has epoch 0.
    pub fn of(lease: Option<&Lease>) -> Self {
        lease.map_or_else(Self::default, |lease| Self {
            epoch: epoch_in(&lease.metadata, EPOCH),
            rebuilt_at: (lease.spec.as_ref()).and_then(|spec| Some(spec.acquire_time.as_ref()?.0)),
            version: lease.metadata.resource_version.clone(),
        })
    }

    /// The Lease to create, or to patch: a conflict if it has changed since it was read.
    pub fn lease(&self) -> Lease {
        Lease {
            metadata: ObjectMeta {
                name: Some(RECORD.into()),
                namespace: Some(NAMESPACE.into()),
                annotations: Some([(EPOCH.into(), self.epoch.to_string())].into()),
                resource_version: self.version.clone(),
                ..ObjectMeta::default()
            },
            spec: Some(LeaseSpec {
                acquire_time: self.rebuilt_at.map(MicroTime),
                ..LeaseSpec::default()
            }),
        }
    }

    /// The record of a hub that is rebuilt and needs at least this epoch. A rebuild that is repeated keeps it. A new
    /// epoch is the time, so that of two hubs that were each rebuilt from one site, the later wins.
    #[must_use]
    pub fn rebuilt(&self, needed: i64, now: Timestamp) -> Self {
        if self.rebuilt_at.is_some() && self.epoch >= needed {
            return self.clone();
        }
        Self {
            epoch: (now.as_second().max(needed)).max(self.epoch.saturating_add(1)),
            rebuilt_at: Some(now),
            version: self.version.clone(),
        }
    }
}

/// The epoch in an annotation. Absent is 0.
pub fn epoch_in(object: &ObjectMeta, annotation: &str) -> i64 {
    meta::annotation(object, annotation).parse().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rebuild_raises_the_epoch_above_all_that_it_has_seen_and_a_repetition_keeps_it() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let first = Record::default().rebuilt(1, at(100));
        assert_eq!(first.epoch, 100);
        assert_eq!(Record::of(Some(&first.lease())), first);
        assert_eq!(first.rebuilt(100, at(200)), first);
        assert_eq!(first.rebuilt(101, at(200)).epoch, 200);
        // The clock of an earlier rebuild was ahead.
        assert_eq!(first.rebuilt(500, at(200)).epoch, 500);
        let upgraded = Record {
            epoch: 300,
            ..Record::default()
        };
        assert_eq!(upgraded.rebuilt(1, at(200)).epoch, 301);
    }
}
