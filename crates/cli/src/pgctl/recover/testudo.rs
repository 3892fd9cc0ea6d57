//! Rebuilds Testudo's hub. What exists there is left as it is.

mod plan;

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_api::testudo::hub_copy::{self, CLAIM, EPOCH, LABEL, RECOVERING};
use farshore_api::testudo::{API_VERSION, crds, names};
use farshore_chart::{Release, merged};
use farshore_common::object::{annotation, items, name, namespace, text};
use farshore_runtime::Clock;
use serde_json::{Value, json};

pub use self::plan::{Found, Plan};
use crate::cluster::Cluster;
use crate::exit::Exit;
use crate::pgctl::session::Hub;
use crate::tsrctl::{Kubeconfig, endpoint_of};
use crate::wait::{self, Progress, line};
use crate::{install, output, rest};

const CHART: &str = "testudo-operator";
/// The ServiceAccount of `charts/testudo-access.yaml`.
const TOKEN: &str = "/api/v1/namespaces/testudo-access/serviceaccounts/testudo/token";
/// A year, as in the installation guide.
const LIFETIME: u64 = 365 * 24 * 60 * 60;

/// The objects at a path. A kind that is not served has none.
async fn list(cluster: &Cluster, path: &str) -> kube::Result<Vec<Value>> {
    match rest::list(&cluster.client, path).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(Vec::new()),
        listed => listed,
    }
}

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
    let Some(mut found) = Found::of(maps) else {
        return Ok(None);
    };
    found.restores = list(site, &of_velero(&found, "restores")).await?;
    Ok(Some(found))
}

fn of_velero(site: &Found, plural: &str) -> String {
    format!("/apis/velero.io/v1/namespaces/{}/{plural}", site.velero)
}

fn is_unfinished(object: &Value) -> bool {
    !annotation(object, RECOVERING).is_empty()
}

pub struct NewHub<'a> {
    pub hub: &'a Hub,
    pub plan: &'a Plan,
    pub sites: Vec<(&'a Cluster, &'a Found)>,
    pub timeout: Duration,
}

impl NewHub<'_> {
    pub async fn build(&self) -> anyhow::Result<()> {
        let epoch = self.epoch().await?;
        self.operator().await?;
        let mut clusters = Vec::new();
        for cluster in self.plan.of_kind("Cluster") {
            let marked = json!({ "metadata": { "annotations": { EPOCH: epoch.to_string() } } });
            clusters.push(self.begin(&merged(cluster, &marked)).await?);
        }
        for (site, found) in &self.sites {
            claim(site, found, epoch)
                .await
                .map_err(|error| site.failed(error))?;
            self.credential(site, found).await?;
            self.store_secrets(site, found).await?;
        }
        for object in self.plan.objects.iter().filter(|o| o["kind"] != "Cluster") {
            self.create(object).await?;
        }
        for copy in &self.plan.instances {
            self.instance(copy).await?;
        }
        for cluster in &clusters {
            self.finish(cluster).await?;
        }
        self.await_clusters().await
    }

    fn client(&self) -> &kube::Client {
        &self.hub.cluster.client
    }

    /// The epoch that this hub has, or gets. It is the time, so that of two hubs that were each rebuilt from one site,
    /// the later wins.
    async fn epoch(&self) -> anyhow::Result<i64> {
        let mut own = list(&self.hub.cluster, &format!("/apis/{API_VERSION}/clusters")).await?;
        own.retain(|own| self.plan.of_kind("Cluster").any(|c| name(c) == name(own)));
        let seen = self.plan.epoch;
        match own.iter().map(hub_copy::epoch).max() {
            None => Ok(Clock::system().now().as_second().max(seen.saturating_add(1))),
            Some(own) if own >= seen => Ok(own),
            Some(_) => Err(Exit::Refused.because(
                "this cluster has the Testudo objects of an earlier hub, whose roles may be outdated. Select another cluster with --context, or remove them first (docs/operations/losing-the-hub.md#testudo)",
            )),
        }
    }

    /// Polls until `poll` names nothing that it waits for.
    async fn until(
        &self,
        what: &str,
        poll: impl AsyncFn() -> anyhow::Result<Option<String>>,
    ) -> anyhow::Result<()> {
        wait::until(&self.hub.cluster, self.timeout, "", async || {
            let waits = poll().await?;
            let state = if waits.is_some() { "Waiting" } else { "Done" };
            Ok(Progress {
                end: waits.is_none().then_some(()),
                lines: vec![line(what, state, waits)],
            })
        })
        .await
    }

    async fn operator(&self) -> anyhow::Result<()> {
        let definitions = json!(crds::all());
        for definition in items(&definitions) {
            self.create(definition).await?;
        }
        self.until("Testudo's CRDs", async || {
            for definition in items(&definitions) {
                let stored = rest::get(self.client(), &rest::path_of(definition)).await?;
                let mut conditions = items(&stored["status"]["conditions"]);
                if !conditions.any(|c| c["type"] == "Established" && c["status"] == "True") {
                    return Ok(Some(format!("{} is not established", name(definition))));
                }
            }
            Ok(None)
        })
        .await?;
        let path = format!("/apis/apps/v1/deployments?fieldSelector=metadata.name%3D{CHART}");
        let (installed, home) = (
            rest::list(self.client(), &path).await?,
            &self.plan.namespace,
        );
        match installed.first().map(namespace) {
            Some(other) if other != home => Err(Exit::Refused.because(format!(
                "Testudo's operator serves the namespace {other}, but the lost hub used {home}. Install it there"
            ))),
            Some(_) => Ok(()),
            None => {
                let release = Release {
                    name: "testudo".into(),
                    namespace: home.clone(),
                };
                install::chart(&self.hub.cluster, CHART, &release, &self.plan.values).await
            }
        }
    }

    /// Returns the object, whether it is new or not.
    async fn create(&self, manifest: &Value) -> kube::Result<Value> {
        let mut new = manifest.clone();
        if let Some(fields) = new.as_object_mut() {
            fields.remove("status");
        }
        let path = rest::collection_of(manifest) + "?fieldManager=pgctl";
        match rest::create(self.client(), &path, &new).await {
            Err(kube::Error::Api(status)) if status.reason == "AlreadyExists" => {
                rest::get(self.client(), &rest::path_of(manifest)).await
            }
            created => created,
        }
    }

    /// Creates an object with its status, which takes two requests. Without the annotation, the operator would give an
    /// instance the roles of its config in between, and could sync in the wrong direction.
    async fn begin(&self, manifest: &Value) -> kube::Result<Value> {
        let marked = json!({ "metadata": { "annotations": { RECOVERING: "true" } } });
        let object = self.create(&merged(manifest, &marked)).await?;
        if is_unfinished(&object) && manifest["status"].is_object() {
            let status = json!({ "status": manifest["status"] });
            rest::patch(
                self.client(),
                &(rest::path_of(manifest) + "/status"),
                &status,
            )
            .await?;
        }
        Ok(object)
    }

    async fn finish(&self, object: &Value) -> kube::Result<()> {
        if is_unfinished(object) {
            let done = json!({ "metadata": { "annotations": { RECOVERING: null } } });
            rest::patch(self.client(), &rest::path_of(object), &done).await?;
        }
        Ok(())
    }

    async fn instance(&self, copy: &hub_copy::InstanceCopy) -> kube::Result<()> {
        let instance = self.begin(&copy.instance).await?;
        if !is_unfinished(&instance) {
            return Ok(());
        }
        for sync in &copy.syncs {
            let sync = self.begin(&owned(sync.clone(), &instance)).await?;
            if let Some(replicas) = &copy.replicas
                && sync["kind"] == "ResourceSync"
            {
                let record = json!({
                    "apiVersion": "v1", "kind": "ConfigMap",
                    "metadata": { "name": names::replica_record(name(&sync)), "namespace": namespace(&sync) },
                    "data": { "replicas": replicas },
                });
                self.create(&owned(record, &sync)).await?;
            }
            self.finish(&sync).await?;
        }
        self.finish(&instance).await
    }

    async fn create_secret(&self, reference: &Value, data: Value) -> kube::Result<()> {
        let metadata = json!({ "name": reference["name"], "namespace": self.plan.namespace });
        let secret =
            json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data });
        self.create(&secret).await.map(drop)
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
        let request = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": { "expirationSeconds": LIFETIME } });
        let issued = rest::create(&site.client, TOKEN, &request).await;
        let issued = issued.map_err(|error| site.failed(error))?;
        let file = Kubeconfig::new(&endpoint_of(site), text(&issued["status"]["token"]));
        let data = json!({ key: BASE64_STANDARD.encode(file.0) });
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
        self.until("Testudo's operator", async || {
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

fn owned(mut object: Value, owner: &Value) -> Value {
    object["metadata"]["ownerReferences"] = json!([{
        "apiVersion": API_VERSION, "kind": owner["kind"], "name": name(owner), "uid": owner["metadata"]["uid"], "controller": true,
    }]);
    object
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
