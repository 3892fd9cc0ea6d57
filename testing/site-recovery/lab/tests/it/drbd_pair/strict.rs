//! Strict mode: no write is acknowledged on one site alone.

use std::time::Duration;

use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::support::{EAST, Pair, WEST};
use crate::pair::block;

/// A strict pair whose link was cut, and a write that has waited for a minute.
async fn frozen() -> (Pair, JoinHandle<std::io::Result<()>>) {
    let pair = Pair::ready().await;
    for side in [EAST, WEST] {
        pair.option(side, "strict", true).await;
        pair.until_condition(side, "StrictMode", "True/Enforced")
            .await;
    }
    let device = pair.open(EAST);
    device.write(1, block("acknowledged")).await.unwrap();
    pair.drbd.link(false);
    let write = tokio::spawn(async move { device.write(1, block("waits")).await });
    sleep(Duration::from_secs(60)).await;
    assert!(!write.is_finished());
    assert_eq!(pair.condition(EAST, "StrictMode").await, "True/Suspended");
    (pair, write)
}

#[tokio::test(start_paused = true)]
async fn a_write_waits_until_the_peer_has_it() {
    let (pair, write) = frozen().await;
    pair.drbd.link(true);
    write.await.unwrap().unwrap();
    assert_eq!(pair.volume(WEST, "db01-root").read(1), Some(block("waits")));
    pair.until_condition(EAST, "StrictMode", "True/Enforced")
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_write_goes_on_alone_when_that_is_allowed() {
    let (pair, write) = frozen().await;
    pair.option(EAST, "strict", false).await;
    write.await.unwrap().unwrap();
    pair.until_condition(EAST, "StrictMode", "").await;
    pair.drbd.link(true);
    pair.until("the peer has it", || async {
        pair.volume(WEST, "db01-root").read(1) == Some(block("waits"))
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_frozen_primary_gives_way_to_the_survivor_without_a_split_brain() {
    for hears_of_it_first in [true, false] {
        let (pair, write) = frozen().await;
        pair.annotate(WEST, annotations::FORCE_PRIMARY, "2").await;
        pair.patch(WEST, json!({"role": "Primary", "roleEpoch": 2}))
            .await;
        pair.until_condition(WEST, "StrictMode", "True/Suspended")
            .await;
        assert_eq!(pair.status(WEST).await.role, Some(Role::Primary));
        pair.option(WEST, "strict", false).await;

        // The survivor has written nothing when the two meet.
        pair.drbd.link(!hears_of_it_first);
        sleep(Duration::from_secs(30)).await;
        assert!(!write.is_finished());
        pair.patch(EAST, json!({"role": "Secondary", "roleEpoch": 2}))
            .await;
        write.await.unwrap().unwrap_err();
        pair.drbd.link(true);
        sleep(Duration::from_secs(30)).await;
        pair.until_ready("the old Primary follows").await;
        pair.assert_alike();
        assert_eq!(
            pair.volume(EAST, "db01-root").read(1),
            Some(block("acknowledged"))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_replicas_are_equal_if_no_promotion_follows_a_power_off() {
    let (pair, write) = frozen().await;
    pair.option(EAST, "powerOff", true).await;
    write.await.unwrap().unwrap_err();
    pair.option(EAST, "powerOff", false).await;
    pair.drbd.link(true);
    sleep(Duration::from_secs(30)).await;
    pair.until_ready("the primary is back").await;
    pair.assert_alike();
    assert_eq!(pair.status(EAST).await.role, Some(Role::Primary));
}
