//! The guest of the bed's VMs: appends numbered blocks to each disk and to its TPM's state, and reports each acknowledged
//! one to the ledger.
//!
//! It uses only the standard library, so that the bed can compile it alone into a small program.

mod labels;
mod qemu;

use std::fs::File;
use std::io::{self, Write};
use std::net::TcpStream;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::os::unix::net::UnixStream;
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

/// A disk is called `<vm>/<volume>`. The volumes `tpm`, `cdrom` and `lvm` are special.
fn is_tpm(disk: &str) -> bool {
    disk.ends_with("/tpm")
}

fn is_cd_rom(disk: &str) -> bool {
    disk.ends_with("/cdrom")
}

fn block_size(disk: &str) -> usize {
    if is_tpm(disk) { RECORD } else { SIZE }
}

fn offset(disk: &str, number: u64) -> u64 {
    let start = if is_tpm(disk) { 0 } else { labels::START };
    start + number * block_size(disk) as u64
}

fn line(disk: &str, number: u64) -> String {
    format!("{disk} {number}\n")
}

fn block(disk: &str, number: u64) -> Aligned<SIZE> {
    let line = line(disk, number);
    let mut block = Aligned([0; SIZE]);
    block
        .0
        .copy_from_slice(&line.repeat(SIZE / line.len() + 1).as_bytes()[..SIZE]);
    block
}

fn put(device: &File, disk: &str, number: u64) -> io::Result<()> {
    let size = block_size(disk);
    let written = device.write_all_at(&block(disk, number).0[..size], offset(disk, number));
    written.map_err(|error| io::Error::other(format!("block {number} of {disk}: {error}")))
}

/// How many blocks of this disk the device holds, from the first to the first that is missing or damaged.
fn count(device: &impl FileExt, disk: &str) -> io::Result<u64> {
    let size = block_size(disk);
    let mut buffer = Aligned([0; 64 * SIZE]);
    let mut found = 0;
    loop {
        let length = device.read_at(&mut buffer.0, offset(disk, found))?;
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

/// Gives a new disk an LVM label, or a partition table with the boot code.
fn install(path: &str, disk: &str) -> io::Result<()> {
    if is_tpm(disk) || is_cd_rom(disk) || count(&open(path, disk, false)?, disk)? > 0 {
        return Ok(());
    }
    let mut start = Aligned([0; 2 * SIZE]);
    if disk.ends_with("/lvm") {
        labels::lvm(&mut start.0);
    } else {
        labels::partition_table(&mut start.0, &std::fs::read("/usr/share/boot.bin")?);
    }
    open(path, disk, true)?.write_all_at(&start.0, 0)
}

/// Each of `volumes` is `<volume>=<path>`. If `SERIAL` names a socket, the guest behind it does the writing. `PREFIX`
/// goes before the disks' names in the ledger.
#[expect(clippy::disallowed_methods, reason = "a guest runs in real time")]
fn write(ledger: &str, vm: &str, instance: &str, volumes: &[&str]) -> io::Result<()> {
    let mut ledger = TcpStream::connect(ledger)?;
    ledger.set_nodelay(true)?;
    let serial = std::env::var_os("SERIAL")
        .map(UnixStream::connect)
        .transpose()?;
    let prefix = std::env::var("PREFIX").unwrap_or_default();
    let mut disks = Vec::new();
    for volume in volumes {
        let (volume, path) = volume.split_once('=').ok_or_else(usage)?;
        let disk = format!("{vm}/{volume}");
        let device = open(path, &disk, serial.is_none() && !is_cd_rom(&disk))?;
        let found = count(&device, &disk)?;
        ledger.write_all(format!("found {instance} {prefix}{disk} {found}\n").as_bytes())?;
        disks.push((disk, device, found));
    }
    disks.retain(|(disk, ..)| !is_cd_rom(disk));
    loop {
        // Disks that a stop has left behind catch up first, so that their counts show whether they are from one moment.
        let least = disks.iter().map(|(.., written)| *written).min();
        let next = (0..)
            .zip(&mut disks)
            .filter(|(_, (.., written))| Some(*written) == least);
        for (drive, (disk, device, written)) in next {
            match &serial {
                Some(serial) => {
                    qemu::put(serial, drive, offset(disk, *written), &line(disk, *written))?
                }
                None => put(device, disk, *written)?,
            }
            *written += 1;
            ledger.write_all(format!("wrote {instance} {prefix}{disk} {written}\n").as_bytes())?;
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
        "usage: guest write LEDGER VM INSTANCE VOLUME=PATH... | guest burn LEDGER PATH DISK INSTANCE | guest install|count PATH DISK | guest status MONITOR",
    )
}

fn main() -> io::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["write", ledger, vm, instance, ref volumes @ ..] => write(ledger, vm, instance, volumes),
        ["burn", ledger, path, disk, instance] => burn(ledger, path, disk, instance),
        ["install", path, disk] => install(path, disk),
        ["status", monitor] => writeln!(io::stdout(), "{}", qemu::status(monitor)?),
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
        let mut device = Memory(vec![0; labels::START as usize]);
        device
            .0
            .extend((0..100).flat_map(|n| block("db01/root", n).0));
        assert_eq!(count(&device, "db01/root").unwrap(), 100);
        assert_eq!(count(&device, "db01/data").unwrap(), 0);
        device.0[offset("db01/root", 71) as usize - 1] ^= 1;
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
