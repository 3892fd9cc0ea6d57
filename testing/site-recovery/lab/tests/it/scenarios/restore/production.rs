//! What a restore costs in the profile production.

use std::time::Duration;

use farshore_common::time::timestamp;
use farshore_lab::objects::text;
use farshore_lab::profile::{MIB, Profile};
use farshore_lab::storage::BLOCK_BYTES;
use farshore_site_recovery_lab::user::{Vm, wait_for_guest};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{FILE, GOOD, Shop};
use crate::scenarios::{SiteRecoveryLab, lab_from, options, pass, request, user, with_zone};

const POLL: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(4 * 3600));

async fn until_protected(lab: &SiteRecoveryLab) {
    let is_protected = |it: &Value| it["status"]["phase"] == "Protected";
    let requests = user(lab).hub("ProtectionRequest");
    requests.until("db01", POLL, &is_protected).await.unwrap();
}

async fn damaged(gib: u32, class: &str) -> Shop {
    let mut options = options().with_profile(Profile::Production);
    options.timings.guest_write = Duration::from_secs(1);
    let (lab, vm) = (
        with_zone(lab_from(options).await).await,
        Vm::new("shop", "db01", 1, gib << 10),
    );
    // Only the disks limit a resync, which spares the test hours of polls.
    lab.bandwidth.set_link_rate(None);
    let in_class = |claim: &mut Value| claim["spec"]["storageClassName"] = json!(class);
    user(&lab)
        .create_vm_with("east", &vm, in_class, wait_for_guest)
        .await
        .unwrap();
    user(&lab).vm_runs("east", &vm).await.unwrap();
    request(&lab, &vm, "Online").await;
    until_protected(&lab).await;
    user(&lab)
        .create_group("shop", std::slice::from_ref(&vm))
        .await
        .unwrap();
    pass(150).await;
    Shop::after_a_point(lab, vm).await
}

/// Carries a request out. Returns the time from the order to stop until the guest has booted, and the request's duration, in seconds.
async fn downtime(shop: &Shop, name: &str, request: &Value) -> (u64, u64) {
    let began = Instant::now();
    shop.create(request).await;
    let has_ended = |it: &Value| it["status"]["completionTime"].is_string();
    let requests = user(&shop.lab).hub("FailoverRequest");
    requests.until(name, POLL, &has_ended).await.unwrap();
    let status = shop.ends(name, "Completed").await["status"].take();
    let took = began.elapsed().as_secs();
    let [stopped, booted] =
        ["startTime", "endTime"].map(|it| timestamp(text(&status["vmStatuses"][0][it])).unwrap());
    (
        booted.duration_since(stopped).unsigned_abs().as_secs(),
        took,
    )
}

#[tokio::test(start_paused = true)]
#[ignore = "long, so the gate runs it apart: cargo xtask verify production"]
async fn the_downtime_of_a_restore_does_not_grow_with_the_disk() {
    let mut smallest = None;
    for (gib, class) in [(1, "lab-block"), (1024, "lab-block"), (100, "lab-copy")] {
        let shop = Box::pin(damaged(gib, class)).await;
        let before = shop.lab.drbd.resynced_bytes();
        let (down, took) = downtime(&shop, "back", &shop.request("back", &shop.point)).await;
        shop.starts_with("west", GOOD).await;
        until_protected(&shop.lab).await;
        shop.runs_with("west", GOOD).await;
        let sent = shop.lab.drbd.resynced_bytes() - before;
        let failback = user(&shop.lab).failover_manifest("home", "shop", "east");
        let (planned, _) = downtime(&shop, "home", &failback).await;
        println!(
            "{gib} GiB on {class}: down for {down} s of {took} s (a planned failover: {planned} s); {} KiB sent",
            sent >> 10
        );
        assert!(2 * down <= 3 * *smallest.get_or_insert(down));
        assert!(((FILE.end - FILE.start) * BLOCK_BYTES as u64..8 * MIB).contains(&sent));
        // A full copy outlasts the default timeout.
        assert!(class != "lab-copy" || took - down > 300);
    }
}
