//! Installs what a user would have: the foreign kinds and their controllers, classes, object stores, and the charts.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Result;
use farshore_chart::{Chart, Release};
use farshore_velero_sim::S3;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::knobs::Setting;
use super::sim::Site;
use super::{Array, BUCKET, NAMESPACE, Options, Oracle, Ramen, SITES, Transport, classes, crds};
use crate::installing::{all_have, expose};
use crate::lab::{CLUSTERS, Lab, apply};
use crate::objects::{Objects, items};
use crate::processes::account_token;
use crate::story::eventually;

const ACCESS_KEY: &str = "lab-access-key";
const AGENTS: &str = "open-cluster-management-agent";
const WORKER: &str = "klusterlet-work-sa";
const RBAC: &str = "rbac.authorization.k8s.io";

impl Ramen {
    pub(crate) async fn install(
        lab: &Lab,
        options: Options,
        array: Array,
        shutdown: &CancellationToken,
    ) -> Result<Arc<Self>> {
        tokio::spawn(
            shutdown
                .clone()
                .run_until_cancelled_owned(array.clone().run()),
        );
        kinds(lab, &options).await?;
        let setting = Arc::<Setting>::default();
        let site = |name| Site {
            name,
            client: lab.cluster(name).sim.client.clone(),
            hub: lab.cluster("hub").sim.client.clone(),
            array: array.clone(),
            setting: setting.clone(),
            clock: lab.clock.clone(),
            shutdown: shutdown.clone(),
        };
        let (mut stores, mut profiles) = (BTreeMap::new(), Vec::new());
        for name in SITES {
            let names = if options.metro {
                &[classes::METRO][..]
            } else {
                &classes::REGIONAL
            };
            apply_each(
                lab,
                name,
                names
                    .iter()
                    .flat_map(|class| classes::manifests(name, class))
                    .collect(),
            )
            .await?;
            site(name).start_storage_and_gitops();
            let (store, profile) = store(lab, name, shutdown).await?;
            stores.insert(name, store);
            profiles.push(profile);
        }
        if options.transport == Transport::Ocm {
            for name in SITES {
                site(name).start_agents(join(lab, name).await?);
            }
            site("hub").start_registration();
            all_have(lab, "hub", "ManagedCluster", "ManagedClusterJoined").await?;
        }
        let oracle = Oracle::start(lab, array.clone());
        if options.operators {
            operators(lab, &options, profiles).await?;
        }
        Ok(Arc::new(Self {
            options,
            array,
            oracle,
            stores,
            setting,
        }))
    }
}

async fn apply_each(lab: &Lab, cluster: &str, manifests: Vec<Value>) -> Result<()> {
    for manifest in &manifests {
        apply(&lab.cluster(cluster).admin, manifest).await?;
    }
    Ok(())
}

fn namespace(name: &str) -> Value {
    json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } })
}

fn secret(name: &str, data: Value) -> Value {
    json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name, "namespace": NAMESPACE }, "stringData": data })
}

async fn kinds(lab: &Lab, options: &Options) -> Result<()> {
    for name in CLUSTERS {
        let admin = &lab.cluster(name).admin;
        let (peers, own) = match name {
            "hub" => (
                crds::hub(admin, options.transport),
                json!(farshore_api::ramen::crds::hub()),
            ),
            _ => (
                crds::site(admin),
                json!(farshore_api::ramen::crds::cluster()),
            ),
        };
        let peers = peers.into_iter().map(crate::upstream::or_own);
        let mut all = peers.collect::<Result<Vec<_>>>()?;
        all.extend(items(&own).cloned().chain([namespace(NAMESPACE)]));
        apply_each(lab, name, all).await?;
    }
    for name in CLUSTERS {
        all_have(lab, name, "CustomResourceDefinition", "Established").await?;
    }
    Ok(())
}

/// Starts the object store of a site and gives every cluster its Secret. Returns it with its profile.
async fn store(lab: &Lab, site: &str, shutdown: &CancellationToken) -> Result<(S3, Value)> {
    let (name, clock) = (format!("s3-{site}"), lab.clock.clone());
    let store = S3::new(Arc::new(move || clock.now()));
    let secret_key = farshore_runtime::secret::generate(&lab.clock, &name)?;
    store.add_user(ACCESS_KEY, &secret_key);
    store.create_bucket(BUCKET);
    let keys = secret(
        &name,
        json!({ "AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": secret_key }),
    );
    for cluster in CLUSTERS {
        apply(&lab.cluster(cluster).admin, &keys).await?;
    }
    let endpoint = expose(lab, &name, &store, shutdown).await?;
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
    apply_each(lab, site, manifests).await?;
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

async fn operators(lab: &Lab, options: &Options, profiles: Vec<Value>) -> Result<()> {
    let config = json!({ "s3StoreProfiles": profiles, "volumeUnprotectionEnabled": options.volume_unprotection });
    let direct = options.transport == Transport::Direct;
    let render = |chart: &str, values: Value| -> Result<Vec<Value>> {
        let release = Release {
            name: chart.into(),
            namespace: NAMESPACE.into(),
        };
        Ok(Chart::embedded(chart)?.render(&release, &values)?)
    };
    for site in SITES {
        apply_each(
            lab,
            site,
            render(
                "ramen-dr-cluster",
                json!({ "config": config, "directAccess": direct }),
            )?,
        )
        .await?;
        if direct {
            let token =
                account_token(&lab.cluster(site).admin, NAMESPACE, "ramen-hub-access").await?;
            let mut access = secret(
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
    apply_each(
        lab,
        "hub",
        render(
            "ramen-hub",
            json!({ "config": config, "transport": transport }),
        )?,
    )
    .await?;
    for name in CLUSTERS {
        all_have(lab, name, "Deployment", "Available").await?;
    }
    Ok(())
}

/// Waits until the work agent has got rights from the chart.
async fn aggregated(lab: &Lab, site: &str) -> Result<()> {
    let roles = Objects::new(&lab.cluster(site).admin, "ClusterRole", "");
    eventually(
        &format!("the rights of the work agent on {site}"),
        || async {
            Ok((items(&roles.get("klusterlet-work").await?["rules"]).len() > 1).then_some(()))
        },
    )
    .await
}
