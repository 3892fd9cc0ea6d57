//! Cases as data, and what holds for all of them.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use farshore_site_recovery_api::drbd_resource::{DRBDResourcePhase, DRBDResourceStatus};
use farshore_site_recovery_api::meta::annotations;
use jiff::{SignedDuration, Timestamp};
use proptest::prelude::*;
use serde::Deserialize;
use serde_json::Value;

use super::*;
use crate::drbd::model::{ResourceState, Series};
use crate::drbd::skew::{Alignment, Interruption};

#[derive(Deserialize)]
struct Cases {
    base: Value,
    cases: BTreeMap<String, Value>,
}

fn now() -> Timestamp {
    "2026-01-01T01:00:00Z".parse().unwrap()
}

/// RFC 7396.
fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else {
        *target = patch.clone();
        return;
    };
    if !target.is_object() {
        *target = Value::Object(Default::default());
    }
    let target = target.as_object_mut().unwrap();
    for (key, value) in patch {
        if value.is_null() {
            target.remove(key);
        } else {
            merge(target.entry(key.clone()).or_insert(Value::Null), value);
        }
    }
}

fn cases() -> BTreeMap<String, Observed> {
    let cases: Cases = serde_saphyr::from_str(include_str!("cases/cases.yaml")).unwrap();
    let made = |(name, patch): (String, Value)| {
        let mut value = cases.base.clone();
        merge(&mut value, &patch);
        let seen = serde_json::from_value(value).unwrap_or_else(|e| panic!("{name}: {e}"));
        (name, seen)
    };
    cases.cases.clone().into_iter().map(made).collect()
}

fn base() -> Observed {
    static BASE: std::sync::OnceLock<Observed> = std::sync::OnceLock::new();
    BASE.get_or_init(|| cases().remove("all-well").unwrap())
        .clone()
}

fn state(seen: &mut Observed) -> &mut ResourceState {
    seen.kernel.values_mut().next().unwrap()
}

/// Carries the status over, as the agent does, and looks again.
fn settled(seen: &Observed, at: Timestamp) -> (Observed, DRBDResourceStatus) {
    let status = decide(seen, at).status;
    let mut seen = seen.clone();
    let before = seen.resource.status.replace(status.clone());
    // Placement's condition stays.
    let others = before.into_iter().flat_map(|s| s.conditions);
    if let Some(stored) = &mut seen.resource.status {
        stored
            .conditions
            .extend(others.filter(|c| c.type_ == "BackingReady"));
    }
    seen.last_write = Some(at);
    (seen, status)
}

#[test]
fn cases_are_decided_as_recorded() {
    for (name, seen) in cases() {
        insta::with_settings!({snapshot_path => "cases", prepend_module_to_snapshot => false, omit_expression => true}, {
            insta::assert_yaml_snapshot!(name, decide(&seen, now()));
        });
    }
}

#[test]
fn a_point_that_is_never_taken_delays_a_resync_for_a_minute_and_no_promotion() {
    let (mut seen, _) = settled(&base(), now());
    seen.resource.spec.role = Role::Secondary;
    let alone = state(&mut seen);
    (alone.role, alone.connection_state) = (Role::Secondary, ConnectionState::Connecting);
    let stands_alone =
        |seen: &Observed| matches!(decide(seen, now()).steps[..], [Step::StandAlone(_)]);
    assert!(!stands_alone(&seen));
    let answer = (crate::drbd::point_due::ANSWER.to_owned(), "none".to_owned());
    seen.resource.metadata.annotations = Some([answer].into());
    assert!(stands_alone(&seen));
    state(&mut seen).connection_state = ConnectionState::StandAlone;
    let (mut seen, _) = settled(&seen, now());
    let after = |seen: &Observed, seconds: i64| {
        let at = now() + SignedDuration::from_secs(seconds);
        assert_eq!(decide(seen, at).steps, [], "the status changes first");
        decide(&settled(seen, at).0, at).steps
    };
    assert_eq!(after(&seen, 59), []);
    assert!(matches!(after(&seen, 60)[..], [Step::Adjust(_)]));
    seen.found.epoch = 1;
    (seen.resource.spec.role, seen.resource.spec.role_epoch) = (Role::Primary, 2);
    assert!(matches!(
        after(&seen, 1)[..],
        [.., Step::Primary { force: false, .. }]
    ));
}

#[test]
fn a_released_primary_is_demoted_and_taken_down_once_it_is_closed() {
    let (mut seen, _) = settled(&base(), now());
    assert!(!roles::must_reconfirm(&seen));
    let all = &mut seen.resource.status.as_mut().unwrap().conditions;
    farshore_common::conditions::set(all, "Released", Truth::True, "NodeDrained", "", None, now());
    assert!(roles::must_reconfirm(&seen));
    state(&mut seen).open = true;
    assert_eq!(decide(&seen, now()).steps, []);
    state(&mut seen).open = false;
    let steps = decide(&seen, now()).steps;
    assert!(matches!(steps[..], [Step::Secondary(_), Step::Down(_)]));
    seen.kernel.clear();
    assert_eq!(decide(&seen, now()).steps, []);
    assert!(taint::converged(&seen.resource, &[]));
}

#[test]
fn a_moved_primary_is_promoted_alone_only_if_it_left_up_to_date_and_its_role_still_holds() {
    let place =
        |node: &str| serde_json::json!({"node": node, "hostname": node, "address": "10.1.0.1"});
    let record = serde_json::json!({"cluster": "east", "from": place("east-2"), "to": place("east-1"), "stage": "Reattaching", "since": now()});
    for (left_as, epoch, is_confirmed, is_promoted) in [
        (DiskState::UpToDate, 1, true, true),
        (DiskState::UpToDate, 1, false, false),
        (DiskState::UpToDate, 3, true, false),
        (DiskState::Diskless, 1, true, false),
    ] {
        let (mut new, _) = settled(&base(), now());
        new.resource.spec.node_move = serde_json::from_value(record.clone()).unwrap();
        let mut old = new.clone();
        old.resource.spec.node_name = Some("east-2".into());
        state(&mut old).disk_state = left_as;
        if let Step::RecordMove(epoch) = decide(&old, now()).steps.remove(0) {
            new.resource.spec.node_move.as_mut().unwrap().up_to_date_at = epoch;
        }
        new.found = Found { epoch, at: now() };
        new.resource.spec.role_epoch = epoch;
        new.resource.spec.role_confirmed_for = is_confirmed.then_some(Time(now()));
        let alone = state(&mut new);
        (alone.role, alone.disk_state) = (Role::Secondary, DiskState::Consistent);
        alone.connection_state = ConnectionState::Connecting;
        alone.peer_disk_state = DiskState::DUnknown;
        let steps = decide(&new, now()).steps;
        let promotes = steps.iter().any(|it| matches!(it, Step::Primary { .. }));
        assert_eq!(promotes, is_promoted, "{left_as} {epoch} {is_confirmed}");
    }
}

#[test]
fn a_secret_is_never_shown() {
    for (name, seen) in cases() {
        let Some(secret) = seen.secret.clone() else {
            continue;
        };
        let decision = decide(&seen, now());
        for text in [
            format!("{seen:?} {decision:?}"),
            serde_json::to_string(&decision).unwrap(),
        ] {
            assert!(!text.contains(secret.reveal()), "{name}: {text}");
        }
    }
}

#[test]
fn looking_again_at_an_unchanged_world_changes_nothing() {
    for (name, seen) in cases() {
        let (seen, status) = settled(&seen, now());
        let later = now() + SignedDuration::from_secs(3600);
        let again = decide(&seen, later);
        assert_eq!(again.status, status, "{name}");
        assert!(again.notes.is_empty(), "{name}: {:?}", again.notes);
    }
}

#[test]
fn every_condition_says_something() {
    for (name, seen) in cases() {
        for condition in decide(&seen, now()).status.conditions {
            let (type_, message) = (condition.type_, condition.message);
            assert!(message.contains(' '), "{name}: {type_}: {message:?}");
        }
    }
}

/// Every write would wake everyone who watches.
#[test]
fn counters_are_not_part_of_the_sentences() {
    for (name, seen) in cases() {
        let said = |seen: &Observed| {
            let conditions = decide(seen, now()).status.conditions;
            conditions
                .into_iter()
                .map(|c| c.message)
                .collect::<Vec<_>>()
        };
        let mut counted = seen.clone();
        for state in counted.kernel.values_mut() {
            if state.out_of_sync_bytes > 0 {
                state.out_of_sync_bytes += 4096;
            }
            state.sync_percent = (state.sync_percent - 1).max(0);
        }
        assert_eq!(said(&seen), said(&counted), "{name}");
    }
}

#[test]
fn transitions_are_told_once() {
    let (mut seen, _) = settled(&base(), now());
    let heard = |seen: &Observed| {
        decide(seen, now())
            .notes
            .into_iter()
            .map(|n| n.reason)
            .collect::<Vec<_>>()
    };
    state(&mut seen).replication_state = ReplicationState::SyncSource;
    assert_eq!(heard(&seen), ["SyncStarted"]);
    let (mut seen, _) = settled(&seen, now());
    state(&mut seen).replication_state = ReplicationState::Established;
    assert_eq!(heard(&seen), ["SyncFinished"]);
    let (mut seen, _) = settled(&seen, now());
    state(&mut seen).role = Role::Secondary;
    assert_eq!(heard(&seen), ["RoleChanged"]);
    state(&mut seen).role = Role::Primary;
    state(&mut seen).split_brain = true;
    state(&mut seen).connection_state = ConnectionState::StandAlone;
    state(&mut seen).replication_state = ReplicationState::Off;
    assert_eq!(heard(&seen), ["SplitBrain"]);
}

#[test]
fn numbers_of_a_sync_are_told_once_a_second_and_with_another_percentage() {
    let mut seen = base();
    state(&mut seen).replication_state = ReplicationState::SyncSource;
    state(&mut seen).out_of_sync_bytes = 1000;
    state(&mut seen).sync_percent = 10;
    let (mut seen, before) = settled(&seen, now());
    let at = |ms: i64| now() + SignedDuration::from_millis(ms);

    state(&mut seen).out_of_sync_bytes = 990;
    assert_eq!(
        decide(&seen, at(5000)).status,
        before,
        "the same percentage"
    );
    let later = decide(&seen, at(30_000)).status;
    assert_eq!(
        later.out_of_sync_bytes,
        Some(990),
        "a percent can take hours"
    );
    state(&mut seen).sync_percent = 11;
    let soon = decide(&seen, at(300));
    assert_eq!(soon.status, before, "too soon");
    assert_eq!(soon.requeue, Some(Duration::from_millis(700)));
    let told = decide(&seen, at(1000)).status;
    assert_eq!(
        (told.volumes[0].sync_percent, told.out_of_sync_bytes),
        (11, Some(990))
    );
    state(&mut seen).peer_disk_state = DiskState::Outdated;
    assert_ne!(
        decide(&seen, at(10)).status,
        before,
        "a change of state is told at once"
    );
}

#[test]
fn a_vm_needs_every_disk_to_be_primary() {
    let mut seen = base();
    let mut second = seen.resource.spec.volumes[0].clone();
    (second.index, second.port, second.pvc_name) = (1, 7004, "db01-data".into());
    seen.resource.spec.volumes.push(second);
    seen.volumes.push(VolumeSeen {
        error: None,
        data: Some("/dev/x/data1".into()),
        meta: Some("/dev/x/meta1".into()),
        has_metadata: Some(true),
        frontend: true,
        ..VolumeSeen::default()
    });
    let alone = decide(&seen, now());
    assert_eq!(
        alone.status.role,
        Some(Role::Unknown),
        "the other device is not up"
    );

    let mut other = state(&mut seen).clone();
    (other.name, other.minor, other.role) =
        ("drbd-shop-db01-1a2b3c4d-v1".into(), 1004, Role::Secondary);
    seen.kernel.insert(other.name.clone(), other);
    assert_eq!(decide(&seen, now()).status.role, Some(Role::Unknown));
    for state in seen.kernel.values_mut() {
        state.role = Role::Primary;
    }
    assert_eq!(decide(&seen, now()).status.role, Some(Role::Primary));
    assert_eq!(decide(&seen, now()).status.role_epoch, Some(1));
}

fn reason(status: &DRBDResourceStatus, type_: &str) -> String {
    let found = farshore_common::conditions::get(&status.conditions, type_);
    found.unwrap().reason.clone()
}

fn with_options(text: &str) -> Observed {
    let mut seen = base();
    seen.resource.spec.options = serde_json::from_str(text).unwrap();
    seen
}

#[test]
fn an_image_that_is_lost_below_a_device_fails_the_resource_and_disturbs_nothing() {
    let image = |bytes| Disk {
        folder: Some("/claim".into()),
        bytes,
        ..Disk::default()
    };
    let unseen = VolumeSeen {
        frontend: true,
        error: Some("the storage did not answer".into()),
        ..VolumeSeen::default()
    };
    let mut seen = base();
    seen.volumes = vec![unseen.clone()];
    let slow = decide(&seen, now());
    assert_eq!(reason(&slow.status, "Up"), "Up");
    assert_eq!(slow.requeue, Some(UNREADABLE));

    for (data_disk, image_replaced) in [
        (Some(image(None)), false),
        (Some(image(Some(1))), false),
        (None, true),
    ] {
        seen.volumes = vec![VolumeSeen {
            data_disk,
            image_replaced,
            ..unseen.clone()
        }];
        assert_eq!(decide(&seen, now()).steps, []);
        let (mut later, status) = settled(&seen, now());
        assert_eq!(status.phase, Some(DRBDResourcePhase::Failed));
        assert_eq!(
            ["Up", "Connected", "UpToDate"].map(|type_| reason(&status, type_)),
            ["DiskImageLost", "Connected", "UpToDate"]
        );
        later.volumes = vec![unseen.clone()];
        assert_eq!(decide(&later, now()).status, status);
        assert!(!roles::must_demote(&later));
        later.resource.spec.role = Role::Secondary;
        assert!(roles::must_demote(&later));
        assert!(matches!(
            decide(&later, now()).steps[..],
            [Step::Secondary(_)]
        ));
    }
}

#[test]
fn a_standby_on_the_primarys_storage_gets_no_new_metadata() {
    for (options, is_created) in [("{}", true), (r#"{"sharesStorage":true}"#, false)] {
        let mut seen = with_options(options);
        seen.resource.spec.role = Role::Secondary;
        seen.kernel.clear();
        seen.volumes[0].has_metadata = Some(false);
        let steps = decide(&seen, now()).steps;
        let creates = |step: &Step| matches!(step, Step::CreateMetadata(_));
        assert_eq!(steps.iter().any(creates), is_created, "{steps:?}");
    }
}

#[test]
fn options_that_cannot_be_parsed_allow_nothing_but_a_demotion() {
    let mut seen = base();
    let damaged = (
        Record::Options.annotation().into(),
        r#"{"strict": "yes"}"#.into(),
    );
    seen.resource.metadata.annotations = Some([damaged].into());
    state(&mut seen).no_quorum = true;
    let frozen = decide(&seen, now());
    assert_eq!(frozen.steps, []);
    assert_eq!(reason(&frozen.status, "ConfigWritten"), "ConfigInvalid");
    state(&mut seen).no_quorum = false;
    seen.resource.spec.role = Role::Secondary;
    assert!(matches!(
        decide(&seen, now()).steps[..],
        [Step::Secondary(_)]
    ));
    seen.kernel.clear();
    assert_eq!(decide(&seen, now()).steps, []);
}

#[test]
fn persistent_state_that_does_not_fit_is_found_while_staged() {
    let origin = serde_json::json!({"state": {"claim": "plain", "storageClass": "c"}});
    let options = serde_json::json!({"staged": true, "volumes": {"db01-root": {"origin": origin}}});
    let mut seen = with_options(&options.to_string());
    seen.kernel.clear();
    let disk = Some(Disk {
        bytes: Some(1 << 20),
        room: 1 << 20,
        ..Disk::default()
    });
    let known = &mut seen.volumes[0];
    (known.data_disk, known.meta_disk, known.origin) = (disk.clone(), disk.clone(), disk);
    for (bytes, expected) in [(1 << 19, "Prepared"), (1 << 20, "NoRoom")] {
        seen.volumes[0].state_bytes = bytes;
        assert_eq!(reason(&decide(&seen, now()).status, "Prepared"), expected);
    }
}

#[test]
fn convergence_is_a_connection_or_readable_data() {
    let seen = base();
    let is = |change: &dyn Fn(&mut ResourceState)| {
        let mut seen = seen.clone();
        change(state(&mut seen));
        let states: Vec<ResourceState> = seen.kernel.values().cloned().collect();
        taint::converged(&seen.resource, &states)
    };
    assert!(is(&|_| {}));
    assert!(is(&|s| s.connection_state = ConnectionState::Connecting));
    assert!(!is(&|s| (s.connection_state, s.disk_state) =
        (ConnectionState::Connecting, DiskState::Inconsistent)));
    assert!(
        is(&|s| s.disk_state = DiskState::Inconsistent),
        "a sync target is connected"
    );
    assert!(!is(&|s| s.connection_state = ConnectionState::StandAlone));
    assert!(!taint::converged(&seen.resource, &[]));
}

fn states() -> impl Strategy<Value = ResourceState> {
    use ConnectionState as C;
    use DiskState as D;
    let role = || prop::sample::select(vec![Role::Primary, Role::Secondary, Role::Unknown]);
    let disk = || {
        prop::sample::select(vec![
            D::Diskless,
            D::Inconsistent,
            D::Outdated,
            D::DUnknown,
            D::Consistent,
            D::UpToDate,
        ])
    };
    let connection = prop::sample::select(vec![
        C::StandAlone,
        C::Connecting,
        C::Connected,
        C::NetworkFailure,
    ]);
    (role(), role(), disk(), disk(), connection, any::<bool>()).prop_map(
        |(role, peer_role, disk_state, peer_disk_state, connection_state, split_brain)| {
            ResourceState {
                role,
                peer_role,
                disk_state,
                peer_disk_state,
                connection_state,
                split_brain,
                ..base().kernel.into_values().next().unwrap()
            }
        },
    )
}

proptest! {
    #[test]
    fn force_and_fresh_metadata_never_put_known_data_at_risk(
        kernel in prop::option::of(states()),
        secondary in any::<bool>(),
        epoch in 1i64..4,
        seen_epoch in prop::option::of(1i64..4),
        initial in any::<bool>(),
        has_metadata in prop::option::of(any::<bool>()),
        was_in_sync in any::<bool>(),
        word in prop::option::of(1i64..4),
    ) {
        let mut seen = base();
        let name = "drbd-shop-db01-1a2b3c4d".to_string();
        seen.kernel = kernel.clone().map(|k| (name, k)).into_iter().collect();
        let spec = &mut seen.resource.spec;
        spec.role = if secondary { Role::Secondary } else { Role::Primary };
        spec.role_epoch = epoch;
        spec.initial_source = initial;
        seen.volumes[0].has_metadata = has_metadata;
        let mut status = DRBDResourceStatus { role_epoch: seen_epoch, ..Default::default() };
        farshore_common::conditions::set(&mut status.conditions, "UpToDate", farshore_common::conditions::Truth::False, if was_in_sync { "NotUpToDate" } else { "AwaitingFirstSync" }, "", None, now());
        seen.resource.status = Some(status);
        seen.resource.metadata.annotations = word.map(|w| [(farshore_site_recovery_api::meta::annotations::FORCE_PRIMARY.to_string(), w.to_string())].into());

        let stale = seen_epoch.is_some_and(|s| epoch < s);
        for step in decide(&seen, now()).steps {
            match step {
                Step::CreateMetadata(_) => prop_assert_eq!(has_metadata, Some(false)),
                Step::Primary { force, .. } => {
                    prop_assert!(!stale && !secondary);
                    let kernel = kernel.as_ref().unwrap();
                    prop_assert!(!(kernel.connection_state == ConnectionState::Connected && kernel.peer_role == Role::Primary));
                    if force {
                        prop_assert!(kernel.peer_disk_state != DiskState::UpToDate);
                        let first = initial && epoch == 1 && !was_in_sync && kernel.disk_state == DiskState::Inconsistent;
                        prop_assert!(first || word == Some(epoch));
                    }
                }
                Step::Secondary(_) => prop_assert!(!stale && secondary),
                Step::Down(_) | Step::DeleteFrontend(_) | Step::RemoveFinalizer => prop_assert!(false, "nobody deletes it"),
                _ => {}
            }
        }
    }
}

#[test]
fn a_resync_that_stands_at_its_end_is_reconnected_after_a_while() {
    let mut seen = base();
    let disk = state(&mut seen);
    assert!(!stalled::is_suspect(disk));
    (disk.replication_state, disk.peer_disk_state) =
        (ReplicationState::SyncSource, DiskState::Inconsistent);
    assert!(stalled::is_suspect(disk));
    assert!(!stalled::is_suspect(&ResourceState {
        out_of_sync_bytes: 4096,
        ..disk.clone()
    }));
    let name = disk.name.clone();
    seen.stalled_since.insert(name, now());

    let early = decide(&seen, now() + SignedDuration::from_secs(29));
    assert_eq!(early.steps, []);
    assert!(early.requeue.is_some_and(|after| after <= SLOW));
    assert_eq!(early.warning, None);
    let late = decide(&seen, now() + SignedDuration::from_secs(30));
    assert_eq!(late.warning.as_ref().unwrap().reason, "ResyncStalled");
    assert!(
        matches!(late.steps[..], [Step::Disconnect(_), Step::Adjust(_)]),
        "{late:?}"
    );
}

#[test]
fn a_disk_that_stays_negotiating_is_detached_before_anything_else() {
    let mut seen = base();
    let disk = state(&mut seen);
    disk.disk_state = DiskState::Negotiating;
    assert!(stalled::is_suspect(disk));
    let name = disk.name.clone();
    seen.stalled_since.insert(name.clone(), now());

    let early = decide(&seen, now() + SignedDuration::from_secs(4));
    assert_eq!((early.steps, early.warning), (vec![], None));
    assert_eq!(early.requeue, Some(Duration::from_secs(1)));
    for deleted in [None, Some(Time(now()))] {
        seen.resource.metadata.deletion_timestamp = deleted;
        let late = decide(&seen, now() + SignedDuration::from_secs(5));
        assert_eq!(late.warning.unwrap().reason, "AttachStalled");
        assert_eq!(late.steps, [Step::Detach(name.clone())]);
    }
}

/// A standby with two disks. In each letter of `disks`, `c` is connected and `-` is not.
fn standby(disks: &str, written_bytes: i64) -> Observed {
    let mut seen = settled(&base(), now()).0;
    let (first, spec) = (state(&mut seen).clone(), &mut seen.resource.spec);
    spec.role = Role::Secondary;
    let mut second = spec.volumes[0].clone();
    (second.index, second.port, second.pvc_name) = (1, second.port + 1, "second".into());
    spec.volumes.push(second);
    seen.volumes.push(seen.volumes[0].clone());
    for (volume, letter) in seen.resource.spec.volumes.iter().zip(disks.chars()) {
        let mut state = ResourceState {
            name: kernel_name(&seen.resource, volume),
            role: Role::Secondary,
            peer_role: Role::Primary,
            written_bytes,
            ..first.clone()
        };
        if letter == '-' {
            (state.connection_state, state.disk_state) =
                (ConnectionState::StandAlone, DiskState::Consistent);
            (state.peer_role, state.peer_disk_state) = (Role::Unknown, DiskState::DUnknown);
        }
        seen.kernel.insert(state.name.clone(), state);
    }
    seen
}

#[test]
fn a_skew_is_a_write_or_a_live_peer_after_the_first_disconnect() {
    use Alignment::*;
    const RESTART: (&str, i64, i64) = ("", 0, 0);
    // Each look has the connections, the bytes written and the second.
    for (looks, expected) in [
        (&[("-c", 5, 1), ("--", 5, 11)][..], Some(Aligned)),
        (&[("--", 5, 1)], Some(Aligned)),
        (&[("-c", 5, 1), ("-c", 5, 11)], Some(Disconnecting)),
        (&[("-c", 5, 1), ("--", 6, 2)], Some(Skewed)),
        (&[("-c", 5, 1), ("-c", 5, 30), ("--", 5, 40)], Some(Skewed)),
        (&[("--", 5, 1), ("c-", 5, 2), ("--", 5, 3)], Some(Skewed)),
        (&[("--", 5, 1), ("--", 6, 60)], Some(Skewed)),
        (&[("-c", 5, 1), ("-c", 6, 2), ("cc", 7, 3)], None),
        (
            &[("-c", 5, 1), ("-c", 6, 2), RESTART, ("--", 0, 90)],
            Some(Skewed),
        ),
        (&[("-c", 5, 1), RESTART, ("-c", 5, 30)], Some(Skewed)),
        (&[("-c", 5, 1), RESTART, ("--", 5, 9)], Some(Unobserved)),
        (&[RESTART, ("--", 5, 1)], Some(Unobserved)),
    ] {
        let mut stored = standby("cc", 0).resource;
        let mut watch = Watch::new(&stored);
        for (disks, written, second) in [("cc", 0, 0)].iter().chain(looks) {
            if disks.is_empty() {
                watch = Watch::new(&stored);
                continue;
            }
            let states = Vec::from_iter(standby(disks, *written).kernel.into_values());
            watch.follow(&stored);
            watch.look(Some(&states), now() + SignedDuration::from_secs(*second));
            let all = &mut stored.status.as_mut().unwrap().conditions;
            Interruption::store(watch.record(), all, None);
        }
        assert_eq!(watch.record().map(|r| r.disks), expected, "{looks:?}");
    }
}

#[test]
fn disks_that_were_stopped_together_stay_so_until_one_changes() {
    use DiskState::{Consistent, Outdated};
    let mut stored = standby("cc", 0).resource;
    let disks = |states: &[DiskState]| {
        let all = standby("--", 0).kernel.into_values().zip(states);
        Vec::from_iter(all.map(|(state, disk)| ResourceState {
            disk_state: *disk,
            ..state
        }))
    };
    let mut watch = Watch::new(&stored);
    watch.follow(&stored);
    watch.set_stopped_together(true);
    watch.look(Some(&disks(&[Outdated, Outdated])), now());
    // Each look is that of a new process: the node has rebooted.
    for (states, expected) in [
        (&[][..], Alignment::StoppedTogether),
        (&[Outdated, Outdated], Alignment::StoppedTogether),
        (&[Consistent, Outdated], Alignment::Unobserved),
        (&[Outdated, Outdated], Alignment::Unobserved),
    ] {
        let all = &mut stored.status.as_mut().unwrap().conditions;
        Interruption::store(watch.record(), all, None);
        watch = Watch::new(&stored);
        watch.follow(&stored);
        watch.look(Some(&disks(states)), now());
        assert_eq!(
            watch.record().map(|r| r.disks),
            Some(expected),
            "{states:?}"
        );
    }
}

#[test]
fn a_standby_stops_its_disks_together_before_a_pause_or_a_drain() {
    let (mut paused, mut drained) = (standby("cc", 0), standby("cc", 0));
    paused.resource.spec.paused = true;
    drained.anchor = None;
    for seen in [paused, drained] {
        let steps = decide(&seen, now()).steps;
        assert!(
            matches!(&steps[..], [Step::StopTogether(names), _, _, ..] if names.len() == 2),
            "{steps:?}"
        );
    }
}

/// The lost site has returned after the failover's checks.
#[test]
fn disks_that_were_skewed_after_the_role_change_are_promoted_by_force_alone() {
    for (disks, consistent_only, promoted) in [
        (Alignment::Aligned, true, 2),
        (Alignment::Skewed, true, 0),
        (Alignment::Skewed, false, 2),
    ] {
        let mut seen = standby("--", 0);
        let epoch = seen.resource.spec.role_epoch + 1;
        (seen.resource.spec.role, seen.resource.spec.role_epoch) = (Role::Primary, epoch);
        let notes = seen.resource.metadata.annotations.get_or_insert_default();
        notes.insert(annotations::FORCE_PRIMARY.into(), epoch.to_string());
        notes.extend(consistent_only.then(|| (annotations::CONSISTENT_ONLY.into(), "true".into())));
        let (since, role) = (now(), Role::Secondary);
        seen.interruption = Some(Interruption { since, role, disks });
        let mut steps = decide(&seen, now()).steps;
        steps.retain(|step| matches!(step, Step::Primary { .. }));
        assert_eq!(steps.len(), promoted, "{disks:?} {consistent_only}");
    }
}

fn frozen(options: &str) -> Observed {
    let mut seen = with_options(options);
    let disk = state(&mut seen);
    (disk.no_quorum, disk.connection_state) = (true, ConnectionState::StandAlone);
    seen
}

#[test]
fn a_frozen_guest_is_killed_before_its_demotion_and_only_when_that_is_asked_for() {
    let mut seen = frozen(r#"{"strict": true}"#);
    assert!(matches!(decide(&seen, now()).steps[..], [Step::Adjust(_)]));
    seen.resource.spec.role = Role::Secondary;
    for mut seen in [seen, frozen(r#"{"strict": true, "powerOff": true}"#)] {
        let steps = decide(&seen, now()).steps;
        assert!(matches!(
            steps[..],
            [Step::KillWriters(_), Step::ForceSecondary(_)]
        ));
        let disk = state(&mut seen);
        (disk.role, disk.out_of_sync_bytes) = (Role::Secondary, 4096);
        let steps = decide(&seen, now()).steps;
        assert!(matches!(
            steps[..],
            [Step::DeleteConnection(_), Step::Adjust(_)]
        ));
    }
    let mut alone = settled(&frozen(r#"{"strict": true}"#), now()).0;
    alone.resource.spec.options.strict = false;
    let disk = state(&mut alone);
    (disk.role, disk.out_of_sync_bytes) = (Role::Secondary, 4096);
    let steps = decide(&alone, now()).steps;
    assert!(matches!(
        steps[..],
        [Step::NewGeneration(_), Step::LiftQuorum(_), ..]
    ));
    let thawed = with_options(r#"{"strict": true, "powerOff": true}"#);
    assert!(matches!(
        decide(&thawed, now()).steps[..],
        [Step::Adjust(_)]
    ));
}

#[test]
fn a_forced_promotion_outdates_first_on_drbd_9_and_continues_from_there() {
    use crate::drbd::model::Series;
    let mut seen = cases()
        .remove("the-managers-word-for-this-epoch-forces")
        .unwrap();
    for (series, disk, outdates) in [
        (Series::V9, DiskState::Consistent, true),
        (Series::V9, DiskState::Outdated, false),
        (Series::V84, DiskState::Consistent, false),
    ] {
        seen.series = series;
        state(&mut seen).disk_state = disk;
        let steps = decide(&seen, now()).steps;
        assert_eq!(matches!(steps[0], Step::Outdate(_)), outdates);
        assert!(matches!(steps[..], [.., Step::Primary { force: true, .. }]));
    }
}

#[test]
fn a_long_verification_reports_its_bytes_and_time_left_once_a_minute() {
    let options = serde_json::json!({"verify": {"at": now()}}).to_string();
    let mut seen = with_options(&options);
    let first = Some("Compared: 64 KiB of 1 MiB, about 16 min left.");
    for (second, expected) in [(0, None), (64, first), (70, first), (1024, None)] {
        state(&mut seen).verifying = second < 1024;
        state(&mut seen).comparison = Some(crate::drbd::model::Comparison {
            bytes_left: (1024 - second) << 10,
            bytes_per_second: 1 << 10,
        });
        seen = settled(&seen, now() + SignedDuration::from_secs(second)).0;
        assert_eq!(
            crate::drbd::verification::progress(&seen.resource),
            expected
        );
    }
}

#[test]
fn tls_is_switched_while_disconnected_and_reported_from_the_kernel() {
    let mut seen = with_options(r#"{"tls":true}"#);
    // A primary waits until its standby has left.
    assert!(decide(&seen, now()).steps.is_empty());
    state(&mut seen).connection_state = ConnectionState::Connecting;
    let decision = decide(&seen, now());
    let [Step::StandAlone(_), Step::Adjust(config)] = &decision.steps[..] else {
        panic!("{:?}", decision.steps);
    };
    for series in [Series::V84, Series::V9] {
        assert!(crate::drbd::res_file::render(config, series).contains("tls yes;"));
    }
    assert_eq!(reason(&decision.status, "Encrypted"), "Pending");
    state(&mut seen).tls = true;
    assert_eq!(reason(&decide(&seen, now()).status, "Encrypted"), "TLS");
}

#[test]
fn a_node_without_tls_is_named_and_stays_connected() {
    for options in [r#"{"checkTls":true}"#, r#"{"tls":true}"#] {
        let mut seen = with_options(options);
        seen.tls_obstacle = crate::drbd::tls::Obstacle::of_tools("9.22.0");
        let decision = decide(&seen, now());
        assert_eq!(decision.steps, []);
        assert_eq!(reason(&decision.status, "TLSReady"), "TLSNotReady");
    }
}
