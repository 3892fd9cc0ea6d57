//! The table of cases that all front ends share, through `kubectl dr`. The hub is an API server without operators.

#[path = "../../../workloads/tests/it/cases.rs"]
mod cases;

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_apiserver::{ApiServer, Options, Tls};
use farshore_client::rest;
use farshore_ramen_api as ramen;
use farshore_runtime::CancellationToken;
use farshore_runtime::frame::kubeconfig;
use farshore_testudo_api as testudo;
use serde_json::{Value, json};

/// Serves these objects, and returns the kubeconfig.
pub async fn serve(server: &ApiServer, objects: Vec<Value>) -> Vec<u8> {
    let token = server.admin_token();
    let client = kube::Client::new(server.service(Some(&token)), "default");
    let crds = ramen::crds::hub().into_iter().chain(testudo::crds::all());
    let crds = crds.chain(farshore_plan_api::crds()).map(|crd| json!(crd));
    for object in crds.chain(objects) {
        let collection = rest::collection_of(&object);
        rest::create(&client, &collection, &object).await.unwrap();
        if let Some(status) = object.get("status") {
            let (path, patch) = (
                rest::path_of(&object) + "/status",
                json!({"status": status}),
            );
            rest::patch(&client, &path, &patch).await.unwrap();
        }
    }
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let (tls, ca) = Tls::self_signed(&["127.0.0.1"]).unwrap();
    tokio::spawn(server.serve_tls(listener, tls, CancellationToken::new()));
    let cluster = json!({"server": url, "certificate-authority-data": BASE64_STANDARD.encode(ca)});
    kubeconfig(&cluster, &json!({"token": token}))
}

/// Whether the command exits as refused, and its JSON.
async fn dr(home: &Path, words: String) -> (bool, Value) {
    let ran = tokio::process::Command::new(env!("CARGO_BIN_EXE_kubectl-dr"))
        .args(words.split(' '))
        .args(["-o", "json"])
        .env_clear()
        .env("HOME", home)
        .env("KUBECONFIG", home.join("kubeconfig"))
        .output()
        .await
        .unwrap();
    match (ran.status.code(), serde_json::from_slice(&ran.stdout)) {
        (Some(code @ (0 | 4)), Ok(printed)) => (code == 4, printed),
        _ => panic!("{words}: {ran:?}"),
    }
}

#[tokio::test]
async fn failovers_plans_and_the_what_if_have_the_verdicts_of_the_table() {
    let (server, place) = (
        ApiServer::new(Options::default()),
        tempfile::tempdir().unwrap(),
    );
    let home = place.path();
    let objects = Vec::from_iter(cases::all().into_iter().flat_map(|case| case.objects));
    std::fs::write(home.join("kubeconfig"), serve(&server, objects).await).unwrap();
    for case in cases::all() {
        let (name, source) = (case.name, &case.source);
        let kind = if case.is_ramen { "drpc" } else { "di" };
        let (workload, mut plans) = (format!("{kind}/default/{name}"), Vec::new());
        // With --from, the workload's recovery plan runs.
        for what in [
            format!("{workload} --ignore-recovery-plans"),
            format!("--from {source}"),
        ] {
            for type_ in ["planned", "unplanned"] {
                plans.push(dr(home, format!("failover {what} --type {type_} --dry-run")).await);
            }
        }
        let mut found = Vec::from_iter(plans.iter().map(|(is_refused, _)| *is_refused));
        assert_eq!(found.pop(), Some(false), "{name}: {}", plans[3].1);
        let run = plans[3].1.to_string();
        found.push(run.contains("Step it will fail") || run.contains("waits for your approval"));
        assert_eq!(found, case.refusals(), "{name}: {plans:#?}");

        let (_, report) = dr(home, format!("whatif --lose site {source}")).await;
        let mut all = report["workloads"].as_array().unwrap().iter();
        let own = all.find(|it| it["workload"] == workload).unwrap();
        assert_eq!(own["verdict"], json!(case.whatif), "{own}");
    }
}
