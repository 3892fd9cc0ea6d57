//! The volumes that the kubelet has attached for a pod.
//!
//! Its links and folders outlive a restart of the node, and may then lead to another disk or to the root file system.
//! Its mounts do not. So a volume counts only while a mount confirms it.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::{major, minor};

use crate::kernel::KernelError;

/// The folder of all block devices and partitions.
pub(super) const BLOCK: &str = "sys/class/block";
const KUBELET: &str = "var/lib/kubelet";
const LOCAL_PLUGIN: &str = "kubernetes.io~local-volume";
const CSI_PLUGIN: &str = "kubernetes.io~csi";

/// The device of a block volume.
pub(super) struct Device {
    /// By the kernel's name. The kubelet's path can be longer than DRBD takes and changes with the pod, upon which
    /// `drbdadm adjust` would detach the disk.
    pub name: String,
    /// Of a local PV: what tells the disk from others, if anything does. Its path may be a name that moves, such as
    /// /dev/sdb. Other plugins find their disks by such an identity themselves, and may change it.
    pub identity: Option<String>,
}

/// The device of a pod's block volume: `pods/<uid>/volumeDevices/<plugin>/<pv>` links to it.
pub(super) fn of_volume(
    root: &Path,
    pod_uid: &str,
    pv: &str,
) -> Result<Option<Device>, KernelError> {
    let mounts = mounts(root)?;
    let found = find(root, &mounts, pod_uid, pv);
    found.map_err(|e| KernelError::Other(format!("the device of PV {pv} is not found: {e}")))
}

/// Where a pod's Filesystem volume is mounted: at `pods/<uid>/volumes/<plugin>/<pv>`, with CSI at `mount` below that.
pub(super) fn folder(root: &Path, pod_uid: &str, pv: &str) -> Result<Option<PathBuf>, KernelError> {
    let is_it = |mount: &&String| match Vec::from_iter(mount.split('/'))[..] {
        ["pods", pod, "volumes", _, name] | ["pods", pod, "volumes", CSI_PLUGIN, name, "mount"] => {
            pod == pod_uid && name == pv
        }
        _ => false,
    };
    let mounts = mounts(root)?;
    Ok(mounts
        .iter()
        .find(is_it)
        .map(|mount| root.join(KUBELET).join(mount)))
}

/// The UID of any pod that has a CSI volume.
pub(super) fn pod_with(root: &Path, pv: &str) -> Option<String> {
    let pod = |mount: String| {
        let parts = Vec::from_iter(mount.split('/'));
        match parts[..] {
            ["pods", pod, "volumes", CSI_PLUGIN, name, "mount"]
            | ["plugins", .., "volumeDevices", name, "dev", pod]
                if name == pv =>
            {
                Some(pod.to_owned())
            }
            _ => None,
        }
    };
    mounts(root).ok()?.into_iter().find_map(pod)
}

/// The kernel's name of the device below a loop device. No other file is looked at: its file system may hang.
pub(super) fn below_loop(root: &Path, name: &str) -> Option<String> {
    let file = attribute(root, name, "loop/backing_file")?;
    // A driver may remove the device file that it has made. The kubelet's binding still leads to the device.
    let file = file.trim_end_matches(" (deleted)");
    if let Some(name) = file.strip_prefix("/dev/") {
        return Some(name.into());
    }
    let binding = Some(&file[file.find(KUBELET)?..]).filter(|f| f.contains("/volumeDevices/"))?;
    let number = device_number(&root.join(binding)).ok()??;
    link_name(&root.join("sys/dev/block").join(number))
}

/// The last part of the path that a link holds.
pub(super) fn link_name(link: &Path) -> Option<String> {
    Some(fs::read_link(link).ok()?.file_name()?.to_str()?.into())
}

/// A file in sysfs of the device with this name.
pub(super) fn attribute(root: &Path, name: &str, file: &str) -> Option<String> {
    let text = fs::read_to_string(root.join(BLOCK).join(name).join(file)).ok()?;
    Some(text.trim().into())
}

/// The sorted names in a folder, if there is one.
pub(super) fn entries(folder: &Path) -> Vec<String> {
    let all = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut names = Vec::from_iter(all.filter_map(|e| e.file_name().into_string().ok()));
    names.sort();
    names
}

/// The mount points below the kubelet's folder, relative to it.
fn mounts(root: &Path) -> Result<Vec<String>, KernelError> {
    let pods = root.join(KUBELET).join("pods");
    if !pods.is_dir() {
        return Err(KernelError::Other(format!(
            "there is no folder {}. The agent needs a kubelet with --root-dir=/var/lib/kubelet",
            pods.display()
        )));
    }
    let file = root.join("proc/self/mountinfo");
    let table =
        fs::read(&file).map_err(|e| KernelError::Other(format!("{}: {e}", file.display())))?;
    let (table, prefix) = (String::from_utf8_lossy(&table), format!("/{KUBELET}/"));
    let points = table
        .lines()
        .filter_map(|line| line.split(' ').nth(4)?.strip_prefix(&prefix));
    Ok(points.map(str::to_owned).collect())
}

fn find(root: &Path, mounts: &[String], pod_uid: &str, pv: &str) -> io::Result<Option<Device>> {
    let kubelet = root.join(KUBELET);
    let plugins = kubelet.join("pods").join(pod_uid).join("volumeDevices");
    for plugin in if_present(fs::read_dir(plugins))?.into_iter().flatten() {
        let plugin = plugin?;
        let Some(number) = device_number(&plugin.path().join(pv))? else {
            continue;
        };
        let plugin = plugin.file_name();
        // The kubelet binds each device to a file that is named after the pod. The folder has the PV's name with these
        // two plugins, and the target's with iSCSI and FC.
        let has_name = plugin == LOCAL_PLUGIN || plugin == CSI_PLUGIN;
        let is_binding = |mount: &&String| {
            mount.starts_with("plugins/")
                && mount.rsplit('/').next() == Some(pod_uid)
                && !mount.contains("/volumeDevices/publish/")
                && (!has_name || mount.split('/').any(|part| part == pv))
        };
        for mount in mounts.iter().filter(is_binding) {
            if device_number(&kubelet.join(mount))?.as_ref() == Some(&number) {
                let folder = root.join("sys/dev/block").join(number);
                let facts = fs::read_to_string(folder.join("uevent"))?;
                let name = facts.lines().find_map(|line| line.strip_prefix("DEVNAME="));
                return Ok(name.map(|name| Device {
                    name: format!("/dev/{name}"),
                    identity: identity(&folder).filter(|_| plugin == LOCAL_PLUGIN),
                }));
            }
        }
    }
    Ok(None)
}

/// `major:minor` of a block device. A plain file stands in its place until it is mounted.
fn device_number(path: &Path) -> io::Result<Option<String>> {
    let found = if_present(fs::metadata(path))?;
    let device = found.filter(|f| f.file_type().is_block_device());
    Ok(device.map(|d| format!("{}:{}", major(d.rdev()), minor(d.rdev()))))
}

/// The UUID of a logical volume or an array, or the WWID or serial number of a disk, from its folder in sysfs.
fn identity(folder: &Path) -> Option<String> {
    let read = |file: &str| {
        let text = fs::read_to_string(folder.join(file)).ok()?;
        Some(text.trim().to_owned()).filter(|text| !text.is_empty())
    };
    if let Some(partition) = read("partition") {
        return Some(format!(
            "{} partition {partition}",
            identity(&folder.join(".."))?
        ));
    }
    ["dm/uuid", "md/uuid", "wwid", "device/wwid", "serial"]
        .into_iter()
        .find_map(read)
}

fn if_present<T>(found: io::Result<T>) -> io::Result<Option<T>> {
    match found {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        found => found.map(Some),
    }
}

/// Size of a device in bytes. It is not opened, as that hangs when its storage does.
pub(super) fn size(root: &Path, device: &str) -> Option<i64> {
    let sectors: i64 = attribute(root, device.strip_prefix("/dev/")?, "size")?
        .parse()
        .ok()?;
    sectors.checked_mul(512)
}
