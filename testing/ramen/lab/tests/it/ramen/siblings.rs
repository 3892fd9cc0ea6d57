//! The VRGs of one group on one cluster. `S1` and so on are the rows of coverage.md.

use anyhow::Result;
use farshore_ramen_lab::{App, GLOBAL_VGR, GROUP, NAMESPACE, SITES, Transport, VGR};
use serde_json::{Value, json};

use super::steps::*;
use super::{CheckedUser, pass, simulators};
use farshore_lab::scenario::engine;

/// A member of the group that no hub manages, so that it disagrees for as long as the test wants.
async fn stray(user: &CheckedUser, site: &str, state: &str) -> Result<()> {
    let app = App {
        namespace: "default".into(),
        ..App::global("stray")
    };
    let mut vrg = simulators::vrg(&app, state);
    vrg["metadata"]["labels"] = json!({ GLOBAL_VGR: GROUP });
    vrg["spec"]["s3Profiles"] = json!(["NoS3"]);
    vrg["spec"]["async"] = json!({ "schedulingInterval": "0m" });
    user.apply(site, &vrg).await
}

#[tokio::test(start_paused = true)]
async fn the_vgr_is_left_alone_while_one_vrg_wants_another_state() -> Result<()> {
    let (user, apps) = (registered(Transport::Ocm).await?, [App::global("app-1")]);
    let app = &apps[0];
    user.protect_group(&apps).await?;
    let pending =
        |state| format!("Waiting for VRGs to agree on state {state}, pending: default/stray");

    stray(&user, "east", "secondary").await?;
    promptly(
        "a sibling's wish",
        user.until_vrg("east", app, |vrg| tells(vrg, "GlobalState", "False", &[])),
    )
    .await?;
    // This changes nothing but the generation.
    user.ask(app, "Relocate", "east").await?;
    let answered = |vrg: &Value| {
        vrg["spec"]["action"] == "Relocate" && tells(vrg, "GlobalState", "False", &[])
    };
    let vrg = user.until_vrg("east", app, answered).await?;
    assert_eq!(
        said(&vrg, "DataReady")[..2],
        ["False", "Progressing"],
        "S28"
    );
    assert_eq!(asked(&user.vgr("east").await?), "primary");
    stray(&user, "east", "primary").await?;
    user.settled(&apps, "Relocated").await?;

    stray(&user, "west", "secondary").await?;
    user.ask(app, "Relocate", "west").await?;
    let vrg = user
        .hears_on("east", app, "GlobalState", "False", &[])
        .await?;
    assert_eq!(
        said(&vrg, "GlobalState"),
        ["False", "ConsensusNotReached", &pending("secondary")],
        "S11"
    );
    user.hears(app, "Available", "False", &["default/stray wants primary"])
        .await?;
    pass(20).await;
    assert_eq!(asked(&user.vgr("east").await?), "primary", "S11");
    assert_eq!(
        user.vrg("east", app).await?["status"]["state"],
        "Unknown",
        "S28"
    );

    stray(&user, "east", "secondary").await?;
    let vrg = user
        .hears_on("west", app, "GlobalState", "False", &[])
        .await?;
    assert_eq!(
        said(&vrg, "GlobalState"),
        ["False", "ConsensusNotReached", &pending("primary")],
        "S10"
    );
    user.hears(
        app,
        "Available",
        "False",
        &["default/stray wants secondary"],
    )
    .await?;
    pass(20).await;
    assert!(user.vgr("west").await?.is_null(), "S10");
    stray(&user, "west", "primary").await?;
    user.relocate(&apps, "west").await
}

#[tokio::test(start_paused = true)]
async fn racing_vrgs_create_demote_and_delete_their_vgr_once() -> Result<()> {
    let user = registered(Transport::Ocm).await?;
    let apps = ["a", "b", "c", "d"].map(App::global);
    let marks = SITES.map(|site| user.lab.cluster(site).server.mark());
    Box::pin(loses_the_race_to_create(&user, &apps[0])).await?;
    user.protect_group(&apps).await?;

    // Without latency one VRG would be done before the next has read anything.
    user.fault("wire latency --process ramen-dr-cluster --delay 10ms --for 1h")
        .await?;
    user.relocate(&apps, "west").await?;
    assert_eq!(user.vgr("east").await?["metadata"]["generation"], 2);
    assert_eq!(user.vgr("west").await?["metadata"]["generation"], 1);
    user.disable(&apps).await?;
    user.are_clean(&SITES).await?;
    for (site, mark) in SITES.into_iter().zip(marks) {
        let mut writes = user.lab.cluster(site).server.writes_since(mark);
        writes.retain(|write| {
            write.resource == "volumegroupreplications" && write.user.contains(NAMESPACE)
        });
        let count = |verb: &str, code: u16| {
            writes
                .iter()
                .filter(|write| write.verb == verb && write.code == code)
                .count()
        };
        assert_eq!(count("delete", 200), 1, "{writes:?}");
        if site == "west" {
            assert_eq!(count("create", 201), 1, "{writes:?}");
        } else if engine().is_virtual() {
            assert_eq!(
                [count("create", 409), count("create", 201)],
                [1, 0],
                "S14: {writes:?}"
            );
        }
    }
    Ok(())
}

/// Makes the VGR between a VRG's decision to do so and its request.
async fn loses_the_race_to_create(user: &CheckedUser, app: &App) -> Result<()> {
    user.deploy(app).await?;
    user.fault("wire latency --process ramen-dr-cluster --to east --delay 300ms --for 1h")
        .await?;
    user.apply("hub", &app.drpc()).await?;
    user.hears_on("east", app, "DataReady", "False", &["is not Primary yet"])
        .await?;
    let spec = json!({
        "replicationState": "primary", "volumeGroupReplicationClassName": "sc-global-0m", "external": true,
        "source": { "selector": { "matchLabels": { CONSISTENCY_GROUP: "replication-group-01" } } },
    });
    // On a busy machine the test may lose instead.
    let _ = user
        .objects("east", VGR, NAMESPACE)
        .create(json!({ "metadata": { "name": GROUP }, "spec": spec }))
        .await;
    user.fault("wire heal").await.map(drop)
}
