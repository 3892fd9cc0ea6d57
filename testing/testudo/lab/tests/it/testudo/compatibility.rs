//! Everything that the operator creates for Velero, against Velero's field rules: the schemas of its kinds, applied
//! strictly by the API server, and what its controllers validate.

use std::collections::BTreeSet;

use farshore_lab::objects::{items, text};
use farshore_testudo_lab::SITES;
use farshore_velero_sim::Version;
use futures::StreamExt;
use serde_json::Value;

use super::*;

/// Has the operator create each kind, under long names and with hooks, selectors and a mapping.
async fn use_everything(user: &User) -> Result<()> {
    let name = "n".repeat(63);
    let exec = json!([{"exec": {"command": ["sync"], "onError": "Continue"}}]);
    let instance = json!({
        "config": "east-west", "namespaces": ["shop"], "operationTimeoutMinutes": 30,
        "labelSelector": {"matchExpressions": [{"key": "scratch", "operator": "DoesNotExist"}]},
        "restorePolicy": {"execution": {"existingResourcePolicy": "None", "itemOperationTimeout": "10m"}},
        "veleroHooks": {
            "dataBackup": {"resources": [{"name": "flush", "pre": exec}]},
            "dataRestore": {"resources": [{"name": "flush", "labelSelector": {"matchLabels": {"app": "db"}}, "postHooks": exec}]},
        },
    });
    user.deploy("east", &App::shop()).await?;
    user.create("DisasterInstance", &name, instance).await?;
    let status = user
        .in_state("DisasterInstance", &name, "Protected")
        .await?;
    let sync = text(&status["dataSyncName"]);
    user.change("DataSync", sync, json!({"keepBackups": 1}))
        .await?;
    for _ in 0..2 {
        assert_eq!(user.sync("DataSync", sync).await?["state"], "Ready");
    }
    let drill =
        json!({"instanceName": name, "namespaceMapping": {"shop": "copy"}, "confirmed": true});
    user.create("DisasterDrill", &name, drill).await?;
    user.in_state("DisasterDrill", &name, "Completed").await?;

    let template = json!({"includedNamespaces": ["shop"], "storageLocation": "lab", "ttl": "1h"});
    user.create(
        "AppBackup",
        &name,
        json!({"cluster": "east", "schedule": "* * * * *", "template": template}),
    )
    .await?;
    user.until("AppBackup", &name, |s| {
        s["latestBackupStatus"] == "Completed"
    })
    .await?;
    user.delete("AppBackup", &name).await
}

/// The first object that a controller of Velero finds fault with. Watched, as the operator deletes many of them again.
async fn first_refusal(user: &User) -> Option<Value> {
    let kinds = [
        "Backup",
        "Restore",
        "Schedule",
        "BackupStorageLocation",
        "DeleteBackupRequest",
    ];
    let watches = SITES
        .into_iter()
        .flat_map(|site| kinds.map(|kind| user.objects(site, kind, "velero").changes()));
    let mut changes = futures::stream::select_all(watches);
    loop {
        let (object, _) = changes.next().await?;
        let status = &object["status"];
        if text(&status["phase"]).contains("Failed")
            || status["phase"] == "Unavailable"
            || status["errors"][0].is_string()
        {
            return Some(object);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn velero_accepts_every_object_that_the_operator_creates() -> Result<()> {
    for (version, standby_access) in [
        (Version::V1_17, "ReadWrite"),
        (Version::V1_18_2, "ReadOnly"),
    ] {
        let mut options = Options::default();
        options.velero.version = version;
        options.velero.read_only_repository_fails = true;
        let user = lab_of(options).await?;
        user.register().await?;
        user.change("StorageRepository", "lab", json!({"checksumAlgorithm": ""}))
            .await?;
        tokio::select! {
            biased;
            refused = first_refusal(&user) => panic!("Velero refuses {refused:?}"),
            used = use_everything(&user) => used?,
        }

        let mut created = BTreeSet::new();
        for site in SITES {
            let writes = user.lab.cluster(site).server.writes_since(0);
            for write in writes
                .into_iter()
                .filter(|w| w.user.contains("testudo") && w.namespace == "velero")
            {
                // Velero's kinds have no status subresource, and it makes labels of names.
                assert!(
                    ![400, 422, 500].contains(&write.code)
                        && write.subresource.is_empty()
                        && write.name.len() <= 63,
                    "{write}"
                );
                created.extend((write.code == 201).then_some(write.resource));
            }
        }
        assert_eq!(
            Vec::from_iter(created).join(" "),
            "backups backupstoragelocations configmaps deletebackuprequests podvolumebackups restores schedules secrets serverstatusrequests"
        );
        let location = user
            .objects("west", "BackupStorageLocation", "velero")
            .get("lab-east")
            .await?;
        assert_eq!(location["spec"]["objectStorage"]["prefix"], "east");
        assert_eq!(location["spec"]["accessMode"], standby_access);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_field_that_velero_lacks_is_refused_and_not_dropped() -> Result<()> {
    let user = lab().await?;
    let hooks = json!({"resources": [{"name": "freeze", "before": []}]});
    let template =
        json!({"includedNamespaces": ["default"], "storageLocation": "lab", "hooks": hooks});
    user.create(
        "AppBackup",
        "b",
        json!({"cluster": "east", "template": template}),
    )
    .await?;
    pass(5).await;
    let events = json!(user.hub("Event").list("").await?).to_string();
    assert!(
        events.contains("spec.hooks.resources[0].before"),
        "{events}"
    );
    assert_eq!(
        user.objects("east", "Backup", "velero")
            .list("")
            .await?
            .len(),
        0
    );
    Ok(())
}

/// Asserts that Velero's schema has each field of ours, with the same type.
fn fits(ours: &Value, theirs: &Value, path: &str) {
    assert_eq!(ours["type"], theirs["type"], "{path}");
    for (name, field) in ours["properties"].as_object().into_iter().flatten() {
        fits(
            field,
            &theirs["properties"][name],
            &format!("{path}.{name}"),
        );
    }
    if ours["type"] == "array" {
        fits(&ours["items"], &theirs["items"], path);
    }
}

#[test]
fn each_field_of_a_template_is_one_of_velero() {
    let spec = |definitions: Value, kind: &str| {
        let found = items(&definitions)
            .find(|d| d["spec"]["names"]["kind"] == kind)
            .unwrap();
        found["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"].clone()
    };
    for kind in ["Backup", "Restore"] {
        let ours = spec(
            json!(farshore_testudo_api::crds::all()),
            &format!("App{kind}"),
        );
        fits(
            &ours["properties"]["template"],
            &spec(json!(farshore_velero_sim::crds()), kind),
            kind,
        );
    }
}
