//! Volumes below a kubelet's folder, with the real tools on files of the test's own.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::process::Command;

use farshore_agent::host::{Host, Options};
use farshore_agent::kernel::{Attachment, KernelError, Owner, Volumes};
use farshore_needs::needs;
use farshore_site_recovery_api::drbd_resource::VolumeMode;
use farshore_site_recovery_core::drbd::model::{Disk, Series};

use crate::node::{Node, assert_says};

const POD: &str = "var/lib/kubelet/pods/pod";
const MIB: i64 = 1 << 20;

fn node() -> Node {
    let node = Node::with(Series::V9);
    node.write("proc/self/mountinfo", "");
    fs::create_dir_all(node.path(POD)).unwrap();
    node
}

async fn host(node: &Node) -> Host {
    let mut path = node.options().path;
    path.push(":/usr/sbin:/sbin");
    Host::open(Options {
        path,
        ..node.options()
    })
    .await
    .unwrap()
}

fn owner() -> Owner {
    Owner {
        resource: "r0".into(),
        uid: "u1".into(),
    }
}

async fn volume(host: &Host, pv: &str, mode: VolumeMode) -> Result<Option<Disk>, KernelError> {
    let attachment = Attachment {
        pod_uid: "pod".into(),
        claim_uid: format!("claim of {pv}"),
        pv: pv.into(),
        mode,
    };
    host.volume(&owner(), &attachment).await
}

async fn filesystem(host: &Host, pv: &str) -> Disk {
    volume(host, pv, VolumeMode::Filesystem)
        .await
        .unwrap()
        .unwrap()
}

fn mounted(node: &Node, path: &str) {
    let table = node.read("proc/self/mountinfo");
    node.write(
        "proc/self/mountinfo",
        &format!("{table}91 30 8:1 / /{path} rw shared:1 - ext4 /dev/sda1 rw\n"),
    );
}

/// A mounted NFS volume; gives its folder.
fn share(node: &Node, pv: &str) -> String {
    let path = format!("{POD}/volumes/kubernetes.io~nfs/{pv}");
    fs::create_dir_all(node.path(&path)).unwrap();
    mounted(node, &path);
    node.path(&path).display().to_string()
}

fn sh(node: &Node, script: &str) -> String {
    let mut sh = Command::new("sh");
    sh.args(["-ec", script]).current_dir(node.path(""));
    let ran = sh
        .env("PATH", "/usr/sbin:/sbin:/usr/bin:/bin")
        .output()
        .unwrap();
    assert!(ran.status.success(), "{script}: {ran:?}");
    String::from_utf8(ran.stdout).unwrap().trim().into()
}

#[needs(drbdadm)]
#[tokio::test]
async fn a_volume_is_not_there_until_the_kubelet_has_mounted_it() {
    let bare = Node::with(Series::V9);
    assert_says(
        volume(&bare.host().await, "pv", VolumeMode::Block).await,
        "--root-dir",
    );

    let node = node();
    let host = host(&node).await;
    node.write(&format!("{POD}/volumeDevices/kubernetes.io~csi/block"), "");
    assert_eq!(volume(&host, "block", VolumeMode::Block).await, Ok(None));
    for (pv, below) in [
        ("a", "kubernetes.io~csi/a/mount"),
        ("b", "kubernetes.io~local-volume/b"),
        ("c", "kubernetes.io~nfs/c"),
    ] {
        // What a restart of the node leaves: the folder, on the root file system.
        let path = format!("{POD}/volumes/{below}");
        node.write(&format!("{path}/disk.img"), "stale");
        assert_eq!(volume(&host, pv, VolumeMode::Filesystem).await, Ok(None));
        mounted(&node, &path);
        let disk = filesystem(&host, pv).await;
        assert_eq!(disk.folder, Some(node.path(&path).display().to_string()));
        assert_eq!(
            (disk.bytes, disk.device, disk.read_only),
            (Some(5), None, false)
        );
        assert!(disk.room > 0);
    }
}

#[needs(drbdadm)]
#[tokio::test]
async fn an_image_that_is_a_link_is_not_followed() {
    let node = node();
    let (host, folder) = (host(&node).await, share(&node, "pv"));
    node.write("other", "not the volume's");
    symlink(node.path("other"), format!("{folder}/disk.img")).unwrap();
    assert_says(
        volume(&host, "pv", VolumeMode::Filesystem).await,
        "not a regular file",
    );
    assert_says(host.ensure_image(&folder, MIB).await, "not a regular file");
    assert_says(
        host.attach_image(&owner(), &folder).await,
        "not a regular file",
    );
    assert_eq!(node.read("other"), "not the volume's");
}

#[needs(drbdadm)]
#[tokio::test]
async fn an_image_grows_without_losing_a_byte_and_is_copied_in_parts() {
    let node = node();
    let (host, from, to) = (host(&node).await, share(&node, "from"), share(&node, "to"));
    fs::write(format!("{from}/disk.img"), "0123456789").unwrap();
    fs::write(format!("{to}/disk.img"), "x").unwrap();
    for bytes in [12, 4] {
        host.ensure_image(&to, bytes).await.unwrap();
    }
    let disks = [
        filesystem(&host, "from").await,
        filesystem(&host, "to").await,
    ];
    let content = || fs::read_to_string(format!("{to}/disk.img")).unwrap();
    host.copy(&disks[0], &disks[1], 6, 4).await.unwrap();
    assert_eq!(content(), "x_____6789__".replace('_', "\0"));
    host.copy(&disks[0], &disks[1], 0, 6).await.unwrap();
    assert_eq!(content(), "0123456789\0\0");
}

#[tokio::test]
#[ignore = "needs root, for loop devices"]
async fn a_loop_device_is_found_again_grows_and_goes() {
    let node = node();
    symlink("/sys/class", node.path("sys/class")).unwrap();
    let (first, folder) = (host(&node).await, share(&node, "pv"));
    assert_eq!(filesystem(&first, "pv").await.bytes, None);
    first.ensure_image(&folder, 4 * MIB).await.unwrap();
    let image = fs::metadata(format!("{folder}/disk.img")).unwrap();
    assert_eq!(
        (image.uid(), image.gid(), image.mode() & 0o777),
        (107, 107, 0o660)
    );
    assert!(image.blocks() < 1024, "sparse");
    for _ in 0..2 {
        first.attach_image(&owner(), &folder).await.unwrap();
    }
    let device = filesystem(&first, "pv").await.device.unwrap();
    let list = format!("losetup -n -O NAME,LOG-SEC -j {folder}/disk.img");
    assert_eq!(
        Vec::from_iter(sh(&node, &list).split_whitespace()),
        [&device, "512"]
    );
    drop(first);

    let next = host(&node).await;
    next.ensure_image(&folder, 8 * MIB).await.unwrap();
    let grown = filesystem(&next, "pv").await;
    assert_eq!(
        (grown.device, grown.device_bytes),
        (Some(device), Some(8 * MIB))
    );
    next.release(&owner()).await.unwrap();
    assert_eq!(sh(&node, &list), "");

    next.attach_image(&owner(), &folder).await.unwrap();
    filesystem(&next, "pv").await;
    sh(
        &node,
        &format!("cd {folder}; mv disk.img kept; cp kept disk.img"),
    );
    let below_drbd = volume(&next, "pv", VolumeMode::Filesystem).await;
    farshore_agent::kernel::Kernel::down(&next, "r0")
        .await
        .unwrap();
    assert!(
        matches!(below_drbd, Err(KernelError::ImageReplaced(_))),
        "{below_drbd:?}"
    );
    assert_says(
        volume(&next, "pv", VolumeMode::Filesystem).await,
        "is not the file that was replicated",
    );
    sh(&node, &format!("cd {folder}; mv kept disk.img"));
    assert_eq!(filesystem(&next, "pv").await.bytes, Some(8 * MIB));
    // One that the agent creates in place of a lost one is no stranger.
    sh(&node, &format!("cd {folder}; mv disk.img kept"));
    next.ensure_image(&folder, MIB).await.unwrap();
    assert_eq!(filesystem(&next, "pv").await.bytes, Some(MIB));

    let foreign = sh(&node, &format!("losetup --find --show {folder}/disk.img"));
    let refused = next.attach_image(&owner(), &folder).await;
    next.release(&owner()).await.unwrap();
    let left = sh(&node, &list);
    sh(&node, &format!("losetup --detach {foreign}"));
    assert_says(refused, "is in use through");
    assert!(left.starts_with(&foreign), "{left}");
}

/// The device nodes are never opened: their numbers are of the range for local use.
#[tokio::test]
#[ignore = "needs root, for device nodes"]
async fn a_device_counts_only_if_it_was_mapped_since_the_boot_and_is_the_same_disk() {
    let node = node();
    let host = host(&node).await;
    let link = format!("{POD}/volumeDevices/kubernetes.io~local-volume");
    let bound = "var/lib/kubelet/plugins/kubernetes.io~local-volume/volumeDevices/pv";
    sh(
        &node,
        &format!(
            "mkdir -p dev {link} {bound}; mknod dev/sdb b 240 16; mknod dev/sdc b 240 32; ln -s $PWD/dev/sdb {link}/pv"
        ),
    );
    node.write("sys/dev/block/240:16/uevent", "DEVNAME=sdb\n");
    node.write("sys/dev/block/240:16/device/wwid", "naa.1\n");
    node.write("sys/class/block/sdb/size", "2048\n");
    let found = || volume(&host, "pv", VolumeMode::Block);
    assert_eq!(found().await, Ok(None), "a link of an earlier boot");
    mounted(&node, &format!("{bound}/pod"));
    sh(&node, &format!("cp -a dev/sdc {bound}/pod"));
    assert_eq!(found().await, Ok(None), "the link is not renewed yet");
    sh(&node, &format!("rm {bound}/pod; cp -a dev/sdb {bound}/pod"));
    let disk = found().await.unwrap().unwrap();
    assert_eq!(
        (disk.device.as_deref(), disk.bytes),
        (Some("/dev/sdb"), Some(MIB))
    );

    farshore_agent::kernel::Kernel::down(&host, "r0")
        .await
        .unwrap();
    node.write("sys/dev/block/240:16/device/wwid", "naa.2\n");
    assert_says(
        found().await,
        "/dev/sdb (naa.2), which is not the disk that it was (naa.1)",
    );
    host.release(&owner()).await.unwrap();
    assert_eq!(found().await, Ok(Some(disk)));
}

#[tokio::test]
#[ignore = "needs root, for mounts"]
async fn persistent_state_comes_back_with_its_owners_and_with_what_only_the_journal_had() {
    let node = node();
    let (host, folder) = (host(&node).await, share(&node, "state"));
    sh(
        &node,
        &format!(
            "mkdir dev mnt; truncate -s 20M dev/drbd10; cd {folder}; mkdir swtpm lost+found .drbd-anchor; echo old >swtpm/permall; echo x >gone"
        ),
    );
    for (path, mode) in [("swtpm", 0o2775), ("swtpm/permall", 0o600)] {
        let path = format!("{folder}/{path}");
        chown(&path, Some(107), Some(107)).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }
    assert!((6..MIB).contains(&host.used_bytes(&folder).await.unwrap()));
    host.import_state(&folder, 10, 16 * MIB).await.unwrap();
    // The copy is taken while it is mounted: what the other site has when this one dies.
    let guest = "mount -o loop,sync,dirsync dev/drbd10 mnt; echo new >mnt/swtpm/permall; rm mnt/gone; echo vars >mnt/nvram; cp dev/drbd10 dev/drbd11";
    sh(&node, &format!("unshare --mount sh -ec '{guest}'"));
    assert!(sh(&node, "dumpe2fs -h dev/drbd11").contains("needs_recovery"));

    // What an export that was interrupted has left.
    sh(&node, &format!("mkdir -p {folder}/.drbd-export/swtpm"));
    host.export_state(&folder, 11).await.unwrap();
    // A link in the claim is replaced, not followed.
    node.write("other/permall", "not the claim's");
    sh(
        &node,
        &format!("rm -r {folder}/swtpm; ln -s $PWD/other {folder}/swtpm"),
    );
    host.export_state(&folder, 11).await.unwrap();
    assert_eq!(node.read("other/permall"), "not the claim's");
    let listed = sh(
        &node,
        &format!(
            "cd {folder}; LC_ALL=C ls -A; stat -c '%a %u:%g' swtpm swtpm/permall; cat swtpm/permall nvram"
        ),
    );
    assert_eq!(
        Vec::from_iter(listed.lines()),
        [
            ".drbd-anchor",
            "lost+found",
            "nvram",
            "swtpm",
            "2775 107:107",
            "600 107:107",
            "new",
            "vars"
        ]
    );
    sh(&node, "truncate -s 20M dev/drbd12");
    assert_says(host.export_state(&folder, 12).await, "e2fsck");
    assert_eq!(
        fs::read_to_string(format!("{folder}/nvram")).unwrap(),
        "vars\n"
    );
}
