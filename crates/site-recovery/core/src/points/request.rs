//! A point on demand. The hub passes the request on to the mirrors only until it has ended, so no site takes the point
//! again after a failover, or once it has expired.

use farshore_common::{Seen, meta, words};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::recovery_points::{
    REQUEST, REQUEST_RETENTION, RequestPhase, RequestedPoint,
};
use jiff::{SignedDuration, Timestamp};

use super::settings::parse_retention;

/// The annotations that the hub passes on.
pub(crate) const ANNOTATIONS: [&str; 2] = [REQUEST, REQUEST_RETENTION];
/// How long a site may take to begin.
const TO_BEGIN: SignedDuration = SignedDuration::from_mins(2);

/// The retention that a request asks for.
pub(super) fn retention(group: &ProtectionGroup) -> Result<Option<SignedDuration>, String> {
    match meta::annotation(&group.metadata, REQUEST_RETENTION) {
        "" => Ok(None),
        text => parse_retention(REQUEST_RETENTION, text).map(Some),
    }
}

/// The standby's side of a request.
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
    stored: Option<&RequestedPoint>,
    standby: Option<Standby>,
    now: Timestamp,
) -> Option<RequestedPoint> {
    let name = meta::annotation(&group.metadata, REQUEST);
    let stored = stored.filter(|it| it.name == name);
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
    let (phase, message) = match checked.and_then(|()| phase(name, standby, age)) {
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
    let mut listed = group.status.iter().flat_map(|it| &it.recovery_points);
    if listed.any(|it| it.name == name) {
        return Err(format!("Point {name} exists already. Choose another name."));
    }
    if (group.status.as_ref()).is_some_and(|it| !it.away_vms.is_empty()) {
        return Err("The group is on two clusters, so neither can take a point of all its VMs. Scheduled points continue. Fail the group over to one cluster first.".into());
    }
    retention(group).map(drop)
}

/// A request never waits for a site to return: the point would then hold what it was meant to precede.
fn phase(
    name: &str,
    standby: Option<Standby>,
    age: SignedDuration,
) -> Result<RequestPhase, String> {
    let Some(Standby {
        cluster,
        mirror,
        answer,
        limit,
    }) = standby
    else {
        return Err(
            "The group has no standby that could take a point. Wait until the group is Ready."
                .into(),
        );
    };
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
            let next = follow(&group, Some(&stored), Some(standby), at(second)).unwrap();
            assert_eq!(next.phase, expected, "{stored:?}, {answer:?}");
        }
    }
}
