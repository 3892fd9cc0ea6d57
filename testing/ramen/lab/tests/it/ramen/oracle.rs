//! The oracle sees what a careless Ramen would do.

use anyhow::Result;
use farshore_lab::objects::name_of;
use farshore_ramen_lab::{App, DRPC, GLOBAL_VGR, GROUP, NAMESPACE, PV, PVC, User, VGR};
use serde_json::json;

use super::simulators::{ask_global, place, restore, vrg};
use super::{bare, pass};
use farshore_lab::scenario::engine;

async fn seen(user: &User, wanted: &[&str]) {
    pass(3).await;
    let violations = user.ramen.oracle.take_violations();
    let all = wanted
        .iter()
        .all(|what| violations.iter().any(|v| v.contains(what)));
    assert!(
        all && violations.len() == wanted.len(),
        "{wanted:?}: {violations:#?}"
    );
}

#[tokio::test(start_paused = true)]
async fn the_oracle_reports_each_violation_in_virtual_time() -> Result<()> {
    assert!(engine().is_virtual(), "use --skip in_virtual_time");
    let (user, apps) = (bare().await?, ["one", "two"].map(App::global));
    let [one, two] = &apps;
    let member = |mut object: serde_json::Value| {
        object["metadata"]["labels"] = json!({ GLOBAL_VGR: GROUP });
        object
    };
    for app in &apps {
        user.deploy(app).await?;
        user.apply("hub", &member(app.drpc())).await?;
    }
    user.apply("east", &member(vrg(one, "primary"))).await?;
    ask_global(&user, "east", one, "primary").await?;
    seen(&user, &[]).await;

    let mark = |name: &str| format!("volumereplicationgroups.ramendr.openshift.io/{name}");
    let retain = json!({
        "metadata": { "annotations": { mark("vr-retained"): "retained" } }, "spec": { "persistentVolumeReclaimPolicy": "Retain" },
    });
    user.objects("east", PV, "")
        .patch(name_of(&user.volume("east", one).await?), retain)
        .await?;
    seen(&user, &["retained before its claim had the finalizer"]).await;
    let claims = user.objects("east", PVC, &one.namespace);
    let finalizers = |all| json!({ "metadata": { "finalizers": all } });
    claims
        .patch("one-0", finalizers(json!([mark("pvc-vr-protection")])))
        .await?;

    restore(&user, one).await?;
    user.ask(one, "Relocate", "west").await?;
    let mut second = vrg(one, "primary");
    second["spec"]["action"] = json!("Relocate");
    user.apply("west", &second).await?;
    seen(&user, &["second primary", "before its group had agreed"]).await;
    user.fault("link cut").await?;
    ask_global(&user, "west", one, "primary").await?;
    place(&user, one, &["east", "west"]).await?;
    seen(&user, &["has not reported Primary", "acknowledged records"]).await;
    let status =
        json!({ "phase": "Relocated", "progression": "Completed", "observedGeneration": 2 });
    user.objects("hub", DRPC, &one.namespace)
        .patch_status(&user.drpc(one).await?, status)
        .await?;
    seen(&user, &["still runs on east"]).await;

    user.ask(two, "Relocate", "west").await?;
    place(&user, two, &["west"]).await?;
    seen(
        &user,
        &[
            "GlobalAction=True",
            "has not reported Primary",
            "in place of its own",
        ],
    )
    .await;

    let groups = user.objects("east", VGR, NAMESPACE);
    user.ramen.set_vendor("east", |vendor| vendor.paused = true);
    groups
        .patch(
            GROUP,
            json!({ "spec": { "replicationState": "secondary" } }),
        )
        .await?;
    seen(&user, &["one-ns/one is primary", "is in use"]).await;
    user.apply("east", &member(vrg(one, "secondary"))).await?;
    claims.patch("one-0", finalizers(json!([]))).await?;
    seen(&user, &["reclaim policy back", "still primary"]).await;
    groups.delete(GROUP).await?;
    seen(&user, &["was deleted while VRG one-ns/one lives"]).await;
    Ok(())
}
