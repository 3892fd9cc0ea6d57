//! Rebuilds Testudo's hub. What exists there is left as it is.

mod plan;

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_api::testudo::hub_copy::{self, CLAIM, EPOCH, LABEL, RECOVERING};
use farshore_api::testudo::{API_VERSION, crds, names};
use farshore_chart::{Release, merged};
use farshore_common::object::{name, namespace, text};
use serde_json::{Value, json};

pub use self::plan::{Found, Plan};
use super::restore::{self, Restore, list, owned, token};
use crate::cluster::Cluster;
use crate::pgctl::session::Hub;
use crate::{output, rest};

const CHART: &str = "testudo-operator";

/// What a site has of Testudo.
pub async fn read(site: &Cluster) -> kube::Result<Option<Found>> {
    let path = format!("/api/v1/configmaps?labelSelector={LABEL}");
    let maps = match list(site, &path).await {
        // Such as a zone's own credential, which is enough for Site Recovery.
        Err(kube::Error::Api(status)) if status.code == 403 => {
            output::note(&format!(
                "note: {} may not list ConfigMaps, so Testudo is not looked for there.",
                site.name
            ));
            return Ok(None);
        }
        listed => listed?,
    };
    let has_maps = !maps.is_empty();
    let Some(mut found) = Found::of(maps) else {
        if has_maps {
            restore::warn_of_missing_copy(site, "Testudo's hub", "what-testudos-sites-keep");
        }
        return Ok(None);
    };
    found.restores = list(site, &of_velero(&found, "restores")).await?;
    found.backups = list(site, &of_velero(&found, "backups")).await?;
    Ok(Some(found))
}

/// Refuses a cluster that was an earlier hub.
pub async fn epoch(hub: &Cluster, plan: &Plan) -> anyhow::Result<i64> {
    let mut own = list(hub, &format!("/apis/{API_VERSION}/clusters")).await?;
    own.retain(|own| plan.of_kind("Cluster").any(|c| name(c) == name(own)));
    restore::epoch("Testudo", own.iter().map(hub_copy::epoch).max(), plan.epoch)
}

fn of_velero(site: &Found, plural: &str) -> String {
    format!("/apis/velero.io/v1/namespaces/{}/{plural}", site.velero)
}

pub struct NewHub<'a> {
    pub hub: &'a Hub,
    pub plan: &'a Plan,
    pub sites: Vec<(&'a Cluster, &'a Found)>,
    pub timeout: Duration,
}

impl NewHub<'_> {
    pub async fn build(&self) -> anyhow::Result<()> {
        let epoch = epoch(&self.hub.cluster, self.plan).await?;
        self.operator().await?;
        let mut clusters = Vec::new();
        for cluster in self.plan.of_kind("Cluster") {
            let marked = json!({ "metadata": { "annotations": { EPOCH: epoch.to_string() } } });
            let stored = self.restore().begin(&merged(cluster, &marked)).await?;
            if hub_copy::epoch(&stored) < epoch {
                rest::patch(self.client(), &rest::path_of(cluster), &marked).await?;
            }
            clusters.push(stored);
        }
        for (site, found) in &self.sites {
            claim(site, found, epoch)
                .await
                .map_err(|error| site.failed(error))?;
            self.credential(site, found).await?;
            self.store_secrets(site, found).await?;
        }
        for object in self.plan.objects.iter().filter(|o| o["kind"] != "Cluster") {
            self.restore().create(object).await?;
        }
        for copy in &self.plan.instances {
            self.instance(copy).await?;
        }
        for cluster in &clusters {
            self.restore().finish(cluster).await?;
        }
        self.await_clusters().await
    }

    fn client(&self) -> &kube::Client {
        &self.hub.cluster.client
    }

    fn restore(&self) -> Restore<'_> {
        Restore {
            hub: &self.hub.cluster,
            timeout: self.timeout,
            unfinished: RECOVERING,
        }
    }

    async fn operator(&self) -> anyhow::Result<()> {
        let restore = self.restore();
        restore
            .definitions("Testudo's CRDs", &json!(crds::all()))
            .await?;
        let release = Release {
            name: "testudo".into(),
            namespace: self.plan.namespace.clone(),
        };
        restore
            .operator("Testudo", CHART, &release, &self.plan.values)
            .await
    }

    async fn instance(&self, copy: &hub_copy::InstanceCopy) -> kube::Result<()> {
        let instance = self.restore().begin(&copy.instance).await?;
        if !self.restore().is_unfinished(&instance) {
            return Ok(());
        }
        for sync in &copy.syncs {
            let sync = self
                .restore()
                .begin(&owned(sync.clone(), &instance))
                .await?;
            if let Some(replicas) = &copy.replicas
                && sync["kind"] == "ResourceSync"
            {
                let record = json!({
                    "apiVersion": "v1", "kind": "ConfigMap",
                    "metadata": { "name": names::replica_record(name(&sync)), "namespace": namespace(&sync) },
                    "data": { "replicas": replicas },
                });
                self.restore().create(&owned(record, &sync)).await?;
            }
            self.restore().finish(&sync).await?;
        }
        self.restore().finish(&instance).await
    }

    async fn create_secret(&self, reference: &Value, data: Value) -> kube::Result<()> {
        let metadata = json!({ "name": reference["name"], "namespace": self.plan.namespace });
        let secret =
            json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data });
        self.restore().create(&secret).await.map(drop)
    }

    /// Issues a token of Testudo's own account. The administrator's access is never stored.
    async fn credential(&self, site: &Cluster, found: &Found) -> anyhow::Result<()> {
        let mut clusters = self.plan.of_kind("Cluster");
        let Some(cluster) = clusters.find(|c| name(c) == found.index.cluster) else {
            return Ok(());
        };
        let reference = &cluster["spec"]["kubeConfigSecretRef"];
        let (home, secret) = (&self.plan.namespace, text(&reference["name"]));
        let key = reference["key"].as_str().unwrap_or("kubeconfig");
        let path = format!("{}/{home}/secrets/{secret}", rest::NAMESPACES);
        let stored = rest::get_opt(self.client(), &path).await?;
        if stored.as_ref().is_some_and(|s| s["data"][key].is_string()) {
            return Ok(());
        }
        // The ServiceAccount of `charts/testudo-access.yaml`.
        let file = token(site, "testudo-access", "testudo").await?;
        let data = json!({ key: BASE64_STANDARD.encode(file) });
        match stored {
            // Both clusters may share one Secret.
            Some(_) => drop(rest::patch(self.client(), &path, &json!({ "data": data })).await?),
            None => self.create_secret(reference, data).await?,
        }
        Ok(())
    }

    /// The site's Velero has the keys and the CA of each bucket.
    async fn store_secrets(&self, site: &Cluster, found: &Found) -> anyhow::Result<()> {
        let secret = names::CREDENTIALS_SECRET;
        let path = format!("{}/{}/secrets/{secret}", rest::NAMESPACES, found.velero);
        let locations = of_velero(found, "backupstoragelocations");
        let read = futures::try_join!(rest::get_opt(&site.client, &path), list(site, &locations));
        let (files, locations) = read.map_err(|error| site.failed(error))?;
        let files = files.unwrap_or_default();
        for repository in self.plan.of_kind("StorageRepository") {
            let (own, spec) = (name(repository), &repository["spec"]);
            if let Some(keys) = plan::keys(text(&files["data"][own])) {
                self.create_secret(&spec["credentialSecretRef"], keys)
                    .await?;
            }
            let authority = (locations.iter().map(|location| &location["spec"]))
                .filter(|location| location["credential"]["key"] == own)
                .find_map(|location| location["objectStorage"]["caCert"].as_str());
            if let Some(authority) = authority
                && !text(&spec["caSecretRef"]["name"]).is_empty()
            {
                self.create_secret(&spec["caSecretRef"], json!({ "ca.crt": authority }))
                    .await?;
            }
        }
        Ok(())
    }

    /// Not until they are Ready: a failover needs no Velero.
    async fn await_clusters(&self) -> anyhow::Result<()> {
        self.restore()
            .until("Testudo's operator", async || {
                for (_, found) in &self.sites {
                    let path = format!("/apis/{API_VERSION}/clusters/{}", found.index.cluster);
                    let status = rest::get(self.client(), &path).await?["status"].take();
                    if status["k8sVersion"].is_null() {
                        let home = &self.plan.namespace;
                        let silent = format!("it has not started. Run: kubectl -n {home} get pods");
                        return Ok(Some(status["message"].as_str().map_or(silent, Into::into)));
                    }
                }
                Ok(None)
            })
            .await
    }
}

/// Makes the site refuse every older hub. A conflict if another hub has claimed it since it was read.
async fn claim(site: &Cluster, found: &Found, epoch: i64) -> kube::Result<()> {
    let mut claim = json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": { "name": CLAIM, "namespace": found.velero, "labels": { LABEL: "true" }, "annotations": { EPOCH: epoch.to_string() } },
    });
    match found.map(CLAIM) {
        Some(old) if hub_copy::epoch(old) >= epoch => {}
        Some(old) => {
            claim["metadata"]["resourceVersion"] = old["metadata"]["resourceVersion"].clone();
            rest::patch(&site.client, &rest::path_of(&claim), &claim).await?;
        }
        None => drop(rest::create(&site.client, &rest::collection_of(&claim), &claim).await?),
    }
    Ok(())
}
