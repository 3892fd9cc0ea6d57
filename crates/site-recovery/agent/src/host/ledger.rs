//! What the agent remembers of the volumes of a resource, in a file beside its record. It outlives `down`: a node is
//! drained before it restarts, and that is when devices change their names.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::store::{Draft, unable};
use crate::kernel::{KernelError, Owner};

/// A file, by what does not change when its volume is mounted for another pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct FileId {
    /// Device numbers mean nothing after a restart.
    pub boot: String,
    /// `major:minor` of its file system.
    pub device: String,
    pub inode: u64,
}

/// An image, by what outlives a restart of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ImageIdentity {
    pub inode: u64,
    /// When it was created, in seconds.
    pub born: Option<i64>,
}

impl ImageIdentity {
    /// Whether NFS tells a birth time depends on the kernel, which may have changed.
    pub(super) fn matches(self, other: Self) -> bool {
        self.inode == other.inode && self.born.zip(other.born).is_none_or(|(a, b)| a == b)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ledger {
    /// UID of the DRBDResource.
    pub owner: String,
    /// What identified the device of each local PV when it was first seen, by UID of its PVC.
    pub identities: BTreeMap<String, String>,
    /// The image of each Filesystem volume when it was first attached, by UID of its PVC.
    pub files: BTreeMap<String, ImageIdentity>,
    /// The images over which the agent may have put a loop device.
    pub images: BTreeSet<FileId>,
}

/// The files. One resource is reconciled at a time, so they need no lock.
pub(super) struct Ledgers(PathBuf);

impl Ledgers {
    pub(super) fn new(folder: PathBuf) -> Self {
        Self(folder)
    }

    pub(super) fn file(&self, resource: &str) -> PathBuf {
        self.0.join(format!("{resource}.volumes"))
    }

    /// A file that cannot be read is an error: without it, any device would be accepted.
    pub(super) fn read(&self, resource: &str) -> Result<Ledger, KernelError> {
        let file = self.file(resource);
        match fs::read(&file) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Ledger::default()),
            read => read
                .and_then(|bytes| Ok(serde_json::from_slice(&bytes)?))
                .map_err(unable(&file)),
        }
    }

    /// Reads or changes the ledger of an owner. The devices of an earlier owner of the name are forgotten.
    pub(super) fn change<T>(
        &self,
        owner: &Owner,
        change: impl FnOnce(&mut Ledger) -> T,
    ) -> Result<T, KernelError> {
        let before = self.read(&owner.resource)?;
        let mut ledger = before.clone();
        if ledger.owner != owner.uid {
            ledger.owner.clone_from(&owner.uid);
            ledger.identities.clear();
            ledger.files.clear();
        }
        let result = change(&mut ledger);
        if ledger != before {
            let text = serde_json::json!(ledger).to_string();
            Draft::write(self.file(&owner.resource), &text)?.commit()?;
        }
        Ok(result)
    }

    pub(super) fn forget(&self, resource: &str) -> Result<(), KernelError> {
        let file = self.file(resource);
        match fs::remove_file(&file) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(unable(&file)(error)),
            _ => Ok(()),
        }
    }
}
