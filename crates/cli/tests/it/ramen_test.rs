//! `kubectl dr test` of a DRPC. The hub is an API server without operators, so the test writes their statuses.

use std::path::Path;

use farshore_apiserver::{ApiServer, Options};
use farshore_client::rest;
use farshore_ramen_api::{self as ramen, DRTest};
use serde_json::{Value, json};

use crate::terminal::says;
use crate::verdicts::serve;

const THEN: &str = "2026-01-01T00:00:00Z";

/// A protected application with the PVC `data`.
fn drpc(name: &str, by_volsync: &[&str]) -> Value {
    json!({
        "apiVersion": ramen::API_VERSION, "kind": "DRPlacementControl", "metadata": {"name": name, "namespace": "default"},
        "spec": {"placementRef": {"name": name}, "drPolicyRef": {"name": "pair"}, "pvcSelector": {}, "preferredCluster": "east"},
        "status": {
            "phase": "Deployed", "progression": "Completed", "observedGeneration": 1, "lastGroupSyncTime": THEN,
            "preferredDecision": {"clusterName": "east"}, "primary": {"cluster": "east", "epoch": 1, "stage": "Placed"},
            "resourceConditions": {"resourceMeta": {"kind": "VolumeReplicationGroup", "name": name, "namespace": "default", "generation": 1, "protectedpvcs": ["data"]}},
            "volSyncPVCs": by_volsync,
        },
    })
}

/// What a command prints. It must exit with this code.
async fn dr(home: &Path, code: i32, words: &str) -> String {
    let ran = tokio::process::Command::new(env!("CARGO_BIN_EXE_kubectl-dr"))
        .args(words.split(' '))
        .env_clear()
        .env("HOME", home)
        .env("KUBECONFIG", home.join("kubeconfig"))
        .output()
        .await
        .unwrap();
    let out = String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned();
    assert_eq!(ran.status.code(), Some(code), "{words}\n{out}");
    out
}

#[tokio::test]
async fn an_application_is_tested_and_cleaned_up_unless_the_storage_mirrors_it() {
    let (server, place) = (
        ApiServer::new(Options::default()),
        tempfile::tempdir().unwrap(),
    );
    let (home, all) = (
        place.path(),
        vec![drpc("shop", &["data"]), drpc("pay", &[])],
    );
    std::fs::write(home.join("kubeconfig"), serve(&server, all).await).unwrap();
    let token = server.admin_token();
    let client = kube::Client::new(server.service(Some(&token)), "default");
    let tests = rest::collection::<DRTest>("default");

    for words in ["test pay", "test pay --dry-run"] {
        says(
            &dr(home, 4, words).await,
            &["The storage replicates PVC data"],
        );
    }
    says(&dr(home, 0, "test shop --dry-run").await, &["volumes only"]);
    dr(home, 2, "test shop --vms db").await;
    says(&dr(home, 2, "test shop --no-isolation").await, &["--yes"]);
    assert!(rest::list(&client, &tests).await.unwrap().is_empty());

    dr(home, 5, "test shop --ttl 2h --wait --timeout 1s").await;
    let test = rest::list(&client, &tests).await.unwrap().remove(0);
    assert_eq!(test["spec"]["ttlSeconds"], 7200);
    assert_eq!(test["spec"]["networkIsolation"], "Isolated");
    let name = test["metadata"]["name"].as_str().unwrap();
    let (path, wait) = (format!("{tests}/{name}"), format!("wait drtest/{name}"));
    for (phase, code) in [("Failed", 1), ("Succeeded", 0)] {
        let status =
            json!({"phase": phase, "message": "The result.", "differences": ["No Ingress."]});
        rest::replace_status(&client, &path, &status).await.unwrap();
        says(
            &dr(home, code, &wait).await,
            &["The result.", "No Ingress.", "--cleanup"],
        );
    }

    dr(home, 5, "test shop --cleanup --wait --timeout 1s").await;
    let status = json!({"phase": "Succeeded", "cleanupTime": THEN});
    rest::replace_status(&client, &path, &status).await.unwrap();
    says(&dr(home, 0, &wait).await, &["Cleaned up"]);
    says(
        &dr(home, 1, "test shop --cleanup").await,
        &["no test to clean up"],
    );
}
