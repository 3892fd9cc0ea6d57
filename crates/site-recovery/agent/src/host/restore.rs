//! Writes to a DRBD device the blocks in which it differs from a clone. No tool of the image does that.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use farshore_site_recovery_core::drbd::model::Disk;
use rustix::fs::{Mode, OFlags, open};
use tokio::time::{Instant, timeout};

use super::{Drbd, images};
use crate::kernel::KernelError;

const BLOCK: usize = 4096;
const BUFFER: usize = 1 << 20;
/// How long one call works. The resource's other steps wait meanwhile.
const SLICE: Duration = Duration::from_secs(5);

impl Drbd {
    #[expect(clippy::disallowed_methods, reason = "no simulation has real devices")]
    pub(super) async fn restore(
        &self,
        from: &Disk,
        minor: i32,
        range: Range<i64>,
    ) -> Result<i64, KernelError> {
        let image = from.folder.as_deref().map(images::path);
        let source = image.or(from.device.clone()).unwrap_or_default();
        let device = self.options.root.join(format!("dev/drbd{minor}"));
        let what = format!("restoring {} from {source}", device.display());
        let length = from.bytes.unwrap_or(0).unsigned_abs();
        let work = tokio::task::spawn_blocking(move || -> io::Result<u64> {
            let flags = OFlags::CLOEXEC | OFlags::NOFOLLOW;
            let from = File::from(open(&source, flags | OFlags::RDONLY, Mode::empty())?);
            // Exclusive: that fails on a mounted device, and while a call that has timed out could still write.
            let flags = flags | OFlags::RDWR | OFlags::DIRECT | OFlags::EXCL;
            let to = File::from(open(&device, flags, Mode::empty())?);
            let range = range.start.unsigned_abs()..range.end.unsigned_abs();
            let reached = write_differences(&from, length, &to, range, SLICE)?;
            to.sync_all().map(|()| reached)
        });
        let error = match timeout(self.options.deadline, work).await {
            Ok(Ok(Ok(reached))) => return Ok(reached.cast_signed()),
            Ok(Ok(Err(error))) => error.to_string(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the storage or the peer timed out".into(),
        };
        Err(KernelError::Other(format!("{what}: {error}")))
    }
}

/// Returns the offset that it has reached within `time`. `from` has `length` bytes.
fn write_differences(
    from: &impl FileExt,
    length: u64,
    to: &impl FileExt,
    range: Range<u64>,
    time: Duration,
) -> io::Result<u64> {
    // Direct I/O needs aligned buffers.
    let mut memory = vec![0_u8; 2 * BUFFER + BLOCK];
    let padding = memory.as_ptr().align_offset(BLOCK);
    let (wanted, present) = memory[padding..].split_at_mut(BUFFER);
    let (began, mut offset) = (Instant::now(), range.start);
    while offset < range.end {
        let size = (range.end - offset).min(BUFFER as u64) as usize;
        let (wanted, present) = (&mut wanted[..size], &mut present[..size]);
        let stored = length.saturating_sub(offset).min(size as u64) as usize;
        from.read_exact_at(&mut wanted[..stored], offset)?;
        wanted[stored..].fill(0);
        to.read_exact_at(present, offset)?;
        let pairs = wanted.chunks(BLOCK).zip(present.chunks(BLOCK));
        let (differs, mut start) = (Vec::from_iter(pairs.map(|(a, b)| a != b)), 0);
        // Each write waits for the peer, so neighbours go together.
        for run in differs.chunk_by(|a, b| a == b) {
            let end = size.min(start + run.len() * BLOCK);
            if run[0] {
                to.write_all_at(&wanted[start..end], offset + start as u64)?;
            }
            start = end;
        }
        offset += size as u64;
        if began.elapsed() >= time {
            break;
        }
    }
    Ok(offset)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// Bytes, and the offset and length of each write.
    struct Memory(RefCell<Vec<u8>>, RefCell<Vec<(usize, usize)>>);

    impl FileExt for Memory {
        fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
            io::Read::read(&mut &self.0.borrow()[offset as usize..], buffer)
        }

        fn write_at(&self, data: &[u8], offset: u64) -> io::Result<usize> {
            self.0.borrow_mut()[offset as usize..][..data.len()].copy_from_slice(data);
            self.1.borrow_mut().push((offset as usize, data.len()));
            Ok(data.len())
        }
    }

    #[test]
    fn only_differing_blocks_are_written_and_a_grown_disk_ends_in_zeros() {
        let point = vec![7_u8; BUFFER + BLOCK];
        let mut expected = point.clone();
        expected.resize(2 * BUFFER + 512, 0);
        let mut damaged = expected.clone();
        for at in [BLOCK, 3 * BLOCK - 1, BUFFER, 2 * BUFFER + 511] {
            damaged[at] = 1;
        }
        let (length, end) = (point.len() as u64, damaged.len() as u64);
        let [from, to] = [point, damaged].map(|it| Memory(RefCell::new(it), RefCell::default()));
        let first = write_differences(&from, length, &to, 0..end, Duration::ZERO).unwrap();
        let last = write_differences(&from, length, &to, first..end, Duration::MAX).unwrap();
        assert_eq!((first, last), (BUFFER as u64, end));
        assert!(to.0.into_inner() == expected);
        let writes = [(BLOCK, 2 * BLOCK), (BUFFER, BLOCK), (2 * BUFFER, 512)];
        assert_eq!(to.1.into_inner(), writes);
    }
}
