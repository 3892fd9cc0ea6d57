//! The guest of the bed's VMs: appends numbered blocks to each disk and to its TPM's state, and reports each acknowledged
//! one to the ledger.
//!
//! It uses only the standard library, so that the bed can compile it alone into a small program.

use std::fs::File;
use std::io::{self, Write};
use std::net::TcpStream;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::time::Duration;

const SIZE: usize = 4096;
/// The size of a block of the TPM's state: KubeVirt gives that only 10 MiB.
const RECORD: usize = 64;
/// How many blocks a CD-ROM holds.
const CD_ROM: u64 = 256;
/// Linux's values on x86_64. QEMU opens a VM's disks in the same way, bypassing the page cache.
const O_DIRECT: i32 = 0o40000;
const O_DSYNC: i32 = 0o10000;

#[repr(align(4096))]
struct Aligned<const N: usize>([u8; N]);

/// A disk is called `<vm>/<volume>`. Two names of volumes are special.
fn is_tpm(disk: &str) -> bool {
    disk.ends_with("/tpm")
}

fn is_cd_rom(disk: &str) -> bool {
    disk.ends_with("/cdrom")
}

fn block_size(disk: &str) -> usize {
    if is_tpm(disk) { RECORD } else { SIZE }
}

fn block(disk: &str, number: u64) -> Aligned<SIZE> {
    let line = format!("{disk} {number}\n");
    let mut block = Aligned([0; SIZE]);
    block
        .0
        .copy_from_slice(&line.repeat(SIZE / line.len() + 1).as_bytes()[..SIZE]);
    block
}

fn put(device: &File, disk: &str, number: u64) -> io::Result<()> {
    let size = block_size(disk);
    let written = device.write_all_at(&block(disk, number).0[..size], number * size as u64);
    written.map_err(|error| io::Error::other(format!("block {number} of {disk}: {error}")))
}

/// How many blocks of this disk the device holds, from the first to the first that is missing or damaged.
fn count(device: &impl FileExt, disk: &str) -> io::Result<u64> {
    let size = block_size(disk);
    let mut buffer = Aligned([0; 64 * SIZE]);
    let mut found = 0;
    loop {
        let length = device.read_at(&mut buffer.0, found * size as u64)?;
        if length < size {
            return Ok(found);
        }
        for read in buffer.0[..length].chunks_exact(size) {
            if *read != block(disk, found).0[..size] {
                return Ok(found);
            }
            found += 1;
        }
    }
}

fn open(path: &str, disk: &str, write: bool) -> io::Result<File> {
    let direct = if is_tpm(disk) { 0 } else { O_DIRECT };
    let file = File::options()
        .read(true)
        .write(write)
        .custom_flags(direct | O_DSYNC)
        .open(path);
    file.map_err(|error| io::Error::other(format!("{path}: {error}")))
}

/// Each of `volumes` is `<volume>=<path>`.
#[expect(clippy::disallowed_methods, reason = "a guest runs in real time")]
fn write(ledger: &str, vm: &str, instance: &str, volumes: &[&str]) -> io::Result<()> {
    let mut ledger = TcpStream::connect(ledger)?;
    ledger.set_nodelay(true)?;
    let mut disks = Vec::new();
    for volume in volumes {
        let (volume, path) = volume.split_once('=').ok_or_else(usage)?;
        let disk = format!("{vm}/{volume}");
        let device = open(path, &disk, !is_cd_rom(&disk))?;
        let found = count(&device, &disk)?;
        ledger.write_all(format!("found {instance} {disk} {found}\n").as_bytes())?;
        disks.push((disk, device, found));
    }
    loop {
        for (disk, device, written) in disks.iter_mut().filter(|(disk, ..)| !is_cd_rom(disk)) {
            put(device, disk, *written)?;
            *written += 1;
            ledger.write_all(format!("wrote {instance} {disk} {written}\n").as_bytes())?;
        }
        // Replicated writes are slow under emulation, and compete with the kubelet for the node's one core.
        std::thread::sleep(Duration::from_secs(2));
    }
}

/// Fills a CD-ROM in the name of the instance that has it open, so that the ledger requires its blocks of all later ones.
fn burn(ledger: &str, path: &str, disk: &str, instance: &str) -> io::Result<()> {
    let device = open(path, disk, true)?;
    (0..CD_ROM).try_for_each(|number| put(&device, disk, number))?;
    TcpStream::connect(ledger)?.write_all(format!("wrote {instance} {disk} {CD_ROM}\n").as_bytes())
}

fn usage() -> io::Error {
    io::Error::other(
        "usage: guest write LEDGER VM INSTANCE VOLUME=PATH... | guest burn LEDGER PATH DISK INSTANCE | guest count PATH DISK",
    )
}

fn main() -> io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["write", ledger, vm, instance, ref volumes @ ..] => write(ledger, vm, instance, volumes),
        ["burn", ledger, path, disk, instance] => burn(ledger, path, disk, instance),
        ["count", path, disk] => {
            writeln!(io::stdout(), "{}", count(&open(path, disk, false)?, disk)?)
        }
        _ => Err(usage()),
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

    #[test]
    fn a_torn_record_of_the_tpm_does_not_count() {
        let records = (0..5000).flat_map(|n| block("db01/tpm", n).0.into_iter().take(RECORD));
        let mut file = Memory(records.collect());
        assert_eq!(count(&file, "db01/tpm").unwrap(), 5000);
        file.0.pop();
        assert_eq!(count(&file, "db01/tpm").unwrap(), 4999);
    }
}
