//! Who may take a claim over, and which identity the zone has then.

use farshore_site_recovery_api::zone_settings::annotations::TAKE_OVER;

use super::super::hand_over::{confirmed, identity, record};
use super::*;

fn foreign(zone: &str, uid: &str) -> Claim {
    Claim::Foreign {
        zone: zone.into(),
        namespace_uid: uid.into(),
    }
}

/// A zone with this annotation, and clusters with these claims and epochs.
fn world(given: &str, claims: [(Claim, u32); 2]) -> Observed {
    let mut observed = observed(&Case::default());
    observed.zone.metadata.annotations = Some([(TAKE_OVER.to_owned(), given.to_owned())].into());
    for (cluster, (claim, epoch)) in observed.clusters.iter_mut().zip(claims) {
        cluster.probe.as_mut().unwrap().claim = claim;
        cluster.details.record.epoch = epoch;
    }
    observed
}

#[test]
fn only_the_holder_and_epoch_of_this_zones_claims_confirm_a_hand_over() {
    let old = |epoch| (foreign("metro1", "old"), epoch);
    for (given, claims, taken) in [
        ("old/1", [old(1), old(1)], true),
        ("old/0", [old(0), old(0)], true),
        ("old/3", [(Claim::Held, 4), old(1)], true),
        ("old/1", [(Claim::Free, 0), old(1)], true),
        ("true", [old(1), old(1)], false),
        ("old", [old(1), old(1)], false),
        ("other/1", [old(1), old(1)], false),
        ("old/1", [old(3), old(3)], false),
        ("old/1", [old(1), (foreign("metro1", "third"), 1)], false),
        ("old/1", [old(1), (foreign("metro2", "old"), 1)], false),
        ("/0", [(foreign("metro1", ""), 0), (Claim::Free, 0)], false),
        ("old/1", [(Claim::Held, 2), (Claim::Held, 2)], false),
    ] {
        let observed = world(given, claims.clone());
        assert_eq!(confirmed(&observed).is_some(), taken, "{given} {claims:?}");
    }
    let mut observed = world("old/1", [old(1), old(1)]);
    observed.clusters[1].probe = Err(Fault::new(
        conditions::CLUSTER_UNREACHABLE,
        "down",
        String::new(),
    ));
    assert_eq!(confirmed(&observed), None);
}

#[test]
fn an_interrupted_hand_over_ends_with_one_epoch_and_one_identity() {
    let mut observed = world(
        "old/3",
        [(foreign("metro1", "old"), 3), (foreign("metro1", "old"), 1)],
    );
    let first = record(&observed, &observed.clusters[0]);
    assert_eq!((first.epoch, first.identity.as_deref()), (4, Some("old")));
    observed.clusters[0].probe.as_mut().unwrap().claim = Claim::Held;
    observed.clusters[0].details.record = first.clone();
    let second = record(&observed, &observed.clusters[1]);
    assert_eq!(
        (second.epoch, second.identity),
        (first.epoch, first.identity)
    );
}

#[test]
fn the_clusters_decide_the_identity_and_a_rebuilt_one_is_given_it() {
    let mut observed = world("", [(Claim::Held, 1), (Claim::Free, 0)]);
    observed.noted_identity = Some("pasted".into());
    assert_eq!(identity(&observed), "uid-dr-metro1");
    observed.clusters[0].details.record.identity = Some("first".into());
    assert_eq!(
        record(&observed, &observed.clusters[1]).identity.as_deref(),
        Some("first")
    );
    observed.clusters[0].probe = Err(Fault::new(
        conditions::CLUSTER_UNREACHABLE,
        "down",
        String::new(),
    ));
    assert_eq!(identity(&observed), "pasted");
}

#[test]
fn a_hand_over_goes_without_a_cluster_only_if_it_names_it_and_nothing_is_known_of_it() {
    for (given, reason, taken) in [
        ("old/1/west", conditions::CLUSTER_UNREACHABLE, true),
        ("old/1/west", conditions::KUBECONFIG_SECRET_NOT_FOUND, true),
        ("old/1/west", conditions::INSUFFICIENT_PERMISSIONS, false),
        ("old/1/east", conditions::CLUSTER_UNREACHABLE, false),
    ] {
        let old = (foreign("metro1", "old"), 1);
        let mut observed = world(given, [old.clone(), old]);
        observed.clusters[1].probe = Err(Fault::new(reason, "", String::new()));
        assert_eq!(confirmed(&observed).is_some(), taken, "{given} {reason}");
    }
}

#[test]
fn a_hub_leaves_its_cluster_to_a_newer_one_and_with_an_equal_one_touches_neither() {
    let east = || Site::Cluster("east".into());
    for (west, yields, deploys) in [
        ((foreign("metro1", "other"), 3), true, false),
        ((foreign("metro1", "other"), 2), false, false),
        ((foreign("metro1", "other"), 1), false, true),
        ((foreign("metro2", "other"), 3), false, true),
    ] {
        let mut observed = world("", [(Claim::Held, 2), west.clone()]);
        observed.zone.status.get_or_insert_default().phase = Some(ZonePhase::Ready);
        let steps = plan(&observed);
        let found =
            [Step::Yield("east".into()), Step::Deploy(east())].map(|step| steps.contains(&step));
        assert_eq!(found, [yields, deploys], "{west:?}");
    }
}

#[test]
fn a_replica_that_has_lost_its_request_and_its_peer_may_be_stale() {
    let mut observed = world("", [(Claim::Held, 1), (Claim::Held, 1)]);
    observed.zone.status = Some(ready());
    let message = |observed: &Observed| {
        let status = conclude(observed, &success(observed, &plan(observed)), at(0)).status;
        let found = farshore_common::conditions::get(&status.conditions, "ReplicasAdopted");
        found.unwrap().message.clone()
    };
    let replicas = vec![("shop".to_owned(), "drbd-db01".to_owned())];
    observed.clusters[1].details.replicas.clone_from(&replicas);
    let alone = message(&observed);
    assert!(alone.contains("stop and delete them on west"), "{alone}");

    observed.clusters[0].details.replicas = replicas;
    let pair = message(&observed);
    assert!(pair.contains("they adopt the replicas"), "{pair}");
}
