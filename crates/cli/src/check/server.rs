//! Judges an API server: whether it responds, its version and its clock.

use farshore_common::Cause;
use farshore_testudo_core::location::version as parse_version;

use super::finding::{Finding, Outcome, Place};
use super::read::Server;
use crate::time;

const OLDEST: [u32; 3] = [1, 30, 0];
/// Seconds of skew that ages in reports and metrics can bear.
const SKEW_NOTICED: u64 = 5;
/// Seconds of skew from which Leases look expired, and new tokens and certificates are not valid yet.
const SKEW_HARMFUL: u64 = 60;

/// `hub` is the hub's server, for a site. The hub's own clock is compared with this machine's.
pub fn judge(place: &Place, server: &Result<Server, Cause>, hub: Option<&Server>) -> Vec<Finding> {
    let server = match server {
        Ok(server) => server,
        Err(cause) => {
            let mut finding = place.check("connection").unread("the cluster", cause);
            finding.result = Outcome::Failed;
            return vec![finding];
        }
    };
    let (check, own) = (place.check("kubernetes"), &server.version);
    let kubernetes = match parse_version(own) {
        Some(known) if known >= OLDEST => check.passed(format!("Kubernetes {own} is reachable")),
        Some(_) => check.failed(
            format!("Kubernetes {own} is too old"),
            "Upgrade the cluster to Kubernetes 1.30 or newer",
        ),
        None => check.warning(
            format!("Kubernetes has the unknown version {own:?}"),
            "Check that it is 1.30 or newer",
        ),
    };
    vec![kubernetes, clock(place, server, hub)]
}

fn clock(place: &Place, server: &Server, hub: Option<&Server>) -> Finding {
    let check = place.check("clock");
    let Some(own) = server.clock_offset else {
        return check.warning(
            "the clock was not compared: the API server sends no date",
            "Check that its nodes use NTP",
        );
    };
    let (other, skew) = match hub.and_then(|hub| hub.clock_offset) {
        Some(hub) => ("the hub's", own - hub),
        None => ("this machine's", own),
    };
    let result = match skew.unsigned_abs() {
        ..=SKEW_NOTICED => {
            return check.passed(format!("the clock is within {SKEW_NOTICED} s of {other}"));
        }
        // This machine may be the one that is wrong, and it runs no operator.
        SKEW_HARMFUL.. if hub.is_some() => Outcome::Failed,
        _ => Outcome::Warning,
    };
    let (by, side) = (
        time::short(skew.unsigned_abs()),
        if skew > 0 { "ahead of" } else { "behind" },
    );
    check.finding(
        result,
        format!("the clock is {by} {side} {other}"),
        "Synchronize both with NTP",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sites_clock_is_compared_with_the_hubs_and_an_old_kubernetes_fails() {
        let server = |version: &str, offset| Server {
            version: version.into(),
            clock_offset: Some(offset),
        };
        let results = |own, hub: Option<&Server>| {
            Vec::from_iter(
                judge(&Place::default(), &Ok(own), hub)
                    .iter()
                    .map(|it| it.result),
            )
        };
        let hub = server("v1.30.2+k3s1", 600);
        assert_eq!(
            results(hub.clone(), None),
            [Outcome::Passed, Outcome::Warning]
        );
        assert_eq!(
            results(server("v1.29.9", 603), Some(&hub)),
            [Outcome::Failed, Outcome::Passed]
        );
        assert_eq!(
            results(server("dev", 0), Some(&hub)),
            [Outcome::Warning, Outcome::Failed]
        );
    }
}
