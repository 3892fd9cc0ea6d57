//! Installs what a user would: an object store, Velero and the operator's access on each site, and the chart.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result};
use farshore_chart::Release;
use farshore_velero_sim::{self as velero, Now, S3, Velero};
use futures::StreamExt;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::{BUCKET, NAMESPACE, Options, Oracle, SITES, Site, Testudo};
use crate::installing::{all_have, expose};
use crate::lab::{Lab, apply};
use crate::objects::{Objects, name_of, namespace_of, text};
use crate::processes::account_token;

const ACCESS: &str = include_str!("../../../../charts/testudo-access.yaml");
const ACCESS_KEY: &str = "lab-access-key";

impl Testudo {
    pub(crate) async fn install(
        lab: &Lab,
        options: Options,
        shutdown: &CancellationToken,
    ) -> Result<Arc<Self>> {
        let clock = lab.clock.clone();
        let now: Now = Arc::new(move || clock.now());
        let store = S3::new(now.clone());
        let secret_key = farshore_runtime::secret::generate(&lab.clock, "store")?;
        store.add_user(ACCESS_KEY, &secret_key);
        store.create_bucket(BUCKET);
        let endpoint = expose(lab, "s3", &store, shutdown).await?;
        let mut registration = repository(&endpoint, &secret_key);
        let mut sites = BTreeMap::new();
        for name in SITES {
            let sim = &lab.cluster(name).sim;
            let apps = sim.apps.clone().context("the lab runs no applications")?;
            // Velero's installation leaves these as they are.
            let definitions = Objects::new(&sim.client, "CustomResourceDefinition", "");
            for own in velero::crds() {
                if definitions.get(name_of(&own)).await?.is_null() {
                    definitions.create(crate::upstream::or_own(own)?).await?;
                }
            }
            velero::install(&sim.client, options.velero.version).await?;
            let (own, client) = (endpoint.clone(), store.client());
            let velero = Velero::new(velero::Options {
                client: sim.client.clone(),
                now: now.clone(),
                nodes: apps.clone(),
                object_store: Arc::new(move |url: &str| {
                    (url.trim_end_matches('/') == own).then(|| client.clone())
                }),
                switches: options.velero.clone(),
                shutdown: shutdown.clone(),
            });
            velero.start();
            sites.insert(
                name,
                Site {
                    velero,
                    apps,
                    powered: true.into(),
                },
            );
            registration.extend(cluster(lab, name).await?);
        }
        let nodes = sites
            .iter()
            .map(|(name, site)| (*name, site.apps.clone()))
            .collect();
        let testudo = Arc::new(Self {
            oracle: Arc::new(Oracle::new(store.clone(), nodes)),
            servers: lab
                .clusters
                .iter()
                .map(|(name, c)| (name.clone(), c.server.clone()))
                .collect(),
            processes: lab.processes.clone(),
            killing: Default::default(),
            store,
            endpoint,
            registration,
            sites,
        });
        let listener = Arc::downgrade(&testudo);
        lab.faults().listen(move |traffic| {
            if let Some(testudo) = listener.upgrade() {
                testudo.hear(traffic);
            }
        });
        if options.operator {
            operator(lab).await?;
        }
        show(
            lab,
            &testudo.oracle,
            "hub",
            ["DataSync", "DisasterInstance"],
        );
        for name in SITES {
            show(
                lab,
                &testudo.oracle,
                name,
                ["PodVolumeBackup", "PodVolumeRestore"],
            );
            all_have(lab, name, "Deployment", "Available").await?;
            all_have(lab, name, "Pod", "Ready").await?;
        }
        Ok(testudo)
    }
}

fn secret(name: &str, data: Value) -> Value {
    json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name, "namespace": NAMESPACE }, "stringData": data })
}

fn repository(endpoint: &str, secret_key: &str) -> Vec<Value> {
    let repository = json!({
        "apiVersion": "testudo.softcdata.com/v1", "kind": "StorageRepository",
        "metadata": { "name": "lab", "namespace": NAMESPACE },
        "spec": {
            "storageType": "s3", "endpoint": endpoint, "region": "us-east-1", "bucket": BUCKET,
            "credentialSecretRef": { "name": "lab-s3" },
        },
    });
    vec![
        secret(
            "lab-s3",
            json!({ "accessKey": ACCESS_KEY, "secretKey": secret_key }),
        ),
        repository,
    ]
}

/// Gives the operator its rights on a site, and returns the Cluster and the Secret by which it gets there.
async fn cluster(lab: &Lab, name: &str) -> Result<[Value; 2]> {
    let admin = &lab.cluster(name).admin;
    let access = serde_saphyr::from_multiple::<Value>(ACCESS)?;
    for manifest in &access {
        apply(admin, manifest).await?;
    }
    let account = access.iter().find(|m| m["kind"] == "ServiceAccount");
    let account = account.context("charts/testudo-access.yaml has no ServiceAccount")?;
    let token = account_token(admin, namespace_of(account), name_of(account)).await?;
    let (kubeconfig, reference) = (
        lab.wire.kubeconfig(&[(name, &token)])?,
        format!("{name}-kubeconfig"),
    );
    let cluster = json!({
        "apiVersion": "testudo.softcdata.com/v1", "kind": "Cluster", "metadata": { "name": name },
        "spec": { "kubeConfigSecretRef": { "name": reference } },
    });
    Ok([
        secret(&reference, json!({ "kubeconfig": kubeconfig })),
        cluster,
    ])
}

async fn operator(lab: &Lab) -> Result<()> {
    let hub = &lab.cluster("hub").admin;
    for definition in farshore_api::testudo::crds::all() {
        apply(hub, &json!(definition)).await?;
    }
    all_have(lab, "hub", "CustomResourceDefinition", "Established").await?;
    apply(
        hub,
        &json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": NAMESPACE } }),
    )
    .await?;
    let release = Release {
        name: "testudo".into(),
        namespace: NAMESPACE.into(),
    };
    for manifest in
        farshore_chart::Chart::embedded("testudo-operator")?.render(&release, &json!({}))?
    {
        apply(hub, &manifest).await?;
    }
    all_have(lab, "hub", "Deployment", "Available").await
}

/// Shows the oracle every change of these kinds: at its commit, or as a watch of a real server brings it.
fn show(lab: &Lab, oracle: &Arc<Oracle>, name: &'static str, kinds: [&'static str; 2]) {
    let (cluster, oracle) = (lab.cluster(name), oracle.clone());
    if let Some(server) = cluster.server.embedded() {
        return server.observe(move |commit| {
            let kind = text(&commit.object["kind"]);
            if !commit.deleted && kinds.contains(&kind) {
                oracle.see(name, kind, commit.object);
            }
        });
    }
    let changes = kinds.map(|kind| Objects::new(&cluster.admin, kind, "").changes());
    let mut changes = futures::stream::select_all(changes);
    tokio::spawn(
        cluster
            .sim
            .shutdown
            .clone()
            .run_until_cancelled_owned(async move {
                while let Some((object, gone)) = changes.next().await {
                    if !gone {
                        oracle.see(name, text(&object["kind"]), &object);
                    }
                }
            }),
    );
}
