//! Ramen, by docs/ramen/resources.md: an application that is not in Git, without a Recipe.

use anyhow::Result;
use farshore_chart::merged;
use farshore_lab::lab::namespace;
use farshore_lab::objects::{condition, name_of, text};
use farshore_lab::topology::{SITES, class_of, peer_of};
use farshore_plan_lab::CombinedLab;
use farshore_ramen_lab::{App, DRPC, PV, PVC, classes};
use serde_json::{Value, json};

use super::{Application, Data, Engine, Id, Listing, Verdict, complaints, is_true};
use crate::applications::cluster::Cluster;
use crate::applications::install::WORKLOADS;
use crate::applications::judge::is_named;

const NAMESPACE: &str = "ramen-ops";

pub struct Ramen(CombinedLab);

fn placed(app: &Application) -> App {
    App {
        namespace: NAMESPACE.into(),
        ..App::of(&app.name, classes::VOLUME)
    }
}

impl Engine for Ramen {
    const NOTICE: u64 = 640;

    async fn start() -> Result<Self> {
        let lab = super::start(crate::RAMEN).await?;
        for site in SITES {
            for (class, is_default) in [(class_of(site), "false"), (classes::VOLUME, "true")] {
                let annotations =
                    json!({ "storageclass.kubernetes.io/is-default-class": is_default });
                let patch = json!({ "metadata": { "annotations": annotations } });
                lab.lab
                    .objects(site, "StorageClass", "")
                    .patch(class, patch)
                    .await?;
            }
        }
        lab.ramen_user()?.register().await?;
        Ok(Self(lab))
    }

    fn lab(&self) -> &CombinedLab {
        &self.0
    }

    fn storage_class(&self, site: &str, class: &Value) -> Value {
        let replicated = classes::manifests(site, classes::VOLUME).pop();
        let name = json!({ "metadata": { "name": name_of(class) } });
        merged(&replicated.unwrap_or_default(), &name)
    }

    async fn protect(&self, app: &Application) -> Result<()> {
        let manual =
            json!({ "cluster.open-cluster-management.io/experimental-scheduling-disable": "true" });
        let placement = json!({
            "apiVersion": "cluster.open-cluster-management.io/v1beta1", "kind": "Placement",
            "metadata": { "name": app.name, "namespace": NAMESPACE, "annotations": manual }, "spec": { "numberOfClusters": 1 },
        });
        let control = json!({
            "apiVersion": "ramendr.openshift.io/v1alpha1", "kind": DRPC, "metadata": { "name": app.name, "namespace": NAMESPACE },
            "spec": {
                "drPolicyRef": { "name": "policy-5m" }, "placementRef": { "kind": "Placement", "name": app.name },
                "preferredCluster": "east", "protectedNamespaces": app.namespaces, "pvcSelector": {}, "kubeObjectProtection": {},
            },
        });
        let all = [namespace(NAMESPACE), placement, control];
        self.0.lab.apply_each("hub", &all).await
    }

    async fn grant(&self, app: &Application) -> Result<Vec<Id>> {
        super::create_roles(&self.0, &self.verdict(app).await?).await
    }

    async fn verdict(&self, app: &Application) -> Result<Verdict> {
        let control = self.0.ramen_user()?.drpc(&placed(app)).await?;
        Ok(Verdict {
            is_protected: is_true(&control, "Protected") && is_true(&control, "PeerReady"),
            findings: complaints(&control, &["Recoverable", "Protected", "PeerReady"]),
        })
    }

    async fn begin_test(&self, _: &Application) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    async fn end_test(&self, _: &Application) -> Result<()> {
        Ok(())
    }

    /// The array replicates a volume under its handle.
    async fn data(&self, app: &Application, site: &str) -> Result<Data> {
        let (lab, mut data) = (&self.0.lab, Data::new());
        for namespace in &app.namespaces {
            for claim in lab.objects(site, PVC, namespace).list("").await? {
                let name = text(&claim["spec"]["volumeName"]);
                let volume = lab.objects(site, PV, "").get(name).await?;
                let handle = text(&volume["spec"]["csi"]["volumeHandle"]);
                data.insert(format!("{namespace}/{}", name_of(&claim)), handle.into());
            }
        }
        Ok(data)
    }

    async fn fail_over(
        &self,
        app: &Application,
        primary: &Listing,
        to: &'static str,
    ) -> Result<()> {
        let (user, placed) = (self.0.ramen_user()?, placed(app));
        user.ask(&placed, "Relocate", to).await?;
        // Without a workload or a PVC there is no cleanup to wait for.
        let has_arrived = |it: &Value| {
            let status = &it["status"];
            status["phase"] == "Relocated" && status["preferredDecision"]["clusterName"] == to
        };
        let waits =
            |it: &Value| it["status"]["progression"] == "WaitOnUserToCleanUp" || has_arrived(it);
        let control = user.until_drpc(&placed, waits).await?;
        let request = text(&condition(&control, "Available")["message"]);
        let source = Cluster::connect(&self.0.lab, peer_of(to)).await?;
        for (id, object) in primary {
            let kind = id.kind.as_str();
            let is_asked_for =
                WORKLOADS.contains(&kind) || kind == PVC || is_named(request, object);
            if app.namespaces.contains(&id.namespace) && is_asked_for {
                source.delete(object).await?;
            }
        }
        let relocated = |it: &Value| has_arrived(it) && it["status"]["progression"] == "Completed";
        user.until_drpc(&placed, relocated).await.map(drop)
    }
}
