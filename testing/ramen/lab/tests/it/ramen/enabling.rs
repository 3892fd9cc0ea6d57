//! What the source says of enabling and disabling a global group. `S1` and so on are the rows of coverage.md.

use anyhow::Result;
use farshore_lab::objects::{has_finalizer, is_deleting, items, label, name_of, namespace_of};
use farshore_ramen_lab::classes::{GLOBAL, GLOBAL_2};
use farshore_ramen_lab::{App, GLOBAL_VGR, GROUP, NAMESPACE, PVC, SITES, Transport, VGR, VRG};
use serde_json::{Value, json};

use super::steps::*;
use super::{CheckedUser, pass};

on_both_transports!(a_group_shares_one_vgr_from_its_first_member_to_its_last,);

const READY: &str = "PVC in the VolumeReplicationGroup is ready for use";
const VOUCHED: &str = "PVC in the VolumeReplicationGroup is data protected by storage provider";
const NO_CLAIMS: &str = "No PVCs are protected using Volsync scheme. PVC protection as secondary is complete, or no PVCs needed protection using VolumeReplication scheme";

async fn a_group_shares_one_vgr_from_its_first_member_to_its_last(
    transport: Transport,
) -> Result<()> {
    let user = registered(transport).await?;
    let apps = ["app-1", "app-2", "app-3"].map(App::global);
    user.protect_group(&apps[..2])
        .await
        .expect("S5-S8, S29, S37");
    let vgr = has_one_vgr(&user).await?;
    for app in &apps[..2] {
        has_the_printed_status(&user, app).await?;
    }
    follows_the_state_of_the_vgr_alone(&user, &apps[..2]).await?;

    user.protect_group(&apps[2..]).await?;
    assert_eq!(uid(&has_one_vgr(&user).await?), uid(&vgr), "S38");
    user.ask_all(&apps[..2], "Relocate", "west").await?;
    let waiting = user
        .hears(
            &apps[0],
            "GlobalAction",
            "False",
            &["pending: app-3-ns/app-3"],
        )
        .await?;
    assert_eq!(
        said(&waiting, "GlobalAction")[2],
        "Expected Relocate to west, pending: app-3-ns/app-3",
        "S38"
    );
    user.relocate(&apps, "west").await?;
    assert_eq!(user.gauge(CONSENSUS, &apps[0]).await?, Some(1));
    is_disabled_by_consensus(&user, &apps).await
}

async fn has_one_vgr(user: &CheckedUser) -> Result<Value> {
    let mut all = user.objects("east", VGR, "").list("").await?;
    assert_eq!(all.len(), 1, "S1");
    let vgr = all.remove(0);
    assert_eq!(
        [namespace_of(&vgr), name_of(&vgr)],
        ["ramen-system", "global-replication-group-01"],
        "S1"
    );
    assert_eq!(
        vgr["metadata"]["labels"],
        json!({ "ramendr.openshift.io/created-by-ramen": "true" }),
        "S12"
    );
    assert!(vgr["metadata"]["ownerReferences"].is_null(), "S12");
    let spec = json!({
        "replicationState": "primary", "volumeGroupReplicationClassName": "sc-global-0m",
        "autoResync": false, "external": true,
        "source": { "selector": { "matchLabels": { CONSISTENCY_GROUP: "replication-group-01" } } },
    });
    assert_eq!(vgr["spec"], spec, "S12");
    assert!(
        user.objects("west", VGR, "").list("").await?.is_empty(),
        "S14"
    );
    Ok(vgr)
}

async fn has_the_printed_status(user: &CheckedUser, app: &App) -> Result<()> {
    let primary = user.vrg("east", app).await?;
    assert_eq!(primary["status"]["state"], "Primary");
    for (kind, printed) in [
        ("DataReady", ["True", "Ready", READY]),
        ("DataProtected", ["True", "DataProtected", VOUCHED]),
    ] {
        assert_eq!(
            [said(&primary, kind), of_claim(&primary, kind)],
            [printed; 2],
            "S25-S27"
        );
    }
    assert_eq!(
        said(&primary, "GlobalState"),
        [
            "True",
            "ConsensusReached",
            "Consensus reached for state primary"
        ],
        "S9"
    );
    assert_eq!(
        said(&primary, "GlobalSecondary"),
        ["True", "Unused", "Not applicable when Primary"],
        "S19"
    );
    assert!(primary["status"]["lastGroupSyncTime"].is_null(), "S29");

    let secondary = user
        .hears_on("west", app, "GlobalState", "True", &[])
        .await?;
    assert_eq!(secondary["status"]["state"], "Secondary");
    assert_eq!(secondary["status"]["protectedPVCs"], json!([]));
    for kind in ["DataReady", "DataProtected"] {
        assert_eq!(said(&secondary, kind), ["True", "Unused", NO_CLAIMS], "S27");
    }
    assert_eq!(
        said(&secondary, "GlobalState"),
        [
            "True",
            "ConsensusReached",
            "Consensus reached for state secondary"
        ],
        "S9"
    );
    assert_eq!(
        said(&secondary, "GlobalSecondary"),
        ["True", "PVCsNotInUse", "PVCs are not in use"],
        "S23"
    );

    let (name, namespace, volume) = (&app.name, &app.namespace, user.volume("east", app).await?);
    let stored = [
        format!("v1.PersistentVolume/{}", name_of(&volume)),
        format!("v1.PersistentVolumeClaim/{namespace}/{name}-0"),
        "v1alpha1.VolumeReplicationGroup/a".into(),
    ];
    for site in SITES {
        let (keys, prefix) = (user.keys(site), format!("{namespace}/{name}/"));
        assert_eq!(
            Vec::from_iter(keys.iter().filter_map(|key| key.strip_prefix(&prefix))),
            stored,
            "S13"
        );
    }
    assert_eq!(
        user.gauge("ramen_workload_protection_status", app).await?,
        Some(1),
        "S29"
    );
    for metric in ["timestamp_seconds", "duration_seconds", "data_bytes"] {
        assert_eq!(
            user.gauge(&format!("ramen_last_sync_{metric}"), app)
                .await?,
            None,
            "S30"
        );
    }
    Ok(())
}

async fn follows_the_state_of_the_vgr_alone(user: &CheckedUser, apps: &[App]) -> Result<()> {
    user.ramen.set_vendor("east", |vendor| vendor.paused = true);
    let (groups, vgr) = (
        user.objects("east", VGR, NAMESPACE),
        user.vgr("east").await?,
    );
    let bad = [
        ("Completed", "False"),
        ("Validated", "False"),
        ("Degraded", "True"),
        ("Resyncing", "True"),
    ]
    .map(|(kind, status)| {
        json!({ "type": kind, "status": status, "observedGeneration": 1,
            "reason": "Broken", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z" })
    });
    for (state, conditions) in [("Unknown", json!(null)), ("Primary", json!(bad))] {
        groups
            .patch_status(&vgr, json!({ "state": state, "conditions": conditions }))
            .await?;
        for app in apps {
            promptly(
                "S24, S26",
                user.until_vrg("east", app, |vrg| vrg["status"]["state"] == state),
            )
            .await?;
        }
    }
    user.ramen
        .set_vendor("east", |vendor| vendor.paused = false);
    user.settled(apps, "Deployed").await
}

/// The group is on west, and both sites have a VGR.
async fn is_disabled_by_consensus(user: &CheckedUser, apps: &[App]) -> Result<()> {
    for leaving in 0..2 {
        let app = &apps[leaving];
        user.begin_disable(app, false).await?;
        user.hears_on("west", app, "GlobalDeletion", "False", &["app-3-ns/app-3"])
            .await?;
        user.are_released(&apps[..=leaving], "west")
            .await
            .expect("S15");
        user.hears(app, "Available", "False", &["no longer protected", LEAVE])
            .await?;
    }
    pass(20).await;
    for site in SITES {
        let vgr = user.vgr(site).await?;
        assert!(vgr.is_object() && !is_deleting(&vgr), "S17");
        assert!(
            is_deleting(&user.vrg(site, &apps[0]).await?),
            "S17: it requeues"
        );
    }
    assert!(
        has_finalizer(&user.claim("west", &apps[2]).await?, PVC_FINALIZER),
        "S15"
    );
    user.settled(&apps[2..], "Relocated").await?;

    user.disable(apps).await?;
    user.are_clean(&SITES).await.expect("S18, S42");
    user.are_released(apps, "west").await?;
    let metrics = user.metrics("hub").await?;
    let mut series = metrics.lines().filter(|line| line.contains("obj_name="));
    assert!(
        series.all(|line| line.contains(r#"obj_type="DRCluster""#)),
        "S43: {metrics}"
    );
    user.until(
        user.objects("hub", "DRGlobalGroup", ""),
        GROUP,
        Value::is_null,
    )
    .await
    .map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_group_needs_both_classes_one_id_and_with_a_schedule_the_providers_conditions()
-> Result<()> {
    let user = registered(Transport::Ocm).await?;
    has_global_peers_where_both_sites_say_so(&user).await?;

    let mixed = App::global("mixed").and_claim(GLOBAL_2);
    user.deploy(&mixed).await?;
    user.apply("hub", &mixed.drpc()).await?;
    let why = [
        "not all PVCs share the same GroupReplicationID",
        "mixed-ns/mixed-1",
    ];
    let vrg = user
        .hears_on("east", &mixed, "DataReady", "False", &why)
        .await?;
    assert_eq!(
        [said(&vrg, "DataReady")[1], label(&vrg, GLOBAL_VGR)],
        ["Error", ""],
        "S3"
    );
    user.hears(&mixed, "Protected", "False", &why).await?;
    assert!(
        user.objects("east", VGR, "").list("").await?.is_empty(),
        "S3"
    );
    user.disable(std::slice::from_ref(&mixed)).await?;
    user.are_released(&[mixed], "east").await?;

    let app = App::global("scheduled").under("policy-5m");
    user.ramen.set_vendor("east", |vendor| {
        (vendor.conditions, vendor.observed_generation) = (Some(false), Some(true));
        vendor.sync_every = Some(std::time::Duration::ZERO);
    });
    user.deploy(&app).await?;
    user.apply("hub", &app.drpc()).await?;
    user.until_vgr("east", |vgr| vgr["status"]["state"] == "Primary")
        .await?;
    user.hears_on(
        "east",
        &app,
        "DataReady",
        "False",
        &["no condition Completed"],
    )
    .await
    .expect("S25");
    user.ramen
        .set_vendor("east", |vendor| vendor.conditions = None);
    user.hears(&app, "Protected", "False", &["lastGroupSyncTime"])
        .await
        .expect("S29");
    assert_eq!(
        said(&user.vrg("east", &app).await?, "DataProtected")[..2],
        ["False", "Replicating"],
        "S25"
    );
    assert_eq!(
        user.gauge("ramen_last_sync_timestamp_seconds", &app)
            .await?,
        Some(0),
        "S30"
    );
    user.ramen
        .set_vendor("east", |vendor| vendor.sync_every = None);
    user.settled(&[app], "Deployed").await
}

async fn has_global_peers_where_both_sites_say_so(user: &CheckedUser) -> Result<()> {
    fn peer(classes: &Value) -> &Value {
        items(classes)
            .find(|class| class["storageClassName"] == GLOBAL)
            .unwrap_or(&Value::Null)
    }
    let policies = user.objects("hub", "DRPolicy", "");
    let mut ids = Vec::new();
    for site in SITES {
        ids.push(
            uid(&user
                .objects(site, "Namespace", "")
                .get("kube-system")
                .await?)
            .to_owned(),
        );
    }
    let printed = json!({
        "clusterIDs": ids, "storageClassName": GLOBAL, "storageID": ["east-global", "west-global"],
        "groupreplicationID": "replication-group-01", "grouping": true, "offloaded": true, "global": true,
    });
    let status = &policies.get("policy-0m").await?["status"];
    assert_eq!(
        [
            peer(&status["peerClasses"]),
            peer(&status["async"]["peerClasses"])
        ],
        [&printed; 2],
        "S4"
    );

    for site in SITES {
        for value in [json!(null), json!("true")] {
            let classes = user.objects(site, "VolumeGroupReplicationClass", "");
            let patch =
                json!({ "metadata": { "labels": { "ramendr.openshift.io/global": value } } });
            classes.patch("sc-global-0m", patch).await?;
            let follows = |policy: &Value| {
                let peer = peer(&policy["status"]["peerClasses"]);
                peer["offloaded"] == true && peer["global"].is_null() == value.is_null()
            };
            user.until(policies.clone(), "policy-0m", follows)
                .await
                .expect("S2");
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_deleted_member_has_no_vote_and_goes_when_it_is_told_to_leave() -> Result<()> {
    let user = registered(Transport::Ocm).await?;
    let apps = ["before", "after", "stays"].map(App::global);
    let [before, after, stays] = &apps;
    user.protect_group(&apps).await?;
    let vgr = user.vgr("east").await?;

    user.begin_disable(before, true).await?;
    user.until_drpc(before, Value::is_null).await?;

    user.ask(stays, "Relocate", "west").await?;
    user.hears(stays, "GlobalAction", "False", &["pending: after-ns/after"])
        .await?;
    user.begin_disable(after, false).await?;
    promptly(
        "S35",
        user.until_drpc(stays, |drpc| tells(drpc, "GlobalAction", "True", &[])),
    )
    .await?;
    let pods = ["pod before-ns/", "pod after-ns/"];
    user.hears(stays, "Available", "False", &pods).await?;
    pass(20).await;
    assert_eq!(user.places(stays), ["east"]);
    user.are_released(&apps[..2], "east").await?;
    for former in [before, after] {
        user.scale(former, "east", 0).await?;
    }
    user.settled(&apps[2..], "Relocated").await?;
    user.runs(stays, "west").await?;

    user.hears(after, "Available", "False", &[LEAVE]).await?;
    user.annotate(after, LEAVE, "true").await?;
    user.until_drpc(after, Value::is_null).await?;
    for site in SITES {
        assert_eq!(user.objects(site, VRG, "").list("").await?.len(), 1);
        assert!(
            user.keys(site)
                .iter()
                .all(|key| key.starts_with("stays-ns/")),
            "{:?}",
            user.keys(site)
        );
    }
    assert_eq!(uid(&user.vgr("east").await?), uid(&vgr));
    assert_eq!(user.objects("east", PVC, "").list("").await?.len(), 2);
    Ok(())
}
