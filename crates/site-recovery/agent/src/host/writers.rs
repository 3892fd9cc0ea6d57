//! Kills, pauses and resumes the processes that write to a DRBD device. The agent's pod shares the node's process IDs for this.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, FileType, StatxFlags, statx};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, getpid, kill_process};

use super::devices::entries;
use crate::kernel::KernelError;

const DRBD_MAJOR: u32 = 147;

pub(super) async fn kill(root: &Path, minors: Vec<i32>) -> Result<(), KernelError> {
    for pid in writers(root, &minors).await {
        tracing::warn!(%pid, ?minors, "killing a process that writes to a frozen disk");
        send(pid, Signal::KILL)?;
    }
    Ok(())
}

/// Signals need no access to the node's cgroups, and work alike with both their versions.
pub(super) async fn pause(
    root: &Path,
    paused: Vec<i32>,
    resumed: Vec<i32>,
) -> Result<(), KernelError> {
    let stopped = writers(root, &paused).await;
    for &pid in &stopped {
        tracing::warn!(%pid, ?paused, "pausing a process that writes to a frozen disk");
        send(responsive_thread(root, pid), Signal::STOP)?;
    }
    let continued = writers(root, &resumed).await;
    let mut continued = continued.into_iter().filter(|pid| !stopped.contains(pid));
    continued.try_for_each(|pid| send(pid, Signal::CONT))
}

/// A signal stops all threads, but only once the thread that it was sent to runs. One that holds a write never does.
fn responsive_thread(root: &Path, pid: Pid) -> Pid {
    let threads = root.join(format!("proc/{pid}/task"));
    let responds = |name: &String| {
        let stat = std::fs::read_to_string(threads.join(name).join("stat")).unwrap_or_default();
        let state = stat.rsplit_once(") ").map(|(_, rest)| rest);
        state.is_some_and(|state| state.starts_with(['R', 'S']))
    };
    let thread = entries(&threads).into_iter().find(responds);
    thread
        .and_then(|name| Pid::from_raw(name.parse().ok()?))
        .unwrap_or(pid)
}

fn send(pid: Pid, signal: Signal) -> Result<(), KernelError> {
    match kill_process(pid, signal) {
        Ok(()) | Err(Errno::SRCH) => Ok(()),
        Err(error) => Err(KernelError::Other(format!(
            "cannot send a signal to process {pid}, which writes to a frozen disk: {error}"
        ))),
    }
}

async fn writers(root: &Path, minors: &[i32]) -> Vec<Pid> {
    let (processes, mut found) = (root.join("proc"), Vec::new());
    if minors.is_empty() {
        return found;
    }
    for name in entries(&processes) {
        // A node can have many thousands of open files.
        tokio::task::yield_now().await;
        let Some(pid) = name.parse().ok().and_then(Pid::from_raw) else {
            continue;
        };
        let files = processes.join(&name).join("fd");
        let writes = |fd: &String| writes_to(&files.join(fd), minors);
        if pid != getpid() && entries(&files).iter().any(writes) {
            found.push(pid);
        }
    }
    found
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
