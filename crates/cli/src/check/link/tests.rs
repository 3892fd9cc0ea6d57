use std::collections::BTreeSet;
use std::time::Duration;

use farshore_site_recovery_api::meta::annotations::{LINK_TEST, LINK_TEST_RESULT};
use farshore_site_recovery_core::drbd::link_test::{Probed, Received, Response, State};
use serde_json::json;

use super::super::finding::Outcome::{self, Failed, Passed, Unknown, Warning};
use super::super::finding::{Finding, Place};
use super::agent::{Verdict, Watch};
use super::judge::Path;
use super::{AT_ONCE, rounds};

/// The results, and all texts.
fn judged(judge: impl Fn(&Path<'_>) -> Vec<Finding>) -> (Vec<Outcome>, String) {
    let findings = judge(&Path {
        place: &Place::default(),
        from: ("a", [192, 0, 2, 1].into()),
        to: ("b", [192, 0, 2, 2].into()),
    });
    let results = findings.iter().map(|it| it.result).collect();
    (results, findings.iter().map(Finding::sentence).collect())
}

#[test]
fn ports_round_trip_and_loss_are_judged_apart_and_each_problem_has_its_fix() {
    let probed = |blocked: &[u16], round_trip_micros, lost| Probed {
        reachable: 200,
        blocked: blocked.iter().copied().collect(),
        error: None,
        round_trip_micros,
        handshakes: 200,
        lost,
    };
    for (probed, expected, words) in [
        (
            probed(&[], Some(50_000), 0),
            &[Passed, Passed, Passed][..],
            "not probed: 3 in use by disks",
        ),
        (
            probed(&[7001, 7002, 7003, 7500], Some(900), 0),
            &[Failed, Passed, Passed],
            "Allow TCP 7001-7003, 7500 from 192.0.2.1 to 192.0.2.2",
        ),
        (
            probed(&[], Some(50_001), 0),
            &[Passed, Warning, Passed],
            "On node a, run: tracepath 192.0.2.2",
        ),
        (probed(&[], Some(1), 9), &[Passed, Passed, Warning], "4.5 %"),
        (probed(&[], Some(1), 10), &[Passed, Passed, Failed], "mtr"),
        (probed(&[7000], None, 0), &[Failed], "no port is reachable"),
        (Probed::default(), &[Unknown], "not measured"),
    ] {
        let (results, text) = judged(|path| path.probed(&probed, 3));
        assert_eq!(results, expected, "{text}");
        assert!(text.contains(words), "{text}");
    }
}

#[test]
fn a_connection_that_carries_no_full_packet_is_a_failure_of_the_mtu() {
    for (bytes, expected, words) in [
        (200 << 20, &[Passed, Passed][..], "100 GiB takes about 17m"),
        (2 << 20, &[Warning, Passed], "more bandwidth"),
        (0, &[Failed], "ping -M do -s 8972 192.0.2.2"),
    ] {
        let micros = 2_000_000;
        let (results, text) = judged(|path| path.transferred(Received { bytes, micros }, 9000));
        assert_eq!(results, expected, "{text}");
        assert!(text.contains(words), "{text}");
    }
}

#[test]
fn every_node_is_probed_and_none_twice_in_a_round() {
    assert!(rounds(0, 3).is_empty());
    for (ones, others) in [(1, 1), (1, 3), (5, 2), (20, 11)] {
        let all = rounds(ones, others);
        let distinct = |pairs: &[(usize, usize)]| {
            let (a, b): (BTreeSet<_>, BTreeSet<_>) = pairs.iter().copied().unzip();
            (a.len(), b.len())
        };
        assert_eq!(distinct(&all.concat()), (ones, others));
        for round in all {
            assert_eq!(distinct(&round), (round.len(), round.len()));
            assert!(round.len() <= AT_ONCE);
        }
    }
}

/// The verdict on the last of these Leases, each with its second, its renewal, its request and its response.
fn watched(leases: &[(u64, u64, &str, Option<State>)]) -> Verdict {
    let lease = |renewed: u64, request: &str, state: Option<State>| {
        let id = "it".to_owned();
        let response = state.map(|state| json!(Response { id, state }).to_string());
        let annotations = json!({ LINK_TEST: request, LINK_TEST_RESULT: response });
        json!({ "metadata": { "annotations": annotations }, "spec": { "renewTime": renewed } })
    };
    let mut watch = Watch::new("it", |it| *it == State::Listening, &lease(0, "own", None));
    let mut verdict = Verdict::Pending;
    for (second, renewed, request, state) in leases {
        assert_eq!(verdict, Verdict::Pending, "before second {second}");
        let lease = lease(*renewed, request, state.clone());
        verdict = watch.judge(&lease, Duration::from_secs(*second));
    }
    verdict
}

#[test]
fn an_agent_that_has_just_started_is_asked_again_and_only_one_that_does_not_renew_is_down() {
    let silent = |second, renewed| (second, renewed, "own", None);
    let running = |second, renewed| (second, renewed, "own", Some(State::Running));
    let listening = (40, 3, "own", Some(State::Listening));
    let started = [silent(30, 1), silent(40, 2), silent(50, 3)];
    assert_eq!(watched(&started), Verdict::Ignored);
    let slow = [silent(30, 1), silent(39, 2), listening];
    assert_eq!(watched(&slow), Verdict::Reached(State::Listening));
    for (leases, why) in [
        (vec![silent(34, 0), silent(35, 0)], "is down"),
        (vec![running(1, 1), silent(2, 2)], "was restarted"),
        (
            vec![running(30, 1), running(109, 2), running(110, 3)],
            "did not finish",
        ),
        (
            vec![(1, 0, "other", None)],
            "got the request of another check",
        ),
    ] {
        assert_eq!(watched(&leases), Verdict::Failed(why));
    }
}
