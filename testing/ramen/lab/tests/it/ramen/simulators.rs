//! The simulators by themselves. The test does by hand what Ramen would.

use anyhow::Result;
use farshore_lab::objects::{condition, is_deleting, label, name_of, text};
use farshore_lab::topology::CLUSTERS;
use farshore_ramen_lab::classes::{GROUP as GROUP_CLASS, VOLUME};
use farshore_ramen_lab::{App, GROUP, NAMESPACE, PV, PVC, Role, User, VGR, VR, VRG};
use serde_json::{Value, json};

use super::{bare, pass};
use farshore_lab::scenario::engine;

const CONSISTENCY_GROUP: &str = "ramendr.openshift.io/consistency-group";

/// Puts an application's claim into the group, and asks for a state of the global VGR.
pub(super) async fn ask_global(user: &User, site: &str, app: &App, state: &str) -> Result<()> {
    let labels = json!({ CONSISTENCY_GROUP: "replication-group-01" });
    let claims = user.objects(site, PVC, &app.namespace);
    claims
        .patch(
            &format!("{}-0", app.name),
            json!({ "metadata": { "labels": labels } }),
        )
        .await?;
    let vgr = json!({
        "apiVersion": "replication.storage.openshift.io/v1alpha1", "kind": VGR, "metadata": { "name": GROUP, "namespace": NAMESPACE },
        "spec": {
            "replicationState": state, "external": true, "volumeGroupReplicationClassName": "sc-global-0m",
            "source": { "selector": { "matchLabels": labels } },
        },
    });
    user.apply(site, &vgr).await?;
    user.until_vgr(site, |vgr| {
        text(&vgr["status"]["state"]).eq_ignore_ascii_case(state)
    })
    .await
    .map(drop)
}

/// Creates an application's volume and claim on west, as they are on east.
pub(super) async fn restore(user: &User, app: &App) -> Result<()> {
    let (mut volume, mut claim) = (
        user.volume("east", app).await?,
        user.claim("east", app).await?,
    );
    volume["metadata"] = json!({ "name": name_of(&volume) });
    volume["spec"]["claimRef"]["uid"] = Value::Null;
    claim["metadata"] = json!({ "name": name_of(&claim), "labels": { "app": app.name } });
    user.objects("west", "Namespace", "")
        .create(json!({ "metadata": { "name": app.namespace } }))
        .await?;
    user.objects("west", PV, "").create(volume).await?;
    let claims = user.objects("west", PVC, &app.namespace);
    let claim = claims.create(claim).await?;
    user.until(claims, name_of(&claim), |claim| {
        claim["status"]["phase"] == "Bound"
    })
    .await
    .map(drop)
}

pub(super) async fn place(user: &User, app: &App, clusters: &[&str]) -> Result<()> {
    let decisions = user.objects("hub", "PlacementDecision", &app.namespace);
    let decision = decisions.get(&format!("{}-decision-1", app.name)).await?;
    let named = Vec::from_iter(
        clusters
            .iter()
            .map(|cluster| json!({ "clusterName": cluster, "reason": "" })),
    );
    Ok(decisions
        .patch_status(&decision, json!({ "decisions": named }))
        .await
        .map(drop)?)
}

pub(super) fn vrg(app: &App, state: &str) -> Value {
    json!({
        "apiVersion": "ramendr.openshift.io/v1alpha1", "kind": VRG, "metadata": { "name": app.name, "namespace": app.namespace },
        "spec": { "replicationState": state, "s3Profiles": [], "pvcSelector": { "matchLabels": { "app": app.name } } },
    })
}

async fn nothing_is_written(user: &User) {
    pass(10).await;
    let marks = CLUSTERS.map(|cluster| user.lab.cluster(cluster).server.mark());
    user.ramen.set(|_| ());
    pass(70).await;
    for (cluster, mark) in CLUSTERS
        .into_iter()
        .zip(marks)
        .filter(|_| engine().is_virtual())
    {
        let mut writes = user.lab.cluster(cluster).server.writes_since(mark);
        writes.retain(|write| write.resource != "leases");
        assert!(writes.is_empty(), "{cluster}: {writes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_demotion_flushes_and_the_replica_outlives_the_secondarys_volume() -> Result<()> {
    let (user, app) = (bare().await?, App::global("app"));
    user.deploy(&app).await?;
    ask_global(&user, "east", &app, "primary").await?;
    assert!(user.vgr("east").await?["status"]["conditions"].is_null());
    nothing_is_written(&user).await;
    restore(&user, &app).await?;
    place(&user, &app, &["east", "west"]).await?;
    pass(5).await;
    assert_eq!(user.places(&app), ["east"], "a secondary cannot be mounted");

    let volume = user.volume("east", &app).await?;
    let hold = |finalizers: Value| json!({ "metadata": { "finalizers": finalizers } });
    let claims = user.objects("east", PVC, &app.namespace);
    claims
        .patch("app-0", hold(json!(["example.com/hold"])))
        .await?;
    let attachments = user.objects("east", "VolumeAttachment", "");
    let attachment = attachments.list("").await?.remove(0);
    place(&user, &app, &["west"]).await?;
    user.until(attachments, name_of(&attachment), Value::is_null)
        .await?;
    ask_global(&user, "east", &app, "secondary").await?;
    claims.patch("app-0", hold(json!([]))).await?;
    user.until(
        user.objects("east", PV, ""),
        name_of(&volume),
        Value::is_null,
    )
    .await?;
    ask_global(&user, "west", &app, "primary").await?;
    user.runs(&app, "west").await?;
    let start = user.ramen.array.starts(1).remove(0);
    assert!(
        start.found.count() > 5 && start.found == start.acknowledged,
        "{start:?}"
    );
    assert_eq!(
        user.ramen.array.role("east", &start.handle),
        Some(Role::Secondary)
    );

    place(&user, &app, &[]).await?;
    user.until(
        user.objects("west", PV, ""),
        name_of(&volume),
        Value::is_null,
    )
    .await?;
    assert_eq!(
        [user.records("east", &app), user.records("west", &app)],
        [None, None]
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_old_primary_is_degraded_until_it_may_drop_what_it_alone_holds() -> Result<()> {
    let (user, app) = (bare().await?, App::of("app", VOLUME));
    let ask = async |site: &str, state: &str, resync: bool, wanted: [&str; 2]| {
        let vr = json!({
            "apiVersion": "replication.storage.openshift.io/v1alpha1", "kind": VR, "metadata": { "name": "app-0", "namespace": app.namespace },
            "spec": {
                "replicationState": state, "autoResync": resync, "volumeReplicationClass": "sc-volume-5m",
                "dataSource": { "kind": PVC, "name": "app-0" },
            },
        });
        user.apply(site, &vr).await?;
        user.until(user.objects(site, VR, &app.namespace), "app-0", |vr| {
            vr["status"]["observedGeneration"] == vr["metadata"]["generation"]
                && ["Degraded", "Resyncing"].map(|kind| text(&condition(vr, kind)["status"]))
                    == wanted
        })
        .await
    };
    user.deploy(&app).await?;
    assert!(
        ask("east", "primary", false, ["False", "False"]).await?["status"]["lastSyncTime"]
            .is_string()
    );
    restore(&user, &app).await?;
    user.fault("east down").await?;
    ask("west", "primary", false, ["False", "False"]).await?;
    place(&user, &app, &["east", "west"]).await?;
    user.runs(&app, "west").await?;
    user.fault("east up").await?;
    pass(3).await;
    assert_eq!(user.places(&app), ["east", "west"]);
    let alone = || {
        user.records("east", &app)
            .unwrap()
            .missing_in(&user.records("west", &app).unwrap())
    };
    ask("east", "secondary", false, ["True", "False"]).await?;
    assert!(alone() > 0);
    ask("east", "secondary", true, ["True", "True"]).await?;
    ask("east", "secondary", true, ["False", "False"]).await?;
    assert_eq!(alone(), 0);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_plain_group_gets_a_content_and_a_retained_volume_is_released() -> Result<()> {
    let (user, app) = (
        bare().await?,
        App::of("app", GROUP_CLASS).and_claim(GROUP_CLASS),
    );
    user.deploy(&app).await?;
    user.ramen.set_vendor("east", |vendor| {
        vendor.fail_promote = Some("no licence".into())
    });
    let groups = user.objects("east", VGR, &app.namespace);
    let spec = json!({
        "replicationState": "primary", "volumeGroupReplicationClassName": "sc-group-5m",
        "source": { "selector": { "matchLabels": { "app": "app" } } },
    });
    groups
        .create(json!({ "metadata": { "name": "own" }, "spec": spec }))
        .await?;
    user.until(groups.clone(), "own", |vgr| {
        condition(vgr, "Completed")["status"] == "False" && vgr["status"]["message"] == "no licence"
    })
    .await?;
    user.ramen
        .set_vendor("east", |vendor| vendor.fail_promote = None);
    user.until(groups.clone(), "own", |vgr| {
        vgr["status"]["state"] == "Primary"
    })
    .await?;
    assert!(
        groups
            .patch("own", json!({ "spec": { "external": true } }))
            .await
            .is_err()
    );
    let contents = user.objects("east", "VolumeGroupReplicationContent", "");
    assert!(contents.list("").await?[0]["spec"]["source"]["volumeHandles"][1].is_string());
    nothing_is_written(&user).await;
    groups.delete("own").await?;
    user.until(groups, "own", Value::is_null).await?;
    assert!(contents.list("").await?.is_empty() && user.records("west", &app).is_none());

    let (volumes, volume) = (
        user.objects("east", PV, ""),
        user.volume("east", &app).await?,
    );
    volumes
        .patch(
            name_of(&volume),
            json!({ "spec": { "persistentVolumeReclaimPolicy": "Retain" } }),
        )
        .await?;
    place(&user, &app, &[]).await?;
    user.until(volumes, name_of(&volume), |volume| {
        volume["status"]["phase"] == "Released"
    })
    .await?;
    assert!(user.records("east", &app).is_some());
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_agents_apply_works_and_leave_the_views_of_a_lost_site_as_they_were() -> Result<()> {
    let (user, app) = (bare().await?, App::global("app"));
    user.deploy(&app).await?;
    let (works, views) = (
        user.objects("hub", "ManifestWork", "east"),
        user.objects("hub", "ManagedClusterView", "east"),
    );
    let vrgs = user.objects("east", VRG, &app.namespace);
    let scope = json!({ "kind": VRG, "namespace": app.namespace, "name": "app" });
    views
        .create(json!({ "metadata": { "name": "v" }, "spec": { "scope": scope } }))
        .await?;
    user.until(views.clone(), "v", |view| {
        text(&condition(view, "Processing")["message"]).ends_with("not found")
    })
    .await?;
    let work = |state| json!({ "metadata": { "name": "w" }, "spec": { "workload": { "manifests": [vrg(&app, state)] } } });
    works.create(work("primary")).await?;
    user.until(works.clone(), "w", |work| {
        let manifest = &work["status"]["resourceStatus"]["manifests"][0];
        text(&manifest["conditions"][0]["message"]).contains("forbidden")
    })
    .await?;
    let role = json!({
        "metadata": { "name": "vrgs", "labels": { "open-cluster-management.io/aggregate-to-work": "true" } },
        "rules": [{ "apiGroups": ["ramendr.openshift.io"], "resources": ["*"], "verbs": ["*"] }],
    });
    user.objects("east", "ClusterRole", "").create(role).await?;
    user.until(works.clone(), "w", |work| {
        condition(work, "Applied")["status"] == "True"
    })
    .await?;

    vrgs.delete("app").await?;
    user.until_vrg("east", &app, Value::is_object).await?;
    vrgs.patch(
        "app",
        json!({ "metadata": { "labels": { "own": "yes" }, "finalizers": ["example.com/hold"] } }),
    )
    .await?;
    works.patch("w", work("secondary")).await?;
    let view = user
        .until(views.clone(), "v", |view| {
            view["status"]["result"]["spec"]["replicationState"] == "secondary"
        })
        .await?;
    assert_eq!(label(&view["status"]["result"], "own"), "yes");
    nothing_is_written(&user).await;

    user.fault("east down").await?;
    works.delete("w").await?;
    let unknown = |cluster: &Value| {
        condition(cluster, "ManagedClusterConditionAvailable")["status"] == "Unknown"
    };
    user.until(user.objects("hub", "ManagedCluster", ""), "east", unknown)
        .await?;
    assert_eq!(views.get("v").await?["status"], view["status"]);
    user.fault("east up").await?;
    user.until_vrg("east", &app, is_deleting).await?;
    assert!(works.get("w").await?.is_object());
    vrgs.patch("app", json!({ "metadata": { "finalizers": [] } }))
        .await?;
    user.until(works, "w", Value::is_null).await.map(drop)
}
