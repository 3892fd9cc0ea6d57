//! Applications that are in no Git repository: Velero captures and restores their resources, as a Recipe says.

use anyhow::Result;
use farshore_lab::lab::documents;
use farshore_lab::objects::{name_of, text};
use farshore_ramen_lab::{App, BUCKET, Options, PVC, SITES, Transport, VR};
use serde_json::{Value, json};

use super::steps::{registered_with, said};
use super::{CheckedUser, pass};

const APP: &str = include_str!("../../../../../../examples/ramen/5-discovered-app.yaml");
const PROTECTION: &str =
    include_str!("../../../../../../examples/ramen/6-discovered-protection.yaml");
const PAUSE: &str = "touch /tmp/paused";
const RESUME: &str = "mv /tmp/paused /tmp/resumed";

/// The DRPC and the VRGs.
fn control() -> App {
    App {
        namespace: "ramen-ops".into(),
        ..App::of("shop", "sc-volume")
    }
}

/// The Deployment and the PVC.
fn workload() -> App {
    App {
        namespace: "shop".into(),
        ..control()
    }
}

async fn protected(
    transport: Transport,
    velero: bool,
    protection: Option<Value>,
) -> Result<CheckedUser> {
    let user = registered_with(Options {
        transport,
        velero,
        ..Options::default()
    })
    .await?;
    user.apply_all("east", APP).await?;
    user.runs(&workload(), "east").await?;
    let mut manifests = documents(PROTECTION)?;
    if let Some(protection) = protection {
        manifests[2]["spec"]["kubeObjectProtection"] = protection;
    }
    user.apply_each("hub", &manifests).await?;
    Ok(user)
}

async fn remove(user: &CheckedUser, site: &str) -> Result<()> {
    user.progressed(&control(), "WaitOnUserToCleanUp").await?;
    for (kind, name) in [
        ("Deployment", "shop"),
        ("ConfigMap", "settings"),
        (PVC, "shop-0"),
    ] {
        user.objects(site, kind, "shop").delete(name).await?;
    }
    Ok(())
}

async fn color(user: &CheckedUser, site: &str) -> Result<Value> {
    Ok(user
        .objects(site, "ConfigMap", "shop")
        .get("settings")
        .await?["data"]["color"]
        .take())
}

fn capture(vrg: &Value) -> &Value {
    &vrg["status"]["kubeObjectProtection"]["captureToRecoverFrom"]
}

#[tokio::test(start_paused = true)]
async fn an_application_with_a_recipe_fails_over_relocates_and_is_released() -> Result<()> {
    let (user, app) = (protected(Transport::Ocm, true, None).await?, [control()]);
    user.settled(&app, "Deployed").await?;
    user.until_vrg("east", &app[0], |vrg| capture(vrg)["number"] == 0)
        .await?;
    let vrg = user
        .until_vrg("east", &app[0], |vrg| capture(vrg)["number"] == 1)
        .await?;
    assert_eq!(said(&vrg, "HooksReady")[..2], ["True", "HookExecuted"]);
    assert!(
        user.ramen
            .commands("east")
            .chunks(2)
            .all(|pair| pair == [PAUSE, RESUME])
    );
    let time = &capture(&vrg)["endTime"];
    user.until_drpc(&app[0], |drpc| {
        drpc["status"]["lastKubeObjectProtectionTime"] == *time
    })
    .await?;
    for (site, number) in SITES.into_iter().zip([0, 1]) {
        let key = format!(
            "ramen-ops/shop/kube-objects/{number}/velero/backups/ramen-ops--shop--{number}--config--s3-{site}/velero-backup.json"
        );
        assert!(user.keys(site).contains(&key), "{:#?}", user.keys(site));
    }

    user.fault("east down").await?;
    user.ask(&app[0], "Failover", "west").await?;
    user.until_drpc(&app[0], |drpc| drpc["status"]["phase"] == "FailedOver")
        .await?;
    assert_eq!(color(&user, "west").await?, "green");
    assert_eq!(user.places(&workload()), ["west"]);
    assert_eq!(
        said(&user.vrg("west", &app[0]).await?, "KubeObjectsReady")[..2],
        ["True", "KubeObjectsRestored"]
    );
    user.fault("east up").await?;
    remove(&user, "east").await?;
    user.settled(&app, "FailedOver").await?;

    // Only the capture before the relocation can have this.
    let edit = json!({"data": {"color": "red"}});
    user.objects("west", "ConfigMap", "shop")
        .patch("settings", edit)
        .await?;
    user.ask(&app[0], "Relocate", "east").await?;
    remove(&user, "west").await?;
    user.settled(&app, "Relocated").await?;
    assert_eq!(color(&user, "east").await?, "red");
    assert_eq!(user.places(&workload()), ["east"]);

    user.disable(&app).await?;
    pass(5).await;
    for site in SITES {
        for kind in ["Backup", "Restore", "BackupStorageLocation", "Secret"] {
            let mut left = user.objects(site, kind, "velero").list("").await?;
            left.retain(|object| name_of(object) != "velero-repo-credentials");
            assert!(left.is_empty(), "{left:?}");
        }
        assert_eq!(user.keys(site), [""; 0]);
        let recipes = user.objects(site, "Recipe", "shop").list("").await?;
        assert_eq!(recipes.len(), usize::from(site == "east"));
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_restore_updates_leftovers_names_what_else_differs_and_repeats_no_job() -> Result<()> {
    let protection = json!({"captureInterval": "1m"});
    let user = protected(Transport::Direct, true, Some(protection)).await?;
    let app = [control()];
    user.settled(&app, "Deployed").await?;
    for (site, name) in [("east", "left"), ("east", "per-site"), ("west", "per-site")] {
        let map = json!({"metadata": {"name": name}, "data": {"color": site}});
        user.objects(site, "ConfigMap", "shop").create(map).await?;
    }
    let jobs = user.objects("east", "Job", "shop");
    for (end, code) in [("succeeded", "0"), ("failed", "1")] {
        let pod =
            json!({"restartPolicy": "Never", "containers": [{"name": "main", "image": "busybox"}]});
        let job = json!({
            "metadata": {"name": end, "labels": {"team": "shop"}, "annotations": {"lab.farshore.io/exit-code": code}},
            "spec": {"backoffLimit": 0, "template": {"spec": pod}},
        });
        jobs.create(job).await?;
        user.until(jobs.clone(), end, |job| job["status"][end] == 1)
            .await?;
    }

    user.ask(&app[0], "Relocate", "west").await?;
    remove(&user, "east").await?;
    user.settled(&app, "Relocated").await?;
    assert_eq!(color(&user, "west").await?, "green");
    user.hears_on("west", &app[0], "KubeObjectsReady", "True", &["per-site"])
        .await?;
    let repeated = user.objects("west", "Job", "shop").list("").await?;
    assert!(repeated.is_empty(), "{repeated:?}");

    let [east, west] = ["east", "west"].map(|site| user.objects(site, "ConfigMap", "shop"));
    let edit = json!({"data": {"color": "red"}});
    west.patch("left", edit).await?;
    user.ask(&app[0], "Relocate", "east").await?;
    remove(&user, "west").await?;
    user.settled(&app, "Relocated").await?;
    assert_eq!(east.get("left").await?["data"]["color"], "red");
    assert_eq!(east.get("per-site").await?["data"]["color"], "east");
    assert_eq!(west.get("per-site").await?["data"]["color"], "west");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn what_keeps_velero_from_capturing_or_restoring_reaches_the_drpc() -> Result<()> {
    let protection =
        json!({"captureInterval": "1m", "kubeObjectSelector": {"matchLabels": {"app": "shop"}}});
    let (user, app) = (
        protected(Transport::Direct, false, Some(protection)).await?,
        control(),
    );
    for site in SITES {
        // A real API server keeps the CRDs of the test that it served before.
        let crds = user.objects(site, "CustomResourceDefinition", "");
        crds.delete("backupstoragelocations.velero.io").await?;
    }
    for site in SITES {
        let parts = ["kubeObjectProtection", "Velero is not installed", site];
        user.hears(&app, "Protected", "False", &parts).await?;
        let is_primary = |vr: &Value| vr["status"]["state"] == "Primary";
        user.until(user.objects("east", VR, "shop"), "shop-0", is_primary)
            .await?;
        user.ramen.install_velero(&user.lab, site).await?;
    }
    user.settled(std::slice::from_ref(&app), "Deployed").await?;

    let west = user.ramen.velero("west").unwrap();
    west.stop();
    user.hears(
        &app,
        "Protected",
        "False",
        &["kubeObjectProtection", "west", "has not validated it since"],
    )
    .await?;
    west.start();
    user.hears(&app, "Protected", "True", &[]).await?;

    // The first store loses the capture, and west refuses a resource.
    let gate = json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration", "metadata": {"name": "gate"}, "webhooks": [{
        "name": "gate.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "objectSelector": {"matchLabels": {"app": "shop"}},
        "clientConfig": {"service": {"namespace": "shop", "name": "absent"}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}],
    }]});
    user.apply("west", &gate).await?;
    user.ramen.velero("east").unwrap().stop();
    for key in user
        .keys("east")
        .iter()
        .filter(|key| key.contains("/kube-objects/"))
    {
        user.ramen.store("east").remove(BUCKET, key);
    }
    user.ask(&app, "Failover", "west").await?;
    let drpc = user
        .hears(
            &app,
            "Available",
            "False",
            &[
                "Restore velero/ramen-ops--shop--0 is PartiallyFailed",
                "gate.example.com",
            ],
        )
        .await?;
    assert_eq!(drpc["status"]["phase"], "FailingOver");
    user.objects("west", "ValidatingWebhookConfiguration", "")
        .delete("gate")
        .await?;
    user.until_drpc(&app, |drpc| drpc["status"]["phase"] == "FailedOver")
        .await?;
    assert_eq!(color(&user, "west").await?, "green");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn hooks_time_out_survive_a_restart_scale_and_run_jobs() -> Result<()> {
    let (user, app) = (protected(Transport::Direct, true, None).await?, control());
    user.hears(&app, "Protected", "True", &[]).await?;
    let recipes = user.objects("east", "Recipe", "shop");
    let mut spec = recipes.get("shop").await?["spec"].take();
    spec["hooks"][0]["ops"][0]["command"] = json!("sleep 100");
    recipes.patch("shop", json!({"spec": spec})).await?;
    user.hears(
        &app,
        "Protected",
        "False",
        &["hook writes/pause failed", "timed out after 60 s"],
    )
    .await?;
    let commands = || user.ramen.commands("east");
    let slow = || {
        commands()
            .iter()
            .filter(|command| *command == "sleep 100")
            .count()
    };
    farshore_lab::scenario::until("the next try", async || Ok(slow() == 2)).await?;
    user.fault("restart ramen-dr-cluster").await?;
    user.hears_on(
        "east",
        &app,
        "HooksReady",
        "False",
        &["the operator restarted"],
    )
    .await?;
    assert!(
        commands().ends_with(&["sleep 100", RESUME, "sleep 100", RESUME].map(String::from)),
        "{:?}",
        commands()
    );

    let job = "spec: {template: {spec: {restartPolicy: Never, containers: [{name: dump, image: busybox, command: ['true']}]}}}";
    let sequence = ["size/down", "size/sync", "task/dump"].map(|hook| json!({"hook": hook}));
    let sequence = [
        &sequence[..],
        &[
            json!({"group": "config"}),
            json!({"hook": "size/up"}),
            json!({"hook": "size/sync"}),
        ],
    ]
    .concat();
    let spec = json!({
        "hooks": [
            {"name": "size", "type": "scale", "namespace": "shop", "selectResource": "deployment", "nameSelector": "shop"},
            {"name": "task", "type": "job", "namespace": "shop", "jobs": [{"name": "dump", "forceCreate": true}]},
        ],
        "jobs": [{"dump": job}], "workflows": [{"name": "backup", "sequence": sequence}, {"name": "nightly", "sequence": []}],
        "volumes": {"name": "data", "type": "volume", "labelSelector": {"matchLabels": {"app": "shop"}}},
    });
    recipes.patch("shop", json!({"spec": spec})).await?;
    user.hears(&app, "Protected", "True", &[]).await?;
    user.hears_on(
        "east",
        &app,
        "RecipeSupported",
        "False",
        &["spec.workflows[nightly]"],
    )
    .await?;
    let deployment = user
        .objects("east", "Deployment", "shop")
        .get("shop")
        .await?;
    assert_eq!(
        (
            &deployment["metadata"]["generation"],
            &deployment["spec"]["replicas"]
        ),
        (&json!(3), &json!(1))
    );
    let jobs = user.objects("east", "Job", "shop");
    assert_eq!(jobs.get("dump").await?["status"]["succeeded"], 1);

    // Without its Recipe, the VRG keeps the PVC that it has.
    recipes.delete("shop").await?;
    user.hears(
        &app,
        "Protected",
        "False",
        &["Recipe shop/shop does not exist"],
    )
    .await?;
    pass(30).await;
    assert_eq!(
        text(&user.objects("east", VR, "shop").get("shop-0").await?["status"]["state"]),
        "Primary"
    );
    user.disable(&[app]).await?;
    assert!(jobs.get("dump").await?.is_null());
    Ok(())
}
