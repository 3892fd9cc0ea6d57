//! What the source says of moving a global group. `S1` and so on are the rows of coverage.md.

use std::time::Duration;

use anyhow::Result;
use farshore_lab::objects::{has_finalizer, is_deleting, items, name_of, text};
use farshore_ramen_lab::{App, GROUP, PVC, Removal, SITES, Transport, VRG};
use serde_json::{Value, json};

use super::steps::*;
use super::{CheckedUser, pass};

on_both_transports!(a_group_fails_over_and_relocates_together_or_not_at_all,);

async fn a_group_fails_over_and_relocates_together_or_not_at_all(
    transport: Transport,
) -> Result<()> {
    let (user, apps) = (registered(transport).await?, pair());
    user.protect_group(&apps).await?;
    let first = user.vgr("east").await?;
    Box::pin(waits_for_the_same_action_and_target(&user, &apps)).await?;
    Box::pin(fails_over(&user, &apps)).await?;
    let second = user.vgr("west").await?;
    Box::pin(demotes_when_nothing_is_in_use(&user, &apps)).await?;
    Box::pin(relocates(&user, &apps)).await?;
    let now = [user.vgr("east").await?, user.vgr("west").await?];
    assert_eq!(
        now.each_ref().map(uid),
        [uid(&first), uid(&second)],
        "S16, S41"
    );
    assert_eq!(now.each_ref().map(asked), ["primary", "secondary"], "S41");
    Ok(())
}

async fn waits_for_the_same_action_and_target(user: &CheckedUser, apps: &[App; 2]) -> Result<()> {
    let [one, two] = apps;
    let before = user.vrg("east", one).await?;
    user.ask(one, "Relocate", "west").await?;
    for (action, target) in [("Failover", "west"), ("Relocate", "east")] {
        user.ask(two, action, target).await?;
        let wish = format!("app-2-ns/app-2 wants {action} to {target}");
        let drpc = user.hears(one, "Available", "False", &[&wish]).await?;
        assert_eq!(said(&drpc, "Available")[1], "Waiting");
        assert_eq!(drpc["status"]["phase"], "Initiating", "S32");
        assert_eq!(drpc["status"]["progression"], "WaitOnGlobalAction", "S33");
        assert_eq!(
            said(&drpc, "GlobalAction"),
            [
                "False",
                "ConsensusNotReached",
                "Expected Relocate to west, pending: app-2-ns/app-2"
            ],
            "S31"
        );
        assert_eq!(said(&drpc, "Protected")[0], "True");
    }
    let shown = |group: &Value| {
        let waits = |member: &Value| {
            member["name"] == "app-1"
                && text(&member["waitsFor"]).contains("app-2 wants Relocate to east")
        };
        group["status"]["size"] == 2 && items(&group["status"]["members"]).any(waits)
    };
    user.until(user.objects("hub", "DRGlobalGroup", ""), GROUP, shown)
        .await?;
    pass(40).await;
    assert_eq!(user.vrg("east", one).await?["spec"], before["spec"], "S33");
    assert_eq!(user.placed(one).await?, ["east"], "S33");
    assert_eq!(
        apps.each_ref().map(|app| user.places(app)),
        [["east"]; 2],
        "S33"
    );
    assert_eq!(user.gauge(CONSENSUS, one).await?, Some(0), "S36");

    // An action that is taken back must not keep the alert firing.
    for app in apps {
        user.change(app, json!({ "action": null, "preferredCluster": "east" }))
            .await?;
        let rests = |drpc: &Value| {
            tells(drpc, "Available", "True", &[]) && said(drpc, "GlobalAction") == [""; 3]
        };
        user.until_drpc(app, rests).await?;
        assert_eq!(user.gauge(CONSENSUS, app).await?, None);
    }
    Ok(())
}

async fn fails_over(user: &CheckedUser, apps: &[App; 2]) -> Result<()> {
    let [one, two] = apps;
    user.fault("east down").await?;
    user.hears(
        one,
        "Available",
        "Unknown",
        &["east", "fail over to west. Run: kubectl"],
    )
    .await?;
    user.ask(one, "Failover", "west").await?;
    let drpc = user.progressed(one, "WaitOnGlobalAction").await?;
    assert_eq!(
        said(&drpc, "GlobalAction"),
        [
            "False",
            "ConsensusNotReached",
            "Expected Failover to west, pending: app-2-ns/app-2"
        ],
        "S33"
    );
    pass(70).await;
    assert_eq!(asked(&user.vrg("west", one).await?), "secondary", "S33");
    // With one site silent a policy of interval 0m must not be taken for Metro, which would ask for a fence.
    let policy = user.objects("hub", "DRPolicy", "").get("policy-0m").await?;
    assert_eq!(policy["status"]["drType"], "Regional");
    assert_eq!(said(&policy, "Validated")[0], "True");

    user.ask(two, "Failover", "west").await?;
    let agreed = user.until_drpc(one, |drpc| tells(drpc, "GlobalAction", "True", &[]));
    assert_eq!(
        said(&promptly("S35", agreed).await?, "GlobalAction"),
        [
            "True",
            "ConsensusReached",
            "Consensus reached for action Failover"
        ],
        "S34"
    );
    assert_eq!(user.gauge(CONSENSUS, one).await?, Some(1), "S36");
    user.fail_over(apps, "west").await?;
    assert_eq!(user.vgr("west").await?["status"]["state"], "Primary", "S39");
    let drpc = user
        .hears(one, "PeerReady", "Unknown", &["east", "may still run"])
        .await?;
    assert_eq!(drpc["status"]["progression"], "Cleaning Up");
    Ok(())
}

async fn demotes_when_nothing_is_in_use(user: &CheckedUser, apps: &[App; 2]) -> Result<()> {
    let [one, two] = apps;
    user.set_removal(one, Removal::KeepingClaims).await?;
    user.set_removal(two, Removal::Held).await?;
    user.fault("east up").await?;
    let unused = user
        .hears_on("east", one, "GlobalSecondary", "True", &["not in use"])
        .await?;
    assert_eq!(
        said(&unused, "GlobalSecondary"),
        ["True", "PVCsNotInUse", "PVCs are not in use"],
        "S19"
    );
    assert!(
        !is_deleting(&user.claim("east", one).await?),
        "S22: a failover needs no more"
    );
    let used = user
        .hears_on("east", two, "GlobalSecondary", "False", &[])
        .await?;
    assert_eq!(
        said(&used, "GlobalSecondary"),
        ["False", "PVCsInUse", "PVCs are still in use"],
        "S19"
    );
    user.hears(one, "PeerReady", "False", &["app-2-ns/app-2", "in use"])
        .await?;
    user.hears(two, "PeerReady", "False", &["app-2-ns/app-2-0", "pod"])
        .await?;
    pass(20).await;
    assert_eq!(asked(&user.vgr("east").await?), "primary", "S20");

    user.ramen
        .set(|knobs| knobs.detach = Duration::from_secs(3600));
    let pods = user.objects("east", "Pod", &two.namespace);
    let pod = pods.list("").await?.remove(0);
    user.set_removal(two, Removal::KeepingClaims).await?;
    user.until(pods, name_of(&pod), Value::is_null).await?;
    promptly(
        "the end of a pod",
        user.until_vrg("east", two, |vrg| {
            tells(vrg, "DataReady", "False", &["still attached"])
        }),
    )
    .await?;
    assert_eq!(asked(&user.vgr("east").await?), "primary", "S20");
    user.ramen.set(|knobs| knobs.detach = Duration::ZERO);
    promptly(
        "S21",
        user.until_vgr("east", |vgr| asked(vgr) == "secondary"),
    )
    .await?;
    for app in apps {
        user.hears(app, "PeerReady", "True", &[]).await?;
        user.delete_leftover(app, "east").await?;
        user.set_removal(app, Removal::Prompt).await?;
    }
    user.settled(apps, "FailedOver").await
}

async fn relocates(user: &CheckedUser, apps: &[App; 2]) -> Result<()> {
    let [one, two] = apps;
    user.set_removal(two, Removal::KeepingClaims).await?;
    user.ask_all(apps, "Relocate", "east").await?;
    user.hears_on("west", one, "GlobalSecondary", "True", &["not in use"])
        .await?;
    user.hears(
        two,
        "Available",
        "False",
        &["app-2-ns/app-2-0", "PVC is not deleted"],
    )
    .await?;
    pass(20).await;
    assert_eq!(
        said(&user.vrg("west", two).await?, "GlobalSecondary")[1],
        "PVCsInUse",
        "S22"
    );
    assert_eq!(asked(&user.vgr("west").await?), "primary", "S22");

    user.ramen.set_vendor("west", |vendor| vendor.paused = true);
    user.objects("west", PVC, &two.namespace)
        .delete("app-2-0")
        .await?;
    user.until_vgr("west", |vgr| asked(vgr) == "secondary")
        .await?;
    pass(20).await;
    for app in apps {
        assert_eq!(
            asked(&user.vrg("east", app).await?),
            "secondary",
            "S40: both sites are secondary first"
        );
    }
    user.ramen
        .set_vendor("west", |vendor| vendor.paused = false);
    user.relocate(apps, "east").await?;
    apps.iter().for_each(|app| user.lost_nothing(app, "east"));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_primary_that_returns_keeps_its_deleted_pvcs_until_it_is_demoted() -> Result<()> {
    let user = registered(Transport::Direct).await?;
    // A PlacementRule cannot retain the old cluster until the hub has reached it.
    let apps = pair().map(|app| App { rule: true, ..app });
    user.protect_group(&apps).await?;
    user.fault("east down").await?;
    user.fail_over(&apps, "west").await?;
    for app in &apps {
        // It has written to its own store.
        user.hears_on("west", app, "ClusterDataProtected", "False", &["s3-east"])
            .await?;
    }
    user.set_operator("hub", false).await?;
    user.fault("east up").await?;
    for app in &apps {
        let claims = user.objects("east", PVC, &app.namespace);
        let deleted = |claim: &Value| claim.is_null() || is_deleting(claim);
        user.until(claims, &format!("{}-0", app.name), deleted)
            .await?;
        let why = ["the other cluster was promoted"];
        user.hears_on("east", app, "ClusterDataProtected", "False", &why)
            .await?;
    }
    pass(20).await;
    for app in &apps {
        let claim = user.claim("east", app).await?;
        assert!(has_finalizer(&claim, PVC_FINALIZER), "{claim}");
    }
    user.set_operator("hub", true).await?;
    user.settled(&apps, "FailedOver").await?;
    user.relocate(&apps, "east").await
}

#[tokio::test(start_paused = true)]
async fn of_two_applications_that_create_a_group_on_different_clusters_one_is_refused() -> Result<()>
{
    let user = registered(Transport::Ocm).await?;
    let apps = [App::global("app-1"), App::global("app-2").on("west")];
    user.set_operator("hub", false).await?;
    for app in &apps {
        user.deploy(app).await?;
        user.apply("hub", &app.drpc()).await?;
    }
    user.set_operator("hub", true).await?;
    pass(60).await;
    let mut reasons = Vec::new();
    for app in &apps {
        let reason = said(&user.drpc(app).await?, "Available")[1].to_owned();
        let has_group = user.vgr(&app.cluster).await?.is_object();
        reasons.push((reason, has_group));
    }
    reasons.sort();
    assert_eq!(
        reasons,
        [("Deployed".into(), true), ("WrongCluster".into(), false)]
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_joiner_on_the_wrong_cluster_is_refused_until_the_group_comes() -> Result<()> {
    let (user, apps) = (registered(Transport::Ocm).await?, pair());
    let (group, joiner) = (&apps[..1], &apps[1]);
    user.protect_group(group).await?;
    user.relocate(group, "west").await?;

    user.deploy(joiner).await?;
    user.apply("hub", &joiner.drpc()).await?;
    let drpc = user
        .hears(
            joiner,
            "Available",
            "False",
            &[GROUP, "primary on west", "app-1-ns/app-1"],
        )
        .await?;
    assert_eq!(said(&drpc, "Available")[1], "WrongCluster");
    for site in SITES {
        user.until_vrg(site, joiner, Value::is_null).await?;
    }
    pass(20).await;
    assert_eq!(user.objects("east", VRG, "").list("").await?.len(), 1);
    assert_eq!(asked(&user.vgr("east").await?), "secondary");
    user.are_released(&apps[1..], "east").await?;

    user.relocate(group, "east").await?;
    user.settled(&apps[1..], "Deployed").await?;
    user.hears_on("west", joiner, "GlobalState", "True", &[])
        .await
        .map(drop)
}
