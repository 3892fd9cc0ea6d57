//! A point on demand. The hub passes the request on to the mirrors only until it has ended, so no site takes the point
//! again after a failover, or once it has expired.
//!
//! A group on two sites gets two partial points, as on its schedule. Each has the VMs that run on the other site.

use farshore_common::{Seen, meta, words};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::protection_group::ProtectionGroupStatus;
use farshore_site_recovery_api::recovery_points::{
    REQUEST, REQUEST_RETENTION, RequestPhase, RequestedPoint,
};
use jiff::{SignedDuration, Timestamp};

use super::settings::parse_retention;

/// The annotations that the hub passes on.
pub(crate) const ANNOTATIONS: [&str; 2] = [REQUEST, REQUEST_RETENTION];
/// How long a site may take to begin.
const TO_BEGIN: SignedDuration = SignedDuration::from_mins(2);
const AWAY: &str = "-away";

/// The retention that a request asks for.
pub(super) fn retention(group: &ProtectionGroup) -> Result<Option<SignedDuration>, String> {
    match meta::annotation(&group.metadata, REQUEST_RETENTION) {
        "" => Ok(None),
        text => parse_retention(REQUEST_RETENTION, text).map(Some),
    }
}

/// The name under which a site takes a point. Names are unique in a group, so the point of `status.awayVMs` has a suffix.
pub(crate) fn name_on(cluster: &str, status: &ProtectionGroupStatus, name: &str) -> String {
    if status.away_vms.is_empty() || status.active_cluster.as_deref() != Some(cluster) {
        return name.into();
    }
    away_name(name)
}

fn away_name(name: &str) -> String {
    let room = farshore_common::LABEL_LIMIT - AWAY.len();
    let start = String::from_iter(name.chars().take(room));
    // No `-` may follow a dot.
    format!("{}{AWAY}", start.trim_end_matches('.'))
}

/// A standby's side of a request.
pub(super) struct Standby<'a> {
    pub cluster: &'a str,
    pub mirror: &'a Seen<ProtectionGroup>,
    pub answer: Option<&'a RequestedPoint>,
    /// How long it may take for a point.
    pub limit: SignedDuration,
}

/// The next `status.requestedPoint` of the hub's group.
pub(super) fn follow(
    group: &ProtectionGroup,
    status: &ProtectionGroupStatus,
    standbys: &[Standby],
    now: Timestamp,
) -> Option<RequestedPoint> {
    let name = meta::annotation(&group.metadata, REQUEST);
    let stored = status.requested_point.as_ref().filter(|it| it.name == name);
    if name.is_empty() || stored.is_some_and(RequestedPoint::has_ended) {
        return stored.cloned();
    }
    let since = stored.map_or(meta::time(now), |it| it.since.clone());
    let age = now.duration_since(since.0);
    let checked = if stored.is_some() {
        Ok(())
    } else {
        check(group, name)
    };
    let (phase, message) = match checked.and_then(|()| phase(name, status, standbys, age)) {
        Ok(phase) => (phase, String::new()),
        Err(message) => (RequestPhase::Failed, message),
    };
    Some(RequestedPoint::new(name, phase, since, message))
}

fn check(group: &ProtectionGroup, name: &str) -> Result<(), String> {
    if !farshore_common::text::is_name(name) || name.len() > farshore_common::LABEL_LIMIT {
        return Err(
            "The name of a point must have at most 63 lowercase letters, digits and hyphens."
                .into(),
        );
    }
    let is_divided = (group.status.as_ref()).is_some_and(|it| !it.away_vms.is_empty());
    let away = away_name(name);
    let mut listed = group.status.iter().flat_map(|it| &it.recovery_points);
    if let Some(found) = listed.find(|it| it.name == name || is_divided && it.name == away) {
        return Err(format!(
            "Point {} exists already. Choose another name.",
            found.name
        ));
    }
    if is_divided && away == name {
        return Err(format!(
            "The group is on two clusters, and {name} is the name of its second point. Choose a shorter name."
        ));
    }
    retention(group).map(drop)
}

/// The request is ready when each standby has its point.
fn phase(
    name: &str,
    status: &ProtectionGroupStatus,
    standbys: &[Standby],
    age: SignedDuration,
) -> Result<RequestPhase, String> {
    let mut phases = Vec::new();
    for standby in standbys {
        phases.push(phase_on(
            &name_on(standby.cluster, status, name),
            standby,
            age,
        )?);
    }
    let Some(first) = phases.first().copied() else {
        return Err(
            "The group has no standby that could take a point. Wait until the group is Ready."
                .into(),
        );
    };
    if phases.iter().all(|it| *it == first) {
        return Ok(first);
    }
    Ok(RequestPhase::Taking)
}

/// A request never waits for a site to return: the point would then hold what it was meant to precede.
fn phase_on(name: &str, standby: &Standby, age: SignedDuration) -> Result<RequestPhase, String> {
    let Standby {
        cluster,
        mirror,
        answer,
        limit,
    } = *standby;
    if let Some(why) = mirror.unknown() {
        return Err(format!(
            "Cannot take point {name}: {}.",
            words::unavailable(cluster, why)
        ));
    }
    match answer.filter(|it| it.name == name) {
        Some(it) if it.phase == RequestPhase::Failed => Err(it.message.clone()),
        Some(it) if it.has_ended() || age < limit => Ok(it.phase),
        None if age < TO_BEGIN => Ok(RequestPhase::Pending),
        _ => Err(format!(
            "Point {name} has timed out. Check the workload manager of cluster {cluster}."
        )),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::RequestPhase::{Failed, Pending, Ready, Taking};
    use super::*;

    #[test]
    fn a_request_always_ends_and_only_by_its_own_answer() {
        let at = |second: i64| Timestamp::from_second(second).unwrap();
        let state =
            |name: &str, phase| RequestedPoint::new(name, phase, meta::time(at(0)), String::new());
        let group: ProtectionGroup = from_value(
            json!({"metadata": {"annotations": {REQUEST: "b"}}, "spec": {"members": []}}),
        )
        .unwrap();
        let (up, down) = (Seen::Present(group.clone()), Seen::Unknown("down".into()));
        for (stored, answer, mirror, second, expected) in [
            (state("a", Ready), state("a", Ready), &up, 900, Pending),
            (state("a", Ready), state("a", Ready), &down, 900, Failed),
            (state("b", Pending), state("a", Ready), &up, 120, Failed),
            (state("b", Pending), state("b", Taking), &up, 120, Taking),
            (state("b", Taking), state("b", Taking), &up, 300, Failed),
            (state("b", Taking), state("b", Ready), &up, 300, Ready),
            (state("b", Ready), state("b", Failed), &down, 900, Ready),
        ] {
            let standby = Standby {
                cluster: "west",
                mirror,
                answer: Some(&answer),
                limit: SignedDuration::from_mins(5),
            };
            let status = ProtectionGroupStatus {
                requested_point: Some(stored.clone()),
                ..ProtectionGroupStatus::default()
            };
            let next = follow(&group, &status, &[standby], at(second)).unwrap();
            assert_eq!(next.phase, expected, "{stored:?}, {answer:?}");
        }
    }

    #[test]
    fn a_group_on_two_sites_waits_for_a_point_of_each() {
        let now = Timestamp::UNIX_EPOCH;
        let status =
            json!({"activeCluster": "east", "awayVMs": [{"namespace": "shop", "name": "web"}]});
        let group: ProtectionGroup = from_value(
            json!({"metadata": {"annotations": {REQUEST: "b"}}, "spec": {"members": []}, "status": status}),
        )
        .unwrap();
        let mirror = Seen::Present(group.clone());
        for (name, phase, expected) in [
            ("b-away", Ready, Ready),
            ("b-away", Taking, Taking),
            ("b-away", Failed, Failed),
            ("b", Ready, Taking),
        ] {
            let answers = [(name, phase), ("b", Ready)].map(|(name, phase)| {
                RequestedPoint::new(name, phase, meta::time(now), String::new())
            });
            let standbys =
                [("east", &answers[0]), ("west", &answers[1])].map(|(cluster, answer)| Standby {
                    cluster,
                    mirror: &mirror,
                    answer: Some(answer),
                    limit: SignedDuration::from_mins(5),
                });
            let next = follow(&group, group.status.as_ref().unwrap(), &standbys, now).unwrap();
            assert_eq!(next.phase, expected, "{answers:?}");
        }
    }
}
