//! The Velero that the operator installs, and those that it finds: another's, an old one, one in another namespace.

use farshore_lab::objects::{condition, items, or_null, text};
use farshore_testudo_lab::SITES;
use farshore_velero_sim::{Switches, Version};
use serde_json::Value;

use super::*;

const INSTALLER: &str = include_str!("../../../../../../charts/testudo-velero-installer.yaml");

/// Waits for a reason of the condition VeleroManaged, and returns its message.
async fn managed(user: &User, cluster: &str, reason: &str) -> Result<String> {
    let wanted = |o: &Value| condition(o, "VeleroManaged")["reason"] == reason;
    let found = user.until_object(user.hub("Cluster"), cluster, &wanted);
    Ok(text(&condition(&found.await?, "VeleroManaged")["message"]).into())
}

fn image(workload: &Value) -> &str {
    text(&workload["spec"]["template"]["spec"]["containers"][0]["image"])
}

/// Does what `kubectl set image` does to a workload of Velero on east.
async fn set_image(user: &User, kind: &str, name: &str, image: &str) -> Result<()> {
    let objects = user.objects("east", kind, "velero");
    let mut containers = objects.get(name).await?["spec"]["template"]["spec"]["containers"].take();
    containers[0]["image"] = json!(image);
    let patch = json!({"spec": {"template": {"spec": {"containers": containers}}}});
    objects.patch(name, patch).await?;
    Ok(())
}

/// What the operator writes to a site in the next two minutes, but for the copy of a Cluster that was just edited.
async fn writes(user: &User, site: &str) -> Vec<String> {
    let server = &user.lab.cluster(site).server;
    let mark = server.mark();
    pass(130).await;
    let all = server.writes_since(mark).into_iter();
    all.filter(|write| write.user.ends_with(":testudo") && write.name != "testudo-hub-index")
        // A review of permissions is a POST that stores nothing.
        .filter(|write| !write.resource.starts_with("selfsubject"))
        .map(|write| write.resource)
        .collect()
}

/// A lab without Velero, whose Clusters are created with this `veleroInstall`.
async fn bare_lab(install: Value, permitted: bool) -> Result<CheckedUser> {
    let user = lab_of(Options {
        without_velero: true,
        ..Options::default()
    })
    .await?;
    user.testudo.allow_forbidden(!permitted);
    for site in SITES.into_iter().filter(|_| permitted) {
        user.apply_all(site, INSTALLER).await?;
    }
    for mut manifest in user.testudo.registration.clone() {
        if manifest["kind"] == "Cluster" {
            manifest["spec"]["veleroInstall"] = install.clone();
        }
        user.apply("hub", &manifest).await?;
    }
    Ok(user)
}

async fn pair(user: &User) -> Result<()> {
    let config = include_str!("../../../../../../examples/testudo/1-config.yaml");
    user.apply_all("hub", config).await?;
    user.in_state("DisasterConfig", "east-west", "Ready")
        .await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn velero_is_installed_once_each_obstacle_is_removed_and_is_never_uninstalled() -> Result<()>
{
    let install = json!({"imageRegistry": "mirror.example/dr/", "registryCredentialSecretRef": {"name": "pull"}});
    let user = bare_lab(install, false).await?;
    let message = managed(&user, "east", "InstallVeleroFailed").await?;
    assert!(message.contains("Secret disaster-system/pull"), "{message}");
    let secret = json!({
        "metadata": {"name": "pull"}, "type": "kubernetes.io/dockerconfigjson",
        "stringData": {".dockerconfigjson": r#"{"auths":{}}"#},
    });
    let secret = user.hub("Secret").create(secret).await?;

    let message = managed(&user, "east", "PermissionDenied").await?;
    let command = "Run: kubectl --context east apply -f charts/testudo-velero-installer.yaml";
    assert!(message.ends_with(command), "{message}");
    assert_eq!(user.status("Cluster", "east").await?["message"], message);

    let plugin = "mirror.example/dr/velero-plugin-for-aws:v1.13.2";
    user.apps("west").refuse_image(plugin, true);
    for site in SITES {
        user.apply_all(site, INSTALLER).await?;
    }
    user.testudo.allow_forbidden(false);
    user.until("Cluster", "west", |s| text(&s["message"]).contains(plugin))
        .await?;
    user.apps("west").refuse_image(plugin, false);

    pair(&user).await?;
    managed(&user, "west", "UpToDate").await?;
    let status = user.status("Cluster", "west").await?;
    assert_eq!(status["veleroVersion"], "v1.18.1");
    assert_eq!(status["veleroImage"], "mirror.example/dr/velero:v1.18.1");
    let copies = user.objects("west", "Secret", "velero");
    assert_eq!(
        copies.get("testudo-velero-registry").await?["data"],
        secret["data"]
    );
    user.protect(&App::shop(), json!({})).await?;
    pass(70).await;
    assert_eq!(writes(&user, "west").await, [""; 0]);

    let server = user.objects("east", "Deployment", "velero");
    let before = server.get("velero").await?;
    user.change("Cluster", "east", json!({"veleroInstall": null}))
        .await?;
    let unmanaged = |o: &Value| condition(o, "VeleroManaged").is_null();
    user.until_object(user.hub("Cluster"), "east", &unmanaged)
        .await?;
    user.delete("DisasterInstance", "shop").await?;
    user.delete("DisasterConfig", "east-west").await?;
    for site in SITES {
        user.delete("Cluster", site).await?;
        user.objects(site, "DaemonSet", "velero")
            .get("node-agent")
            .await?;
    }
    assert_eq!(server.get("velero").await?["spec"], before["spec"]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn its_own_velero_is_repaired_and_upgraded_when_idle_but_not_downgraded() -> Result<()> {
    let user = bare_lab(json!({}), true).await?;
    user.testudo.kill_at_each_write(true);
    for site in SITES {
        user.in_state("Cluster", site, "Ready").await?;
    }
    user.testudo.kill_at_each_write(false);
    pair(&user).await?;
    let (server, agents) = ("Deployment", "DaemonSet");
    let objects = |kind| user.objects("east", kind, "velero");
    objects(agents).delete("node-agent").await?;
    user.until_object(objects(agents), "node-agent", &|o| !o.is_null())
        .await?;

    // An older installation, with a Backup running: as an upgrade of the operator finds it.
    let (old, ours) = (
        "docker.io/velero/velero:v1.17.2",
        "docker.io/velero/velero:v1.18.1",
    );
    user.change("Cluster", "east", json!({"veleroInstall": null}))
        .await?;
    objects("Job").delete("testudo-velero-crds").await?;
    set_image(&user, server, "velero", old).await?;
    set_image(&user, agents, "node-agent", old).await?;
    let tolerations =
        json!({"spec": {"template": {"spec": {"tolerations": [{"operator": "Exists"}]}}}});
    objects(agents).patch("node-agent", tolerations).await?;
    user.until("Cluster", "east", |s| s["veleroVersion"] == "v1.17.2")
        .await?;
    let velero = &user.testudo.site("east").velero;
    velero.switch(|s| s.hold_backups_in = Some("InProgress".into()));
    let spec = json!({"includedNamespaces": ["default"], "storageLocation": "lab-east"});
    let backup = json!({"metadata": {"name": "nightly"}, "spec": spec});
    objects("Backup").create(backup).await?;
    user.change("Cluster", "east", json!({"veleroInstall": {}}))
        .await?;
    let message = managed(&user, "east", "WaitingForIdle").await?;
    assert!(message.contains("Backup nightly"), "{message}");
    assert_eq!(writes(&user, "east").await, [""; 0]);

    velero.switch(|s| s.hold_backups_in = None);
    user.until("Cluster", "east", |s| s["veleroVersion"] == "v1.18.1")
        .await?;
    assert_eq!(
        objects("Backup").get("nightly").await?["status"]["phase"],
        "Completed"
    );
    assert_eq!(
        image(&objects("Job").get("testudo-velero-crds").await?),
        ours
    );
    let upgraded = objects(agents).get("node-agent").await?;
    assert_eq!(image(&upgraded), ours);
    assert_eq!(
        items(&upgraded["spec"]["template"]["spec"]["tolerations"]).len(),
        1
    );

    let newer = "docker.io/velero/velero:v1.18.2";
    set_image(&user, server, "velero", newer).await?;
    assert!(
        managed(&user, "east", "NewerVersion")
            .await?
            .contains(newer)
    );
    user.until("Cluster", "east", |s| s["veleroVersion"] == "v1.18.2")
        .await?;
    assert_eq!(image(&objects(server).get("velero").await?), newer);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_cluster_stored_by_the_first_release_installs_only_when_asked_again() -> Result<()> {
    let user = bare_lab(Value::Null, true).await?;
    let status = user.in_state("Cluster", "east", "NotReady").await?;
    assert!(
        text(&status["message"]).contains("spec.veleroInstall"),
        "{status}"
    );
    user.change("Cluster", "east", json!({"veleroInstall": {}}))
        .await?;
    managed(&user, "east", "UpToDate").await?;

    // That release's status is of the current spec, and has no condition VeleroManaged.
    user.testudo.allow_forbidden(true);
    let role = user.objects("west", "RoleBinding", "velero");
    role.delete("testudo-velero-installer").await?;
    user.change(
        "Cluster",
        "west",
        json!({"veleroInstall": {"imageRegistry": "mirror.example"}}),
    )
    .await?;
    managed(&user, "west", "PermissionDenied").await?;
    user.hub("Cluster")
        .merge_status("west", json!({"conditions": null}))
        .await?;
    let message = managed(&user, "west", "NotEnabled").await?;
    assert!(message.contains("Remove the field"), "{message}");
    user.apply_all("west", INSTALLER).await?;
    assert_eq!(writes(&user, "west").await, [""; 0]);
    user.change("Cluster", "west", json!({"veleroInstall": null}))
        .await?;
    let is_forgotten = |status: &Value| !status["conditions"].to_string().contains("NotEnabled");
    user.until("Cluster", "west", is_forgotten).await?;
    let again = json!({"veleroInstall": {"imageRegistry": "mirror.example"}});
    user.change("Cluster", "west", again).await?;
    user.in_state("Cluster", "west", "Ready").await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_velero_like_that_of_oadp_is_found_used_and_left_alone() -> Result<()> {
    let velero = Switches {
        namespace: Some("openshift-adp".into()),
        version: Version::V1_14,
        ..Switches::default()
    };
    let user = lab_of(Options {
        velero,
        ..Options::default()
    })
    .await?;
    user.register().await?;
    user.testudo.allow_forbidden(true);
    let misplaced = json!({"veleroNamespace": null, "veleroInstall": {}});
    user.change("Cluster", "west", misplaced).await?;
    let status = user.in_state("Cluster", "west", "NotReady").await?;
    let advice = "Set spec.veleroNamespace of the Cluster to openshift-adp";
    assert!(text(&status["message"]).contains(advice), "{status}");
    managed(&user, "west", "InstalledByOthers").await?;
    let invalid = user.change("Cluster", "west", json!({"veleroNamespace": "a/b"}));
    assert!(invalid.await.is_err());
    user.change(
        "Cluster",
        "west",
        json!({"veleroNamespace": "openshift-adp"}),
    )
    .await?;
    user.in_state("Cluster", "west", "Ready").await?;
    user.in_state("DisasterConfig", "east-west", "Ready")
        .await?;
    user.testudo.allow_forbidden(false);

    let message = managed(&user, "west", "InstalledByOthers").await?;
    assert!(
        message.contains("Deployment openshift-adp/velero"),
        "{message}"
    );
    let west = user.hub("Cluster").get("west").await?;
    assert!(text(&condition(&west, "VeleroVersionLimited")["message"]).contains("post hooks"));
    user.protect(&App::shop(), json!({})).await?;
    user.operate("shop", "failover", json!({})).await?;
    assert_eq!(user.places("shop"), ["west"]);
    assert!(or_null(user.objects("west", "Namespace", "").get("velero").await)?.is_null());
    Ok(())
}
