use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_api::restore_request::RESTORED_BY;
use farshore_site_recovery_api::rule::{LABEL, RESTART_NOT_ALLOWED, RESTART_UNTIL};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::*;
use crate::admission::{self, Asked, Change, Requester};
use crate::outside_group;

const NOON: &str = "2026-01-01T12:00:00Z";

fn typed<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn condition(type_: &str, status: &str, reason: &str) -> Value {
    json!({"type": type_, "status": status, "reason": reason, "message": reason, "lastTransitionTime": NOON})
}

fn group(name: &str, spec: Value) -> ProtectionGroup {
    typed(json!({"metadata": {"name": name, "namespace": "dr-metro"}, "spec": spec}))
}

/// A rule for `tier=gold` in `erp`, with these further fields.
fn world(mut rule: Value) -> Observed {
    (rule["namespaces"], rule["selector"]) = (json!(["erp"]), json!("tier=gold"));
    let cluster = |name: &str| json!({"name": name, "kubeconfigSecretRef": {"name": name}});
    Observed {
        group: group("erp", json!({ "rule": rule })),
        zone: typed(json!({
            "metadata": {"name": "metro"}, "spec": {"clusters": [cluster("east"), cluster("west")]},
            "status": {"conditions": [condition("ClustersValidated", "True", "Validated")]},
        })),
        locked_by: None,
        others: Vec::new(),
        requests: Vec::new(),
        machines: ["east", "west"]
            .map(|it| (it.into(), Seen::Present(Vec::new())))
            .into(),
        rejected: BTreeMap::new(),
    }
}

fn at_once() -> Observed {
    world(json!({"restart": "Now", "maxConcurrentRestarts": 2}))
}

/// Adds or replaces a VM that runs and matches, unless `edit` changes that.
fn put_vm(seen: &mut Observed, cluster: &str, name: &str, edit: impl Fn(&mut Value)) {
    let mut vm = json!({
        "metadata": {"namespace": "erp", "name": name, "labels": {"tier": "gold"}},
        "spec": {"runStrategy": "Always"}, "status": {"printableStatus": "Running", "ready": true},
    });
    edit(&mut vm);
    let Some(Seen::Present(all)) = seen.machines.get_mut(cluster) else {
        panic!("{cluster} is unreachable");
    };
    all.retain(|it| it.vm.name != name);
    all.push(Arc::new(typed(vm)));
}

fn add_vms(seen: &mut Observed, names: &str) {
    for name in names.split(' ') {
        put_vm(seen, "east", name, |_| {});
    }
}

/// Adds or replaces a request of the rule, and returns it for further edits.
fn put_request<'a>(seen: &'a mut Observed, name: &str, state: &str) -> &'a mut ProtectionRequest {
    let (phase, conditions) = match state {
        "preparing" => ("CreatingDRBD", vec![]),
        "prepared" => (
            "CreatingDRBD",
            vec![condition("Protected", "False", RESTART_NOT_ALLOWED)],
        ),
        "down" => ("Syncing", vec![condition("VMStopped", "True", "Starting")]),
        "rolled back" => (
            "Failed",
            vec![condition("RolledBack", "True", "RolledBack")],
        ),
        "Protected" => (
            state,
            vec![
                condition("Recoverable", "True", "Recoverable"),
                condition("Protected", "True", state),
            ],
        ),
        _ => (state, vec![]),
    };
    seen.requests.retain(|it| it.spec.vm_name != name);
    seen.requests.push(Arc::new(typed(json!({
        "metadata": {"name": name, "labels": {LABEL: "erp"}, "creationTimestamp": NOON},
        "spec": {"vmNamespace": "erp", "vmName": name, "sourceCluster": "east"},
        "status": {"phase": phase, "conditions": conditions},
    }))));
    Arc::make_mut(seen.requests.last_mut().unwrap())
}

fn status(seen: &Observed) -> &RuleStatus {
    seen.group.status.as_ref().unwrap().rule.as_ref().unwrap()
}

fn refusals(seen: &Observed) -> Vec<String> {
    Vec::from_iter(
        status(seen)
            .refused_vms
            .iter()
            .map(|it| format!("{} {}", it.name, it.reason)),
    )
}

/// Decides so many minutes after noon, stores the status and the members, and returns the steps in words.
fn round_at(seen: &mut Observed, minutes: i64) -> String {
    let now = NOON.parse::<Timestamp>().unwrap() + SignedDuration::from_mins(minutes);
    let decision = decide(seen, now);
    seen.group.status.get_or_insert_default().rule = decision.status;
    let mut told = Vec::new();
    for step in decision.steps {
        told.push(match step {
            Step::Create { vm, request } => {
                format!(
                    "create {} on {}",
                    vm.name,
                    request["spec"]["sourceCluster"].as_str().unwrap()
                )
            }
            Step::Permit { request, until } => {
                format!("permit {request} until {}", until.strftime("%R"))
            }
            Step::Delete(request) => format!("delete {}", meta::name(&request)),
            Step::SetMembers(members) => {
                let names =
                    words::list_by(&members, |it| it.protection_request_ref.clone().unwrap());
                seen.group.spec.members = members;
                format!("members {names}")
            }
        });
    }
    told.join("; ")
}

fn round(seen: &mut Observed) -> String {
    round_at(seen, 0)
}

/// The members a and b, of which the rule has taken note.
fn settled() -> Observed {
    let mut seen = at_once();
    add_vms(&mut seen, "a b");
    put_request(&mut seen, "a", "Protected");
    put_request(&mut seen, "b", "Protected");
    assert_eq!(round(&mut seen), "members a, b");
    assert_eq!(round(&mut seen), "");
    seen
}

#[test]
fn the_next_vms_are_prepared_while_the_last_ones_restart() {
    let mut seen = at_once();
    add_vms(&mut seen, "a b c d e");
    assert_eq!(round(&mut seen), "create a on east; create b on east");
    put_request(&mut seen, "a", "prepared");
    put_request(&mut seen, "b", "preparing");
    assert_eq!(round(&mut seen), "permit a until 12:02");

    // A permit takes a place before the VM is seen to stop.
    let permit = [(RESTART_UNTIL.into(), "2026-01-01T12:02:00Z".into())];
    put_request(&mut seen, "a", "prepared").metadata.annotations = Some(permit.into());
    put_request(&mut seen, "b", "down");
    put_request(&mut seen, "c", "prepared");
    assert_eq!(round(&mut seen), "create d on east");
    put_request(&mut seen, "d", "prepared");
    put_request(&mut seen, "b", "Syncing");
    assert_eq!(round(&mut seen), "permit c until 12:02");
    assert_eq!(seen.group.spec.members, []);
}

#[test]
fn a_guest_keeps_its_place_while_it_boots_but_not_for_ever() {
    let mut seen = world(json!({"restart": "Now", "maxConcurrentRestarts": 1}));
    add_vms(&mut seen, "next");
    put_request(&mut seen, "next", "prepared");
    put_vm(&mut seen, "east", "slow", |vm| {
        vm["status"]["ready"] = json!(false)
    });
    let permit = [(RESTART_UNTIL.into(), NOON.into())];
    put_request(&mut seen, "slow", "Syncing")
        .metadata
        .annotations = Some(permit.into());
    assert_eq!(round_at(&mut seen, 9), "");
    assert_eq!(round_at(&mut seen, 10), "permit next until 12:12");
}

#[test]
fn neither_a_stuck_nor_a_refused_vm_holds_up_the_others_but_rollbacks_and_long_syncs_do() {
    for (state, count, minutes, goes_on) in [
        ("preparing", 2, 9, false),
        ("preparing", 2, 10, true),
        ("Failed", 9, 0, true),
        ("rolled back", 3, 0, true),
        ("rolled back", 4, 0, false),
        ("Syncing", 7, 0, true),
        ("Syncing", 8, 0, false),
    ] {
        let mut seen = at_once();
        add_vms(&mut seen, "next");
        for name in (0..count).map(|n| format!("vm-{n}")) {
            add_vms(&mut seen, &name);
            put_request(&mut seen, &name, state);
        }
        let steps = round_at(&mut seen, minutes);
        assert_eq!(
            steps == "create next on east",
            goes_on,
            "{count} {state}: {steps}"
        );
    }
}

#[test]
fn a_running_vm_is_restarted_only_in_the_window_and_a_stopped_one_is_protected_at_any_time() {
    let window =
        json!({"restart": "InWindow", "window": {"schedule": "0 13 * * *", "duration": "1h"}});
    for (rule, minutes, expected) in [
        (&window, 59, "create off on east"),
        (
            &window,
            60,
            "permit held until 13:02; create off on east; create on on east",
        ),
        (
            &window,
            119,
            "permit held until 14:00; create off on east; create on on east",
        ),
        (&window, 120, "create off on east"),
        (&json!({}), 60, "create off on east"),
    ] {
        let mut seen = world(rule.clone());
        add_vms(&mut seen, "on held");
        put_vm(&mut seen, "east", "off", |vm| {
            vm["status"]["printableStatus"] = json!("Stopped")
        });
        put_request(&mut seen, "held", "prepared");
        assert_eq!(round_at(&mut seen, minutes), expected, "{rule} {minutes}");
    }
    let mut seen = world(window);
    add_vms(&mut seen, "on");
    let decision = decide(&seen, "2026-01-01T12:59:00Z".parse().unwrap());
    assert_eq!(decision.status.unwrap().reason, reasons::WAITING_FOR_WINDOW);
    assert_eq!(decision.requeue, Some(Duration::from_secs(60)));
}

#[test]
fn a_vm_that_stops_matching_is_named_once_and_stays() {
    let mut seen = settled();
    put_vm(&mut seen, "east", "b", |vm| {
        vm["metadata"]["labels"] = json!({})
    });
    put_request(&mut seen, "held", "prepared");
    let notes = |seen: &Observed| decide(seen, NOON.parse().unwrap()).notes;
    assert_eq!(notes(&seen).len(), 1);
    assert_eq!(round(&mut seen), "");
    assert_eq!(notes(&seen), []);
    assert_eq!(
        status(&seen).unmatched_vms,
        ["b", "held"].map(|it| VmRef::new("erp", it))
    );
    assert_eq!(
        (status(&seen).matched, seen.group.spec.members.len()),
        (1, 2)
    );
}

#[test]
fn what_you_have_removed_or_unprotected_stays_so_until_you_protect_it_again() {
    let mut seen = settled();
    seen.group.spec.members.pop();
    assert_eq!(round(&mut seen), "");
    assert_eq!(refusals(&seen), ["b RemovedFromGroup"]);
    seen.requests.pop();
    for _ in 0..2 {
        assert_eq!(round(&mut seen), "");
        assert_eq!(refusals(&seen), ["b Unprotected"]);
    }
    put_request(&mut seen, "b", "Protected").metadata.labels = None;
    assert_eq!(round(&mut seen), "members a, b");
    assert_eq!(round(&mut seen), "");

    // A manifest has dropped the whole field.
    seen.group.spec.members.clear();
    assert_eq!(round(&mut seen), "members a, b");
}

#[test]
fn a_member_leaves_when_its_unprotection_begins_and_not_for_a_missing_request() {
    let mut seen = settled();
    let deleted = Some(typed(json!(NOON)));
    put_request(&mut seen, "b", "Protected")
        .metadata
        .deletion_timestamp
        .clone_from(&deleted);
    assert_eq!(round(&mut seen), "", "it still fails over");
    put_request(&mut seen, "b", "Unprotecting")
        .metadata
        .deletion_timestamp = deleted;
    add_vms(&mut seen, "c");
    put_request(&mut seen, "c", "Protected");
    assert_eq!(round(&mut seen), "members a");
    assert_eq!(round(&mut seen), "members a, c");
    seen.requests.clear();
    assert_eq!(round(&mut seen), "");
}

#[test]
fn replicas_are_no_vms_and_those_of_others_are_left_alone() {
    let mut seen = at_once();
    add_vms(&mut seen, "listed ruled denied");
    put_vm(&mut seen, "east", "test", |vm| {
        vm["metadata"]["labels"][labels::TEST_FAILOVER] = json!("t")
    });
    put_vm(&mut seen, "east", "kept", |vm| {
        vm["metadata"]["annotations"][annotations::CREATED_BY] = json!("metro/kept");
        vm["spec"]["runStrategy"] = json!("Halted");
    });
    put_vm(&mut seen, "east", "copy", |vm| {
        vm["spec"]["template"]["metadata"]["labels"][RESTORED_BY] = json!("r")
    });
    put_vm(&mut seen, "east", "marked", |vm| {
        vm["metadata"]["annotations"][annotations::PROTECTED_BY] = json!("z/r")
    });
    put_vm(&mut seen, "west", "there", |_| {});
    let members = json!([{"vmRef": {"namespace": "erp", "name": "listed"}}]);
    seen.others.push(
        group(
            "other",
            json!({"members": members, "rule": {"namespaces": ["erp"]}}),
        )
        .into(),
    );
    put_request(&mut seen, "ruled", "Protected").metadata.labels =
        Some([(LABEL.into(), "other".into())].into());
    let (at, message) = (NOON.parse().unwrap(), "denied".into());
    seen.rejected
        .insert(VmRef::new("erp", "denied"), Rejection { at, message });

    assert_eq!(round(&mut seen), "");
    let expected = [
        "denied RequestRefused",
        "listed InOtherGroup",
        "marked ProtectedElsewhere",
        "ruled InOtherGroup",
        "there OnOtherCluster",
    ];
    assert_eq!(refusals(&seen), expected);
    assert_eq!(round_at(&mut seen, 5), "create denied on east");
    assert_eq!(refusals(&seen), expected);
}

#[test]
fn after_a_failover_the_rule_takes_the_vms_of_the_new_site_also_in_a_recreated_group() {
    let mut seen = settled();
    for name in ["a", "b"] {
        put_vm(&mut seen, "west", name, |_| {});
        put_request(&mut seen, name, "Protected")
            .spec
            .source_cluster = "west".into();
    }
    add_vms(&mut seen, "late");
    put_request(&mut seen, "late", "Protected");
    put_vm(&mut seen, "west", "new", |_| {});
    assert_eq!(round(&mut seen), "create new on west");
    assert_eq!(
        (status(&seen).protected, refusals(&seen)),
        (2, vec!["late OnOtherCluster".into()])
    );
    seen.group = at_once().group;
    assert_eq!(round(&mut seen), "members a, b; create new on west");
}

#[test]
fn a_paused_rule_does_nothing_and_forgets_nothing() {
    type Edit = fn(&mut Observed);
    let cases: [(Edit, &str); 5] = [
        (
            |it| it.locked_by = Some("f".into()),
            reasons::FAILOVER_IN_PROGRESS,
        ),
        (
            |it| it.group.spec.desired_state = DesiredState::Stopped,
            reasons::GROUP_STOPPED,
        ),
        (
            |it| {
                drop(
                    it.machines
                        .insert("west".into(), Seen::Unknown("timed out".into())),
                )
            },
            reasons::CLUSTER_UNREACHABLE,
        ),
        (
            |it| put_request(it, "a", "Protected").spec.source_cluster = "west".into(),
            reasons::MEMBERS_DISAGREE,
        ),
        (
            |it| it.group.spec.rule.as_mut().unwrap().selector = Some("=".into()),
            reasons::INVALID,
        ),
    ];
    for (edit, reason) in cases {
        let mut seen = settled();
        add_vms(&mut seen, "new done");
        put_request(&mut seen, "done", "Protected");
        edit(&mut seen);
        assert_eq!(round(&mut seen), "", "{reason}");
        assert_eq!(
            (
                status(&seen).reason.as_str(),
                status(&seen).joined_vms.len()
            ),
            (reason, 2)
        );
    }
}

#[test]
fn an_invalid_field_is_named() {
    let window = |schedule: &str, duration: &str| json!({"restart": "InWindow", "window": {"schedule": schedule, "duration": duration}});
    for (mut rule, field) in [
        (json!({"namespaces": ["*"]}), "namespaces"),
        (json!({"namespaces": [""]}), "namespaces"),
        (json!({"sourceCluster": "north"}), "sourceCluster"),
        (json!({"restart": "InWindow"}), "window"),
        (
            json!({"window": {"schedule": "@daily", "duration": "1h"}}),
            "window",
        ),
        (window("nightly", "1h"), "window.schedule"),
        (window("@daily", "4"), "window.duration"),
        (window("@daily", "1m"), "window.duration"),
    ] {
        if rule["namespaces"].is_null() {
            rule["namespaces"] = json!(["erp"]);
        }
        let wrong = Settings::parse(&typed(rule), Some(&at_once().zone)).unwrap_err();
        assert_eq!(wrong.path(), format!("spec.rule.{field}"), "{wrong}");
    }
}

#[test]
fn the_vms_that_have_not_joined_are_counted_and_named() {
    let mut seen = settled();
    assert_eq!(outside_group::message("erp", status(&seen)), None);
    add_vms(&mut seen, "c d");
    put_request(&mut seen, "c", "Syncing");
    round(&mut seen);
    assert_eq!(
        outside_group::message("erp", status(&seen)).unwrap(),
        "The group fails over without 2 of the 4 VMs that match its rule, including erp/c. Run: kubectl dr group show erp"
    );
}

#[test]
fn a_rule_without_members_reports_that_only_the_hub_has_it() {
    let mut empty = at_once();
    round(&mut empty);
    let tells = |seen: &Observed| status(seen).message.contains("a rebuilt hub");
    assert_eq!((tells(&empty), tells(&settled())), (true, false));
}

#[test]
fn a_vm_that_cannot_start_on_the_standby_joins_only_when_it_can() {
    for (reason, is_named) in [
        ("DependenciesMissing", true),
        ("NoEligibleNode", true),
        ("NotProtected", false),
    ] {
        let mut seen = settled();
        add_vms(&mut seen, "c");
        let stored = put_request(&mut seen, "c", "Protected").status.as_mut();
        stored.unwrap().conditions[0] = typed(condition("Recoverable", "False", reason));
        assert_eq!(round(&mut seen), "");
        assert_eq!(refusals(&seen) == [format!("c {reason}")], is_named);
        put_request(&mut seen, "c", "Protected");
        assert_eq!(round(&mut seen), "members a, b, c");
    }
}

#[test]
fn only_an_own_failed_request_without_data_goes_with_its_vm() {
    type Edit = fn(&mut Observed);
    let cases: [(Edit, &str); 8] = [
        (|_| {}, "delete gone"),
        (|it| add_vms(it, "gone"), ""),
        (|it| _ = put_request(it, "gone", "Syncing"), ""),
        (
            |it| put_request(it, "gone", "Failed").metadata.labels = None,
            "",
        ),
        (
            |it| put_request(it, "gone", "Failed").spec.vm_namespace = "unread".into(),
            "",
        ),
        (
            |it| {
                let volume = json!({"name": "root", "pvc": "root", "port": 7000, "sizeBytes": 1});
                put_request(it, "gone", "Failed")
                    .status
                    .as_mut()
                    .unwrap()
                    .volumes = vec![typed(volume)];
            },
            "",
        ),
        (
            |it| {
                it.group
                    .spec
                    .members
                    .push(typed(json!({"protectionRequestRef": "gone"})))
            },
            "",
        ),
        (
            |it| {
                drop(
                    it.machines
                        .insert("east".into(), Seen::Unknown("timed out".into())),
                )
            },
            "",
        ),
    ];
    for (index, (edit, expected)) in cases.into_iter().enumerate() {
        let mut seen = settled();
        put_request(&mut seen, "gone", "Failed");
        edit(&mut seen);
        assert_eq!(round(&mut seen), expected, "case {index}");
    }
}

#[test]
fn a_permit_that_the_rule_would_no_longer_give_is_ended_once() {
    type Edit = fn(&mut Observed);
    let ended = "permit a until 12:01";
    let cases: [(Edit, &str); 5] = [
        (|_| {}, ""),
        (|it| it.group = world(json!({})).group, ended),
        (
            |it| it.group = world(json!({"restart": "InWindow"})).group,
            ended,
        ),
        (|it| it.group.spec.rule = None, ended),
        (
            |it| put_vm(it, "east", "a", |vm| vm["metadata"]["labels"] = json!({})),
            ended,
        ),
    ];
    for (edit, expected) in cases {
        let mut seen = at_once();
        add_vms(&mut seen, "a");
        edit(&mut seen);
        for (state, minute, expected) in [
            ("prepared", 2, expected),
            ("prepared", 1, ""),
            ("down", 2, ""),
        ] {
            let permit = [(RESTART_UNTIL.into(), format!("2026-01-01T12:0{minute}:00Z"))];
            put_request(&mut seen, "a", state).metadata.annotations = Some(permit.into());
            assert_eq!(round_at(&mut seen, 1), expected, "{state} {minute}");
        }
    }
}

#[test]
fn without_a_rule_a_booting_guest_keeps_its_place_too() {
    let mut seen = at_once();
    let request = put_request(&mut seen, "a", "Syncing");
    request.metadata.labels = None;
    for (is_booting, minutes, stage) in [
        (true, 9, Stage::Restarting),
        (false, 9, Stage::Syncing),
        (true, 10, Stage::Syncing),
    ] {
        let now = NOON.parse::<Timestamp>().unwrap() + SignedDuration::from_mins(minutes);
        assert_eq!(Stage::with_guest(request, is_booting, now), stage);
    }
}

#[test]
fn admission_keeps_protected_members_and_warns_when_a_group_with_members_gets_a_rule() {
    let seen = settled();
    let requests = Vec::from_iter(seen.requests.iter().map(|it| (**it).clone()));
    let judge = |old: &ProtectionGroup, new: &ProtectionGroup, requests: &[ProtectionRequest]| {
        let (old, new) = (old.clone(), new.clone());
        let by: Requester = typed(json!({"username": "git"}));
        let asked = Asked {
            change: Change::Update { old, new },
            by,
            dry_run: false,
        };
        let verdict = admission::rule::judge(&asked, None, requests);
        (verdict.is_allowed(), verdict.warnings.len())
    };
    let (full, empty) = (&seen.group, &at_once().group);
    assert_eq!(judge(full, empty, &requests), (false, 1));
    assert_eq!(judge(full, empty, &[]), (true, 0));
    let mut other = full.clone();
    other.spec.members.pop();
    assert_eq!(judge(full, &other, &requests), (true, 0));
    other.spec.rule = None;
    assert_eq!(judge(&other, full, &requests), (true, 1));
    other.metadata.deletion_timestamp = Some(typed(json!(NOON)));
    assert_eq!(judge(&other, empty, &requests), (true, 0));
}

#[test]
fn the_rule_orders_its_members_by_their_labels_and_no_edit_is_undone() {
    let mut seen = settled();
    let orders = |seen: &Observed| {
        Vec::from_iter(
            seen.group
                .spec
                .members
                .iter()
                .map(|member| member.start_order),
        )
    };
    seen.group.spec.rule.as_mut().unwrap().start_order = vec!["role=db".into(), "role".into()];
    put_vm(&mut seen, "east", "b", |vm| {
        vm["metadata"]["labels"]["role"] = json!("db")
    });
    put_vm(&mut seen, "east", "c", |vm| {
        vm["metadata"]["labels"]["role"] = json!("app")
    });
    put_request(&mut seen, "c", "Protected");
    assert_eq!(round(&mut seen), "members a, b, c");
    assert_eq!(orders(&seen), [2, 0, 1]);
    assert_eq!(round(&mut seen), "");

    let mut edited = seen.group.spec.members.clone();
    edited[0].start_delay_seconds = 5;
    assert!(admission::rule::overruled_order(&seen.group, &edited).is_none());
    edited[0].start_order = 0;
    assert!(admission::rule::overruled_order(&seen.group, &edited).is_some());
    seen.group.spec.rule.as_mut().unwrap().start_order = vec!["2".into()];
    round(&mut seen);
    assert_eq!(status(&seen).reason, reasons::INVALID);
}

#[test]
fn a_group_is_complete_without_a_vm_that_was_unprotected_which_can_join_again() {
    let mut seen = settled();
    seen.group.spec.members.pop();
    seen.requests.pop();
    assert_eq!(round(&mut seen), "");
    assert_eq!(refusals(&seen), ["b Unprotected"]);
    assert_eq!(outside_group::message("erp", status(&seen)), None);
    put_request(&mut seen, "b", "Protected").metadata.labels = None;
    assert_eq!(round(&mut seen), "members a, b");
}
