//! A guest's TPM and EFI state. In the lab it is the first blocks of a plain claim's volume, or of a DRBD device.
//!
//! The file system on such a device is these blocks and a superblock after them.

use bytes::Bytes;
use farshore_lab::storage::{BLOCK_BYTES, Volume};

/// The label by which KubeVirt finds the claim; its value is the VM's name.
pub const LABEL: &str = "persistent-state-for";
/// The name of the state among a guest's disks in the ledger.
pub const DISK: &str = "persistent-state";
/// The size of the state.
pub const BLOCKS: u64 = 64;

const SUPERBLOCK: u8 = 0xef;

/// The blocks to write to a device, for a file system with the state of a plain claim.
pub fn make_filesystem(plain: &Volume) -> Vec<(u64, Bytes)> {
    let zeros = Bytes::from(vec![0; BLOCK_BYTES]);
    let content = |block| (block, plain.read(block).unwrap_or_else(|| zeros.clone()));
    (0..BLOCKS)
        .map(content)
        .chain([(BLOCKS, Bytes::from(vec![SUPERBLOCK; BLOCK_BYTES]))])
        .collect()
}

/// Whether a device has a file system.
pub fn is_formatted(read: impl Fn(u64) -> Option<Bytes>) -> bool {
    read(BLOCKS).is_some_and(|block| block.iter().all(|byte| *byte == SUPERBLOCK))
}

/// Replaces the state in a plain claim with that of a device.
pub fn export(read: impl Fn(u64) -> Option<Bytes>, plain: &Volume) {
    for block in 0..BLOCKS {
        match read(block) {
            Some(data) => plain.write(block, data),
            None => plain.clear(block),
        }
    }
}
