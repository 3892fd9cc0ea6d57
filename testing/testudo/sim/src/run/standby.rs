//! What the application needs beside its namespace, and what others do to its standby.

use farshore_lab::objects::{items, text};
use farshore_lab::topology::peer_of;
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use farshore_simulation::steps::retry;
use farshore_testudo_api::operation::OperationType::SyncResource;
use farshore_testudo_lab::{App, SITES};
use serde_json::{Value, json};

use super::TestudoRun;
use crate::{CLASS, FOREIGN, SHOP};

/// A ConfigMap of the application that no pod needs.
const BANNER: &str = "banner";

impl TestudoRun {
    /// Starts the application on east, with what it needs on both sites.
    pub(super) async fn deploy(&self) -> anyhow::Result<()> {
        let mut app = App::new(SHOP).deployment("web");
        if self.checkpoint.database {
            app = App::shop();
            app.manifest("StatefulSet", "db")["spec"]["persistentVolumeClaimRetentionPolicy"] =
                json!({ "whenScaled": "Delete" });
        }
        app.pod_spec("Deployment", "web")["priorityClassName"] = json!(CLASS);
        app = app.with(
            json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": BANNER } }),
        );
        for site in SITES {
            self.user.apply(site, &class()).await?;
        }
        if self.checkpoint.cluster_resources {
            app = app.with(json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": "reader" } }));
            let binding = json!({
                "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": { "name": "shop-reader" },
                "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view" },
                "subjects": [{ "kind": "ServiceAccount", "name": "reader", "namespace": SHOP }],
            });
            self.user.apply("east", &binding).await?;
        }
        self.user.deploy("east", &app).await
    }

    pub(super) async fn intrude(&self) -> Result<(), Broken> {
        let (primary, standby) = (self.primary(), peer_of(self.primary()));
        for site in [primary, standby] {
            let maps = self.user.objects(site, "ConfigMap", SHOP);
            retry(|| maps.delete(BANNER)).await?;
        }
        let labels = json!({ FOREIGN: standby });
        let maps = self.user.objects(standby, "ConfigMap", SHOP);
        retry(|| maps.create(json!({ "metadata": { "name": BANNER, "labels": labels } }))).await?;
        let namespaces = self.user.objects(standby, "Namespace", "");
        retry(|| namespaces.patch(SHOP, json!({ "metadata": { "labels": labels } }))).await
    }

    /// Not while the site is down: the fault is then left out.
    pub(super) async fn take_class(&self, site: &str) {
        let classes = self.user.objects(site, "PriorityClass", "");
        if let Err(error) = classes.delete(CLASS).await {
            self.trace.event(&format!("the class stays: {error}"));
        }
    }

    /// Ends the fault. If it is on the standby of a Protected instance, that must first report it.
    pub(super) async fn return_class(&self) -> Result<(), Broken> {
        for site in SITES {
            if !self.checker().lacks_class(site) {
                continue;
            }
            if site != self.primary() && self.instance()["fsmState"] == "Protected" {
                self.expect_unrecoverable(site).await?;
            }
            let class = class();
            retry(|| self.user.apply(site, &class)).await?;
        }
        Ok(())
    }

    /// The standby is checked at every sync.
    async fn expect_unrecoverable(&self, standby: &str) -> Result<(), Broken> {
        let is_reported = || {
            let instance = self.instance();
            instance["fsmState"] != "Protected"
                || items(&instance["conditions"]).any(|c| {
                    c["type"] == "Recoverable"
                        && c["status"] == "False"
                        && text(&c["message"]).contains(CLASS)
                })
        };
        if is_reported() || self.operate(SyncResource, &[]).await?["state"] != "Completed" {
            return Ok(());
        }
        self.wait_briefly(is_reported).await?;
        invariant!(
            is_reported(),
            "protected-is-recoverable",
            "the instance is Protected and does not report that {standby} lacks PriorityClass {CLASS}"
        );
        Ok(())
    }
}

fn class() -> Value {
    json!({ "apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": { "name": CLASS }, "value": 1000 })
}
