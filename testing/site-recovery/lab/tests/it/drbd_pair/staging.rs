//! What is checked and built before the VM stops, and the volumes that are more than a block device.

use std::time::Duration;

use farshore_lab::storage::{BLOCK_BYTES, DISK_IMAGE};
use farshore_site_recovery_api::names;
use farshore_site_recovery_lab::persistent_state;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::Api;
use serde_json::json;
use tokio::time::sleep;

use super::support::{BYTES, CLUSTERS, EAST, NODES, ORIGIN, PORT, Pair, WEST};
use crate::pair::block;

async fn prepared(pair: &Pair) {
    for side in [EAST, WEST] {
        pair.until_condition(side, "Prepared", "True/Prepared")
            .await;
        assert!(pair.is_bare(side).await);
    }
}

async fn unstage(pair: &Pair) {
    for side in [WEST, EAST] {
        pair.option(side, "staged", false).await;
    }
    pair.until_ready("the pair is protected").await;
    assert_eq!(pair.condition(EAST, "Prepared").await, "");
}

async fn frontend(pair: &Pair, side: usize) -> Option<PersistentVolumeClaim> {
    pair.namespaced(side)
        .get_opt("db01-root-drbd")
        .await
        .unwrap()
}

async fn resize(pair: &Pair, side: usize, bytes: i64) {
    let mut volumes = pair
        .resources(side)
        .get(&pair.name)
        .await
        .unwrap()
        .spec
        .volumes;
    volumes[0].size_bytes = bytes;
    pair.patch(side, json!({"volumes": volumes})).await;
}

#[tokio::test(start_paused = true)]
async fn a_staged_source_reports_its_real_size_and_each_obstacle_by_name() {
    let pair = Pair::staged("Block", None).await;
    let real = BYTES + (1 << 20);
    pair.volume(EAST, "db01-root").grow(real as u64);
    pair.drbd.set_module("east", "east-1", false);
    pair.start(EAST);
    pair.start(WEST);
    pair.until_condition(EAST, "Prepared", "False/ModuleMissing")
        .await;
    pair.drbd.occupy_port("east", "east-1", PORT as u16, true);
    pair.drbd.set_module("east", "east-1", true);
    pair.until_condition(EAST, "Prepared", "False/PortTaken")
        .await;
    pair.drbd.occupy_port("east", "east-1", PORT as u16, false);
    pair.until_condition(EAST, "Prepared", "False/AwaitingPeer")
        .await;
    let status = pair.status(EAST).await;
    assert_eq!(
        (status.volumes[0].size_bytes, status.role_epoch),
        (Some(real), None)
    );

    for side in [EAST, WEST] {
        resize(&pair, side, real).await;
    }
    pair.drbd.block_ports(Some(7000..=8000));
    pair.introduce().await;
    pair.until_condition(EAST, "Prepared", "False/PeerUnreachable")
        .await;
    pair.until_condition(WEST, "Prepared", "False/NoRoom").await;
    pair.drbd.block_ports(None);
    pair.volume(WEST, "db01-root").grow(real as u64);
    prepared(&pair).await;
    assert!(frontend(&pair, EAST).await.is_some());
    assert_eq!(pair.condition(EAST, "Up").await, "False/Staged");
    assert!(!pair.tainted(EAST).await);
    let writes = pair.writes(EAST);
    sleep(Duration::from_secs(120)).await;
    assert_eq!(pair.writes(EAST), writes);

    unstage(&pair).await;
    assert_eq!(pair.status(WEST).await.volumes[0].size_bytes, Some(real));
}

#[tokio::test(start_paused = true)]
async fn a_filesystem_claim_is_replicated_through_its_image_which_grows_and_is_let_go() {
    let pair = Pair::staged("Filesystem", None).await;
    pair.start(EAST);
    pair.start(WEST);
    pair.introduce().await;
    pair.until_condition(EAST, "Prepared", "False/DiskImageMissing")
        .await;
    assert!(pair.volume(EAST, "db01-root").files().is_empty());
    let own = pair
        .volume(EAST, "db01-root")
        .create_file(DISK_IMAGE, BYTES as u64);
    own.write(7, block("before protection"));
    prepared(&pair).await;

    // Staged again before it was Primary.
    pair.option(WEST, "staged", false).await;
    pair.until_condition(WEST, "Up", "True/Up").await;
    assert_eq!(pair.drbd.loop_devices("west", "west-1").len(), 2);
    pair.option(WEST, "staged", true).await;
    prepared(&pair).await;

    unstage(&pair).await;
    let replica = pair.volume(WEST, "db01-root").file(DISK_IMAGE).unwrap();
    assert_eq!(replica.read(7), Some(block("before protection")));
    for side in [EAST, WEST] {
        resize(&pair, side, 2 * BYTES).await;
    }
    pair.until("the device has grown", || async {
        pair.status(WEST).await.volumes[0].size_bytes == Some(2 * BYTES)
    })
    .await;
    assert_eq!(own.blocks() * BLOCK_BYTES as u64, 2 * BYTES as u64);

    for side in [EAST, WEST] {
        pair.delete(side).await;
    }
    pair.until_gone().await;
    assert!(pair.is_bare(EAST).await && pair.is_bare(WEST).await);
    assert_eq!(own.read(7), Some(block("before protection")));
}

#[tokio::test(start_paused = true)]
async fn an_image_that_was_lost_is_not_replaced_by_an_empty_one() {
    let pair = Pair::staged("Filesystem", None).await;
    pair.volume(EAST, "db01-root")
        .create_file(DISK_IMAGE, BYTES as u64);
    pair.start(EAST);
    pair.start(WEST);
    pair.introduce().await;
    unstage(&pair).await;
    pair.drbd.set_node("west", "west-1", false);
    pair.volume(WEST, "db01-root").remove_file(DISK_IMAGE);
    pair.drbd.set_node("west", "west-1", true);
    pair.until_condition(WEST, "Up", "False/DiskImageMissing")
        .await;
    assert!(pair.is_bare(WEST).await);
}

#[tokio::test(start_paused = true)]
async fn a_read_only_claim_is_copied_before_the_copy_is_replicated() {
    for is_prepared in [true, false] {
        let pair = Pair::staged("Block", Some(json!({"readOnly": {"claim": ORIGIN}}))).await;
        let origin = pair.volume(EAST, ORIGIN);
        origin.write(3, block("installer"));
        // The copy's class rounds up, and its volume is not empty.
        let copy = pair.volume(EAST, "db01-root");
        copy.grow(2 * BYTES as u64);
        copy.write(4, block("of an earlier tenant"));
        pair.introduce().await;
        if is_prepared {
            let first = pair.start(EAST);
            pair.start(WEST);
            prepared(&pair).await;
            assert_eq!(copy.read(3), origin.read(3));
            first.cancel();
        }
        pair.option(EAST, "staged", false).await;
        pair.start(EAST);
        if !is_prepared {
            pair.start(WEST);
        }
        unstage(&pair).await;
        assert_eq!(pair.condition(EAST, "OriginCopied").await, "True/Copied");
        let replica = pair.volume(WEST, "db01-root");
        assert_eq!(
            (replica.read(3), replica.read(4)),
            (Some(block("installer")), None)
        );
        pair.open(EAST).write(5, block("private")).await.unwrap();
        assert_eq!(origin.written(0, origin.blocks()), [3]);
    }
}

#[tokio::test(start_paused = true)]
async fn persistent_state_is_imported_once_and_exported_where_the_vm_ran_last() {
    let origin = json!({"state": {"claim": ORIGIN, "storageClass": "lab"}});
    let pair = Pair::staged("Filesystem", Some(origin)).await;
    pair.volume(EAST, ORIGIN).write(0, block("sealed"));
    let first = pair.start(EAST);
    pair.start(WEST);
    pair.introduce().await;
    prepared(&pair).await;
    assert!(
        frontend(&pair, EAST).await.is_none(),
        "the kubelet would format it"
    );
    unstage(&pair).await;
    pair.until_condition(EAST, "FrontendReady", "True/Provisioned")
        .await;
    assert_eq!(pair.condition(EAST, "StateCopied").await, "True/Imported");
    let volumes: Api<PersistentVolume> = Api::all(pair.client(EAST));
    let pv = volumes
        .get(&names::frontend_pv(&pair.name, 0))
        .await
        .unwrap()
        .spec
        .unwrap();
    assert_eq!(pv.volume_mode.as_deref(), Some("Filesystem"));
    assert_eq!(pv.local.unwrap().fs_type.as_deref(), Some("auto"));

    pair.open(EAST).write(1, block("boot entry")).await.unwrap();
    first.cancel();
    pair.start(EAST);
    sleep(Duration::from_secs(30)).await;
    pair.flip(EAST, WEST, 2).await;
    let (mounted, plain) = (pair.open(WEST), pair.volume(WEST, ORIGIN));
    assert!(
        mounted
            .read(persistent_state::BLOCKS)
            .await
            .unwrap()
            .is_some()
    );
    pair.option(WEST, "exportState", true).await;
    sleep(Duration::from_secs(30)).await;
    assert_eq!(
        (pair.condition(WEST, "StateCopied").await, plain.read(0)),
        (String::new(), None)
    );
    drop(mounted);
    pair.until_condition(WEST, "StateCopied", "True/Exported")
        .await;
    assert_eq!(
        [plain.read(0), plain.read(1)],
        [Some(block("sealed")), Some(block("boot entry"))]
    );

    pair.option(WEST, "exportState", false).await;
    pair.until_condition(WEST, "StateCopied", "True/Imported")
        .await;
    pair.open(WEST).write(1, block("later")).await.unwrap();
    pair.option(WEST, "exportState", true).await;
    pair.until_condition(WEST, "StateCopied", "True/Exported")
        .await;
    assert_eq!(plain.read(1), Some(block("later")));
}

#[tokio::test(start_paused = true)]
async fn resources_are_deleted_on_nodes_without_a_module() {
    let pair = Pair::ready().await;
    for side in [EAST, WEST] {
        pair.drbd.set_module(CLUSTERS[side], NODES[side], false);
        pair.delete(side).await;
        pair.until("it is gone", || async {
            pair.resources(side)
                .get_opt(&pair.name)
                .await
                .unwrap()
                .is_none()
        })
        .await;
    }
}
