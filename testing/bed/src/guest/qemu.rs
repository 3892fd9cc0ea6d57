//! Talks to QEMU: to the guest of `files/boot.s` on its serial port, and to its monitor.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// Has the guest write a block of this line to one of its disks, counted in boot order, and waits for the result.
pub fn put(mut serial: &UnixStream, drive: u8, offset: u64, line: &str) -> io::Result<()> {
    let sector = (offset / 512).to_le_bytes();
    serial.write_all(&[&[0x80 + drive], &sector[..4], line.as_bytes()].concat())?;
    let mut status = [0];
    serial.read_exact(&mut status)?;
    match status {
        [0] => Ok(()),
        [code] => Err(io::Error::other(format!(
            "the BIOS answered {code} to {line}"
        ))),
    }
}

/// The VM's status, such as `running`, or `silent` if the monitor does not answer. It first submits a read of the disk
/// `root`, as a guest with more than one request in flight would.
pub fn status(monitor: &str) -> io::Result<String> {
    let mut monitor = UnixStream::connect(monitor)?;
    monitor.set_read_timeout(Some(Duration::from_secs(20)))?;
    monitor.write_all(b"qemu-io root \"aio_read -q 0 4k\"\ninfo status\n")?;
    for line in BufReader::new(monitor).lines() {
        if line
            .as_ref()
            .is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        {
            return Ok("silent".into());
        }
        if let Some((_, status)) = line?.split_once("VM status: ") {
            return Ok(status.trim().into());
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}
