//! Turns a schedule into one of its seed's profile.

use farshore_simulation::simulation::profile_of;

use crate::schedule::{EventKind, Phase, Schedule};

/// All disks together. The link takes a little longer for them than the default timeout of a failover.
const TOTAL_MIB: u32 = 40 << 10;
/// How long after its request a quick failover has stopped its guests.
const STOPPED_MS: u64 = 2_000;
/// The same for a restore, whose faults all come sooner than that.
const RESTORE_STOPPED_MS: u64 = 500;

/// Leaves a quick schedule as it is.
pub(super) fn apply(mut schedule: Schedule) -> Schedule {
    let (zone, drill) = (&mut schedule.checkpoint, &mut schedule.drill);
    zone.profile = profile_of(schedule.seed);
    if zone.profile.is_quick() {
        return schedule;
    }
    let disks: usize = zone.groups.iter().flat_map(|group| &group.vms).sum();
    for group in &mut zone.groups {
        group.disk_mib = Some(TOTAL_MIB / disks as u32);
        group.waits_for_guests = true;
    }
    let mut stops = Vec::new();
    for event in &mut drill.events {
        if let EventKind::FailOver { timeout, .. } = &mut event.what {
            *timeout = timeout.map(|seconds| seconds + zone.restart_time().as_secs() as u32);
            stops.push(event.at_ms + STOPPED_MS);
        }
    }
    let shutdown_ms = zone.profile.figures().vm_stop.as_millis() as u64;
    delay_past_stops(drill, &stops, shutdown_ms);
    if let Some(restore) = &mut schedule.restore {
        delay_past_stops(&mut restore.meanwhile, &[RESTORE_STOPPED_MS], shutdown_ms);
    }
    schedule
}

/// Without this delay, every fault would be over before the first guest has shut down.
fn delay_past_stops(phase: &mut Phase, stops: &[u64], shutdown_ms: u64) {
    let delay =
        |at_ms: u64| shutdown_ms * stops.iter().filter(|stop| **stop < at_ms).count() as u64;
    for event in &mut phase.events {
        event.at_ms += delay(event.at_ms);
    }
    for fault in &mut phase.faults {
        fault.to_ms += delay(fault.from_ms);
        fault.from_ms += delay(fault.from_ms);
    }
}
