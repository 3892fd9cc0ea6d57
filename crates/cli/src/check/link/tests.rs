use std::collections::BTreeSet;

use farshore_site_recovery_core::drbd::link_test::{Probed, Received};

use super::super::finding::Outcome::{self, Failed, Passed, Unknown, Warning};
use super::super::finding::{Finding, Place};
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
