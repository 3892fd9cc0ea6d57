//! A hub that is restored from a backup.

use anyhow::Result;
use farshore_lab::objects::{annotation, name_of, namespace_of};
use farshore_ramen_lab::{App, DRPC, Role, SITES, Transport};
use serde_json::{Value, json};

use super::steps::*;
use super::{CheckedUser, pass};

on_both_transports!(
    a_hub_from_a_current_backup_goes_on_and_asks_only_if_the_primary_is_silent,
    a_hub_from_an_old_backup_moves_nothing_until_it_is_told,
);

const WORK: &str = "ManifestWork";

/// What a backup holds beside the DRPCs' specs. It never holds decisions, which are excluded by their label.
#[derive(Clone, Copy, PartialEq)]
enum Holds {
    Specs,
    StatusAndWorks,
}

/// What the hub has for applications, with its kind.
async fn backup(user: &CheckedUser) -> Result<Vec<(&'static str, Value)>> {
    let mut kinds = vec![DRPC, "PlacementDecision"];
    if user.ramen.options.transport == Transport::Ocm {
        kinds.extend([WORK, "ManagedClusterView"]);
    }
    let mut all = Vec::new();
    for kind in kinds {
        let objects = user.objects("hub", kind, "").list("").await?.into_iter();
        all.extend(
            objects
                .filter(|object| name_of(object).starts_with("app-"))
                .map(|object| (kind, object)),
        );
    }
    Ok(all)
}

/// Makes all of that vanish, without the sites hearing of it, and makes anew what the backup holds.
async fn restore(user: &CheckedUser, saved: &[(&str, Value)], holds: Holds) -> Result<()> {
    user.set_operator("hub", false).await?;
    for (kind, object) in backup(user).await? {
        let (objects, name) = (
            user.objects("hub", kind, namespace_of(&object)),
            name_of(&object),
        );
        if kind == WORK {
            objects
                .patch(
                    name,
                    json!({ "spec": { "deleteOption": { "propagationPolicy": "Orphan" } } }),
                )
                .await?;
        }
        objects.delete(name).await?;
        // It may be gone already.
        let _ = objects
            .patch(name, json!({ "metadata": { "finalizers": null } }))
            .await;
        user.until(objects, name, Value::is_null).await?;
    }
    for (kind, object) in saved {
        if *kind == DRPC || (*kind != "PlacementDecision" && holds == Holds::StatusAndWorks) {
            let objects = user.objects("hub", kind, namespace_of(object));
            let metadata = Value::from_iter(
                ["name", "labels", "annotations"]
                    .map(|field| (field, object["metadata"][field].clone())),
            );
            let made = objects
                .create(json!({ "metadata": metadata, "spec": object["spec"] }))
                .await?;
            if *kind == DRPC && holds == Holds::StatusAndWorks {
                objects
                    .patch_status(&made, object["status"].clone())
                    .await?;
            }
        }
    }
    user.set_operator("hub", true).await
}

/// The UIDs of the pods with data on a site.
async fn pods(user: &CheckedUser, site: &str) -> Result<Vec<String>> {
    let all = user
        .objects(site, "Pod", "")
        .list("app in (app-1,app-2)")
        .await?;
    Ok(Vec::from_iter(all.iter().map(|pod| uid(pod).to_owned())))
}

async fn are_paused(user: &CheckedUser, apps: &[App], parts: &[&str]) -> Result<()> {
    for app in apps {
        let drpc = user.hears(app, "Available", "False", parts).await?;
        assert_eq!(said(&drpc, "Available")[1], "Paused");
        assert_eq!(
            [&drpc["status"]["phase"], &drpc["status"]["progression"]],
            ["WaitForUser", "Paused"]
        );
    }
    Ok(())
}

async fn a_hub_from_a_current_backup_goes_on_and_asks_only_if_the_primary_is_silent(
    transport: Transport,
) -> Result<()> {
    let (user, apps) = (registered(transport).await?, pair());
    user.protect_group(&apps).await?;
    let (saved, running) = (backup(&user).await?, pods(&user, "east").await?);

    restore(&user, &saved, Holds::Specs).await?;
    user.settled(&apps, "Deployed").await?;
    let drpc = user.drpc(&apps[0]).await?;
    for site in SITES {
        let adopted = |vrg: &Value| {
            annotation(vrg, "drplacementcontrol.ramendr.openshift.io/drpc-uid") == uid(&drpc)
        };
        user.until_vrg(site, &apps[0], adopted).await?;
    }

    user.fault("west down").await?;
    restore(&user, &saved, Holds::Specs).await?;
    for app in &apps {
        user.hears(app, "Available", "True", &[]).await?;
        assert_eq!(user.placed(app).await?, ["east"]);
    }
    user.fault("west up").await?;
    user.settled(&apps, "Deployed").await?;
    assert_eq!(pods(&user, "east").await?, running);

    user.fault("east down").await?;
    restore(&user, &saved, Holds::Specs).await?;
    are_paused(
        &user,
        &apps,
        &[
            "Primary is assumed to be on the failed cluster east",
            "fails over to west. Run: kubectl",
        ],
    )
    .await?;
    assert_eq!(asked(&user.vrg("west", &apps[0]).await?), "secondary");
    user.fail_over(&apps, "west").await?;
    user.fault("east up").await?;
    user.settled(&apps, "FailedOver").await
}

async fn a_hub_from_an_old_backup_moves_nothing_until_it_is_told(
    transport: Transport,
) -> Result<()> {
    let (user, apps) = (registered(transport).await?, pair());
    user.protect_group(&apps).await?;
    let old = backup(&user).await?;
    user.fail_over(&apps, "west").await?;
    user.settled(&apps, "FailedOver").await?;
    let (running, handle) = (pods(&user, "west").await?, user.handle(&apps[0]).unwrap());

    for (holds, east_answers) in [
        (Holds::Specs, true),
        (Holds::Specs, false),
        (Holds::StatusAndWorks, true),
    ] {
        user.check_invariants()?;
        user.lab.set_site("east", east_answers).await?;
        restore(&user, &old, holds).await?;
        are_paused(
            &user,
            &apps,
            &["west was promoted last", "fails over to west. Run: kubectl"],
        )
        .await?;
        pass(20).await;
        // Old works ask east for that; it is the backup's doing, and east must not follow.
        let broken = user.ramen.oracle.take_violations();
        assert!(
            broken.iter().all(|how| how.contains("second primary")),
            "{broken:?}"
        );
        assert_eq!(
            user.ramen.array.role("east", &handle),
            Some(Role::Secondary)
        );

        user.fail_over(&apps, "west").await?;
        user.fault("east up").await?;
        user.settled(&apps, "FailedOver").await?;
        assert_eq!(pods(&user, "west").await?, running);
        assert_eq!(asked(&user.vgr("east").await?), "secondary");
    }
    user.relocate(&apps, "east").await?;
    user.lost_nothing(&apps[0], "east");
    Ok(())
}
