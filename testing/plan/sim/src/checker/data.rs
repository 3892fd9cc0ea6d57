//! No acknowledged write is missing, unless its loss was reported.

use std::fmt::Debug;

use farshore_plan_api::run::DataLoss;
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use jiff::Timestamp;

/// A file is at most this much older than the backup that has it as its newest: a writer's pause, and the rounding of times.
pub(super) const WRITE_INTERVAL_SECONDS: i64 = 3;

/// Checks the writes that the VM missed when it started on west. `replicated` is the last that was acknowledged while the
/// sites were connected.
pub fn vm_loss(
    missing: &[u64],
    replicated: u64,
    reported: Option<&DataLoss>,
) -> Result<(), Broken> {
    let Some(first) = missing.iter().min() else {
        return Ok(());
    };
    invariant!(
        *first > replicated,
        "data",
        "west lacks write {first}, although the sites were connected until write {replicated}"
    );
    invariant!(
        reported.is_some_and(|loss| loss.seconds != Some(0)),
        "data",
        "west lacks {} acknowledged writes, and the run reports {reported:?}",
        missing.len()
    );
    Ok(())
}

/// Checks the newest file that an application found on west, whose failover began at `began`.
pub fn application_loss(
    newest: Option<Timestamp>,
    began: Timestamp,
    reported: Option<&DataLoss>,
) -> Result<(), Broken> {
    let age = newest.map(|newest| began.duration_since(newest).as_secs());
    let limit = reported.and_then(|loss| loss.seconds);
    invariant!(
        age.zip(limit)
            .is_some_and(|(age, limit)| age <= limit + WRITE_INTERVAL_SECONDS),
        "data",
        "the application started on west with data that was {age:?} s old, and the run reports {reported:?}"
    );
    Ok(())
}

/// Checks that a workload has started on east with exactly what it had left on west.
pub fn lossless<T: PartialEq + Debug>(
    what: &str,
    left: Option<&T>,
    found: Option<&T>,
) -> Result<(), Broken> {
    invariant!(
        left.is_some() && left == found,
        "data",
        "after the failback {what} started with {found:?}, but had left {left:?}"
    );
    Ok(())
}
