//! The checks of a VM's surroundings, its backups and its quota.

use farshore_common::Seen;
use farshore_common::inventory::{ACCEPT, Difference, Entry, State};
use kube::ResourceExt;
use serde_json::json;

use super::world::{EAST, WEST, World, observed};
use crate::hub_copy;
use crate::protection::protect::quota;
use crate::surroundings::{Checks, Comparison};

fn settled() -> World {
    let mut world = World::new(observed());
    world.settle();
    world
}

fn recoverable(world: &mut World, checks: Checks) -> (String, String) {
    world.seen.checks = checks;
    world.settle();
    let (status, reason, message) = world.says("Recoverable").unwrap();
    (format!("{status} {reason}"), message)
}

fn lacking(kind: &str) -> Checks {
    let mut entry = Entry::default();
    (entry.kind, entry.namespace, entry.name) = (kind.into(), "shop".into(), "team".into());
    let differences = vec![std::sync::Arc::new(Difference {
        state: State::Missing,
        entry,
    })];
    Checks {
        objects: Some(Ok(Comparison {
            differences,
            ..Comparison::default()
        })),
        shortages: None,
    }
}

#[test]
fn only_a_new_protection_waits_for_its_first_comparison() {
    let mut new = World::new(observed());
    assert_eq!(
        recoverable(&mut new, Checks::default()).0,
        "Unknown NotCompared"
    );
    assert_eq!(
        recoverable(&mut new, observed().checks).0,
        "True Recoverable"
    );
    // As after an upgrade.
    assert_eq!(
        recoverable(&mut settled(), Checks::default()).0,
        "True Recoverable"
    );
}

#[test]
fn a_difference_is_named_until_it_is_accepted_and_outlasts_a_failed_read() {
    let mut world = settled();
    let named = recoverable(&mut world, lacking("RoleBinding"));
    assert_eq!(named.0, "False ObjectsNotCarried");
    assert!(
        named.1.contains("cluster west lacks RoleBinding shop/team"),
        "{}",
        named.1
    );
    let unread = Checks {
        objects: Some(Err("timed out".into())),
        shortages: None,
    };
    assert_eq!(recoverable(&mut world, unread), named);
    (world.seen.request.annotations_mut()).insert(ACCEPT.into(), "RoleBinding/*".into());
    assert_eq!(
        recoverable(&mut world, lacking("RoleBinding")).0,
        "True Recoverable"
    );
}

#[test]
fn a_graver_finding_gives_the_reason() {
    let checks = Checks {
        shortages: Some(vec!["its node is full".into()]),
        ..lacking("Ingress")
    };
    let (verdict, message) = recoverable(&mut settled(), checks);
    assert_eq!(verdict, "False InsufficientCapacity");
    assert!(
        message.contains("its node is full") && message.contains("Ingress shop/team"),
        "{message}"
    );
}

#[test]
fn backing_claims_have_the_vms_labels_while_it_is_protected_and_keep_their_own() {
    let mut world = World::new(observed());
    let Seen::Present(vm) = &mut world.side(EAST).vm else {
        panic!("no VM")
    };
    vm["metadata"]["labels"] =
        json!({"app": "db", "nightly": "yes", "app.kubernetes.io/instance": "shop"});
    let Some(Seen::Present(claim)) = world.side(EAST).pvcs.get_mut("db01-root") else {
        panic!("no claim")
    };
    claim.labels_mut().insert("app".into(), "importer".into());
    world.settle();
    let labels = |world: &World, cluster: &str| {
        json!(
            world.seen.sides[cluster]
                .claim("db01-root")
                .unwrap()
                .labels()
        )
    };
    assert_eq!(
        labels(&world, EAST),
        json!({"app": "importer", "nightly": "yes"})
    );
    assert_eq!(labels(&world, WEST)["nightly"], "yes");
    let (_, _, gap) = world.says("BackupLabelsMissing").unwrap();
    assert!(
        gap.contains("by app.kubernetes.io/instance=shop or app=db lacks"),
        "{gap}"
    );
    world.delete();
    world.settle();
    assert_eq!(labels(&world, EAST), json!({"app": "importer"}));
}

#[test]
fn the_sites_keep_what_a_request_does_not_copy() {
    let mut request = observed().request;
    assert_eq!(hub_copy::of_request(&request), None);
    request.spec.copy_dependencies = false;
    request.spec.copy_networking = Some(false);
    let text = hub_copy::of_request(&request).unwrap();
    let copy: serde_json::Value = serde_json::from_str(&text).unwrap();
    let kept = json!({"copyDependencies": false, "copyNetworking": false});
    assert_eq!(copy["spec"], kept);
}

#[test]
fn a_missing_policy_has_a_reason_of_its_own_until_it_is_accepted() {
    let (mut world, mut checks) = (settled(), lacking("NetworkPolicy"));
    if let Some(Ok(found)) = &mut checks.objects {
        found.missing_policies = vec![found.differences[0].entry.id()];
    }
    let (verdict, _) = recoverable(&mut world, checks.clone());
    assert_eq!(verdict, "False PoliciesMissing");
    assert!(crate::surroundings::unguarded(&world.seen.request).is_some());
    (world.seen.request.annotations_mut()).insert(ACCEPT.into(), "NetworkPolicy/team".into());
    assert_eq!(recoverable(&mut world, checks).0, "True Recoverable");
}

#[test]
fn a_dry_run_says_how_much_storage_quota_both_sites_need() {
    let (world, seen) = (settled(), observed());
    let warning = |hard| {
        let quota =
            json!({"metadata": {"name": "team", "namespace": "shop"}, "spec": {"hard": hard}});
        let quotas = [
            (EAST.into(), Seen::Absent),
            (
                WEST.into(),
                Seen::Present(vec![serde_json::from_value(quota).unwrap()]),
            ),
        ];
        quota::warning(
            &seen,
            world.seen.request.volumes(),
            &quotas.into(),
            world.now,
        )
    };
    assert_eq!(warning(json!({"requests.memory": "1Gi"})), None);
    let enough = warning(json!({"requests.storage": "3Gi"})).unwrap();
    assert!(
        enough.contains("34 MiB in 4 PVCs on east") && enough.ends_with("in 6 PVCs on west"),
        "{enough}"
    );
    let short = warning(json!({"requests.storage": "2Gi"})).unwrap();
    assert!(
        short.contains("ResourceQuota shop/team on west has 2 GiB left"),
        "{short}"
    );
}

#[test]
fn the_owners_labels_of_a_disk_and_annotations_of_a_namespace_follow_by_default() {
    let mut world = settled();
    world.seen.request.spec.copy_networking = Some(false);
    let relabel = |world: &mut World, cluster: &str, labels: serde_json::Value| {
        let Some(Seen::Present(claim)) = world.side(cluster).pvcs.get_mut("db01-root") else {
            panic!("no claim")
        };
        claim.labels_mut().retain(|key, _| key != "tier");
        claim
            .labels_mut()
            .extend(serde_json::from_value::<Vec<(String, String)>>(labels).unwrap());
    };
    let on_west = |world: &mut World| {
        world.settle();
        let side = &world.seen.sides[WEST];
        let labels = side.claim("db01-root").unwrap().labels();
        let some = ["tier", "local", "cdi.kubevirt.io/x"].map(|key| labels.get(key));
        json!([some, side.namespace.present().unwrap().annotations])
    };
    relabel(
        &mut world,
        EAST,
        json!([["tier", "gold"], ["cdi.kubevirt.io/x", "y"]]),
    );
    relabel(&mut world, WEST, json!([["local", "yes"]]));
    let Seen::Present(namespace) = &mut world.side(EAST).namespace else {
        panic!("no namespace")
    };
    for key in ["team", "openshift.io/sa.scc.uid-range"] {
        namespace.annotations.insert(key.into(), "a".into());
    }
    assert_eq!(on_west(&mut world), json!([[null, "yes", null], {}]));
    world.seen.request.spec.copy_networking = None;
    assert!(crate::protection::disk_labels::is_due(&world.seen));
    assert_eq!(
        on_west(&mut world),
        json!([["gold", "yes", null], {"team": "a"}])
    );
    relabel(&mut world, EAST, json!([]));
    assert_eq!(
        on_west(&mut world),
        json!([[null, "yes", null], {"team": "a"}])
    );
}
