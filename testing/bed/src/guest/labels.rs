//! What an installer leaves at the start of a disk, and what makes a node's own programs take it.

/// Where the numbered blocks begin: in the first partition, or in the first logical volume.
pub const START: u64 = 1 << 20;
const SECTOR: u64 = 512;

/// A boot sector with this code and one partition of 8 MiB.
pub fn partition_table(disk: &mut [u8], code: &[u8]) {
    put(disk, 0, code);
    disk[450] = 0x83;
    put(disk, 454, &((START / SECTOR) as u32).to_le_bytes());
    put(disk, 458, &16384_u32.to_le_bytes());
    put(disk, 510, &[0x55, 0xaa]);
}

/// A physical volume on the whole disk, with the volume group `guest` and one logical volume of 8 MiB.
pub fn lvm(disk: &mut [u8]) {
    const AREA: u64 = 4096;
    let [group, physical, logical] = ["g", "p", "l"].map(|letter| letter.repeat(32));
    let text = format!(
        r#"guest {{
        id = "{group}" seqno = 1 format = "lvm2" status = ["READ", "WRITE"] extent_size = 8192 max_lv = 0 max_pv = 0
        physical_volumes {{ pv0 {{ id = "{physical}" status = ["ALLOCATABLE"] dev_size = 18432 pe_start = 2048 pe_count = 2 }} }}
        logical_volumes {{ data {{ id = "{logical}" status = ["READ", "WRITE", "VISIBLE"] segment_count = 1
            segment1 {{ start_extent = 0 extent_count = 2 type = "striped" stripe_count = 1 stripes = ["pv0", 0] }} }} }}
        }}
        contents = "Text Format Volume Group" version = 1 description = "" creation_host = "guest" creation_time = 1
        "#
    ) + "\0";
    let numbers = |all: &[u64]| -> Vec<u8> { all.iter().flat_map(|n| n.to_le_bytes()).collect() };

    let label = &mut disk[512..1024];
    put(label, 0, b"LABELONE\x01");
    put(label, 20, b"\x20\0\0\0LVM2 001");
    put(label, 32, physical.as_bytes());
    // The size, the lists of data areas and of metadata areas, and the extension's version with the flag "in use".
    let areas = [
        9 * START,
        START,
        0,
        0,
        0,
        AREA,
        START - AREA,
        0,
        0,
        0x1_0000_0002,
    ];
    put(label, 64, &numbers(&areas));
    let sum = checksum(&label[20..]);
    put(label, 16, &sum);

    let area = &mut disk[AREA as usize..];
    put(area, 4, b" LVM2 x[5A%r0N*>\x01");
    put(
        area,
        24,
        &numbers(&[AREA, START - AREA, SECTOR, text.len() as u64]),
    );
    put(area, 56, &checksum(text.as_bytes()));
    let sum = checksum(&area[4..512]);
    put(area, 0, &sum);
    put(area, 512, text.as_bytes());
}

fn put(into: &mut [u8], offset: usize, bytes: &[u8]) {
    into[offset..offset + bytes.len()].copy_from_slice(bytes);
}

/// CRC-32 with LVM's initial value.
fn checksum(bytes: &[u8]) -> [u8; 4] {
    let bit = |sum: u32, _| (sum >> 1) ^ ((sum & 1) * 0xedb8_8320);
    let byte = |sum: u32, byte: &u8| (0..8).fold(sum ^ u32::from(*byte), bit);
    bytes.iter().fold(0xf597_a6cf, byte).to_le_bytes()
}
