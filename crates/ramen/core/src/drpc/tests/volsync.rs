use farshore_ramen_api::conditions::UNSUPPORTED;
use farshore_ramen_api::volsync::{ENABLE, FOR_ALL_PVCS};

use super::*;

fn at(minute: u8) -> String {
    format!("2026-01-01T00:{minute:02}:00Z")
}

fn data() -> Value {
    json!({"namespace": "", "name": "data"})
}

fn sent(env: &mut DrpcEnv, cluster: &str) -> Value {
    json!(env.site(cluster).sent.present().unwrap())
}

/// East has synced from minute 0 to 1, and from 5 to 6. West has published a snapshot at this minute.
pub(super) fn replicating(published: Option<u8>) -> DrpcEnv {
    let mut env = DrpcEnv::deployed();
    let syncs = [(0, 1), (5, 6)].map(|(a, b)| json!({"startTime": at(a), "endTime": at(b)}));
    let key = json!({"keyNamespace": "ramen-system", "keyID": "1"});
    env.details("west").vol_sync = Some(of(key.clone()));
    let mut status = key;
    status["sources"] = json!([{"protectedPVC": data(), "syncs": syncs}]);
    env.details("east").vol_sync = Some(of(status));
    env.details("west").rd_info = vec![of(
        json!({"protectedPVC": data(), "rsyncTLS": {"address": "192.0.2.1"}, "lastSnapshotTime": published.map(at)}),
    )];
    env
}

#[test]
fn a_sync_counts_only_once_the_standby_has_a_snapshot_of_it() {
    for (published, expected) in [
        (None, None),
        (Some(1), Some(0)),
        (Some(5), Some(0)),
        (Some(6), Some(5)),
    ] {
        let mut env = replicating(published);
        let status = env.shown("east");
        status.last_group_sync_time = Some(of(json!(at(5))));
        status.protected_pvcs[0].last_sync_time = Some(of(json!(at(5))));
        env.step();
        let reported = json!(env.status().last_group_sync_time);
        assert_eq!(reported, json!(expected.map(at)), "{published:?}");
        env.lose("west");
        env.step();
        assert_eq!(json!(env.status().last_group_sync_time), reported);
    }
}

#[test]
fn a_former_primary_receives_only_once_the_application_runs_on_the_other_cluster() {
    let mut env = replicating(Some(6));
    env.run();
    let list =
        |env: &mut DrpcEnv, cluster, key: &str| sent(env, cluster)["spec"]["volSync"][key].clone();
    assert_eq!(
        list(&mut env, "west", "rdSpec")[0]["protectedPVC"]["name"],
        "data"
    );
    assert_eq!(
        list(&mut env, "east", "rsSpec")[0]["rsyncTLS"]["address"],
        "192.0.2.1"
    );

    env.details("west").vol_sync = env.details("east").vol_sync.clone();
    env.details("west").rd_info[0].last_transfer_time = Some(of(json!(at(1))));
    env.ask(RELOCATE, "west");
    assert_eq!(env.run(), ["place", "east secondary"]);
    env.assert_says(
        AVAILABLE,
        "False",
        "has not taken a snapshot of the last writes",
    );
    env.details("west").rd_info[0].last_transfer_time = Some(of(json!(at(6))));
    while env.status().primary.as_ref().unwrap().cluster == "east" {
        assert_eq!(list(&mut env, "east", "rdSpec"), Value::Null);
        env.answer();
        env.step();
    }
    env.deaf.push("west");
    env.run();
    assert_eq!(list(&mut env, "east", "rdSpec"), Value::Null);
    env.deaf.clear();
    env.run();
    assert_eq!(
        list(&mut env, "east", "rdSpec")[0]["protectedPVC"]["name"],
        "data"
    );
    assert_eq!(list(&mut env, "west", "rdSpec"), Value::Null);
}

#[test]
fn the_key_is_sent_only_while_the_sites_do_not_share_one() {
    for (ids, expected) in [(["1", "1"], 0), (["1", "2"], 2), (["", ""], 2)] {
        let mut env = replicating(None);
        for (site, id) in ["east", "west"].into_iter().zip(ids) {
            env.details(site).vol_sync.as_mut().unwrap().key_id = id.into();
        }
        let steps = decide(&env.o, env.now).steps;
        let sends = steps.iter().filter(|it| matches!(it, Step::SendKey { .. }));
        assert_eq!(sends.count(), expected, "{ids:?}");
    }
}

#[test]
fn invalid_settings_are_named_and_hold_no_failover() {
    let mut env = DrpcEnv::deployed();
    env.o.drpc.spec.vol_sync_spec = Some(of(json!({"moverConfig": [{"pvcName": 1}]})));
    env.run();
    env.assert_says(PROTECTED, "False Error", "spec.volSyncSpec is invalid");
    env.lose("east");
    env.ask(FAILOVER, "west");
    assert_eq!(env.run()[0], "west primary");
}

#[test]
fn an_application_of_an_earlier_release_uses_volsync_once_both_sites_are_read() {
    let mut env = DrpcEnv::deployed();
    let is_on = |env: &mut DrpcEnv| {
        ["east", "west"].map(|it| sent(env, it)["metadata"]["annotations"][ENABLE] == "true")
    };
    assert_eq!(is_on(&mut env), [true; 2]);
    for site in &mut env.o.sites {
        let mut vrg = site.vrg().unwrap().clone();
        vrg.metadata.annotations.as_mut().unwrap().remove(ENABLE);
        vrg.spec.vol_sync = Some(of(json!({"disabled": true})));
        site.sent = Seen::Present(vrg);
    }
    let mut unread = env.o.clone();
    unread.sites[1].view = Seen::Unknown("no answer".into());
    assert!(super::super::volsync::annotations(&unread).is_empty());
    env.annotate(FOR_ALL_PVCS, "true");
    env.run();
    assert_eq!(is_on(&mut env), [true; 2]);
    assert_eq!(env.says(UNSUPPORTED), "");
}

#[test]
fn a_pvc_that_has_synced_and_lacks_a_snapshot_is_not_said_to_wait_for_its_first_sync() {
    for (has_synced, protected, syncing) in [
        (false, "has not synced yet", "the first sync of"),
        (true, "has no ready snapshot", "a ready snapshot of"),
    ] {
        let mut env = replicating(None);
        if !has_synced {
            let east = env.details("east");
            east.vol_sync.as_mut().unwrap().sources[0].syncs.clear();
        }
        let east = env.site("east");
        let Seen::Present(vrg) = &mut east.view else {
            unreachable!()
        };
        vrg.spec.async_.as_mut().unwrap().scheduling_interval = "5m".into();
        env.shown("east").protected_pvcs[0].conditions = vec![of(condition("DataReady", 1))];
        env.step();
        env.assert_says(PROTECTED, "False", protected);
        env.assert_says(SYNCING, "True", syncing);
    }
}

#[test]
fn a_replica_outlasts_its_pvc_until_the_primary_releases_it_or_a_consent_names_it() {
    let kept = farshore_ramen_api::conditions::REMOVED_PVCS_KEPT;
    for (successor, is_consent) in [
        (None, true),
        (None, false),
        (Some("pv-2"), true),
        (Some("pv-2"), false),
    ] {
        let mut env = replicating(Some(6));
        let send = |env: &mut DrpcEnv, volume: Option<&str>| {
            let source = |it| of(json!({"protectedPVC": {"name": "data", "volumeName": it}}));
            env.details("east").vol_sync.as_mut().unwrap().sources =
                Vec::from_iter(volume.map(source));
        };
        let received = |env: &mut DrpcEnv| {
            sent(env, "west")["spec"]["volSync"]["rdSpec"][0]["protectedPVC"]["volumeName"].clone()
        };
        send(&mut env, Some("pv-1"));
        env.run();
        send(&mut env, successor);
        env.annotate(annotations::DISCARD_VOLUMES, "pv-0");
        env.run();
        assert_eq!(received(&mut env), "pv-1");
        env.assert_says(kept, "True", "discard-volumes=pv-1");

        if is_consent {
            env.annotate(annotations::DISCARD_VOLUMES, "pv-1");
            env.run();
            assert_eq!(env.says(kept), "");
        } else {
            let released = json!({"pvc": "/data", "volume": "pv-1", "released": true});
            env.shown("east").removed_pvcs = vec![of(released)];
            env.step();
        }
        assert_eq!(received(&mut env), json!(successor));
    }
}

#[test]
fn each_site_gets_the_service_annotations_of_its_own_cluster() {
    let mut env = replicating(None);
    let internal = json!({"lb.example/internal": "true"});
    let cluster = env.site("west").cluster.as_mut().unwrap();
    cluster.spec.vol_sync = Some(of(json!({"serviceAnnotations": internal})));
    env.run();
    let annotations = ["east", "west"]
        .map(|site| sent(&mut env, site)["spec"]["volSync"]["serviceAnnotations"].clone());
    assert_eq!(annotations, [Value::Null, internal]);
}
