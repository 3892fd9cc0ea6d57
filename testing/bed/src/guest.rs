//! The guest of the bed's VMs: appends numbered blocks to each disk, and reports each acknowledged one to the ledger.
//!
//! It uses only the standard library, so that the bed can compile it alone into a small program.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::TcpStream;
use std::os::unix::fs::{FileExt, FileTypeExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

const SIZE: usize = 4096;
/// Linux's values on x86_64. QEMU opens a VM's block devices in the same way, bypassing the page cache.
const O_DIRECT: i32 = 0o40000;
const O_DSYNC: i32 = 0o10000;

#[repr(align(4096))]
struct Aligned<const N: usize>([u8; N]);

fn block(disk: &str, number: u64) -> Aligned<SIZE> {
    let line = format!("{disk} {number}\n");
    let mut block = Aligned([0; SIZE]);
    block
        .0
        .copy_from_slice(&line.repeat(SIZE / line.len() + 1).as_bytes()[..SIZE]);
    block
}

/// How many blocks of this disk the device holds, from the first to the first that is missing or damaged.
fn count(device: &impl FileExt, disk: &str) -> io::Result<u64> {
    let mut buffer = Aligned([0; 64 * SIZE]);
    let mut found = 0;
    loop {
        let length = device.read_at(&mut buffer.0, found * SIZE as u64)?;
        if length < SIZE {
            return Ok(found);
        }
        for read in buffer.0[..length].chunks_exact(SIZE) {
            if read != block(disk, found).0 {
                return Ok(found);
            }
            found += 1;
        }
    }
}

fn open(path: &Path, write: bool) -> io::Result<File> {
    let file = File::options()
        .read(true)
        .write(write)
        .custom_flags(O_DIRECT | O_DSYNC)
        .open(path);
    file.map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
}

#[expect(clippy::disallowed_methods, reason = "a guest runs in real time")]
fn write(ledger: &str, vm: &str, instance: &str) -> io::Result<()> {
    let mut ledger = TcpStream::connect(ledger)?;
    ledger.set_nodelay(true)?;
    let mut disks = Vec::new();
    for entry in fs::read_dir("/dev")? {
        let entry = entry?;
        if entry.file_type()?.is_block_device() {
            let disk = format!("{vm}/{}", entry.file_name().display());
            let device = open(&entry.path(), true)?;
            let found = count(&device, &disk)?;
            ledger.write_all(format!("found {instance} {disk} {found}\n").as_bytes())?;
            disks.push((disk, device, found));
        }
    }
    loop {
        for (disk, device, written) in &mut disks {
            device.write_all_at(&block(disk, *written).0, *written * SIZE as u64)?;
            *written += 1;
            ledger.write_all(format!("wrote {instance} {disk} {written}\n").as_bytes())?;
        }
        std::thread::sleep(Duration::from_millis(500));
    }
}

fn main() -> io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["write", ledger, vm, instance] => write(ledger, vm, instance),
        ["count", device, disk] => writeln!(
            io::stdout(),
            "{}",
            count(&open(device.as_ref(), false)?, disk)?
        ),
        _ => Err(io::Error::other(
            "usage: guest write LEDGER VM INSTANCE | guest count DEVICE DISK",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Memory(Vec<u8>);

    impl FileExt for Memory {
        fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
            io::Read::read(&mut &self.0[offset as usize..], buffer)
        }

        fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
            Err(io::ErrorKind::Unsupported.into())
        }
    }

    #[test]
    fn counting_stops_at_a_damaged_block_and_at_another_disks() {
        let mut device = Memory((0..100).flat_map(|n| block("db01/root", n).0).collect());
        assert_eq!(count(&device, "db01/root").unwrap(), 100);
        assert_eq!(count(&device, "db01/data").unwrap(), 0);
        device.0[71 * SIZE - 1] ^= 1;
        assert_eq!(count(&device, "db01/root").unwrap(), 70);
    }
}
