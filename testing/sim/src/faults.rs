//! Faults that the simulations of all engines inject.

use farshore_lab::faults::{Fault, FaultKind, Selector};
use farshore_lab::lab::Lab;
use farshore_lab::rng::Rng;

/// Starts a fault on all requests to a cluster or to the object stores. It ends by itself.
pub fn add_wire_fault(lab: &Lab, seed: u64, to: &str, for_ms: u64, what: &FaultKind) {
    let selector = Selector {
        to: Some(to.into()),
        ..Selector::default()
    };
    let fault = Fault {
        from_ms: 0,
        to_ms: for_ms,
        selector,
        what: what.clone(),
    };
    lab.faults().add(seed, &[fault]);
}

/// Cuts or restores the power of a cluster at once: no request gets through while its nodes go down.
pub async fn set_power(lab: &Lab, cluster: &str, up: bool) {
    lab.cluster(cluster).server.set_down(!up);
    let _ = lab.set_site(cluster, up).await;
}

/// A random network fault.
pub fn random_wire_fault(rng: &mut Rng) -> FaultKind {
    let percent = rng.between(10, 90);
    match rng.between(0, 9) {
        0 => FaultKind::Latency {
            min_ms: 1,
            max_ms: rng.between(2, 4_000),
        },
        1 => FaultKind::ServerError { percent },
        2 => FaultKind::TooManyRequests {
            percent,
            retry_after_seconds: rng.between(1, 5),
        },
        3 => FaultKind::Dropped { percent },
        4 => FaultKind::AnswerLost { percent },
        5 => FaultKind::Partition,
        6 => FaultKind::StaleWatch,
        7 => FaultKind::SilentWatch,
        8 => FaultKind::ExpiredWatch { percent },
        _ => FaultKind::Conflict { percent },
    }
}
