//! Installs what a user would: an object store, Velero and the operator's access on each site, and the chart.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use anyhow::{Context, Result};
use farshore_lab::lab::{Lab, LabOptions, STORE_ACCESS_KEY, documents, namespace, secret};
use farshore_lab::objects::{Objects, condition, items, name_of, namespace_of, text};
use farshore_lab::processes::account_token;
use farshore_lab::simulators::apps::{Apps, POD_SECURITY};
use farshore_lab::simulators::{Sim, quotas};
use farshore_lab::topology::{class_of, mirrored, registry_of};
use farshore_velero_sim::{self as velero, Now, Velero};
use futures::StreamExt;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::nodes::SiteNodes;
use super::{Options, Site, Testudo, programs_with};
use crate::{BUCKET, NAMESPACE, Oracle, REGISTRATION, SITES};
use farshore_lab::simulators::exec::Kubelets;

const ACCESS: &str = include_str!("../../charts/testudo-access.yaml");

impl Testudo {
    /// Starts a lab with Testudo in it.
    pub(crate) async fn start(
        lab: LabOptions,
        options: Options,
        shutdown: CancellationToken,
    ) -> Result<(Arc<Lab>, Arc<Self>)> {
        let mut lab = Lab::start(lab, &|_| Some(Apps::default()), shutdown).await?;
        let testudo = Self::install(&mut lab, options).await?;
        Ok((Arc::new(lab), testudo))
    }

    /// Installs Testudo into a lab whose sites have [`Apps`].
    pub async fn install(lab: &mut Lab, mut options: Options) -> Result<Arc<Self>> {
        let kubelets = Kubelets::default();
        lab.processes.add(programs_with(kubelets.clone()));
        let clock = lab.clock.clone();
        let now: Now = Arc::new(move || clock.now());
        let secret_key = farshore_runtime::secret::generate(&lab.clock, "store")?;
        let (store, endpoint) = lab.add_store("s3", BUCKET, &secret_key).await?;
        let mut registration = repository(&endpoint, &secret_key);
        let mut sites = BTreeMap::new();
        options.velero.follows_deployment |= options.without_velero;
        let home = options
            .velero
            .namespace
            .as_deref()
            .unwrap_or(velero::NAMESPACE);
        for name in SITES {
            let sim = &lab.cluster(name).sim;
            let apps = sim.apps.clone().context("the lab runs no applications")?;
            quotas::start(sim);
            lab.apply_all(name, POD_SECURITY).await?;
            // A recording has the password of its repositories.
            if !lab.is_resumed() {
                let password = json!({ "repository-password": "the lab's own" });
                let own = [
                    namespace(home),
                    secret(home, "velero-repo-credentials", password),
                ];
                lab.apply_each(name, &own).await?;
            }
            if options.without_velero {
                run_crd_jobs(sim.clone(), home);
            } else {
                // Velero's installation leaves these as they are.
                install_crds(sim).await?;
                velero::install_in(&sim.client, home, options.velero.version).await?;
            }
            // Another engine may use this Velero with its own stores.
            let wire = lab.wire.clone();
            let velero = Velero::new(velero::Options {
                client: sim.client.clone(),
                now: now.clone(),
                nodes: Arc::new(SiteNodes {
                    site: name,
                    apps: apps.clone(),
                    profile: lab.profile,
                    bandwidth: lab.bandwidth.clone(),
                }),
                object_store: Arc::new(move |url: &str| wire.store_at(url)),
                switches: options.velero.clone(),
                shutdown: lab.shutdown.clone(),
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
            registration.extend(cluster(lab, name, home).await?);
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
            kills: Default::default(),
            allows_forbidden: false.into(),
            store,
            endpoint,
            registration,
            kubelets,
            sites,
        });
        let listener = Arc::downgrade(&testudo);
        lab.faults().listen(move |traffic| {
            if let Some(testudo) = listener.upgrade() {
                testudo.on_response(traffic);
            }
        });
        lab.add_plugin(testudo.clone());
        if options.operator {
            operator(lab).await?;
        }
        observe(
            lab,
            &testudo.oracle,
            "hub",
            ["DataSync", "DisasterInstance"],
        );
        for name in SITES {
            observe(
                lab,
                &testudo.oracle,
                name,
                ["PodVolumeBackup", "PodVolumeRestore"],
            );
            // A recording may have pods that have completed, or that wait for an operator.
            if !lab.is_resumed() {
                lab.until_all(name, "Deployment", "Available").await?;
                lab.until_all(name, "Pod", "Ready").await?;
            }
        }
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": testudo.registration });
        lab.write_file(REGISTRATION, &serde_saphyr::to_string(&list)?)?;
        testudo.oracle.catch_up(lab)?;
        Ok(testudo)
    }

    /// From now on the oracle checks the statuses of a hub on this cluster, and no longer those of the old one.
    pub fn move_hub(&self, lab: &Lab, cluster: &'static str) {
        self.oracle.move_hub(cluster);
        observe(lab, &self.oracle, cluster, ["DataSync", "DisasterInstance"]);
    }
}

async fn install_crds(sim: &Sim) -> Result<()> {
    for own in velero::crds() {
        sim.install_crd(own).await?;
    }
    Ok(())
}

/// Gives a Job that runs `velero install --crds-only` its effect, when it completes.
fn run_crd_jobs(sim: Arc<Sim>, namespace: &str) {
    let mut jobs = Objects::new(&sim.client, "Job", namespace).changes();
    tokio::spawn(sim.shutdown.clone().run_until_cancelled_owned(async move {
        while let Some((job, gone)) = jobs.next().await {
            let args = &job["spec"]["template"]["spec"]["containers"][0]["args"];
            if !gone
                && condition(&job, "Complete")["status"] == "True"
                && items(args).any(|arg| arg == "--crds-only")
            {
                install_crds(&sim).await?;
            }
        }
        anyhow::Ok(())
    }));
}

fn repository(endpoint: &str, secret_key: &str) -> Vec<Value> {
    let repository = json!({
        "apiVersion": "testudo.softcdata.com/v1", "kind": "StorageRepository",
        "metadata": { "name": "lab", "namespace": NAMESPACE },
        "spec": {
            "storageType": "s3", "endpoint": endpoint, "region": "us-east-1", "bucket": BUCKET,
            "credentialSecretRef": { "name": "lab-s3" }, "allowPlainHTTP": true,
        },
    });
    vec![
        secret(
            NAMESPACE,
            "lab-s3",
            json!({ "accessKey": STORE_ACCESS_KEY, "secretKey": secret_key }),
        ),
        repository,
    ]
}

/// Gives the operator its permissions on a site, and returns the Cluster and the Secret by which it gets there.
async fn cluster(lab: &Lab, name: &str, velero_namespace: &str) -> Result<[Value; 2]> {
    let admin = &lab.cluster(name).admin;
    let access = documents(&ACCESS.replace(
        "namespace: velero\n",
        &format!("namespace: {velero_namespace}\n"),
    ))?;
    lab.apply_each(name, &access).await?;
    let account = access.iter().find(|m| m["kind"] == "ServiceAccount");
    let account = account.context("charts/testudo-access.yaml has no ServiceAccount")?;
    let token = account_token(admin, namespace_of(account), name_of(account)).await?;
    let (kubeconfig, reference) = (
        lab.wire.kubeconfig(&[(name, &token)])?,
        format!("{name}-kubeconfig"),
    );
    let site = json!({
        "storageClasses": { "default": class_of(name) }, "registries": { "own": registry_of(name) },
        "helperImage": mirrored(name, "docker.io/library/busybox:1.36"),
    });
    let mut cluster = json!({
        "apiVersion": "testudo.softcdata.com/v1", "kind": "Cluster", "metadata": { "name": name },
        "spec": { "kubeConfigSecretRef": { "name": reference }, "site": site },
    });
    if velero_namespace != velero::NAMESPACE {
        cluster["spec"]["veleroNamespace"] = json!(velero_namespace);
    }
    Ok([
        secret(NAMESPACE, &reference, json!({ "kubeconfig": kubeconfig })),
        cluster,
    ])
}

async fn operator(lab: &Lab) -> Result<()> {
    // Generated once for all labs of a process.
    static CRDS: LazyLock<Vec<Value>> = LazyLock::new(|| {
        Vec::from_iter(
            farshore_testudo_api::crds::all()
                .iter()
                .map(|crd| json!(crd)),
        )
    });
    // Helm installs CRDs, but leaves their upgrade to the operator.
    if !lab.is_resumed() {
        lab.apply_each("hub", &CRDS).await?;
        lab.until_all("hub", "CustomResourceDefinition", "Established")
            .await?;
    }
    lab.install_chart(
        "hub",
        "testudo-operator",
        ("testudo", NAMESPACE),
        &json!({}),
    )
    .await?;
    lab.until_all("hub", "Deployment", "Available").await
}

/// Shows the oracle every change of these kinds: at its commit, or as a watch of a real server brings it.
fn observe(lab: &Lab, oracle: &Arc<Oracle>, name: &'static str, kinds: [&'static str; 2]) {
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
