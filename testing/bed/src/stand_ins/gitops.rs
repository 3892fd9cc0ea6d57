//! Stands in for a GitOps tool: an application runs on the sites that its PlacementDecision names, and on no other.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::api::{APPS, Api, CORE, OCM, RAMEN, items, name, namespace};
use crate::layout::Cluster;
use crate::watch::Changes;

/// The annotation of a Placement that describes its application: the StorageClass of each claim.
pub const CLASSES: &str = "bed.example/classes";

pub async fn serve(hub: &Api) -> anyhow::Result<()> {
    let sites = Cluster::SITES.map(|site| follow(hub, site));
    futures::future::try_join_all(sites).await.map(drop)
}

async fn follow(hub: &Api, site: Cluster) -> anyhow::Result<()> {
    let api = Api::new(site, "admin").await?;
    let changes = Changes::default();
    let placements = changes.watch(hub, format!("{OCM}/placements"));
    let decisions = changes.watch(hub, format!("{OCM}/placementdecisions"));
    let deployments = changes.watch(&api, format!("{APPS}/deployments"));
    let vrgs = changes.watch(&api, format!("{RAMEN}/volumereplicationgroups"));
    changes
        .repeat("gitops", async || {
            let (decisions, deployments) = (decisions.all()?, deployments.all()?);
            let here = decisions.values().filter(|decision| {
                let mut clusters = items(decision, "/status/decisions").iter();
                clusters.any(|cluster| cluster["clusterName"] == site.name())
            });
            let here: BTreeSet<_> = here.map(|decision| namespace(decision)).collect();
            for (key, placement) in placements.all()? {
                let Some(classes) = placement["metadata"]["annotations"][CLASSES].as_str() else {
                    continue;
                };
                let app = name(&placement);
                let replicas = deployments
                    .get(&key)
                    .map(|found| &found["spec"]["replicas"]);
                let wanted = u8::from(here.contains(app));
                match replicas {
                    None if wanted == 1 => deploy(&api, app, classes).await?,
                    Some(replicas) if *replicas != wanted => {
                        let scaled = json!({"spec": {"replicas": wanted}});
                        api.patch(
                            &format!("{APPS}/namespaces/{app}/deployments/{app}"),
                            scaled,
                        )
                        .await?;
                    }
                    Some(_)
                        if wanted == 0
                            && vrgs.get(&key).is_none_or(|vrg| expects_deletion(&vrg)) =>
                    {
                        undeploy(&api, app).await?
                    }
                    _ => {}
                }
            }
            Ok(())
        })
        .await
}

/// The original's relocation never ends if a claim is deleted before its VRG has begun the final sync. Real tools and users
/// are usually slow enough.
pub fn expects_deletion(vrg: &Value) -> bool {
    let is_seen = vrg["status"]["observedGeneration"] == vrg["metadata"]["generation"];
    vrg["spec"]["replicationState"] == "secondary"
        || (vrg["spec"]["runFinalSync"] == true && is_seen)
}

/// Creates what is missing of an application, in the namespace of its name.
pub async fn deploy(site: &Api, app: &str, classes: &str) -> anyhow::Result<()> {
    let labels = json!({"app": app});
    site.ensure(
        &format!("{CORE}/namespaces"),
        json!({"metadata": {"name": app}}),
    )
    .await?;
    let mut volumes: Vec<Value> = Vec::new();
    for (number, class) in classes.split(' ').enumerate() {
        let name = format!("data-{number}");
        let claim = json!({
            "metadata": {"name": name, "labels": labels},
            "spec": {"storageClassName": class, "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
        });
        site.ensure(
            &format!("{CORE}/namespaces/{app}/persistentvolumeclaims"),
            claim,
        )
        .await?;
        volumes.push(json!({"name": name, "persistentVolumeClaim": {"claimName": name}}));
    }
    let deployment = json!({
        "metadata": {"name": app, "labels": labels},
        "spec": {
            "replicas": 1, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "app", "image": "app"}], "volumes": volumes}},
        },
    });
    site.ensure(&format!("{APPS}/namespaces/{app}/deployments"), deployment)
        .await
}

/// Deletes the Deployment last, because it marks the application as deployed.
pub async fn undeploy(site: &Api, app: &str) -> anyhow::Result<()> {
    for resource in ["persistentvolumeclaims", "configmaps"] {
        site.delete(&format!(
            "{CORE}/namespaces/{app}/{resource}?labelSelector=app%3D{app}"
        ))
        .await?;
    }
    site.remove(&format!("{APPS}/namespaces/{app}/deployments/{app}"))
        .await
}
