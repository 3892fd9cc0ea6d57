//! Installs what a user would have: the foreign kinds and their controllers, classes, object stores, and the charts.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use anyhow::Result;
use farshore_lab::lab::{Lab, LabOptions, STORE_ACCESS_KEY, apply, namespace, secret};
use farshore_lab::objects::{Objects, items, text};
use farshore_lab::processes::account_token;
use farshore_lab::simulators::apps::Apps;
use farshore_lab::topology::CLUSTERS;
use farshore_lab::wait::eventually;
use farshore_velero_sim::S3;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{Kubelets, Options, Ramen, hub, programs_with};
use crate::knobs::Setting;
use crate::simulators::Site;
use crate::{Array, BUCKET, NAMESPACE, Oracle, SITES, Transport, classes, crds, volsync_crds};

const AGENTS: &str = "open-cluster-management-agent";
const WORKER: &str = "klusterlet-work-sa";
const RBAC: &str = "rbac.authorization.k8s.io";

impl Ramen {
    /// Starts a lab with Ramen in it.
    pub(crate) async fn start(
        lab: LabOptions,
        options: Options,
        shutdown: CancellationToken,
    ) -> Result<(Arc<Lab>, Arc<Self>)> {
        let array = Self::prepare(&lab)?;
        let apps = |site| Some(Apps::with(array.driver(site)));
        let mut lab = Lab::start(lab, &apps, shutdown).await?;
        let ramen = Self::install(&mut lab, array, options).await?;
        Ok((Arc::new(lab), ramen))
    }

    /// The array of a lab that is about to start. The [`Apps`] of each site need its [driver](Array::driver).
    pub fn prepare(lab: &LabOptions) -> Result<Array> {
        let array = match &lab.recording {
            Some(recording) => Array::load(&recording.below("array"))?,
            None => Array::default(),
        };
        array.limit(lab);
        Ok(array)
    }

    /// Installs Ramen into a lab that was started with the drivers of this array.
    pub async fn install(lab: &mut Lab, array: Array, options: Options) -> Result<Arc<Self>> {
        let shutdown = lab.shutdown.clone();
        let kubelets = Kubelets::default();
        lab.processes.add(programs_with(kubelets.clone()));
        tokio::spawn(shutdown.run_until_cancelled_owned(array.clone().run()));
        kinds(lab, &options).await?;
        let setting = Arc::<Setting>::default();
        let site = |lab: &Lab, name| site_of(lab, name, &array, &setting);
        let (mut stores, mut profiles) = (BTreeMap::new(), Vec::new());
        let hub = watch::Sender::new("hub");
        let mut endpoints = BTreeMap::new();
        for name in SITES {
            let names = if options.metro {
                &[classes::METRO][..]
            } else {
                &classes::REGIONAL
            };
            let manifests = Vec::from_iter(
                names
                    .iter()
                    .flat_map(|class| classes::manifests(name, class))
                    .chain(classes::general_snapshot_classes()),
            );
            lab.apply_each(name, &manifests).await?;
            site(lab, name).start_storage();
            hub::start_gitops(lab, site(lab, name), hub.subscribe());
            let (store, profile) = store(lab, name).await?;
            endpoints.insert(text(&profile["s3CompatibleEndpoint"]).into(), store.clone());
            stores.insert(name, store);
            profiles.push(profile);
        }
        if options.transport == Transport::Ocm {
            for name in SITES {
                site(lab, name).start_agents(join(lab, name).await?);
            }
            site(lab, "hub").start_registration();
            lab.until_all("hub", "ManagedCluster", "ManagedClusterJoined")
                .await?;
        }
        let oracle = Oracle::start(lab, array.clone(), stores.clone());
        let values = json!({ "config": { "s3StoreProfiles": profiles } });
        lab.write_file(crate::VALUES, &serde_saphyr::to_string(&values)?)?;
        let config = json!({ "s3StoreProfiles": profiles, "volumeUnprotectionEnabled": options.volume_unprotection });
        if options.operators {
            operators(lab, &options, &config, &CLUSTERS).await?;
        }
        oracle.catch_up(lab)?;
        let ramen = Arc::new(Self {
            options,
            config,
            array,
            oracle,
            hub,
            stores,
            setting,
            endpoints,
            veleros: Default::default(),
            kubelets,
            network: Default::default(),
        });
        for site in SITES.iter().filter(|_| ramen.options.velero) {
            ramen.install_velero(lab, site).await?;
        }
        hub::follow_placements(lab, &ramen);
        lab.add_plugin(ramen.clone());
        Ok(ramen)
    }

    /// Installs or upgrades the charts on these clusters of a lab that was started without the operators.
    pub async fn install_operators(&self, lab: &Lab, clusters: &[&str]) -> Result<()> {
        operators(lab, &self.options, &self.config, clusters).await
    }
}

pub(super) fn site_of(
    lab: &Lab,
    name: &'static str,
    array: &Array,
    setting: &Arc<Setting>,
) -> Site {
    let sim = &lab.cluster(name).sim;
    Site {
        name,
        client: sim.client.clone(),
        hub: lab.cluster("hub").sim.client.clone(),
        array: array.clone(),
        shared: sim.apps.as_deref().is_some_and(Apps::is_shared),
        setting: setting.clone(),
        clock: lab.clock.clone(),
        shutdown: lab.shutdown.clone(),
    }
}

async fn kinds(lab: &Lab, options: &Options) -> Result<()> {
    // Generated once for all labs of a process.
    static HUB_CRDS: LazyLock<Value> = LazyLock::new(|| json!(farshore_ramen_api::crds::hub()));
    static SITE_CRDS: LazyLock<Value> =
        LazyLock::new(|| json!(farshore_ramen_api::crds::cluster()));
    for name in CLUSTERS {
        let (peers, own) = match name {
            "hub" => (crds::hub(options.transport), &*HUB_CRDS),
            // A site can become the hub.
            _ => (
                [
                    crds::site(),
                    volsync_crds::snapshots().into(),
                    crds::hub(Transport::Direct),
                ]
                .concat(),
                &*SITE_CRDS,
            ),
        };
        let peers = peers.into_iter().map(farshore_lab::upstream::or_own);
        let mut all = peers.collect::<Result<Vec<_>>>()?;
        // As with `helm upgrade`, a resumed lab gets today's CRDs from the operators.
        if !lab.is_resumed() {
            all.extend(items(own).cloned());
        }
        all.push(namespace(NAMESPACE));
        lab.apply_each(name, &all).await?;
    }
    for name in CLUSTERS {
        lab.until_all(name, "CustomResourceDefinition", "Established")
            .await?;
    }
    Ok(())
}

/// Starts the object store of a site and gives every cluster its Secret. Returns it with its profile.
async fn store(lab: &mut Lab, site: &str) -> Result<(S3, Value)> {
    let name = format!("s3-{site}");
    let secret_key = farshore_runtime::secret::generate(&lab.clock, &name)?;
    let keys =
        json!({ "AWS_ACCESS_KEY_ID": STORE_ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": secret_key });
    for cluster in CLUSTERS {
        lab.apply(cluster, &secret(NAMESPACE, &name, keys.clone()))
            .await?;
    }
    let (store, endpoint) = lab.add_store(&name, BUCKET, &secret_key).await?;
    let profile = json!({
        "s3ProfileName": name, "s3Bucket": BUCKET, "s3Region": "us-east-1", "s3CompatibleEndpoint": endpoint,
        "s3SecretRef": { "name": name, "namespace": NAMESPACE },
    });
    Ok((store, profile))
}

/// Makes a site a ManagedCluster, and returns a client of its work agent. That may handle namespaces, and whatever
/// ClusterRoles with the label `aggregate-to-work` allow.
async fn join(lab: &Lab, site: &str) -> Result<kube::Client> {
    let (admin, hub) = (&lab.cluster(site).admin, &lab.cluster("hub").admin);
    let (version, aggregate) = (
        format!("{RBAC}/v1"),
        json!({ "open-cluster-management.io/aggregate-to-work": "true" }),
    );
    let manifests = vec![
        namespace(AGENTS),
        json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": WORKER, "namespace": AGENTS } }),
        json!({
            "apiVersion": version, "kind": "ClusterRole", "metadata": { "name": "klusterlet-work-namespaces", "labels": aggregate },
            "rules": [{ "apiGroups": [""], "resources": ["namespaces"], "verbs": ["*"] }],
        }),
        json!({
            "apiVersion": version, "kind": "ClusterRole", "metadata": { "name": "klusterlet-work" },
            "aggregationRule": { "clusterRoleSelectors": [{ "matchLabels": aggregate }] },
        }),
        json!({
            "apiVersion": version, "kind": "ClusterRoleBinding", "metadata": { "name": "klusterlet-work" },
            "roleRef": { "apiGroup": RBAC, "kind": "ClusterRole", "name": "klusterlet-work" },
            "subjects": [{ "kind": "ServiceAccount", "name": WORKER, "namespace": AGENTS }],
        }),
    ];
    lab.apply_each(site, &manifests).await?;
    apply(hub, &namespace(site)).await?;
    let clusters = Objects::new(hub, "ManagedCluster", "");
    let cluster = json!({ "metadata": { "name": site }, "spec": { "hubAcceptsClient": true } });
    let cluster = match clusters.get(site).await? {
        Value::Null => clusters.create(cluster).await?,
        joined => joined,
    };
    let system = Objects::new(admin, "Namespace", "")
        .get("kube-system")
        .await?;
    let claims =
        json!({ "clusterClaims": [{ "name": "id.k8s.io", "value": system["metadata"]["uid"] }] });
    clusters.patch_status(&cluster, claims).await?;
    lab.wire
        .own_client(site, &account_token(admin, AGENTS, WORKER).await?)
        .await
}

async fn operators(lab: &Lab, options: &Options, config: &Value, clusters: &[&str]) -> Result<()> {
    let direct = options.transport == Transport::Direct;
    for site in SITES.into_iter().filter(|site| clusters.contains(site)) {
        let (chart, values) = (
            "ramen-dr-cluster",
            json!({ "config": config, "directAccess": direct }),
        );
        lab.install_chart(site, chart, (chart, NAMESPACE), &values)
            .await?;
        if direct {
            let token =
                account_token(&lab.cluster(site).admin, NAMESPACE, "ramen-hub-access").await?;
            let mut access = secret(
                NAMESPACE,
                site,
                json!({ "kubeconfig": lab.wire.kubeconfig(&[(site, &token)])? }),
            );
            access["metadata"]["labels"] = json!({ "ramendr.openshift.io/cluster-access": "true" });
            apply(&lab.cluster("hub").admin, &access).await?;
        } else {
            aggregated(lab, site).await?;
        }
    }
    let transport = if direct { "direct" } else { "ocm" };
    let (chart, values) = (
        "ramen-hub",
        json!({ "config": config, "transport": transport }),
    );
    if clusters.contains(&"hub") {
        lab.install_chart("hub", chart, (chart, NAMESPACE), &values)
            .await?;
    }
    for name in clusters {
        lab.until_all(name, "Deployment", "Available").await?;
    }
    Ok(())
}

/// Waits until the work agent has got permissions from the chart.
async fn aggregated(lab: &Lab, site: &str) -> Result<()> {
    let roles = Objects::new(&lab.cluster(site).admin, "ClusterRole", "");
    eventually(
        &format!("the permissions of the work agent on {site}"),
        || async {
            Ok((items(&roles.get("klusterlet-work").await?["rules"]).len() > 1).then_some(()))
        },
    )
    .await
}
