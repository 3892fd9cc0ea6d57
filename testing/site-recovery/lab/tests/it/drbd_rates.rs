//! In the profile production, the simulated DRBD takes virtual time by size.

use farshore_lab::bandwidth::{Bandwidth, Channel};
use farshore_lab::profile::{GIB, MIB, Profile, TIB};
use farshore_lab::scenario::pass;
use farshore_lab::storage::BLOCK_BYTES;
use farshore_site_recovery_core::drbd::model::VerifyStep;
use tokio::time::Instant;

use crate::pair::{EAST, Pair, RESOURCE, WEST, block};

const LINK: u64 = Profile::Production.figures().link_rate.unwrap();
const DISKS: u64 = Profile::Production.figures().disk_rate.unwrap();

async fn syncing(bytes: u64) -> (Pair, Bandwidth) {
    let bandwidth = Bandwidth::new(Profile::Production);
    let pair = Pair::in_profile(bytes / BLOCK_BYTES as u64, Profile::Production, &bandwidth).await;
    pair.adjust(EAST).await;
    pair.adjust(WEST).await;
    pair.kernel(EAST).primary(RESOURCE, true).await.unwrap();
    (pair, bandwidth)
}

async fn left(pair: &Pair) -> u64 {
    pair.state(EAST).await.out_of_sync_bytes.unsigned_abs()
}

async fn sync_rate(pair: &Pair) -> u64 {
    pass(6).await;
    let before = left(pair).await;
    pass(300).await;
    (before - left(pair).await) / 300
}

#[track_caller]
fn assert_near(value: u64, expected: u64) {
    assert!(
        value.abs_diff(expected) <= expected / 25,
        "{value}, expected {expected}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_sync_of_four_tib_shares_the_link_and_keeps_to_its_settings() {
    let (pair, bandwidth) = syncing(4 * TIB).await;
    assert_near(sync_rate(&pair).await, LINK);
    let _other = bandwidth.start(&[Channel::link_from("east")], TIB, None);
    assert_near(sync_rate(&pair).await, LINK / 2);

    let mut config = pair.config(WEST).await;
    config.resync_rate.max_kibps = 10 << 10;
    config.resync_rate.min_kibps = 4 << 10;
    pair.kernel(WEST).adjust(&config).await.unwrap();
    assert_near(sync_rate(&pair).await, 10 * MIB);

    pair.drbd.set_guest_write_rate(MIB);
    let device = pair.open(EAST);
    device.write(0, block("busy")).await.unwrap();
    assert_near(sync_rate(&pair).await, 4 * MIB);
}

#[tokio::test(start_paused = true)]
async fn a_verification_and_an_outage_cost_by_size() {
    const SIZE: u64 = 64 * GIB;
    let (pair, _) = syncing(SIZE).await;
    pass(SIZE / LINK + 5).await;
    let (kernel, began) = (pair.kernel(EAST), Instant::now());
    kernel
        .verify(RESOURCE, VerifyStep::Compare(Default::default()))
        .await
        .unwrap();
    while pair.state(EAST).await.verifying {
        pass(1).await;
    }
    // The pair's nodes have one name, so they share their disks.
    assert_near(began.elapsed().as_secs(), 2 * SIZE / DISKS);

    let device = pair.open(EAST);
    device.write(0, block("before")).await.unwrap();
    pair.drbd.link(false);
    pass(3600).await;
    device.write(0, block("after")).await.unwrap();
    assert_near(
        left(&pair).await,
        3600 * Profile::Production.figures().guest_write_rate,
    );
}
