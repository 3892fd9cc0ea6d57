//! Rebuilds Ramen's hub. What exists there is left as it is.

mod plan;

use std::collections::BTreeSet;

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_api::ramen::hub_copy::{self, Application, EPOCH, HubCopy, RECOVERING};
use farshore_api::ramen::meta::{NAMESPACE, labels};
use farshore_api::ramen::{API_VERSION, config, crds};
use farshore_chart::{Release, merged};
use farshore_common::object::{items, name, namespace, path, text};
use serde_json::{Value, json};

pub use self::plan::{Found, Plan};
use super::restore::{self, Restore, list, owned, token};
use crate::cluster::{Cluster, host};
use crate::exit::Exit;
use crate::{install, output, rest};

/// The chart, its Deployment and its release. A site has the release `ramen` already.
const CHART: &str = "ramen-hub";
/// The ServiceAccount that the value `directAccess` creates on a site.
const ACCOUNT: &str = "ramen-hub-access";
/// What the transport `ocm` reads and writes.
const OCM: [&str; 3] = [
    "/apis/cluster.open-cluster-management.io/v1/managedclusters",
    "/apis/work.open-cluster-management.io/v1/manifestworks",
    "/apis/view.open-cluster-management.io/v1beta1/managedclusterviews",
];

/// What a site has of Ramen.
pub async fn read(site: &Cluster) -> kube::Result<Option<Found>> {
    let configs = match list(site, &all("drclusterconfigs")).await {
        // Such as a zone's own credential, which is enough for Site Recovery.
        Err(kube::Error::Api(status)) if status.code == 403 => {
            output::note(&format!(
                "note: {} may not list DRClusterConfigs, so Ramen is not looked for there.",
                site.name
            ));
            return Ok(None);
        }
        listed => listed?,
    };
    let copies = configs.into_iter().map(|it| (HubCopy::of(&it), it));
    let newest = copies.max_by_key(|(copy, _)| copy.as_ref().map(|it| it.epoch));
    let vrgs = list(site, &all("volumereplicationgroups")).await?;
    if !vrgs.is_empty() && !matches!(newest, Some((Some(_), _))) {
        restore::warn_of_missing_copy(site, "Ramen's hub", "what-ramens-sites-keep");
    }
    let Some((copy, config)) = newest else {
        return Ok(None);
    };
    let settings = format!(
        "/api/v1/configmaps?fieldSelector=metadata.name%3D{}",
        config::CLUSTER
    );
    let settings = list(site, &settings).await?;
    Ok(Some(Found {
        config,
        namespace: settings.first().map_or(NAMESPACE, namespace).into(),
        vrgs,
        copy,
    }))
}

/// Refuses a cluster that was an earlier hub.
pub async fn epoch(hub: &Cluster, plan: &Plan) -> anyhow::Result<i64> {
    let mut own = list(hub, &all("drclusters")).await?;
    own.retain(|own| plan.hub.clusters.iter().any(|c| name(c) == name(own)));
    restore::epoch(
        "Ramen",
        own.iter().map(hub_copy::epoch).max(),
        plan.hub.epoch,
    )
}

fn all(plural: &str) -> String {
    format!("/apis/{API_VERSION}/{plural}")
}

fn with_epoch(epoch: i64) -> Value {
    json!({ "metadata": { "annotations": { EPOCH: epoch.to_string() } } })
}

pub struct NewHub<'a> {
    restore: Restore<'a>,
    plan: &'a Plan,
    sites: Vec<(&'a Cluster, &'a Found)>,
}

impl<'a> NewHub<'a> {
    pub fn new(
        hub: &'a Cluster,
        plan: &'a Plan,
        sites: Vec<(&'a Cluster, &'a Found)>,
        timeout: std::time::Duration,
    ) -> Self {
        let restore = Restore {
            hub,
            timeout,
            unfinished: RECOVERING,
        };
        Self {
            restore,
            plan,
            sites,
        }
    }

    pub async fn build(&self) -> anyhow::Result<()> {
        let (restore, copy) = (&self.restore, &self.plan.hub);
        self.require_kinds().await?;
        let epoch = epoch(restore.hub, self.plan).await?;
        restore
            .definitions("Ramen's CRDs", &json!(crds::hub()))
            .await?;
        let release = Release {
            name: CHART.into(),
            namespace: copy.namespace.clone(),
        };
        restore
            .operator("Ramen", CHART, &release, &copy.values)
            .await?;
        let mut clusters = Vec::new();
        for manifest in &copy.clusters {
            let cluster = restore.begin(&merged(manifest, &with_epoch(epoch))).await?;
            if hub_copy::epoch(&cluster) < epoch {
                rest::patch(self.client(), &rest::path_of(manifest), &with_epoch(epoch)).await?;
            }
            clusters.push(cluster);
        }
        for (site, found) in &self.sites {
            let claimed = claim(site, found, epoch).await;
            claimed.map_err(|error| site.failed(error))?;
            self.store_secrets(site, found).await?;
            if self.plan.is_direct() {
                self.credential(site, found).await?;
            }
        }
        for policy in &copy.policies {
            restore.finish(&restore.begin(policy).await?).await?;
        }
        for application in &copy.applications {
            self.application(application).await?;
        }
        for cluster in &clusters {
            restore.finish(cluster).await?;
        }
        self.await_operator().await
    }

    fn client(&self) -> &kube::Client {
        &self.restore.hub.client
    }

    /// These CRDs are Open Cluster Management's, and are not ours to install.
    async fn require_kinds(&self) -> anyhow::Result<()> {
        let applications = self.plan.hub.applications.iter();
        let placements = applications
            .map(|it| &it.placement)
            .filter(|it| !it.is_null());
        let kinds = placements.flat_map(|it| {
            let decided = (it["kind"] == "Placement").then_some("PlacementDecision");
            let kinds = [text(&it["kind"])].into_iter().chain(decided);
            kinds.map(|kind| json!({ "apiVersion": it["apiVersion"], "kind": kind }))
        });
        let mut needed = BTreeSet::from_iter(kinds.map(|kind| rest::collection_of(&kind)));
        if !self.plan.is_direct() {
            needed.extend(OCM.map(String::from));
        }
        for path in needed {
            let listed = rest::get(self.client(), &format!("{path}?limit=1")).await;
            if matches!(&listed, Err(kube::Error::Api(status)) if status.code == 404) {
                return Err(Exit::Refused.because(format!(
                    "Ramen's hub needs {path}, which this cluster does not serve. Install Open Cluster Management first (docs/operations/losing-the-hub.md#ramen)"
                )));
            }
            listed?;
        }
        Ok(())
    }

    async fn application(&self, copy: &Application) -> anyhow::Result<()> {
        let restore = &self.restore;
        // An application that the hub has may have moved since the copy.
        let known = rest::get_opt(self.client(), &rest::path_of(&copy.drpc)).await?;
        if known.is_some_and(|drpc| !restore.is_unfinished(&drpc)) {
            return Ok(());
        }
        install::namespace(restore.hub, namespace(&copy.drpc)).await?;
        let drpc = restore.begin(&copy.drpc).await?;
        if !copy.placement.is_null() {
            let placement = self.decided(&copy.placement).await?;
            // A second decision would make the DRPC invalid.
            if !copy.decision.is_null() && !self.has_other_decision(copy).await? {
                self.decided(&owned(copy.decision.clone(), &placement))
                    .await?;
            }
        }
        Ok(restore.finish(&drpc).await?)
    }

    /// Creates a placement or a decision, and gives it its entries unless it has some.
    async fn decided(&self, manifest: &Value) -> kube::Result<Value> {
        let object = self.restore.create(manifest).await?;
        if items(&object["status"]["decisions"]).next().is_none() {
            self.restore.write_status(manifest).await?;
        }
        Ok(object)
    }

    async fn has_other_decision(&self, copy: &Application) -> kube::Result<bool> {
        let (all, key) = (rest::collection_of(&copy.decision), labels::PLACEMENT);
        let path = format!("{all}?labelSelector={key}%3D{}", name(&copy.placement));
        let decisions = rest::list(self.client(), &path).await?;
        Ok(decisions.iter().any(|it| name(it) != name(&copy.decision)))
    }

    fn secret(&self, name: &str, data: &Value) -> Value {
        let metadata = json!({ "name": name, "namespace": self.plan.hub.namespace });
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data })
    }

    /// Issues a token of the hub's own account. The administrator's access is never stored.
    async fn credential(&self, site: &Cluster, found: &Found) -> anyhow::Result<()> {
        let mut secret = self.secret(found.name(), &json!({}));
        if rest::get_opt(self.client(), &rest::path_of(&secret))
            .await?
            .is_some()
        {
            return Ok(());
        }
        let file = token(site, &found.namespace, ACCOUNT).await?;
        secret["data"]["kubeconfig"] = BASE64_STANDARD.encode(file).into();
        secret["metadata"]["labels"][labels::CLUSTER_ACCESS] = "true".into();
        self.restore.create(&secret).await?;
        // The operator watches no Secret, and would look again only after a minute.
        let cluster = format!("{}/{}", all("drclusters"), found.name());
        let now = host::clock().now().to_string();
        let wake = json!({ "metadata": { "annotations": { hub_copy::ACCESS_STORED_AT: now } } });
        rest::patch(self.client(), &cluster, &wake).await?;
        Ok(())
    }

    /// Each site has the keys of all stores.
    async fn store_secrets(&self, site: &Cluster, found: &Found) -> anyhow::Result<()> {
        let profiles = items(&self.plan.hub.values["config"]["s3StoreProfiles"]);
        let names = profiles.map(|profile| text(&profile["s3SecretRef"]["name"]));
        for own in names.filter(|own| farshore_common::text::is_name(own)) {
            let path = format!("{}/{}/secrets/{own}", rest::NAMESPACES, found.namespace);
            let stored = rest::get_opt(&site.client, &path).await;
            if let Some(stored) = stored.map_err(|error| site.failed(error))? {
                self.restore
                    .create(&self.secret(own, &stored["data"]))
                    .await?;
            }
        }
        Ok(())
    }

    /// A DRPC without a record takes only an action that is set after its first reconcile.
    async fn await_operator(&self) -> anyhow::Result<()> {
        let home = &self.plan.hub.namespace;
        let waits = async || {
            let drpcs = rest::list(self.client(), &all("drplacementcontrols")).await?;
            let is_new = |it: &&Value| items(&it["status"]["conditions"]).next().is_none();
            let own = |it: &&Value| {
                let mut restored = self.plan.hub.applications.iter();
                restored.any(|copy| path(&copy.drpc) == path(it))
            };
            let is_starting = |it: &&Value| it["status"]["conditions"][0]["reason"] == "Initiating";
            let waiting = (drpcs.iter().filter(own))
                .find(|it| is_new(it) || (self.plan.is_direct() && is_starting(it)));
            Ok(waiting.map(|drpc| {
                format!(
                    "it has not reconciled DRPC {}. Run: kubectl -n {home} get pods",
                    path(drpc)
                )
            }))
        };
        self.restore.until("Ramen's operator", waits).await
    }
}

/// Makes every older hub leave the site alone. The object is read again: the old hub may have rewritten its copy.
async fn claim(site: &Cluster, found: &Found, epoch: i64) -> kube::Result<()> {
    let path = format!("{}/{}", all("drclusterconfigs"), found.name());
    let config = rest::get(&site.client, &path).await?;
    if hub_copy::epoch(&config) < epoch {
        let mut claim = with_epoch(epoch);
        claim["metadata"]["resourceVersion"] = config["metadata"]["resourceVersion"].clone();
        rest::patch(&site.client, &path, &claim).await?;
    }
    Ok(())
}
