//! Kills the processes that write to a DRBD device. The agent's pod shares the node's process IDs for this.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, FileType, StatxFlags, statx};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, getpid, kill_process};

use super::devices::entries;
use crate::kernel::KernelError;

const DRBD_MAJOR: u32 = 147;

pub(super) async fn kill(root: &Path, minors: Vec<i32>) -> Result<(), KernelError> {
    let processes = root.join("proc");
    for name in entries(&processes) {
        // A node can have many thousands of open files.
        tokio::task::yield_now().await;
        let Some(pid) = name.parse().ok().and_then(Pid::from_raw) else {
            continue;
        };
        let files = processes.join(&name).join("fd");
        let writes = |fd: &String| writes_to(&files.join(fd), &minors);
        if pid == getpid() || !entries(&files).iter().any(writes) {
            continue;
        }
        tracing::warn!(
            pid = name,
            ?minors,
            "killing a process that writes to a frozen disk"
        );
        match kill_process(pid, Signal::KILL) {
            Ok(()) | Err(Errno::SRCH) => {}
            Err(error) => {
                return Err(KernelError::Other(format!(
                    "cannot kill process {name}, which writes to a frozen disk: {error}"
                )));
            }
        }
    }
    Ok(())
}

/// Whether a link in `/proc/<pid>/fd` is one of these devices, or a file on one, open for writing.
fn writes_to(link: &Path, minors: &[i32]) -> bool {
    // The link's own permissions show how the file was opened. Readers, such as udev, are left alone.
    if !link
        .symlink_metadata()
        .is_ok_and(|it| it.permissions().mode() & 0o200 != 0)
    {
        return false;
    }
    // A plain `stat` would hang on a file of an unreachable NFS server.
    statx(CWD, link, AtFlags::STATX_DONT_SYNC, StatxFlags::TYPE).is_ok_and(|file| {
        let (major, minor) = match FileType::from_raw_mode(file.stx_mode.into()) {
            FileType::BlockDevice => (file.stx_rdev_major, file.stx_rdev_minor),
            // The volume with TPM and EFI state is a mounted file system.
            _ => (file.stx_dev_major, file.stx_dev_minor),
        };
        major == DRBD_MAJOR && minors.contains(&minor.cast_signed())
    })
}
