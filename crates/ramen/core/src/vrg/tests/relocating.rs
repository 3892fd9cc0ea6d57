//! The PVCs of StatefulSets and of pods, and other pods on a group's storage.

use super::*;

fn pod(claims: &[&str]) -> Pod {
    let volume = |name: &&str| json!({"persistentVolumeClaim": {"claimName": name}});
    let volumes = Vec::from_iter(claims.iter().map(volume));
    typed(json!({"metadata": {"namespace": "ns", "name": "p"}, "spec": {"volumes": volumes}}))
}

fn stateful_set() -> relocation::StatefulSet {
    let spec = json!({"volumeClaimTemplates": [{"metadata": {"name": "data"}}]});
    typed(json!({"metadata": {"namespace": "ns", "name": "db"}, "spec": spec}))
}

#[test]
fn the_pvcs_of_a_stateful_set_are_marked_before_it_is_stopped() {
    for (name, marks) in [
        ("data-db-7", true),
        ("data-db-x", false),
        ("data-db-2-0", false),
    ] {
        let mut o = member(Role::Primary, None);
        o.vrg.spec.prepare_for_final_sync = true;
        o.stateful_sets = Some(vec![stateful_set()]);
        edit(&mut o.claims[0], |it| it["metadata"]["name"] = json!(name));
        let decision = decide(&o, now());
        let patch = written(&decision, kinds::PERSISTENT_VOLUME_CLAIM);
        assert_eq!(patch.is_some(), marks, "{name}");
        assert_ne!(decision.status.prepare_for_final_sync_complete, marks);
    }
}

#[test]
fn a_pvc_is_deleted_only_where_that_is_safe() {
    let deletes = |change: fn(&mut Observed)| {
        let mut o = member(Role::Secondary, Some(Action::Relocate));
        o.stateful_sets = Some(Vec::new());
        edit(&mut o.claims[0], |claim| {
            claim["metadata"]["name"] = json!("data-db-0");
            claim["metadata"]["annotations"] = json!({annotations::STATEFUL_SET: "db"});
        });
        change(&mut o);
        let deletion = Write::delete(kinds::PERSISTENT_VOLUME_CLAIM, &o.claims[0]);
        decide(&o, now()).steps.contains(&Step::Write(deletion))
    };
    assert!(deletes(|_| {}));
    let obstacles: [fn(&mut Observed); 8] = [
        |o| o.vrg.spec.s3_profiles = vec![NO_S3.into()],
        |o| {
            edit(&mut o.claims[0], |it| {
                it["metadata"]["finalizers"] = json!([finalizers::VOLSYNC_PVC])
            })
        },
        |o| o.stateful_sets = None,
        |o| o.stateful_sets = Some(vec![stateful_set()]),
        |o| o.pods.push(pod(&["data-db-0"])),
        |o| o.vrg.spec.action = Some(Action::Failover),
        |o| {
            edit(&mut o.volumes[0], |it| {
                it["spec"]["persistentVolumeReclaimPolicy"] = json!("Delete")
            })
        },
        |o| {
            edit(&mut o.claims[0], |it| {
                it["metadata"]["annotations"] = json!({})
            })
        },
    ];
    assert_eq!(obstacles.map(deletes), [false; 8]);
}

#[test]
fn a_pod_that_stops_with_a_member_is_no_bystander() {
    let mut claims = member(Role::Primary, None).claims;
    claims.push(typed(
        json!({"metadata": {"namespace": "ns", "name": "cache"}}),
    ));
    let count = |used: &[&str]| relocation::bystanders(GROUP, &claims, &[pod(used)]).len();
    assert_eq!(count(&["cache"]), 1);
    assert_eq!(count(&["cache", "data"]), 0);
    assert_eq!(count(&["elsewhere"]), 0);
}

#[test]
fn a_pvc_that_ends_with_its_pod_is_released_without_the_setting() {
    for (name, deleted, released) in [
        ("db-1-scratch", false, true),
        ("data-db-1", false, false),
        ("data-db-1", true, true),
    ] {
        let mut o = member(Role::Primary, None);
        let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": "db-1", "uid": "2", "controller": true});
        edit(&mut o.claims[0], |claim| {
            claim["metadata"]["name"] = json!(name);
            claim["metadata"]["ownerReferences"] = json!([owner]);
            claim["metadata"]["deletionTimestamp"] = json!(deleted.then(now));
        });
        let decision = decide(&o, now());
        let patch = written(&decision, kinds::PERSISTENT_VOLUME_CLAIM);
        assert_eq!(patch.is_some(), released, "{name} {deleted}");
        assert!(says(&decision, NO_CLUSTER_DATA_CONFLICT).starts_with("True"));
    }
}
