//! Strict policies and paused requests.

use farshore_common::Seen;
use farshore_site_recovery_api::DRBDReplicationPolicy;
use farshore_site_recovery_core::admission::strict;
use serde_json::json;

use super::world::*;

fn facts() -> strict::Facts {
    strict::Facts {
        zone: Seen::Present(zone()),
        policies: Seen::Present(vec![
            policy("metro1-default", true),
            policy("unused", false),
        ]),
    }
}

fn settings(name: &str, strict: bool) -> DRBDReplicationPolicy {
    parsed(json!({"metadata": {"name": name}, "spec": {"strict": strict}}))
}

#[test]
fn a_request_is_not_paused_under_the_strict_policy_that_governs_it() {
    let asked = update(&request("db01"), |r| r.spec.paused = true);
    let paused = strict::pauses(&asked).unwrap();
    for (policy, is_strict, allowed) in [
        ("metro1-default", true, false),
        ("metro1-default", false, true),
        ("unused", true, true),
    ] {
        let mut facts = facts();
        if let Seen::Present(all) = &mut facts.policies {
            for it in all {
                it.spec.strict = is_strict && it.metadata.name.as_deref() == Some(policy);
            }
        }
        assert_eq!(
            strict::pause(paused, &facts).is_allowed(),
            allowed,
            "{policy}"
        );
    }
    assert!(strict::pauses(&update(paused, |r| r.spec.paused = false)).is_none());
    assert!(strict::pauses(&update(paused, |r| r.spec.source_cluster = "west".into())).is_none());
}

#[test]
fn a_policy_does_not_become_strict_over_a_paused_request() {
    let asked = update(&settings("metro1-default", false), |p| p.spec.strict = true);
    let policy = strict::tightens(&asked).unwrap();
    let paused = Seen::Present(vec![request("db01")]);
    assert!(
        strict::tighten(policy, &facts(), &paused)
            .refusal
            .unwrap()
            .message
            .contains("db01")
    );
    assert!(strict::tighten(&settings("unused", true), &facts(), &paused).is_allowed());
    let allowed = strict::tighten(policy, &facts(), &Seen::Absent);
    assert!(allowed.is_allowed() && allowed.warnings[0].contains("DRBD 9"));
    assert!(strict::tightens(&update(policy, |p| p.spec.strict = false)).is_none());
}
