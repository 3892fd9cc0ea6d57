//! What concerns one member of a group: the deletion of its request, the choice of its data, and its failover.

use farshore_common::Seen;
use farshore_site_recovery_api::meta::annotations::{
    FORCE_PRIMARY, RESOLVE_SPLIT_BRAIN, TWO_CLUSTERS,
};
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, VmRef};
use farshore_site_recovery_core::admission::drbd_resource::BREAK_GLASS;
use farshore_site_recovery_core::admission::protection_request::judge;
use farshore_site_recovery_core::admission::{Verdict, failover_request, protection_group, rule};
use serde_json::json;

use super::could_not_read;
use super::requests::{facts, with};
use super::world::*;

fn annotate(request: &mut ProtectionRequest, key: &str, value: &str) {
    let all = request.metadata.annotations.get_or_insert_default();
    all.insert(key.into(), value.into());
}

fn message(verdict: Verdict) -> String {
    verdict.refusal.map(|it| it.message).unwrap_or_default()
}

fn with_rule(mut group: ProtectionGroup) -> ProtectionGroup {
    group.spec.rule = Some(parsed(
        json!({"namespaces": ["shop"], "selector": "tier=gold"}),
    ));
    group
}

#[test]
fn a_member_is_not_unprotected_while_a_group_without_a_rule_keeps_it() {
    let (db01, both) = (
        in_phase("db01", "Protected"),
        group("shop", &["db01", "web01"]),
    );
    let in_group =
        |group: &ProtectionGroup| with(|f| f.groups = Seen::Present(vec![group.clone()]));
    let said = message(judge(&delete(&db01), &in_group(&both)));
    assert!(
        said.ends_with("Run: kubectl dr group remove shop --vm shop/db01 -n dr-metro1"),
        "{said}"
    );
    let said = message(judge(&delete(&db01), &in_group(&group("shop", &["db01"]))));
    assert!(
        said.ends_with("Run: kubectl dr group delete shop -n dr-metro1"),
        "{said}"
    );
    let unread = judge(&delete(&db01), &with(|f| f.groups = unknown()));
    assert!(could_not_read(&unread, "ProtectionGroups"));

    for other in [
        leaving(&both),
        with_rule(both.clone()),
        group("shop", &["web01"]),
    ] {
        assert_eq!(judge(&delete(&db01), &in_group(&other)), Verdict::default());
    }
    let mut facts = in_group(&both);
    assert!(judge(&by(NAMESPACES, delete(&db01)), &facts).is_allowed());
    let mut forced = db01.clone();
    annotate(&mut forced, BREAK_GLASS, "true");
    for recreated in [forced, in_phase("db01", "Failed")] {
        let verdict = judge(&delete(&recreated), &facts);
        assert!(verdict.is_allowed() && verdict.warnings[0].contains("still lists"));
    }
    facts.zone = Seen::Present(leaving(&zone()));
    assert!(judge(&delete(&db01), &facts).is_allowed());
}

#[test]
fn a_side_is_kept_only_when_there_is_a_choice() {
    let degraded = |type_: &str, status: &str| {
        let conditions = [condition(type_, status, "Any")];
        let status = json!({"phase": "Degraded", "targetCluster": "west", "roleEpoch": 2, "conditions": conditions});
        with_status(&request("db01"), status)
    };
    let mut failed_over = degraded("Connected", "False");
    annotate(&mut failed_over, FORCE_PRIMARY, "2");
    for (old, expected) in [
        (degraded("Connected", "False"), [false, false, false]),
        (degraded("SplitBrain", "True"), [true, true, false]),
        (failed_over, [true, false, false]),
    ] {
        let allowed = ["east", "west", "north"].map(|keep| {
            let choice = update(&old, |it| annotate(it, RESOLVE_SPLIT_BRAIN, keep));
            judge(&choice, &facts()).is_allowed()
        });
        assert_eq!(allowed, expected, "{:?}", old.status);
    }
    // A choice that was carried out must not block the writes that remove it, or any other.
    let mut resolved = in_phase("db01", "Protected");
    annotate(&mut resolved, RESOLVE_SPLIT_BRAIN, "east");
    assert!(judge(&update(&resolved, |_| {}), &facts()).is_allowed());
    let removal = update(&resolved, |it| it.metadata.annotations = None);
    assert!(judge(&removal, &facts()).is_allowed());
}

#[test]
fn only_members_fail_over_alone() {
    let facts = failover_request::Facts {
        zone: Seen::Present(zone()),
        group: Seen::Present(group("shop", &["db01"])),
        requests: Seen::Present(vec![request("db01"), request("web01")]),
        failover: Seen::Absent,
    };
    for (name, expected) in [("db01", true), ("web01", false)] {
        let mut one = failover("one", "west");
        one.spec.vms = Some(vec![VmRef::new("shop", name)]);
        let verdict = failover_request::judge(&create(&one), &facts);
        assert_eq!(verdict.is_allowed(), expected, "{verdict:?}");
    }
}

#[test]
fn a_group_on_both_sites_takes_members_of_either_but_no_stopped_vms() {
    let mut away = request("web01");
    away.spec.source_cluster = "west".into();
    let facts = protection_group::Facts {
        zone: Seen::Present(zone()),
        requests: Seen::Present(vec![request("db01"), away, request("new")]),
        groups: Seen::Present(Vec::new()),
        failover: Seen::Absent,
    };
    let shop = group("shop", &["db01", "web01"]);
    let split = with_status(
        &shop,
        json!({"awayVMs": [{"namespace": "shop", "name": "web01"}]}),
    );
    for (old, expected) in [(&shop, false), (&split, true)] {
        let joins = update(old, |it| {
            it.spec.members.extend(group("any", &["new"]).spec.members)
        });
        assert_eq!(
            protection_group::judge(&joins, &facts).is_allowed(),
            expected
        );
    }
    let mut rebuilt = shop.clone();
    assert!(!protection_group::judge(&create(&rebuilt), &facts).is_allowed());
    rebuilt.metadata.annotations = Some([(TWO_CLUSTERS.into(), "true".into())].into());
    assert!(protection_group::judge(&create(&rebuilt), &facts).is_allowed());
    let stops = update(&shop, |it| {
        it.spec.stopped_vms.push(VmRef::new("shop", "db01"))
    });
    assert!(message(protection_group::judge(&stops, &facts)).contains("stoppedVMs"));
}

#[test]
fn a_rule_cannot_be_pointed_away_from_its_members() {
    let old = with_rule(group("shop", &["db01"]));
    let old = with_status(&old, json!({"activeCluster": "west"}));
    for (source, expected) in [("east", false), ("west", true)] {
        let change = update(&old, |it| {
            it.spec.rule.as_mut().unwrap().source_cluster = Some(source.into());
        });
        assert_eq!(
            rule::judge(&change, None, &[]).is_allowed(),
            expected,
            "{source}"
        );
    }
}
