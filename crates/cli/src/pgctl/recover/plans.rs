//! Restores the recovery plans and their operator. What exists on the hub is left as it is.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_chart::Release;
use farshore_common::object::text;
use farshore_common::words;
use farshore_plan_api::{NAMESPACE, OPERATOR, RecoveryPlan, SITE_NAMESPACE, crds};
use farshore_plan_core::copies::PlanCopy;
use serde_json::{Value, json};

use super::site::Site;
use crate::pgctl::session::Hub;
use crate::table::{cell, table};
use crate::tsrctl::{Kubeconfig, endpoint_of};
use crate::wait::{self, Progress, line};
use crate::{install, rest};

/// A year, as in the installation guide.
const LIFETIME: u64 = 365 * 24 * 60 * 60;

/// The newest copy of each plan.
pub struct Plans<'a> {
    newest: Vec<&'a PlanCopy>,
    sites: &'a [Site],
}

impl<'a> Plans<'a> {
    pub fn of(sites: &'a [Site]) -> Option<Self> {
        let mut all = Vec::from_iter(sites.iter().flat_map(|site| &site.plans));
        all.sort_by_key(|copy| copy.age());
        let newest = BTreeMap::from_iter(
            all.into_iter()
                .map(|copy| ((&copy.namespace, &copy.name), copy)),
        );
        let newest = Vec::from_iter(newest.into_values());
        (!newest.is_empty()).then_some(Self { newest, sites })
    }

    pub fn manifests(&self) -> Vec<Value> {
        let manifest = |copy: &&PlanCopy| {
            let mut plan = RecoveryPlan::new(&copy.name, copy.spec.clone());
            plan.metadata.namespace = Some(copy.namespace.clone());
            json!(plan)
        };
        self.newest.iter().map(manifest).collect()
    }

    /// The values of the operator's chart.
    fn values(&self) -> &Value {
        let latest = self.newest.iter().max_by_key(|copy| copy.age());
        latest.map_or(&Value::Null, |copy| &copy.values)
    }

    pub fn summary(&self) -> String {
        let rows = self.newest.iter().map(|copy| {
            let steps = &copy.spec.steps;
            vec![
                format!("{}/{}", copy.namespace, copy.name),
                steps.len().to_string(),
                steps
                    .iter()
                    .filter(|step| step.job.is_some())
                    .count()
                    .to_string(),
                cell(copy.spec.test.as_ref().map(|test| &test.schedule)),
            ]
        });
        format!(
            "Found {}. Scheduled tests will run with your permissions. The operator's image is from {}, and that of probes is {}.\n\n{}",
            words::count(self.newest.len(), "recovery plan"),
            text(&self.values()["image"]["registry"]),
            text(&self.values()["probe"]["image"]),
            table("PLAN STEPS JOBS TESTS", rows)
        )
    }

    pub async fn build(&self, hub: &Hub, timeout: Duration) -> anyhow::Result<()> {
        for definition in crds() {
            create(hub, &json!(definition)).await?;
        }
        let path = format!("/apis/apps/v1/deployments?fieldSelector=metadata.name%3D{OPERATOR}");
        if rest::list(&hub.cluster.client, &path).await?.is_empty() {
            let release = Release {
                name: "plans".into(),
                namespace: NAMESPACE.into(),
            };
            install::chart(&hub.cluster, OPERATOR, &release, self.values()).await?;
        }
        for copy in &self.newest {
            install::namespace(&hub.cluster, &copy.namespace).await?;
            self.credentials(hub, copy).await?;
        }
        let plans = self.manifests();
        wait::until(&hub.cluster, timeout, "", async || {
            let mut waits = None;
            for plan in &plans {
                match create(hub, plan).await {
                    // The kind is not served yet, or its webhook has not started.
                    Err(kube::Error::Api(status)) if status.code == 404 || status.code >= 500 => {
                        waits = Some(status.message);
                        break;
                    }
                    created => created?,
                }
            }
            let state = if waits.is_some() { "Waiting" } else { "Done" };
            Ok(Progress {
                end: waits.is_none().then_some(()),
                lines: vec![line("The plan operator", state, waits)],
            })
        })
        .await
    }

    /// Issues a token of the plans' own account on each site that was read. The administrator's access is never stored.
    async fn credentials(&self, hub: &Hub, plan: &PlanCopy) -> anyhow::Result<()> {
        for named in [&plan.spec.primary, &plan.spec.recovery] {
            let is_it = |site: &&Site| {
                let mut copies = site.plans.iter();
                copies.any(|c| {
                    (&c.namespace, &c.name, &c.site) == (&plan.namespace, &plan.name, &named.name)
                })
            };
            let Some((site, secret)) = self
                .sites
                .iter()
                .find(is_it)
                .zip(named.kubeconfig_secret_ref.as_ref())
            else {
                continue;
            };
            let metadata = json!({ "name": secret.name, "namespace": plan.namespace });
            let mut manifest =
                json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata });
            let path = rest::path_of(&manifest);
            let stored = rest::get_opt(&hub.cluster.client, &path).await?;
            if stored.is_some_and(|stored| stored["data"][&secret.key].is_string()) {
                continue;
            }
            let site = &site.cluster;
            let account = format!(
                "{}/{SITE_NAMESPACE}/serviceaccounts/plans/token",
                rest::NAMESPACES
            );
            let request = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": { "expirationSeconds": LIFETIME } });
            let issued = rest::create(&site.client, &account, &request).await;
            let issued = issued.map_err(|error| site.failed(error))?;
            let file = Kubeconfig::new(&endpoint_of(site), text(&issued["status"]["token"]));
            manifest["data"] = json!({ &secret.key: BASE64_STANDARD.encode(file.0) });
            // Both sites may share one Secret, each with its own key.
            let path = format!("{path}?fieldManager=pgctl-{}", named.name);
            rest::apply(&hub.cluster.client, &path, &manifest).await?;
        }
        Ok(())
    }

    pub fn next_steps(&self, hub: &Hub) -> String {
        let lines = self.newest.iter().map(|plan| {
            let is_read = |name: &str| {
                self.sites
                    .iter()
                    .flat_map(|s| &s.plans)
                    .any(|c| c.site == name)
            };
            let (primary, recovery) = (&plan.spec.primary.name, &plan.spec.recovery.name);
            let to = if is_read(recovery) { recovery } else { primary };
            let (namespace, name) = (&plan.namespace, &plan.name);
            if is_read(primary) && is_read(recovery) {
                return format!("Plan {name} is restored.");
            }
            let start = format!(
                "run start {name} --namespace {namespace} --mode unplanned --to {to} --wait"
            );
            format!(
                "Plan {name} is restored. To fail over in its order instead, run: {}",
                hub.command(&start)
            )
        });
        Vec::from_iter(lines).join("\n")
    }
}

async fn create(hub: &Hub, manifest: &Value) -> kube::Result<()> {
    let path = rest::collection_of(manifest) + "?fieldManager=pgctl";
    match rest::create(&hub.cluster.client, &path, manifest).await {
        Err(kube::Error::Api(status)) if status.reason == "AlreadyExists" => Ok(()),
        created => created.map(drop),
    }
}
