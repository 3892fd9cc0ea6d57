//! The RPO over time. It rises by a second each second until a copy arrives, so the operators' records of changes give the
//! whole curve, and the console keeps no samples.

use farshore_site_recovery_api::ReplicationGroupStatus;
use farshore_site_recovery_api::replication_group_status::RpoStatus;
use farshore_site_recovery_api::rpo_event::RPOEventSpec;
use farshore_site_recovery_core::replication::KEPT;
use farshore_testudo_api::sync::Run;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::response_types;

response_types! {
    /// A segment of the RPO history, from `time` until the next one starts.
    pub struct Stretch {
        pub time: Time,
        /// The RPO at `time`; null while it was unknown.
        pub seconds: Option<i64>,
        /// Whether the RPO rises during this segment.
        pub rising: bool,
        /// What happened.
        pub note: String,
    }
}

/// Whether an event is of this monitor's group. Events outlive their group, and another may have its name since.
pub fn is_of(monitor: &ReplicationGroupStatus, event: &RPOEventSpec) -> bool {
    Some(&event.timestamp) >= monitor.metadata.creation_timestamp.as_ref()
}

/// Of the group that a monitor watches, by all RPOEvents with that group's name.
pub fn of_monitor(monitor: &ReplicationGroupStatus, mut events: Vec<RPOEventSpec>) -> Vec<Stretch> {
    // The oldest are dropped.
    let is_complete = events.len() < KEPT;
    events.retain(|event| is_of(monitor, event));
    let status = monitor.status.as_ref().and_then(|it| it.rpo_status);
    if is_complete && (!events.is_empty() || status == Some(RpoStatus::Compliant)) {
        return of_group(events, monitor.metadata.creation_timestamp.clone());
    }
    of_group(events, None)
}

/// Of a ProtectionGroup, by its RPOEvents. `created` is when its monitoring began, if that has seen it in sync.
pub fn of_group(mut events: Vec<RPOEventSpec>, created: Option<Time>) -> Vec<Stretch> {
    events.sort_by(|one, other| one.timestamp.cmp(&other.timestamp));
    let stretch = |event: RPOEventSpec| Stretch {
        time: event.timestamp,
        seconds: event
            .current_rpo_seconds
            .filter(|_| event.new_status != RpoStatus::Unknown),
        rising: event.new_status != RpoStatus::Compliant,
        note: event.message,
    };
    // A group that begins in sync makes no event of that.
    let began_well = events
        .first()
        .is_none_or(|first| first.previous_status == RpoStatus::Compliant);
    let first = created
        .filter(|time| began_well && events.first().is_none_or(|first| *time <= first.timestamp));
    let first = first.map(|time| Stretch {
        time,
        seconds: Some(0),
        rising: false,
        note: "In sync.".into(),
    });
    first
        .into_iter()
        .chain(events.into_iter().map(stretch))
        .collect()
}

/// Of a DisasterInstance, by the runs of its DataSync.
pub fn of_instance(runs: &[Run]) -> Vec<Stretch> {
    let stretch = |run: &Run| {
        let time = run.completion_time.clone()?;
        Some(Stretch {
            seconds: Some(time.0.as_second() - run.backup_time.0.as_second()),
            rising: true,
            note: format!(
                "A backup from {} was restored on {}.",
                run.source_cluster, run.target_cluster
            ),
            time,
        })
    };
    runs.iter()
        .filter(|run| run.succeeded())
        .filter_map(stretch)
        .collect()
}
