//! The block devices that the kubelet has attached for a pod.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use rustix::fs::{major, minor};

use crate::kernel::KernelError;

/// The device of a pod's block volume, by the kernel's name. The kubelet's path, `pods/<uid>/volumeDevices/<plugin>/<pv>`,
/// can be longer than DRBD takes and changes with the pod, upon which `drbdadm adjust` would detach the disk.
pub(super) fn of_volume(
    root: &Path,
    pod_uid: &str,
    pv: &str,
) -> Result<Option<String>, KernelError> {
    let pods = root.join("var/lib/kubelet/pods");
    if !pods.is_dir() {
        return Err(KernelError::Other(format!(
            "there is no folder {}. The agent needs a kubelet with --root-dir=/var/lib/kubelet",
            pods.display()
        )));
    }
    let found = find(root, &pods.join(pod_uid).join("volumeDevices"), pv);
    found.map_err(|e| KernelError::Other(format!("the device of PV {pv} is not found: {e}")))
}

fn find(root: &Path, plugins: &Path, pv: &str) -> io::Result<Option<String>> {
    for plugin in if_present(fs::read_dir(plugins))?.into_iter().flatten() {
        let found = if_present(fs::metadata(plugin?.path().join(pv)))?;
        // A plain file stands there until the device is mounted over it.
        let Some(device) = found.filter(|f| f.file_type().is_block_device()) else {
            continue;
        };
        let number = format!("{}:{}", major(device.rdev()), minor(device.rdev()));
        let facts = fs::read_to_string(root.join("sys/dev/block").join(number).join("uevent"))?;
        let name = facts.lines().find_map(|line| line.strip_prefix("DEVNAME="));
        return Ok(name.map(|name| format!("/dev/{name}")));
    }
    Ok(None)
}

fn if_present<T>(found: io::Result<T>) -> io::Result<Option<T>> {
    match found {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        found => found.map(Some),
    }
}

/// Size of a device in bytes. It is not opened, as that hangs when its storage does.
pub(super) fn size(root: &Path, device: &str) -> Option<i64> {
    let folder = root
        .join("sys/class/block")
        .join(device.strip_prefix("/dev/")?);
    let sectors: i64 = fs::read_to_string(folder.join("size"))
        .ok()?
        .trim()
        .parse()
        .ok()?;
    sectors.checked_mul(512)
}
