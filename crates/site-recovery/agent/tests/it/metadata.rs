//! Metadata, made and read by the real drbdmeta.

use farshore_agent::kernel::Kernel;
use farshore_needs::needs;
use farshore_site_recovery_core::drbd::model::Series;

use crate::node::{Node, assert_says};

/// The generation of metadata that was just made.
const NO_GENERATION: &str = "0x0000000000000004;";

#[needs(drbdadm)]
#[tokio::test]
async fn fresh_metadata_claims_no_data_unless_it_is_the_first_generation() {
    for node in Node::both() {
        let (host, config) = (node.host().await, node.config(0));
        assert_eq!(host.has_metadata(&config).await, Ok(false));
        for (first, state) in [
            (false, "Inconsistent"),
            (true, "Consistent"),
            (false, "Inconsistent"),
        ] {
            host.create_metadata(&config, first).await.unwrap();
            assert_eq!(host.has_metadata(&config).await, Ok(true));
            assert_eq!(node.drbdmeta(&["dstate"]), state);
            assert_eq!(node.drbdmeta(&["dump-md"]).contains(NO_GENERATION), !first);
        }
    }
}

#[needs(drbdadm)]
#[tokio::test]
async fn an_invalidated_peer_needs_a_full_resync_from_a_successor_of_its_generation() {
    for (series, peer, show, flagged) in [
        (Series::V84, None, "show-gi", "need full sync"),
        (Series::V9, Some("--node-id=1"), "dump-md", "full-sync"),
    ] {
        let node = Node::with(series);
        let (host, config) = (node.host().await, node.config(0));
        let run = |words: &[&str]| node.drbdmeta(&[peer.as_slice(), words].concat());
        // In sync, and ahead of the peer.
        for (before, past) in [
            ("A0:0:C0:D0:1:1", [0xA0, 0xC0, 0xD0]),
            ("A0:B0:C0:D0:1:1", [0xB0, 0xA0, 0xC0]),
        ] {
            host.create_metadata(&config, false).await.unwrap();
            run(&["set-gi", before]);
            assert!(!node.drbdmeta(&[show]).contains(flagged));
            for _ in 0..2 {
                host.invalidate_peer(&config).await.unwrap();
            }
            let line = run(&["get-gi"]);
            let ids = Vec::from_iter(
                line.split(':')
                    .map(|it| u64::from_str_radix(it, 16).unwrap()),
            );
            assert!(ids[0] != 0xA0 && ids[1..4] == past, "{line}");
            assert!(node.drbdmeta(&[show]).contains(flagged), "{line}");
            assert_eq!(host.has_metadata(&config).await, Ok(true));
        }
    }
}

#[needs(drbdadm)]
#[tokio::test]
async fn the_stamp_on_disks_is_the_same_in_every_version() {
    let node = Node::with(Series::V9);
    node.host()
        .await
        .create_metadata(&node.config(0), false)
        .await
        .unwrap();
    // printf u1/r0 | sha256sum
    assert_eq!(node.drbdmeta(&["read-dev-uuid"]), "45B9BDF9C50DFB39");
}

#[needs(drbdadm)]
#[tokio::test]
async fn metadata_that_a_crash_left_unclean_is_there() {
    let node = Node::with(Series::V9);
    let host = node.up("00-module-loaded-no-resource.a").await;
    node.drbdmeta(&["--node-id=1", "set-gi", "1235:0:0:0:1:1:1:0:0"]);
    assert_eq!(host.has_metadata(&node.config(0)).await, Ok(true));
}

#[needs(drbdadm)]
#[tokio::test]
async fn metadata_of_an_earlier_life_is_none_in_whatever_format() {
    for mut node in Node::both() {
        let (host, mut config) = (node.host().await, node.config(0));
        host.create_metadata(&config, true).await.unwrap();
        node.load(Series::V9);
        config.owner = "a later one".into();
        assert_eq!(host.has_metadata(&config).await, Ok(false));
        host.create_metadata(&config, false).await.unwrap();
        assert_eq!(node.drbdmeta(&["dstate"]), "Inconsistent");
    }
}

#[needs(drbdadm)]
#[tokio::test]
async fn metadata_that_cannot_be_read_is_not_absent() {
    let mut node = Node::with(Series::V9);
    let (host, config) = (node.host().await, node.config(0));
    host.create_metadata(&config, true).await.unwrap();
    node.load(Series::V84);
    assert_says(
        host.has_metadata(&config).await,
        "has the metadata of DRBD 9, and the node runs DRBD 8.4",
    );
    node.write("meta0", &"x".repeat(4096));
    assert_says(host.has_metadata(&config).await, "not enough");
    std::fs::remove_file(&config.meta_disk).unwrap();
    assert_says(host.has_metadata(&config).await, "No such file");
}

#[needs(drbdadm)]
#[tokio::test]
async fn metadata_is_never_written_over_a_disk_with_data() {
    let node = Node::with(Series::V9);
    let host = node.up("05-connected-uptodate.a").await;
    let mut config = node.config(1);
    for (disk, words) in [
        (config.disk.clone(), "are both on"),
        (node.config(0).disk, "taken by another"),
    ] {
        std::fs::write(&disk, vec![0; 1 << 20]).unwrap();
        config.meta_disk = disk;
        assert_says(host.create_metadata(&config, false).await, words);
        assert!(
            std::fs::read(&config.meta_disk)
                .unwrap()
                .iter()
                .all(|byte| *byte == 0)
        );
    }
}

#[needs(drbdadm)]
#[tokio::test]
async fn the_file_system_of_an_earlier_volume_does_not_stand_in_the_way() {
    for node in Node::both() {
        let config = node.config(0);
        let made = std::process::Command::new("/sbin/mkfs.ext2")
            .args(["-qF", &config.meta_disk])
            .status();
        assert!(made.unwrap().success());
        node.host()
            .await
            .create_metadata(&config, false)
            .await
            .unwrap();
    }
}
