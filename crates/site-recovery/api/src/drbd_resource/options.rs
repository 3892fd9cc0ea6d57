//! A DRBDResource's `spec.options`, which the zone manager writes.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::drbd_resource::DRBDVolumeSpec;

/// The options of one side.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Options {
    /// The VM may still run on its own disks. Everything is checked and built, but DRBD attaches nothing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub staged: bool,
    /// Writes wait while the peer is away.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub strict: bool,
    /// The policy asks for TLS: the agent reports whether its node can use it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub check_tls: bool,
    /// DRBD connects only with TLS.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
    /// On a strict standby: the VM is off, so no write would wait for this side.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub vm_off: bool,
    /// On a strict primary: an unplanned failover is stopping the VM, which cannot shut down while its disks are suspended.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub power_off: bool,
    /// A planned failover needs the disks, although their node is drained.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub reattach: bool,
    /// The VM has stopped for unprotection: its persistent state is copied to the plain claim.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub export_state: bool,
    /// The backing claim of the persistent state is from a recovery point, so the plain claim is not copied over it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub state_restored: bool,
    /// Both sides are on the same storage, so the standby gets no full resync.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub shares_storage: bool,
    /// The storage class of new metadata and state claims, in place of the disk's.
    pub metadata_class: Option<String>,
    /// The disk that joins is not attached yet: it has not passed its checks, or the VM may still use its claim.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub joining_staged: bool,
    /// The disk that the spec has lost, until its claims are deleted. Only the hub reads it, after it was rebuilt.
    pub leaving: Option<DRBDVolumeSpec>,
    /// On the primary: the verification that is asked for, until it is complete.
    pub verify: Option<VerifyRun>,
    /// What becomes of the blocks that a verification has found to differ.
    pub difference: Option<Difference>,
    /// By `pvcName` of the volume.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub volumes: BTreeMap<String, VolumeOptions>,
}

/// One online verification of all disks of a VM.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifyRun {
    /// When it was asked for, in whole seconds.
    #[schemars(with = "Time")]
    pub at: Timestamp,
    /// Whether the blocks that differ are overwritten on the standby.
    #[serde(default)]
    pub resync: bool,
}

/// The manager's decision about a verification that has found a difference.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Difference {
    /// When that verification was asked for.
    #[schemars(with = "Time")]
    pub run: Timestamp,
    /// What becomes of the standby's blocks.
    pub blocks: Blocks,
}

/// Whether a resync may overwrite the standby's differing blocks.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Blocks {
    /// It may not: they may be the only good copy.
    Kept,
    /// It may, because this side has a recovery point of them.
    Saved,
    /// It may, by a consent or the peer's point.
    Released,
}

/// The options of one volume.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumeOptions {
    /// Access modes of a backing claim that placement creates; ReadWriteOnce if empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub access_modes: Vec<String>,
    /// Size of a Filesystem backing claim. `sizeBytes` is that of the `disk.img` in it.
    pub claim_bytes: Option<i64>,
    /// Where the content comes from, if the backing claim is ours on both sides.
    pub origin: Option<Origin>,
}

/// A claim that is not replicated itself: the volume holds a copy of it.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Origin {
    /// A read-only disk, which other VMs may use too. The initial source copies it while it is staged.
    ReadOnly {
        /// The claim, which exists on the initial source alone.
        claim: String,
    },
    /// KubeVirt's persistent TPM and EFI state. The device holds a file system, and its frontend is a Filesystem claim.
    State {
        /// The plain Filesystem claim that holds the state without protection. Placement creates it where it is missing.
        claim: String,
        /// Its storage class on this side.
        storage_class: String,
    },
}

impl Options {
    /// Whether the VM would freeze without this standby.
    pub fn holds_writes(&self) -> bool {
        self.strict && !self.vm_off
    }

    /// Whether a frozen guest is to be killed. The end of strict mode thaws it instead.
    pub fn powers_off(&self) -> bool {
        self.strict && self.power_off
    }

    /// The origin of the volume on this backing claim.
    pub fn origin(&self, pvc: &str) -> Option<&Origin> {
        self.volumes.get(pvc)?.origin.as_ref()
    }
}
