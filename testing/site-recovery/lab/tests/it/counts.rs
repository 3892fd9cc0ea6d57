//! The API requests of the benchmark, for each VM. With so few VMs, those of the zone and of the group weigh more than with 1,000,
//! and all are protected before the manager has filled its caches.

use farshore_lab::profile::Profile;
use farshore_site_recovery_lab::bench::scale::{Scale, in_virtual_time};

/// The limits are requests and writes: protecting, an idle minute, a planned and an unplanned failover, a recovery point.
async fn stays_within(scale: Scale, rounds: usize, limits: [(f64, f64); 5]) {
    let report = in_virtual_time(scale, rounds, Profile::Quick)
        .await
        .unwrap();
    println!("{report}");
    let phases = [
        ("protect", &report.protect),
        ("idle", &report.idle),
        ("planned", &report.planned),
        ("unplanned", &report.unplanned),
        ("point", &report.point),
    ];
    // Virtual time, so the same in every run.
    assert!(report.unplanned.cost.seconds <= report.planned.cost.seconds + 10.0);
    for ((name, phase), (requests, writes)) in phases.into_iter().zip(limits) {
        assert!(phase.requests_per_vm <= requests, "{name}: requests");
        assert!(phase.writes_per_vm <= writes, "{name}: writes");
    }
}

#[tokio::test(start_paused = true)]
async fn twenty_vms_in_one_group_stay_within_their_requests() {
    let limits = [
        (162.0, 75.0),
        (7.0, 0.0),
        (28.0, 15.0),
        (52.0, 19.5),
        // The periodic checks of the zone can fall into these ten seconds, with eight reads for each VM.
        (27.0, 4.0),
    ];
    stays_within(Scale { vms: 20, groups: 1 }, 1, limits).await;
}

#[tokio::test(start_paused = true)]
async fn twenty_vms_in_groups_of_five_stay_within_their_requests() {
    let limits = [
        (162.0, 75.0),
        (7.0, 0.0),
        (37.0, 21.0),
        (64.0, 26.0),
        (28.0, 5.0),
    ];
    stays_within(Scale { vms: 20, groups: 4 }, 0, limits).await;
}
