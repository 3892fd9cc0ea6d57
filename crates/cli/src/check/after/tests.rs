use farshore_common::{Cause, CauseKind};
use jiff::SignedDuration;
use serde_json::json;

use super::super::finding::Outcome::{self, Failed, Passed, Unknown, Warning};
use super::super::read::Server;
use super::observe::Credential;
use super::*;

/// A hub with the zone controller and one zone.
fn healthy() -> Observed {
    let server = Server {
        version: "v1.34.0".into(),
        clock_offset: Some(0),
    };
    let labels = json!({"app.kubernetes.io/name": farshore_chart::PROTECTIONZONE_CONTROLLER, "app.kubernetes.io/version": VERSION});
    let controller = json!({"metadata": {"labels": labels}, "status": {"replicas": 1, "updatedReplicas": 1, "readyReplicas": 1}});
    let zone = json!({"metadata": {"name": "metro", "namespace": "dr-metro"}, "status": {"conditions": [
        {"type": "Ready", "status": "True"},
        {"type": "LinkHealthy", "status": "True", "message": "A round trip of about 3 ms."},
    ]}});
    Observed {
        now: "2026-01-01T00:00:00Z".parse().unwrap(),
        place: Place::new("hub", Some("h")),
        server: Ok(server.clone()),
        deployments: Seen::Present(vec![controller]),
        pods: Seen::Present(vec![]),
        settings: vec![Seen::Present(vec![zone])],
        webhooks: vec![],
        credentials: vec![Credential {
            component: Component::SiteRecovery,
            site: "east".into(),
            scope: "metro".into(),
            source: "Secret dr-metro/east".into(),
            expires: Seen::Present(None),
            server: Some(Ok(server)),
        }],
        sites: vec![],
        unread: vec![],
    }
}

/// The only finding that does not pass after a change.
#[track_caller]
fn after(change: impl FnOnce(&mut Observed)) -> (&'static str, Outcome, String) {
    let mut seen = healthy();
    change(&mut seen);
    let mut checks = decide(&seen, &[]).checks;
    checks.retain(|it| it.result != Passed);
    assert_eq!(checks.len(), 1, "{checks:#?}");
    (
        checks[0].check,
        checks[0].result,
        checks[0].fix.clone().unwrap(),
    )
}

fn first(list: &mut Seen<Vec<Value>>) -> &mut Value {
    match list {
        Seen::Present(all) => &mut all[0],
        _ => unreachable!(),
    }
}

#[test]
fn a_healthy_installation_passes_and_shows_the_round_trip() {
    let report = decide(&healthy(), &[]);
    assert_eq!(report.exit(), None);
    assert!(
        report
            .text()
            .contains("ok       ProtectionZone metro: A round trip of about 3 ms\n")
    );
    let wanted = decide(&healthy(), &[Component::Testudo]);
    let missing = wanted.problems().next().unwrap().sentence();
    assert_eq!(
        missing,
        "testudo is not installed. Run: kubectl dr install testudo --registry REGISTRY --context h"
    );
}

#[test]
fn a_credential_warns_before_it_expires_and_an_unreachable_site_is_unknown() {
    let in_days = |days: i64| {
        after(|seen| {
            seen.credentials[0].expires =
                Seen::Present(Some(seen.now + SignedDuration::from_hours(24 * days)))
        })
    };
    let rotate = "Run: kubectl dr renew site-recovery --site east --context h";
    assert_eq!(in_days(29), ("credential", Warning, rotate.into()));
    assert_eq!(in_days(-1), ("credential", Failed, rotate.into()));
    let refused =
        |kind| after(|seen| seen.credentials[0].server = Some(Err(Cause::new(kind, "no")))).1;
    assert_eq!(
        [CauseKind::Unauthorized, CauseKind::Unreachable].map(refused),
        [Failed, Unknown]
    );
    assert!(
        after(|seen| seen.credentials[0].expires = Seen::Absent)
            .2
            .contains("Run: kubectl dr install site-recovery --zone metro --site east")
    );
}

#[test]
fn a_slow_link_warns_a_cut_one_fails_and_an_unmeasured_one_is_unknown() {
    let link = |status: &str, reason: &str| {
        let own = json!({"type": "LinkHealthy", "status": status, "reason": reason});
        after(|seen| first(&mut seen.settings[0])["status"]["conditions"][1] = own).1
    };
    assert_eq!(link("False", "HighLatency"), Warning);
    assert_eq!(link("False", "LinkUnreachable"), Failed);
    assert_eq!(link("Unknown", "Measuring"), Unknown);
}

#[test]
fn one_cause_is_one_finding_with_the_operators_own_command() {
    let down =
        |kind: &str| json!({"type": kind, "status": "False", "message": "It is down. Run: fix it"});
    let conditions = json!([
        down("Ready"),
        down("ClustersValidated"),
        down("LinkHealthy")
    ]);
    let found = after(|seen| first(&mut seen.settings[0])["status"]["conditions"] = conditions);
    assert_eq!(found, ("zone", Failed, "Run: fix it".into()));
    assert_eq!(
        after(|seen| seen.deployments = Seen::Present(vec![])).1,
        Failed
    );
}

#[test]
fn an_outdated_role_is_one_warning_with_the_command_that_grants_it() {
    let outdated = json!({"type": "PermissionsComplete", "status": "False", "message": "West may not watch nodes. Run: grant it"});
    let expected = ("role", Warning, "Run: grant it".to_owned());
    let of_zone = after(|seen| {
        let conditions = &mut first(&mut seen.settings[0])["status"]["conditions"];
        conditions.as_array_mut().unwrap().push(outdated.clone());
    });
    assert_eq!(of_zone, expected);
}

#[test]
fn an_operator_that_is_scaled_to_zero_fails_and_one_of_another_version_warns() {
    let stopped = after(|seen| {
        let controller = first(&mut seen.deployments);
        (controller["spec"], controller["status"]) = (json!({"replicas": 0}), json!({}));
    });
    assert_eq!((stopped.0, stopped.1), ("workload", Failed));
    let old = after(|seen| {
        first(&mut seen.deployments)["metadata"]["labels"]["app.kubernetes.io/version"] =
            "0.0.1".into()
    });
    assert_eq!(old.1, Warning);
}
