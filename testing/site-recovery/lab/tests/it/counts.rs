//! The API requests of the benchmark. The limits hold what is reached; the goals are on the benchmarks page.

use farshore_site_recovery_lab::bench::scale::in_virtual_time;

#[tokio::test(start_paused = true)]
async fn twenty_vms_stay_within_their_requests() {
    let report = in_virtual_time(20).await.unwrap();
    println!("{report}");
    for (name, phase, requests, writes) in [
        ("protect", &report.protect, 700.0, 76.0),
        ("idle", &report.idle, 30.0, 0.0),
        ("planned", &report.planned, 82.0, 13.0),
        ("unplanned", &report.unplanned, 125.0, 18.0),
    ] {
        assert!(phase.requests_per_vm <= requests, "{name}: requests");
        assert!(phase.writes_per_vm <= writes, "{name}: writes");
    }
}
