//! What placement does.

use std::collections::BTreeMap;
use std::ops::Not;

use serde::{Deserialize, Serialize};

/// One write. Steps are executed in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Adds placement's finalizer.
    AddFinalizer,
    /// Writes `spec.nodeName`, `spec.local` and, if there is one, the annotation `node-hostname`.
    Bind {
        node: String,
        address: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        hostname: Option<String>,
    },
    /// Creates a PVC.
    CreateClaim(NewClaim),
    /// Asks for more bytes of a PVC.
    GrowClaim { name: String, bytes: i64 },
    /// Writes the annotation `requested-bytes` of a PVC.
    RecordRequest { name: String, bytes: i64 },
    /// Records how a PVC that holds no data is created next, and deletes it unless it has changed since `version`.
    ReplaceClaim {
        name: String,
        uid: String,
        version: Option<String>,
        with: Fallback,
    },
    /// Creates the anchor pod.
    CreateAnchor(NewAnchor),
    /// Deletes the anchor pod.
    DeleteAnchor { name: String, uid: String },
    /// Deletes an anchor pod whose volumes another one has, without waiting for the kubelet. That cannot unmount a volume
    /// below a loop device, and a pod that stays Terminating keeps all its PVCs.
    ForceDeleteAnchor { name: String, uid: String },
    /// Writes the annotation `bypass-acknowledged`.
    AcknowledgeResync(String),
    /// Removes placement's finalizer.
    RemoveFinalizer,
}

/// A PVC to create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NewClaim {
    /// Name.
    pub name: String,
    /// Storage class.
    pub storage_class: String,
    /// Size in bytes.
    pub bytes: i64,
    /// Whether its volume mode is Filesystem.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub filesystem: bool,
    /// Its access modes; ReadWriteOnce if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub access_modes: Vec<String>,
    /// Whether the DRBDResource owns it, so that it goes with it.
    pub owned: bool,
    /// The node to provision it for, where its class does not wait for the scheduler to name one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selected_node: Option<String>,
}

/// The anchor pod to create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NewAnchor {
    /// Name.
    pub name: String,
    /// Node that it is pinned to.
    pub node: String,
    /// PVCs that it attaches.
    pub claims: Vec<String>,
    /// How it attaches those that are not writable block devices.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub mounts: BTreeMap<String, Mount>,
}

/// How an anchor pod attaches a PVC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mount {
    /// A block device, read-only.
    ReadOnlyBlock,
    /// A file system.
    Filesystem,
    /// A file system, read-only.
    ReadOnlyFilesystem,
    /// A file system that a running VM may use: the container sees none of its files, so that the runtime relabels none.
    FilesystemOfVm,
}

/// How a PVC is recreated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Fallback {
    /// Its least size.
    pub bytes: i64,
    /// Whether it is ReadWriteOnce, whatever the source's is.
    pub read_write_once: bool,
}
