use jiff::SignedDuration;

use super::*;

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_second(1_767_225_600 + seconds).unwrap()
}

const DAYS: i64 = 24 * 60 * 60;

fn service() -> Service {
    Service::of(&Site::Hub, "dr-metro1")
}

fn authority(id: &str, from: Timestamp) -> Authority {
    let until = after(from, AUTHORITY_LIFE);
    Authority {
        id: id.into(),
        from,
        until,
    }
}

fn leaf(id: &str, from: Timestamp) -> Leaf {
    Leaf {
        from,
        until: after(from, LIFE),
        names: service().names().into(),
        key_fits: true,
        authority: Some(id.into()),
    }
}

/// A Secret whose pair, signed by `a`, was made at second 0.
fn held() -> Held {
    Held {
        served: Some(leaf("a", at(0))),
        staged: None,
        bundle: vec![authority("a", at(0))],
    }
}

fn observed(secret: Seen<Held>) -> Observed {
    Observed {
        service: service(),
        configuration: Seen::Present(vec![vec![authority("a", at(0))]; 2]),
        secret,
        trusted: None,
    }
}

/// What is decided for a Secret that was changed so, `seconds` after its pair was made.
fn decided(seconds: i64, change: impl FnOnce(&mut Held)) -> Decision {
    let mut held = held();
    change(&mut held);
    decide(&observed(Seen::Present(held)), at(seconds))
}

fn issued(decision: Decision) -> (String, Vec<String>) {
    match decision {
        Decision::Issue { why, keep } => (why, keep),
        other => panic!("{other:?}"),
    }
}

fn staged(decision: Decision) -> (String, Vec<String>) {
    match decision {
        Decision::Stage { why, keep, .. } => (why, keep),
        other => panic!("{other:?}"),
    }
}

/// A Secret 20 days before its pair ends, with the next pair in it, and who trusts what.
fn renewing(trusting: &[&str], since: Option<i64>) -> (Observed, Timestamp) {
    let now = at(345 * DAYS);
    let next = at(345 * DAYS - 600);
    let mut held = held();
    held.staged = Some(leaf("b", next));
    held.bundle.insert(0, authority("b", next));
    let bundle = |ids: &str| {
        ids.chars()
            .map(|id| authority(&id.to_string(), at(0)))
            .collect()
    };
    let observed = Observed {
        configuration: Seen::Present(trusting.iter().map(|ids| bundle(ids)).collect()),
        trusted: since.map(|s| ("b".to_owned(), now - SignedDuration::from_secs(s))),
        ..observed(Seen::Present(held))
    };
    (observed, now)
}

#[test]
fn a_service_is_called_by_four_names() {
    let names = Service::of(&Site::Cluster("east".into()), "dr-metro1").names();
    assert_eq!(
        names,
        [
            "workload-control-plane",
            "workload-control-plane.trilio-site-recovery-system",
            "workload-control-plane.trilio-site-recovery-system.svc",
            "workload-control-plane.trilio-site-recovery-system.svc.cluster.local",
        ]
    );
    assert_eq!(service().host(), "manager-control-plane.dr-metro1.svc");
}

#[test]
fn where_there_is_no_secret_a_pair_is_issued_and_what_is_trusted_stays_so() {
    let absent = observed(Seen::Absent);
    assert_eq!(
        issued(decide(&absent, at(5))),
        ("there was none".into(), vec!["a".into()])
    );
    let first = Observed {
        configuration: Seen::Absent,
        ..absent
    };
    assert_eq!(issued(decide(&first, at(5))).1, Vec::<String>::new());
}

#[test]
fn what_is_unknown_is_not_treated_as_absent() {
    let why = "no answer".to_owned();
    let silent = observed(Seen::Unknown(why.clone().into()));
    assert_eq!(decide(&silent, at(5)), Decision::Leave(why.clone()));
    // Who would have to be trusted on is not known either.
    let silent = Observed {
        configuration: Seen::Unknown(why.clone().into()),
        ..observed(Seen::Absent)
    };
    assert_eq!(decide(&silent, at(5)), Decision::Leave(why));
}

#[test]
fn a_pair_that_requests_fail_with_is_replaced_at_once() {
    type Change = fn(&mut Held);
    let cases: [(&str, i64, Change); 6] = [
        ("the certificate cannot be read", 5, |h| h.served = None),
        ("the key does not match the certificate", 5, |h| {
            h.served.as_mut().unwrap().key_fits = false
        }),
        (
            "the certificate is not signed by a CA of the bundle",
            5,
            |h| h.served.as_mut().unwrap().authority = None,
        ),
        (
            "the certificate is not valid before 2026-01-01T00:00:00Z",
            -5,
            |_| {},
        ),
        (
            "the certificate expired at 2027-01-01T00:00:00Z",
            365 * DAYS,
            |_| {},
        ),
        (
            "the certificate is not valid for manager-control-plane.dr-metro1.svc",
            5,
            |h| h.served.as_mut().unwrap().names.clear(),
        ),
    ];
    for (why, seconds, change) in cases {
        assert_eq!(
            issued(decided(seconds, change)),
            (why.into(), vec!["a".into()])
        );
    }
}

#[test]
fn a_pair_that_still_works_is_replaced_in_steps() {
    let without = |h: &mut Held| {
        h.served
            .as_mut()
            .unwrap()
            .names
            .remove("manager-control-plane");
    };
    assert_eq!(
        staged(decided(5, without)),
        (
            "the certificate is not valid for manager-control-plane".into(),
            vec!["a".into()]
        )
    );
    assert_eq!(
        staged(decided(336 * DAYS, |_| {})),
        (
            "the certificate expires at 2027-01-01T00:00:00Z, in less than 30 days".into(),
            vec!["a".into()]
        )
    );
}

#[test]
fn thirty_days_to_the_second_are_enough() {
    let keep = Decision::Keep {
        until: at(365 * DAYS),
    };
    assert_eq!(decided(335 * DAYS, |_| {}), keep);
    staged(decided(335 * DAYS + 1, |_| {}));
}

#[test]
fn the_next_pair_is_served_once_every_webhook_has_trusted_it_long_enough() {
    let wait = Decision::Wait {
        until: at(365 * DAYS),
    };
    let cases: [(&[&str], Option<i64>, bool); 6] = [
        (&["a", "a"], None, false),
        (&["ba", "a"], Some(600), false),
        (&["ba", "ba"], None, false),
        (&["ba", "ba"], Some(59), false),
        (&["ba", "ba"], Some(60), true),
        (&["b", "ab"], Some(60), true),
    ];
    for (trusting, since, now_served) in cases {
        let (observed, now) = renewing(trusting, since);
        let decision = decide(&observed, now);
        if now_served {
            let keep = vec!["b".to_owned(), "a".to_owned()];
            let until = after(at(345 * DAYS - 600), LIFE);
            assert_eq!(decision, Decision::Switch { until, keep }, "{trusting:?}");
        } else {
            assert_eq!(decision, wait, "{trusting:?} {since:?}");
        }
    }
}

#[test]
fn trust_in_another_authority_does_not_count() {
    let (mut observed, now) = renewing(&["ba"], Some(600));
    observed.trusted.as_mut().unwrap().0 = "c".into();
    assert!(matches!(decide(&observed, now), Decision::Wait { .. }));
}

#[test]
fn there_is_nothing_to_wait_for_without_a_configuration_and_much_without_an_answer() {
    let (mut observed, now) = renewing(&[], None);
    observed.configuration = Seen::Absent;
    assert!(matches!(decide(&observed, now), Decision::Switch { .. }));
    observed.configuration = Seen::Unknown("no answer".into());
    assert!(matches!(decide(&observed, now), Decision::Wait { .. }));
}

#[test]
fn a_next_pair_that_is_no_good_is_made_anew() {
    let (mut observed, now) = renewing(&["ba"], Some(600));
    if let Seen::Present(held) = &mut observed.secret {
        held.staged.as_mut().unwrap().key_fits = false;
    }
    assert_eq!(staged(decide(&observed, now)).1, ["b", "a"]);
}

#[test]
fn a_renewal_that_was_forgotten_until_the_end_is_finished_at_once() {
    let (observed, _) = renewing(&["a"], None);
    let decision = decide(&observed, at(366 * DAYS));
    assert!(matches!(decision, Decision::Switch { .. }), "{decision:?}");
}

#[test]
fn an_old_authority_is_trusted_until_what_it_signed_has_ended() {
    let renewed = |seconds| {
        decided(seconds, |held| {
            let from = at(340 * DAYS);
            held.served = Some(leaf("b", from));
            held.bundle.push(authority("b", from));
        })
    };
    let until = after(at(340 * DAYS), LIFE);
    assert_eq!(renewed(365 * DAYS), Decision::Keep { until });
    assert_eq!(
        renewed(365 * DAYS + 1),
        Decision::Drop {
            until,
            keep: vec!["b".into()]
        }
    );
}

#[test]
fn a_bundle_does_not_grow_without_end_and_never_lacks_who_signed_what_is_served() {
    let decision = decided(100, |held| {
        held.bundle
            .extend((1..9).map(|n| authority(&format!("x{n}"), at(n))));
    });
    let Decision::Drop { keep, .. } = decision else {
        panic!("{decision:?}")
    };
    assert_eq!(keep, ["x8", "x7", "x6", "a"]);
}

/// The cluster of a simulated life: what is written, who may still see or show what.
struct World {
    now: Timestamp,
    secret: Option<Held>,
    /// Bundles of the configuration, each with the moment at which the next one replaced it.
    configuration: Vec<(Vec<Authority>, Option<Timestamp>)>,
    /// Everything that was ever served: how far servers are behind is not known.
    shown: Vec<Leaf>,
    memory: Option<(String, Timestamp)>,
    made: usize,
    writes: usize,
    /// Most authorities in the bundle at any time.
    widest: usize,
}

impl World {
    fn new() -> Self {
        Self {
            now: at(0),
            secret: None,
            configuration: Vec::new(),
            shown: Vec::new(),
            memory: None,
            made: 0,
            writes: 0,
            widest: 0,
        }
    }

    /// At each moment every configuration verifies what a server may be showing, also for an API server
    /// whose view of it is as old as is reckoned with.
    fn check(&self) {
        let seen = self.configuration.iter().filter(|(_, replaced)| {
            replaced.is_none_or(|replaced| after(replaced, SETTLE) > self.now)
        });
        for (bundle, _) in seen {
            for leaf in self.shown.iter().filter(|l| l.until >= self.now) {
                let signer = leaf.authority.as_deref().unwrap();
                assert!(
                    bundle.iter().any(|a| a.id == signer),
                    "{}: {signer} is shown and {bundle:?} trusted",
                    self.now
                );
            }
        }
    }

    /// One look at the stack; ends after its `crash`-th write. Returns whether it lived.
    fn look(&mut self, crash: Option<usize>) -> bool {
        let mut observed = Observed {
            service: service(),
            secret: self.secret.clone().map_or(Seen::Absent, Seen::Present),
            configuration: match self.configuration.last() {
                Some((bundle, _)) => Seen::Present(vec![bundle.clone()]),
                None => Seen::Absent,
            },
            trusted: self.memory.clone(),
        };
        observed.trusted = observed.remember(self.now);
        self.memory.clone_from(&observed.trusted);
        if let Some(held) = self.written(&decide(&observed, self.now)) {
            self.shown.extend(held.served.clone());
            self.widest = self.widest.max(held.bundle.len());
            self.secret = Some(held);
            if self.wrote(crash) {
                return false;
            }
        }
        let bundle = self.secret.as_ref().unwrap().bundle.clone();
        let last = self.configuration.last_mut();
        if last.as_ref().is_none_or(|(trusted, _)| *trusted != bundle) {
            if let Some((_, replaced)) = last {
                *replaced = Some(self.now);
            }
            self.configuration.push((bundle, None));
            if self.wrote(crash) {
                return false;
            }
        }
        true
    }

    fn wrote(&mut self, crash: Option<usize>) -> bool {
        self.writes += 1;
        self.check();
        let dies = crash.is_some_and(|every| self.writes.is_multiple_of(every));
        if dies {
            self.memory = None;
        }
        dies
    }

    /// The Secret as the decision wants it.
    fn written(&mut self, decision: &Decision) -> Option<Held> {
        let old = self.secret.clone().unwrap_or_default();
        let mut all = old.bundle.clone();
        all.extend(
            self.configuration
                .iter()
                .flat_map(|(bundle, _)| bundle.clone()),
        );
        let kept = |keep: &[String]| -> Vec<Authority> {
            let find = |id: &String| all.iter().find(|a| a.id == *id).cloned();
            keep.iter().filter_map(find).collect()
        };
        let from = self.now - SignedDuration::try_from(BACKDATED).unwrap();
        let mut new = |keep: &[String]| {
            self.made += 1;
            let id = format!("m{}", self.made);
            let mut bundle = vec![authority(&id, from)];
            bundle.extend(kept(keep));
            (Some(leaf(&id, from)), bundle)
        };
        match decision {
            Decision::Keep { .. } | Decision::Wait { .. } => None,
            Decision::Leave(why) => panic!("{why}"),
            Decision::Issue { keep, .. } => {
                let (served, bundle) = new(keep);
                Some(Held {
                    served,
                    staged: None,
                    bundle,
                })
            }
            Decision::Stage { keep, .. } => {
                let (staged, bundle) = new(keep);
                Some(Held {
                    staged,
                    bundle,
                    ..old
                })
            }
            Decision::Switch { keep, .. } => Some(Held {
                served: old.staged,
                staged: None,
                bundle: kept(keep),
            }),
            Decision::Drop { keep, .. } => Some(Held {
                bundle: kept(keep),
                ..old
            }),
        }
    }

    /// Lets time pass, with a look every half hour; every look that dies is followed by one at once.
    fn live(&mut self, days: i64, crash: Option<usize>) {
        for _ in 0..days * 48 {
            let mut tries = 0;
            while !self.look(crash) {
                tries += 1;
                assert!(tries < 10, "no end in sight at {}", self.now);
            }
            self.check();
            self.now += SignedDuration::from_mins(30);
        }
    }
}

#[test]
fn whatever_dies_in_a_renewal_no_server_shows_what_is_not_trusted() {
    // Nobody dies; everybody dies after each write; and all rhythms in between.
    for crash in std::iter::once(None).chain((1..7).map(Some)) {
        let mut world = World::new();
        world.live(1100, crash);
        // One a year, renewed 30 days early, and none in vain.
        assert_eq!(world.made, 4, "{crash:?}");
        assert_eq!(
            world
                .shown
                .iter()
                .filter_map(|l| l.authority.clone())
                .collect::<BTreeSet<_>>()
                .len(),
            4
        );
        assert_eq!(world.widest, 2, "{crash:?}");
        let held = world.secret.unwrap();
        assert_eq!(held.served.unwrap().authority.as_deref(), Some("m4"));
        assert_eq!(held.bundle.len(), 1, "{crash:?}: old authorities left");
        // Four pairs and two more bundles for each of three renewals, each followed by the configuration.
        assert_eq!(world.writes, 2 + 3 * 5, "{crash:?}");
    }
}

#[test]
fn a_secret_that_is_deleted_takes_no_trust_from_what_servers_still_show() {
    let mut world = World::new();
    world.live(10, None);
    let shown = world.shown.clone();
    world.secret = None;
    world.now += SignedDuration::from_mins(1);
    // What is new is shown by nobody before the configuration has followed: servers are behind.
    world.shown.clear();
    world.configuration[0].1 = Some(world.now);
    let observed = Observed {
        configuration: Seen::Present(vec![world.configuration[0].0.clone()]),
        ..observed(Seen::Absent)
    };
    let held = world.written(&decide(&observed, world.now)).unwrap();
    world.configuration.push((held.bundle, None));
    world.shown = shown;
    world.check();
    assert_eq!(world.configuration[1].0.len(), 2);
}
