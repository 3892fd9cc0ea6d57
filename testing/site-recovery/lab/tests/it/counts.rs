//! The API requests of the benchmark. The limits hold what is reached; the goals are on the benchmarks page.

use farshore_site_recovery_lab::bench::scale::in_virtual_time;

#[tokio::test(start_paused = true)]
async fn twenty_vms_stay_within_their_requests() {
    let report = in_virtual_time(20).await.unwrap();
    println!("{report}");
    for (name, phase, requests, writes) in [
        ("protect", &report.protect, 640.0, 75.0),
        ("idle", &report.idle, 11.0, 0.0),
        ("planned", &report.planned, 35.0, 13.0),
        ("unplanned", &report.unplanned, 74.0, 17.0),
    ] {
        assert!(phase.requests_per_vm <= requests, "{name}: requests");
        assert!(phase.writes_per_vm <= writes, "{name}: writes");
    }
}
