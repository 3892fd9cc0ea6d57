//! What a guest has written at the start of its disk.

use farshore_site_recovery_api::drbd_resource::Signature;

/// Enough for a GPT of 128 entries on sectors of 4 KiB.
pub(crate) const HEAD_BYTES: usize = 24 << 10;
const MD_MAGIC: [u8; 4] = 0xa92b_4efc_u32.to_le_bytes();
const MBR_LVM: u8 = 0x8e;
/// E6D6D379-F507-44C2-A23C-238F2A3DF928, as it is stored.
const GPT_LVM: &[u8] = b"\x79\xd3\xd6\xe6\x07\xf5\xc2\x44\xa2\x3c\x23\x8f\x2a\x3d\xf9\x28";

pub(crate) fn find(head: &[u8]) -> Vec<Signature> {
    let table = head.get(446..512).filter(|t| t.ends_with(&[0x55, 0xaa]));
    let (entries, _) = table.unwrap_or_default().as_chunks::<16>();
    let types = Vec::from_iter(entries.iter().map(|entry| entry[4]));
    let mut found = Vec::new();
    if types.iter().any(|type_| *type_ != 0) {
        found.push(Signature::PartitionTable);
        if types.contains(&MBR_LVM) || head.chunks(128).any(|entry| entry.starts_with(GPT_LVM)) {
            found.push(Signature::LvmPartition);
        }
    }
    if head
        .chunks(512)
        .take(4)
        .any(|sector| sector.starts_with(b"LABELONE"))
    {
        found.push(Signature::LvmLabel);
    }
    // The superblocks 1.1 and 1.2. Older ones are at the end of the disk.
    if head.chunks(4096).take(2).any(|b| b.starts_with(&MD_MAGIC)) {
        found.push(Signature::RaidMember);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_and_partition_tables_are_told_apart() {
        let mut head = vec![0; HEAD_BYTES];
        let mut with = |at: usize, bytes: &[u8]| {
            head[at..at + bytes.len()].copy_from_slice(bytes);
            find(&head)
        };
        assert!(find(&[]).is_empty() && with(510, &[0x55, 0xaa]).is_empty());
        assert_eq!(with(450, &[0xee]), [Signature::PartitionTable]);
        assert_eq!(
            with(1152, GPT_LVM),
            [Signature::PartitionTable, Signature::LvmPartition]
        );
        assert!(with(510, &[0, 0]).is_empty());
        assert_eq!(with(512, b"LABELONE"), [Signature::LvmLabel]);
        assert!(with(4096, b"\xfc\x4e\x2b\xa9").contains(&Signature::RaidMember));
    }
}
