//! A stand-in for Argo CD. A Placement or PlacementRule with the annotation [`APP`] is an application of its name: claims
//! and a Deployment, kept on each cluster that its decisions name, retained ones included, and removed from the others.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use farshore_lab::objects::{annotation, is_deleting, items, label, name_of, namespace_of};
use futures::future::BoxFuture;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{Again, Change, Key, Queue, Seen, Simulator, Site, ensure, key};
use crate::PVC;

/// The StorageClass of each claim, with commas between. The claims are `<name>-0`, `<name>-1` and so on.
pub const APP: &str = "lab.farshore.io/app";
/// The size of each claim; `1Gi` without it.
pub const SIZE: &str = "lab.farshore.io/size";
/// The names of further claims, with commas between. They have the first claim's class, and no pod mounts them.
pub const SPARE_CLAIMS: &str = "lab.farshore.io/spare-claims";
/// Where it is placed before it has a DRPC, as Open Cluster Management's scheduler would have done.
pub const FIRST_CLUSTER: &str = "lab.farshore.io/first-cluster";
/// Its namespace on the sites, if not that of the Placement.
pub const DESTINATION: &str = "lab.farshore.io/namespace";
/// Seconds until it is removed from a cluster that is no longer named, or `never`.
pub const REMOVE_AFTER: &str = "lab.farshore.io/remove-after";
/// With `true`, its claims are not removed, as those of a StatefulSet are not.
pub const KEEP_CLAIMS: &str = "lab.farshore.io/keep-claims";
/// The label by which a PlacementDecision names its Placement.
pub const PLACEMENT: &str = "cluster.open-cluster-management.io/placement";

const KINDS: [&str; 2] = ["Placement", "PlacementRule"];
const DECISION: &str = "PlacementDecision";

pub(super) fn start(site: &Site) {
    let gitops = GitOps {
        site: site.clone(),
        sources: BTreeMap::new(),
        applications: BTreeMap::new(),
        unwanted_since: BTreeMap::new(),
    };
    let mut watched = Vec::from([KINDS[0], KINDS[1], DECISION].map(|kind| site.on_hub(kind, "")));
    watched.extend(["Deployment", PVC].map(|kind| site.objects(kind, "")));
    site.run(gitops, watched);
}

struct GitOps {
    site: Site,
    /// The placement of each application, by its namespace on the site and its name.
    sources: BTreeMap<(String, String), Key>,
    /// The last state of each placement, which says what to remove when it is gone.
    applications: BTreeMap<Key, Value>,
    unwanted_since: BTreeMap<Key, Instant>,
}

impl Simulator for GitOps {
    fn changed(&mut self, change: &Change<'_>, queue: &mut Queue) {
        let ((kind, namespace, name), object) = (change.key, change.object);
        if *kind == DECISION {
            queue.now(key(KINDS[0], namespace, label(object, PLACEMENT)));
        } else if !KINDS.contains(kind) {
            if let Some(source) = self
                .sources
                .get(&(namespace.clone(), label(object, "app").into()))
            {
                queue.now(source.clone());
            }
        } else if annotation(object, APP).is_empty() {
            self.applications.remove(change.key);
        } else {
            self.sources.insert(
                (destination(object).into(), name.clone()),
                change.key.clone(),
            );
            self.applications.insert(change.key.clone(), object.clone());
            queue.now(change.key.clone());
        }
    }

    fn reconcile<'a>(&'a mut self, key: &'a Key, seen: &'a Seen) -> BoxFuture<'a, Again> {
        Box::pin(async move {
            let Some(placement) = self.applications.get(key) else {
                return Ok(None);
            };
            let mut deciding = vec![placement];
            if key.0 == KINDS[0] {
                deciding = Vec::from_iter(
                    seen.within(DECISION, &key.1)
                        .filter(|d| label(d, PLACEMENT) == key.2),
                );
            }
            let exists = seen.0.contains_key(key);
            if exists && deciding.iter().all(|d| d["status"].is_null()) {
                return self.schedule(key, placement).await.map(|()| None);
            }
            let names_this = |d: &&Value| {
                items(&d["status"]["decisions"]).any(|d| d["clusterName"] == self.site.name)
            };
            if exists && deciding.iter().any(names_this) {
                self.unwanted_since.remove(key);
                return self.deploy(placement, seen).await.map(|()| None);
            }
            let unwanted = self
                .unwanted_since
                .entry(key.clone())
                .or_insert_with(Instant::now)
                .elapsed();
            let patience = match annotation(placement, REMOVE_AFTER) {
                "never" => return Ok(None),
                seconds => Duration::from_secs(seconds.parse().unwrap_or(0)),
            };
            if unwanted < patience {
                return Ok(Some(patience - unwanted));
            }
            self.remove(placement, seen).await.map(|()| None)
        })
    }
}

impl GitOps {
    /// Makes the first decision, unless Ramen has taken the placement.
    async fn schedule(&self, (kind, namespace, name): &Key, placement: &Value) -> Result<()> {
        let taken = !annotation(
            placement,
            "drplacementcontrol.ramendr.openshift.io/drpc-name",
        )
        .is_empty();
        let cluster = self.site.name;
        if taken || annotation(placement, FIRST_CLUSTER) != cluster {
            return Ok(());
        }
        if *kind != KINDS[0] {
            let status =
                json!({ "decisions": [{ "clusterName": cluster, "clusterNamespace": cluster }] });
            self.site
                .on_hub(kind, namespace)
                .patch_status(placement, status)
                .await?;
            return Ok(());
        }
        let decisions = self.site.on_hub(DECISION, namespace);
        let owner = json!({
            "apiVersion": placement["apiVersion"], "kind": kind, "name": name, "uid": placement["metadata"]["uid"], "controller": true,
        });
        let metadata = json!({ "name": format!("{name}-decision-1"), "labels": { PLACEMENT: name }, "ownerReferences": [owner] });
        let decision = ensure(&decisions, json!({ "metadata": metadata })).await?;
        if decision["status"].is_null() {
            super::report(
                &decisions,
                &decision,
                json!({ "decisions": [{ "clusterName": cluster, "reason": "" }] }),
            )
            .await?;
        }
        Ok(())
    }

    /// Creates what is missing. What is there, such as a restored claim, is left as it is.
    async fn deploy(&self, placement: &Value, seen: &Seen) -> Result<()> {
        let namespace = destination(placement);
        for (kind, manifest) in manifests(placement) {
            if seen.get(kind, namespace, name_of(&manifest)).is_null() {
                ensure(
                    &self.site.objects("Namespace", ""),
                    json!({ "metadata": { "name": namespace } }),
                )
                .await?;
                ensure(&self.site.objects(kind, namespace), manifest).await?;
            }
        }
        Ok(())
    }

    async fn remove(&self, placement: &Value, seen: &Seen) -> Result<()> {
        let (namespace, keep) = (
            destination(placement),
            annotation(placement, KEEP_CLAIMS) == "true",
        );
        // Claims without the Deployment were not deployed from here: Ramen restores them before it decides.
        let deployment = seen.get("Deployment", namespace, name_of(placement));
        if deployment.is_null() || is_deleting(deployment) {
            return Ok(());
        }
        for (kind, manifest) in manifests(placement) {
            if !(keep && kind == PVC) {
                self.site
                    .objects(kind, namespace)
                    .delete(name_of(&manifest))
                    .await?;
            }
        }
        Ok(())
    }
}

fn destination(placement: &Value) -> &str {
    match annotation(placement, DESTINATION) {
        "" => namespace_of(placement),
        namespace => namespace,
    }
}

/// The claims, then the Deployment.
fn manifests(placement: &Value) -> Vec<(&'static str, Value)> {
    let app = name_of(placement);
    let labels = json!({ "app": app });
    let (mut all, mut volumes, mut mounts) = (Vec::new(), Vec::new(), Vec::new());
    let size = match annotation(placement, SIZE) {
        "" => "1Gi",
        size => size,
    };
    let mut add_claim = |name: &str, class: &str| {
        let spec = json!({
            "storageClassName": class.trim(), "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": size } },
        });
        all.push((
            PVC,
            json!({ "metadata": { "name": name, "labels": labels }, "spec": spec }),
        ));
    };
    let classes = Vec::from_iter(annotation(placement, APP).split(','));
    for name in annotation(placement, SPARE_CLAIMS).split_terminator(',') {
        add_claim(name, classes[0]);
    }
    for (n, class) in classes.into_iter().enumerate() {
        let name = format!("{app}-{n}");
        add_claim(&name, class);
        volumes.push(json!({ "name": name, "persistentVolumeClaim": { "claimName": name } }));
        mounts.push(json!({ "name": name, "mountPath": format!("/data/{n}") }));
    }
    let container =
        json!({ "name": "main", "image": "farshore/lab-recorder:1", "volumeMounts": mounts });
    let spec = json!({
        "replicas": 1, "selector": { "matchLabels": labels },
        "template": { "metadata": { "labels": labels }, "spec": { "containers": [container], "volumes": volumes } },
    });
    let tracking = format!("{app}:apps/Deployment:{}/{app}", destination(placement));
    let annotations = json!({ "argocd.argoproj.io/tracking-id": tracking });
    all.push((
        "Deployment",
        json!({ "metadata": { "name": app, "labels": labels, "annotations": annotations }, "spec": spec }),
    ));
    all
}
