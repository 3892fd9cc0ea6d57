//! The demo's story, also with an operator that dies all the time, and the oracle that judges it.

use std::path::Path;

use farshore_testudo_lab::{App, Options, demo};
use serde_json::json;
use tokio::time::Instant;

use super::{lab, lab_of, pass, protected_shop};
use farshore_lab::scenario::engine;

#[tokio::test(start_paused = true)]
async fn the_demo_passes_its_checks() {
    let user = lab_of(Options::default()).await.unwrap();
    assert!(
        demo::run(&user, Path::new(""), Instant::now())
            .await
            .unwrap()
    );
}

#[tokio::test(start_paused = true)]
async fn an_operator_that_dies_at_every_write_syncs_fails_over_reprotects_and_drills_in_virtual_time()
 {
    assert!(engine().is_virtual(), "use --skip in_virtual_time");
    let user = lab().await.unwrap();
    user.testudo.kill_at_each_write(true);
    user.protect(&App::new("shop").stateful_set("db", 1), json!({}))
        .await
        .unwrap();
    user.operate("shop", "failover", json!({"lossless": false}))
        .await
        .unwrap();
    assert_eq!(user.places("shop"), ["west"]);
    user.operate("shop", "reprotect", json!({})).await.unwrap();
    user.in_state("DisasterInstance", "shop", "Protected")
        .await
        .unwrap();
    let drill = json!({ "instanceName": "shop", "namespaceMapping": { "shop": "copy" }, "confirmed": true });
    user.create("DisasterDrill", "friday", drill).await.unwrap();
    user.in_state("DisasterDrill", "friday", "Completed")
        .await
        .unwrap();
    assert_eq!(
        [user.places("shop"), user.places("copy")],
        [["west"], ["east"]]
    );

    // History tells the truth: the initial, the final and the reverse sync, each with one Restore, and the drill's two.
    // One more on each cluster binds the new PVCs: those of the initial sync, and those of the drill.
    for (kind, name) in [("DataSync", "dr-ds-shop"), ("ResourceSync", "dr-rs-shop")] {
        let status = user.status(kind, name).await.unwrap();
        let runs: Vec<_> = status["history"]
            .as_array()
            .unwrap()
            .iter()
            .map(|r| [&r["targetCluster"], &r["status"]])
            .collect();
        assert_eq!(
            runs,
            [
                ["west", "Completed"],
                ["west", "Completed"],
                ["east", "Completed"]
            ],
            "{status}"
        );
    }
    for cluster in ["east", "west"] {
        let writes = user.lab.cluster(cluster).server.writes_since(0);
        let created = writes
            .iter()
            .filter(|w| w.resource == "restores" && w.code == 201);
        assert_eq!(created.count(), 5, "Restores on {cluster}");
    }
    user.delete("DisasterDrill", "friday").await.unwrap();
    let deaths = user.testudo.kill_at_each_write(false);
    println!("{deaths} deaths");
    assert!(deaths > 50);
}

#[tokio::test(start_paused = true)]
async fn the_oracle_reports_each_violation() {
    let user = protected_shop().await.unwrap();
    user.check_invariants().unwrap();
    let seen = async |what: &str| {
        pass(2).await;
        let violations = user.testudo.oracle.take_violations();
        assert!(
            violations.len() == 1 && violations[0].contains(what),
            "{what}: {violations:?}"
        );
    };
    user.lab.set_node("hub", "hub-1", false).await.unwrap();
    user.volume("west", "shop", "web")
        .unwrap()
        .write("stale", "x", user.lab.clock.now());

    for (kind, name, field, word) in [
        ("DataSync", "dr-ds-shop", "state", "Ready"),
        ("DisasterInstance", "shop", "fsmState", "Protected"),
    ] {
        let object = user.hub(kind).get(name).await.unwrap();
        for state in ["Failed", word] {
            user.hub(kind)
                .patch_status(&object, json!({ field: state }))
                .await
                .unwrap();
        }
        seen(&format!("is {word}, but shop/web on west has")).await;
    }

    let deployments = user.objects("west", "Deployment", "shop");
    deployments
        .patch("web", json!({ "spec": { "replicas": 1 } }))
        .await
        .unwrap();
    user.rolled_out("west", "shop").await.unwrap();
    seen("the application started on shop/web on west").await;

    user.testudo.site("west").velero.stop();
    let live = user
        .objects("west", "Pod", "shop")
        .list("app=web")
        .await
        .unwrap()
        .remove(0);
    let restores = user.objects("west", "PodVolumeRestore", "velero");
    let mut forged = restores.list("").await.unwrap().remove(0);
    forged["metadata"] = json!({ "name": "forged" });
    forged["spec"]["pod"]["uid"] = live["metadata"]["uid"].clone();
    forged["status"]["phase"] = json!("InProgress");
    restores.create(forged).await.unwrap();
    seen("wrote into a volume of the live pod shop/web-").await;
}

#[tokio::test(start_paused = true)]
async fn a_failover_completes_while_api_servers_are_slow() -> anyhow::Result<()> {
    let user = lab().await?;
    let app = App::new("shop").stateful_set("db", 1);
    user.protect(&app, json!({})).await?;
    farshore_lab::scenario::slow_down(&user.lab).await?;
    let name = user.begin("shop", "failover", json!({})).await?;
    farshore_lab::scenario::until("the end of the failover", async || {
        let status = user.status("DisasterOperation", &name).await?;
        assert_ne!(status["state"], "Failed", "{status}");
        Ok(status["state"] == "Completed")
    })
    .await?;
    assert_eq!(user.places("shop"), ["west"]);
    farshore_lab::scenario::assert_no_restarts(&user.lab, &["hub"]).await
}
