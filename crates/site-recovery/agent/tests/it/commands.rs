//! What the real drbdadm asks of the kernel when the agent asks something of it.

use std::os::unix::fs::PermissionsExt;

use farshore_agent::host::Host;
use farshore_agent::kernel::Kernel;
use farshore_needs::needs;
use farshore_site_recovery_api::drbd::DiskState;
use farshore_site_recovery_core::drbd::model::{ResourceState, Series};
use serde_json::Value;

use crate::node::{Node, RES_FILE, assert_says};

async fn state(host: &Host) -> ResourceState {
    host.status().await.unwrap().remove(0)
}

#[needs(drbdadm)]
#[tokio::test]
async fn the_life_of_a_resource_is_these_commands() {
    for node in Node::both() {
        let (host, mut config) = (node.host().await, node.config(0));
        host.create_metadata(&config, false).await.unwrap();
        host.adjust(&config).await.unwrap();
        assert_eq!(
            node.path(RES_FILE).metadata().unwrap().permissions().mode() & 0o777,
            0o600
        );
        host.primary("r0", true).await.unwrap();
        node.is_in("05-connected-uptodate.a");
        host.secondary("r0").await.unwrap();
        node.is_in("05-connected-uptodate.b");
        host.disconnect("r0").await.unwrap();
        node.is_in("16-split-brain-standalone.a");
        host.connect("r0", true).await.unwrap();
        host.primary("r0", false).await.unwrap();
        host.down("r0").await.unwrap();
        assert!(!node.path(RES_FILE).exists());
        insta::assert_snapshot!(format!("life-{:?}", node.series), node.calls().join("\n"));

        config.size_bytes = 1 << 30;
        for (situation, grows) in [
            ("05-connected-uptodate.a", true),
            ("05-connected-uptodate.b", false),
            ("03-initial-sync-1.a", false),
        ] {
            node.is_in(situation);
            host.adjust(&config).await.unwrap();
            assert_eq!(
                node.calls()
                    .contains(&"drbdsetup resize 10 --assume-clean".into()),
                grows,
                "{situation}"
            );
        }
    }
}

#[needs(drbdadm)]
#[tokio::test]
async fn what_is_so_already_is_not_asked_of_the_kernel() {
    for node in Node::both() {
        let host = node.up("05-connected-uptodate.b").await;
        host.secondary("r0").await.unwrap();
        host.connect("r0", true).await.unwrap();
        host.down("r1").await.unwrap();
        node.is_in("16-split-brain-standalone.a");
        host.disconnect("r0").await.unwrap();
        assert_eq!(node.calls(), [""; 0]);
    }
}

#[needs(drbdadm)]
#[tokio::test]
async fn a_split_brain_is_known_from_its_event_until_it_is_resolved_also_to_the_next_agent() {
    for node in Node::both() {
        let host = node.up("16-split-brain-standalone.a").await;
        assert!(!state(&host).await.split_brain);
        node.send(
            "events",
            "call helper name:r0 peer-node-id:1 conn-name:b volume:0 minor:10 helper:split-brain",
        )
        .await;
        let heard = async {
            while !state(&host).await.split_brain {
                host.changed().await;
            }
        };
        tokio::time::timeout(node.options().deadline, heard)
            .await
            .unwrap();
        drop(host);
        let host = node.host().await;
        node.refuses(
            "connect",
            10,
            "r0: Failure: (123) --discard-my-data not allowed when primary.",
        );
        assert_says(host.connect("r0", true).await, "(123)");
        assert!(state(&host).await.split_brain);
        node.write("on-connect", "");
        host.connect("r0", false).await.unwrap();
        assert!(!state(&host).await.split_brain);
    }
}

#[needs(drbdadm)]
#[tokio::test]
async fn only_the_last_primary_keeps_its_record_while_it_is_down() {
    for (situation, is_kept) in [
        ("05-connected-uptodate.a", true),
        ("05-connected-uptodate.b", false),
    ] {
        let node = Node::with(Series::V9);
        let host = node.up(situation).await;
        state(&host).await;
        host.down("r0").await.unwrap();
        assert_eq!(node.path("var/lib/drbd/farshore/r0.json").exists(), is_kept);
    }
}

#[needs(drbdadm)]
#[tokio::test]
async fn the_next_agent_knows_who_was_primary_last_or_doubts_the_data() {
    let node = Node::with(Series::V9);
    state(&node.up("05-connected-uptodate.a").await).await;
    node.is_in("13-peer-gone.a");
    assert_eq!(
        state(&node.host().await).await.disk_state,
        DiskState::UpToDate
    );
    node.write("var/lib/drbd/farshore/r0.json", "{");
    assert_eq!(
        state(&node.host().await).await.disk_state,
        DiskState::Consistent
    );
}

#[needs(drbdadm)]
#[tokio::test]
async fn several_disks_are_disconnected_behind_a_barrier_that_is_always_lifted() {
    let node = Node::with(Series::V9);
    let host = node.up("05-connected-uptodate.b").await;
    host.create_metadata(&node.config(1), false).await.unwrap();
    let both = ["r0".to_owned(), "r1".to_owned()];
    assert_says(host.disconnect_together(&both).await, "r1 is not connected");
    assert_eq!(node.calls(), [""; 0]);

    let mut all: Vec<Value> = serde_json::from_str(&node.read("status")).unwrap();
    all.push(all[0].clone());
    all[1]["name"] = "r1".into();
    node.write("status", &Value::from(all).to_string());
    host.disconnect_together(&both).await.unwrap();
    assert_eq!(
        node.verbs(),
        [
            "add",
            "disconnect",
            "disconnect",
            "delete",
            "outdate",
            "outdate"
        ]
    );

    node.refuses(
        "disconnect",
        10,
        "Failure: (162) Invalid configuration request",
    );
    assert_says(host.disconnect_together(&both).await, "(162)");
    assert_eq!(node.verbs(), ["add", "disconnect", "disconnect", "delete"]);

    node.refuses("nft", 1, "Error: Operation not supported");
    assert_says(host.disconnect_together(&both).await, "not supported");
    assert_eq!(node.verbs(), ["add"]);
}

#[needs(drbdadm)]
#[tokio::test]
async fn a_standby_that_is_paused_is_outdated_whichever_side_leaves_first() {
    for (situation, verbs) in [
        ("05-connected-uptodate.b", &["disconnect", "outdate"][..]),
        ("13-peer-gone.b", &["disconnect", "outdate"]),
        ("13-peer-gone.a", &["disconnect"]),
    ] {
        let node = Node::with(Series::V84);
        node.up(situation).await.disconnect("r0").await.unwrap();
        assert_eq!(node.verbs(), verbs, "{situation}");
    }
}

#[needs(drbdadm)]
#[tokio::test]
async fn a_split_brain_from_before_a_boot_does_not_keep_the_primary_down() {
    let mut node = Node::with(Series::V9);
    state(&node.up("16-split-brain-standalone.a").await).await;
    let record = "var/lib/drbd/farshore/r0.json";
    node.write(
        record,
        &node
            .read(record)
            .replace("\"splitBrain\":false", "\"splitBrain\":true"),
    );
    let host = node.host().await;
    assert!(state(&host).await.split_brain);
    node.load(Series::V9);
    host.adjust(&node.config(0)).await.unwrap();
    node.is_in("13-peer-gone.a");
    let after = state(&host).await;
    assert_eq!(
        (after.split_brain, after.disk_state),
        (false, DiskState::UpToDate)
    );
}

#[needs(drbdadm)]
#[tokio::test]
async fn strict_mode_is_quorum_that_can_be_lifted_or_given_up() {
    let node = Node::with(Series::V9);
    let (host, mut config) = (node.host().await, node.config(0));
    (config.strict, config.two_copies) = (true, true);
    host.create_metadata(&config, false).await.unwrap();
    host.adjust(&config).await.unwrap();
    let created = node.calls().remove(0);
    for option in [
        "--quorum=2",
        "--quorum-minimum-redundancy=2",
        "--on-no-quorum=suspend-io",
    ] {
        assert!(created.contains(option), "{created}");
    }
    node.is_in("13-peer-gone.a");
    assert!(!state(&host).await.no_quorum);
    let status = node.read("status");
    node.write(
        "status",
        &status.replace("\"suspended-quorum\": false", "\"suspended-quorum\": true"),
    );
    assert!(state(&host).await.no_quorum);
    host.outdate("r0").await.unwrap();
    host.delete_connection("r0").await.unwrap();
    host.resume_io("r0").await.unwrap();
    host.lift_quorum("r0").await.unwrap();
    host.force_secondary("r0").await.unwrap();
    assert_eq!(
        node.calls(),
        [
            "drbdsetup outdate 10",
            "drbdsetup del-peer r0 1",
            "drbdsetup resume-io 10",
            "drbdsetup resource-options r0 --quorum=off --quorum-minimum-redundancy=off",
            "drbdsetup disconnect r0 1",
            "drbdsetup secondary r0 --force=yes"
        ]
    );
}
