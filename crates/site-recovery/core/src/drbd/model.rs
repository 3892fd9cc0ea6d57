//! One DRBD resource on one node: its configuration and its state as `drbdsetup status` tells it.
//! Each replicated volume is a resource of its own with one volume 0, since each has a port of its
//! own.

use farshore_site_recovery_api::drbd::{
    ConnectionState, DiskState, Protocol, ReplicationState, Role,
};
use farshore_site_recovery_api::replication_policy::{NetOptions, ResyncRate};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// The release series of a DRBD kernel module. They differ in configuration syntax, metadata and commands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Series {
    /// 8.4, which comes with Linux.
    V84,
    /// 9, which Farshore is made for.
    #[default]
    V9,
}

/// A secret: neither `Debug` nor serialisation shows it.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    /// The secret itself, for the kernel and its configuration file alone.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl<S: Into<String>> From<S> for Secret {
    fn from(secret: S) -> Self {
        Self(secret.into())
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("***")
    }
}

impl Serialize for Secret {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str("***")
    }
}

/// Configuration of one DRBD resource: what a `resource` section of a `.res` file holds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceConfig {
    /// DRBD's name of the resource.
    pub name: String,
    /// UID of the DRBDResource: what an earlier one of the same name has left is not this one's.
    pub owner: String,
    /// Minor number of the device, the same on both nodes.
    pub minor: i32,
    /// Replication protocol.
    pub protocol: Protocol,
    /// Shared secret of the peers; at most 63 characters.
    pub shared_secret: Secret,
    /// This node.
    pub local: Host,
    /// The other node.
    pub peer: Host,
    /// Device of the data on this node.
    pub disk: String,
    /// Device of the metadata on this node.
    pub meta_disk: String,
    /// Size in bytes that the replicated device shall have. Not part of the file: a device that is smaller is resized.
    pub size_bytes: i64,
    /// Network parameters.
    pub net: NetOptions,
    /// Resynchronisation speed.
    pub resync_rate: ResyncRate,
    /// Whether I/O waits while the peer is away. DRBD 9 only.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict: bool,
    /// In strict mode: whether I/O also waits while either disk is not UpToDate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub two_copies: bool,
    /// The witness's term for which it is strict. Not part of the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<i64>,
    /// Whether it connects only with TLS.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
}

/// One side of a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Host {
    /// Cluster of the node; the file calls the host by it, as nodes of two clusters may have one name.
    pub cluster: String,
    /// Name of the node in its cluster.
    pub node: String,
    /// DRBD node id: 0 or 1.
    pub node_id: i32,
    /// IP address.
    pub address: String,
    /// TCP port.
    pub port: i32,
}

/// State of one DRBD resource on one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceState {
    /// DRBD's name of the resource.
    pub name: String,
    /// UID of the DRBDResource that it was configured for, where that is known.
    #[serde(default)]
    pub owner: Option<String>,
    /// The witness's term that it was configured for. The node remembers it, so a site's old backup cannot end it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<i64>,
    /// Minor number.
    pub minor: i32,
    /// Role on this node.
    pub role: Role,
    /// Data on this node.
    pub disk_state: DiskState,
    /// Size of the device in bytes; DRBD clips it silently when the metadata is too small.
    pub size_bytes: i64,
    /// Size in bytes of the disk below the device, where that is known.
    #[serde(default)]
    pub backing_bytes: Option<i64>,
    /// Whether the device is known to be open (a VM uses it). drbd-utils tells it from 9.29 on; DRBD refuses to give up an
    /// open device either way.
    pub open: bool,
    /// What the node has stacked on the device. It outlasts the VM, and keeps the device open.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holders: Vec<Holder>,
    /// Connection to the peer.
    pub connection_state: ConnectionState,
    /// Role of the peer.
    pub peer_role: Role,
    /// Replication to the peer. It is Established during a verification, which changes nothing about it.
    pub replication_state: ReplicationState,
    /// Data of the peer as seen from here.
    pub peer_disk_state: DiskState,
    /// Bytes that differ; goes on counting while disconnected.
    pub out_of_sync_bytes: i64,
    /// Progress of a running sync, 0 to 100; 100 when none runs and nothing differs.
    pub sync_percent: i32,
    /// Whether the kernel called the `split-brain` helper: the only sure sign of split brain, since
    /// StandAlone alone also follows a disconnect.
    pub split_brain: bool,
    /// Whether I/O is suspended for lack of quorum. A Secondary in this state cannot be promoted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_quorum: bool,
    /// Whether I/O is suspended by `drbdsetup suspend-io`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub suspended: bool,
    /// Whether writes that were in flight when quorum was lost wait for their acknowledgement.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub holds_writes: bool,
    /// Bytes written to this node's disk since it was attached.
    #[serde(default)]
    pub written_bytes: i64,
    /// Whether an online verification runs: VerifyS or VerifyT.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub verifying: bool,
    /// How far it has come. DRBD 8.4 does not report that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comparison: Option<Comparison>,
    /// The last step of a verification that was begun, unless it may have been aborted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verify_step: Option<VerifyStep>,
    /// Whether the kernel connects only with TLS. That cannot change while it is connected.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
}

/// The progress of one disk's online verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Comparison {
    /// The bytes that are not compared yet.
    pub bytes_left: i64,
    /// The average rate; 0 until it is known.
    pub bytes_per_second: i64,
}

/// A step of online verification for one disk, with the time that identifies its run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VerifyStep {
    /// Marks the blocks that differ as out of sync.
    Compare(Timestamp),
    /// Copies the marked blocks to the peer.
    Resync(Timestamp),
}

impl ResourceState {
    /// Whether this is a Primary whose I/O waits.
    pub fn is_frozen(&self) -> bool {
        self.role == Role::Primary && (self.no_quorum || self.suspended)
    }

    /// Without what changes with each write, so that two states of a busy device are equal.
    #[must_use]
    pub fn without_traffic(self) -> Self {
        Self {
            written_bytes: 0,
            ..self
        }
    }
}

/// A volume as the kubelet has attached it to a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Disk {
    /// Where a Filesystem volume is mounted. Its content is the file `disk.img` there.
    pub folder: Option<String>,
    /// The block device: the volume itself, or the loop device over its image.
    pub device: Option<String>,
    /// Size of that device.
    pub device_bytes: Option<i64>,
    /// Size of the volume or of its image; none without an image.
    pub bytes: Option<i64>,
    /// The size that its content can have: that of the volume, or what the file system has room for.
    pub room: i64,
    /// Whether the agent may not write to the image, as on an NFS export that squashes root.
    pub read_only: bool,
}

/// A device that the node has stacked on a disk, on one of its partitions, or on a loop device over it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Holder {
    /// What it is.
    pub kind: HolderKind,
    /// Its name in the device mapper, or else in `/dev`.
    pub name: String,
}

/// What a [`Holder`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum HolderKind {
    /// A logical volume of the guest.
    LogicalVolume,
    /// An md array of the guest.
    Array,
    /// A partition that kpartx has mapped.
    PartitionMap,
    /// A multipath device, of which the disk is a path.
    Multipath,
    /// Anything else.
    Other,
}

/// What keeps a node from serving a volume's address, port and minor number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Conflict {
    /// No interface has the address.
    Address,
    /// Something listens on the port.
    Port,
    /// The DRBD device exists.
    Minor,
}

/// Size of the flexible metadata for so much data and one peer: 36 KiB and a bit for each 4 KiB, in whole MiB.
pub fn metadata_bytes(data_bytes: i64) -> i64 {
    const MIB: u64 = 1 << 20;
    let bitmap = data_bytes.max(0).unsigned_abs().div_ceil(32 * 1024);
    (36 * 1024 + bitmap).next_multiple_of(MIB).cast_signed()
}
