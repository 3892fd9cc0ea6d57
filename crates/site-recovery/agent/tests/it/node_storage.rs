//! Holders in sysfs, and the node's LVM and multipath settings.

use std::fs;
use std::path::PathBuf;

use farshore_agent::host::{Host, Options};
use farshore_agent::kernel::Volumes;
use farshore_site_recovery_api::drbd_resource::{BackingDisk, Signature};
use farshore_site_recovery_core::drbd::model::{Disk, HolderKind};

const LVM: &str = "host/etc/lvm/lvm.conf";

/// A node in a folder, without DRBD.
struct Node(Host, tempfile::TempDir);

impl Node {
    async fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let options = Options {
            root: folder.path().into(),
            load_module: false,
            ..Options::default()
        };
        Self(Host::open(options).await.unwrap(), folder)
    }

    fn path(&self, path: &str) -> PathBuf {
        let path = self.1.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    }

    fn write(&self, path: &str, text: &str) {
        fs::write(self.path(path), text).unwrap();
    }

    fn sysfs(&self, files: &[(&str, &str)]) {
        for (path, text) in files {
            self.write(&format!("sys/class/block/{path}"), text);
        }
    }

    fn backing(&self, device: &str) -> BackingDisk {
        self.0.backing(
            &Disk {
                device: Some(device.into()),
                ..Disk::default()
            },
            10,
        )
    }
}

#[tokio::test]
async fn holders_are_found_through_partitions_and_loop_devices() {
    let node = Node::new().await;
    node.sysfs(&[
        ("sdb/sdb1/partition", "1"),
        ("sdb/sdb1/holders/md127", ""),
        ("dm-0/holders/drbd10", ""),
        ("loop3/loop/backing_file", "/dev/drbd10\n"),
        ("loop3/holders/dm-1", ""),
        ("loop4/loop/backing_file", "/dev/sdc (deleted)\n"),
        ("loop4/holders/dm-1", ""),
        ("dm-1/dm/uuid", "LVM-abc"),
        ("dm-1/dm/name", "guest-data\n"),
    ]);
    std::os::unix::fs::symlink("sdb/sdb1", node.path("sys/class/block/sdb1")).unwrap();
    assert_eq!(node.0.holders("/dev/sdb")[0].kind, HolderKind::Array);
    assert_eq!(node.0.holders("/dev/drbd10")[0].name, "guest-data");
    assert_eq!(node.0.holders("/dev/sdc").len(), 1);
    assert!(node.0.holders("/dev/dm-0").is_empty());
}

#[tokio::test]
async fn lvm_filters_are_evaluated_as_lvm_does() {
    let node = Node::new().await;
    node.sysfs(&[
        ("dm-0/dm/uuid", "LVM-abc"),
        ("dm-0/queue/logical_block_size", "4096\n"),
    ]);
    assert!(node.backing("/dev/dm-0").settings_error.is_some());
    node.write("host/etc/mdadm.conf", "AUTO -all");
    assert_eq!(
        node.backing("/dev/dm-0"),
        BackingDisk {
            sector_bytes: Some(4096),
            ..BackingDisk::default()
        }
    );

    std::os::unix::fs::symlink("../../sdb", node.path("dev/disk/by-id/wwn-1")).unwrap();
    let both = "/dev/drbd* /dev/loop*";
    for (device, setting, scanned) in [
        ("/dev/dm-0", r#"# global_filter = ["r|.*|"]"#, both),
        (
            "/dev/dm-0",
            "global_filter = [ \"r|^/dev/drbd|\",\n\"r#loop#\" ]",
            "",
        ),
        ("/dev/dm-0", r#"filter=["a|loop|","r|.*|"]"#, "/dev/loop*"),
        (
            "/dev/dm-0",
            r#"global_filter = ["r/drbd|loop/", "a|.*|"]"#,
            both,
        ),
        (
            "/dev/dm-0",
            r#"scan_lvs = 1 filter = "r/drbd|loop/""#,
            "/dev/dm-0",
        ),
        ("/dev/sdb", r#"global_filter = ["r/drbd|loop|wwn-1/"]"#, ""),
        (
            "/dev/sdb",
            r#"global_filter = ["r|sdb|", "a|wwn|", "r|.*|"]"#,
            "/dev/sdb",
        ),
    ] {
        node.write(LVM, &format!("devices {{\n{setting}\n}}\n"));
        let found = node.backing(device);
        assert_eq!(found.settings_error, None);
        assert_eq!(found.lvm_scans.join(" "), scanned, "{setting}");
        assert_eq!(found.taken_with.is_empty(), scanned.is_empty());
    }
    node.write("host/etc/lvm/devices/system.devices", "");
    assert!(node.backing("/dev/sdb").lvm_scans.is_empty());
    node.write(LVM, "devices { use_devicesfile = 0 }");
    assert_eq!(node.backing("/dev/sdb").taken_with, [Signature::LvmLabel]);
}

#[tokio::test]
async fn the_first_matching_rule_of_mdadm_decides() {
    let node = Node::new().await;
    for (text, assembles) in [
        ("# AUTO -all", true),
        ("AUTO +imsm +1.x -all", true),
        ("AUTO +imsm homehost -all", false),
    ] {
        node.write("host/etc/mdadm/mdadm.conf", text);
        let taken = node.backing("/dev/sdb").taken_with;
        assert_eq!(taken.contains(&Signature::RaidMember), assembles, "{text}");
    }
}

#[tokio::test]
async fn the_most_specific_skip_kpartx_decides() {
    let node = Node::new().await;
    node.sysfs(&[
        ("dm-0/dm/uuid", "mpath-3600"),
        ("dm-0/slaves/sda", ""),
        ("sda/device/vendor", "PURE    \n"),
    ]);
    let mut text = String::new();
    for (added, maps) in [
        ("", true),
        ("devices {;device {;vendor IBM;skip_kpartx yes;};};", true),
        (
            "devices {;device {;vendor \"^PURE$\";skip_kpartx yes;};};",
            false,
        ),
        ("defaults {;skip_kpartx no;};", false),
        (
            "multipaths {;multipath {;wwid 3600;skip_kpartx no;};};",
            true,
        ),
        ("overrides {;skip_kpartx yes;};", true),
    ] {
        text += &added.replace(';', "\n");
        node.write("host/etc/multipath/conf.d/san.conf", &text);
        let taken = node.backing("/dev/dm-0").taken_with;
        assert_eq!(taken.contains(&Signature::PartitionTable), maps, "{text}");
    }
}
