//! The controllers of Deployment, ReplicaSet and StatefulSet, with what bites a restore: they adopt what their selectors
//! match, delete what is too much, and wait for a name that is taken. A new template replaces all pods at once.
//!
//! A ReplicationController works as a ReplicaSet. Where their CRDs are installed ([`definition`]), Argo's Rollout and
//! OpenShift's DeploymentConfig work as a Deployment.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use serde_json::{Value, json};

use crate::objects::{Objects, condition, items, name_of, resource, selects};
use crate::simulators::{Sim, SimError, present_is_fine};
use crate::simulators::{TEMPLATE_HASH, crds, hash_of};

const REVISION: &str = "controller-revision-hash";

/// The kinds that make sets: each with the kind of those, and the label that tells them apart.
#[rustfmt::skip]
const DEPLOYERS: [(&str, &str, &str); 3] = [
    ("Deployment", "ReplicaSet", TEMPLATE_HASH),
    ("Rollout", "ReplicaSet", "rollouts-pod-template-hash"),
    ("DeploymentConfig", "ReplicationController", "openshift.io/deployment-config.name"),
];

/// A lenient CRD for `Rollout` or `DeploymentConfig`.
pub fn definition(kind: &str) -> Value {
    let fields = json!({ "spec": crds::open(), "status": crds::open() });
    crds::definition(kind, "", &fields, &[])
}

/// Looks after each namespace in which something changes.
pub(in crate::simulators) async fn run(sim: Arc<Sim>) {
    let watch = |kind: &'static str| {
        let changes = Objects::new(&sim.client, kind, "").metadata_changes();
        changes
            .map(move |(object, gone)| (kind, object, gone))
            .boxed()
    };
    #[rustfmt::skip]
    let kinds = ["Deployment", "ReplicaSet", "ReplicationController", "StatefulSet", "Pod", "CustomResourceDefinition"];
    let mut changes = futures::stream::select_all(kinds.map(watch)).ready_chunks(256);
    let (mut due, mut watched) = (BTreeSet::new(), BTreeSet::new());
    // A kind is listed only once it has had an object.
    let mut used = BTreeSet::from(["ReplicaSet", "Pod"]);
    loop {
        let changed = tokio::select! {
            biased;
            () = sim.shutdown.cancelled() => return,
            Some(changed) = changes.next() => changed,
            () = tokio::time::sleep(Duration::from_secs(1)), if !due.is_empty() => Vec::new(),
        };
        for (kind, object, gone) in changed {
            if kind != "CustomResourceDefinition" {
                used.insert(kind);
                due.insert(object.namespace.unwrap_or_default());
                continue;
            }
            for (kind, ..) in DEPLOYERS {
                let (api, _) = resource(kind);
                if object.name != Some(format!("{}.{}", api.plural, api.group)) {
                    continue;
                }
                if gone {
                    used.remove(kind);
                } else if watched.insert(kind) {
                    changes.get_mut().push(watch(kind));
                }
            }
        }
        for name in std::mem::take(&mut due) {
            let namespace = Namespace {
                sim: &sim,
                name: &name,
                used: &used,
            };
            if let Err(error) = namespace.reconcile().await {
                tracing::debug!(cluster = sim.cluster, namespace = name, %error, "simulator will retry");
                due.insert(name);
            }
        }
    }
}

struct Namespace<'a> {
    sim: &'a Sim,
    name: &'a str,
    used: &'a BTreeSet<&'static str>,
}

impl Namespace<'_> {
    fn objects(&self, kind: &str) -> Objects {
        Objects::new(&self.sim.client, kind, self.name)
    }

    /// Those that are not being deleted.
    async fn staying(&self, kind: &str) -> Result<Vec<Value>, SimError> {
        if !self.used.contains(kind) {
            return Ok(Vec::new());
        }
        let mut all = self.objects(kind).list("").await?;
        all.retain(stays);
        Ok(all)
    }

    /// One workload whose pods are refused does not hold up the others.
    async fn reconcile(&self) -> Result<(), SimError> {
        let mut outcome = Ok(());
        let pods = self.objects("Pod").list("").await?;
        for kind in ["ReplicaSet", "ReplicationController"] {
            let sets = self.staying(kind).await?;
            for set in &sets {
                outcome = outcome.and(self.replica_set(kind, set, &pods).await);
            }
            for deployer in DEPLOYERS.into_iter().filter(|(_, of, _)| *of == kind) {
                for deployment in self.staying(deployer.0).await? {
                    outcome = outcome.and(self.deployment(deployer, &deployment, &sets).await);
                }
            }
        }
        for set in self.staying("StatefulSet").await? {
            outcome = outcome.and(self.stateful_set(&set, &pods).await);
        }
        outcome
    }

    async fn deployment(
        &self,
        (kind, set_kind, mark): (&str, &str, &str),
        deployment: &Value,
        sets: &[Value],
    ) -> Result<(), SimError> {
        let owner = owned_by(kind, deployment);
        let sets = self
            .adopt(set_kind, sets.iter().collect(), deployment, &owner)
            .await?;
        let (spec, wanted) = (&deployment["spec"], replicas(deployment));
        let hash = hash_of(&spec["template"]);
        let name = format!("{}-{hash}", name_of(deployment));
        let (mut all, mut ready, mut updated) = (0, 0, None);
        for set in sets {
            let count = |field: &str| set["status"][field].as_u64().unwrap_or(0) as usize;
            (all, ready) = (all + count("replicas"), ready + count("readyReplicas"));
            let mut share = 0;
            if name_of(set) == name {
                (share, updated) = (wanted, Some(count("replicas")));
            }
            if replicas(set) != share {
                let scale = json!({ "spec": { "replicas": share } });
                self.objects(set_kind).patch(name_of(set), scale).await?;
            }
        }
        if updated.is_none() {
            let (mut template, mut selector) = (spec["template"].clone(), spec["selector"].clone());
            if set_kind == "ReplicaSet" {
                template["metadata"]["labels"][mark] = json!(hash);
                selector["matchLabels"][mark] = json!(hash);
            } else {
                template["metadata"]["labels"][mark] = json!(name_of(deployment));
                template["metadata"]["labels"]["deployment"] = json!(name);
                selector["deployment"] = json!(name);
            }
            let set = json!({
                "metadata": { "name": name, "labels": template["metadata"]["labels"], "ownerReferences": owner },
                "spec": { "replicas": wanted, "selector": selector, "template": template },
            });
            present_is_fine(self.objects(set_kind).create(set).await)?;
        }
        let available = if ready >= wanted { "True" } else { "False" };
        let mut status = counted(all, ready);
        status["updatedReplicas"] = json!(updated.unwrap_or(0));
        if condition(deployment, "Available")["status"] != available {
            status["conditions"] = json!([{ "type": "Available", "status": available }]);
        }
        self.report(kind, deployment, status).await
    }

    async fn replica_set(&self, kind: &str, set: &Value, pods: &[Value]) -> Result<(), SimError> {
        let owner = owned_by(kind, set);
        let mut pods = self
            .adopt(
                "Pod",
                pods.iter().filter(|p| stays(p)).collect(),
                set,
                &owner,
            )
            .await?;
        pods.sort_by_key(|pod| !is_ready(pod));
        for surplus in pods.iter().skip(replicas(set)) {
            self.objects("Pod").delete(name_of(surplus)).await?;
        }
        for _ in pods.len()..replicas(set) {
            let mut pod = set["spec"]["template"].clone();
            pod["metadata"]["generateName"] = json!(format!("{}-", name_of(set)));
            pod["metadata"]["ownerReferences"] = owner.clone();
            self.sim.create_pod(self.name, pod).await?;
        }
        let ready = pods.iter().filter(|p| is_ready(p)).count();
        self.report(kind, set, counted(pods.len(), ready)).await
    }

    async fn stateful_set(&self, set: &Value, all: &[Value]) -> Result<(), SimError> {
        let (owner, prefix) = (owned_by("StatefulSet", set), format!("{}-", name_of(set)));
        let ordinal = |pod: &Value| name_of(pod).strip_prefix(&prefix)?.parse::<usize>().ok();
        let pods = self
            .adopt(
                "Pod",
                all.iter().filter(|p| ordinal(p).is_some()).collect(),
                set,
                &owner,
            )
            .await?;
        let revision = hash_of(&set["spec"]["template"]);
        let mut updated = 0;
        for pod in pods.iter().filter(|p| stays(p)) {
            if ordinal(pod) < Some(replicas(set))
                && pod["metadata"]["labels"][REVISION] == *revision
            {
                updated += 1;
            } else {
                self.objects("Pod").delete(name_of(pod)).await?;
            }
        }
        for n in 0..replicas(set) {
            if !all.iter().any(|pod| ordinal(pod) == Some(n)) {
                let mut pod = self.member(set, &format!("{prefix}{n}")).await?;
                pod["metadata"]["labels"][REVISION] = json!(revision);
                pod["metadata"]["ownerReferences"] = owner.clone();
                present_is_fine(self.sim.create_pod(self.name, pod).await)?;
            }
            let ready = pods
                .iter()
                .any(|pod| ordinal(pod) == Some(n) && is_ready(pod));
            if !ready && set["spec"]["podManagementPolicy"] != "Parallel" {
                break;
            }
        }
        let mut status = counted(pods.len(), pods.iter().filter(|p| is_ready(p)).count());
        status["updatedReplicas"] = json!(updated);
        self.report("StatefulSet", set, status).await
    }

    /// A pod of a StatefulSet. Its claims are created, unless they are there.
    async fn member(&self, set: &Value, name: &str) -> Result<Value, SimError> {
        let mut pod = set["spec"]["template"].clone();
        let mut volumes = Vec::new();
        for template in items(&set["spec"]["volumeClaimTemplates"]) {
            let claim = format!("{}-{name}", name_of(template));
            volumes.push(json!({ "name": name_of(template), "persistentVolumeClaim": { "claimName": claim } }));
            let labels = &set["spec"]["selector"]["matchLabels"];
            let claim = json!({ "metadata": { "name": claim, "labels": labels }, "spec": template["spec"] });
            present_is_fine(self.objects("PersistentVolumeClaim").create(claim).await)?;
        }
        // A claim template replaces the pod's volume of its name.
        for volume in items(&pod["spec"]["volumes"]) {
            if !volumes.iter().any(|it| it["name"] == volume["name"]) {
                volumes.push(volume.clone());
            }
        }
        pod["spec"]["volumes"] = json!(volumes);
        pod["spec"]["hostname"] = json!(name);
        pod["metadata"]["name"] = json!(name);
        pod["metadata"]["labels"]["statefulset.kubernetes.io/pod-name"] = json!(name);
        Ok(pod)
    }

    /// The candidates that belong to a workload, after it has taken the orphans that its selector matches.
    async fn adopt<'v>(
        &self,
        kind: &str,
        candidates: Vec<&'v Value>,
        workload: &Value,
        owner: &Value,
    ) -> Result<Vec<&'v Value>, SimError> {
        let mut own = Vec::new();
        let selector = match &workload["spec"]["selector"] {
            full if full["matchLabels"].is_object() || full["matchExpressions"].is_array() => {
                full.clone()
            }
            labels => json!({ "matchLabels": labels }),
        };
        for object in candidates {
            let metadata = &object["metadata"];
            if !selects(&selector, &metadata["labels"]) {
                continue;
            }
            match items(&metadata["ownerReferences"]).find(|o| o["controller"] == true) {
                Some(other) if other["uid"] != workload["metadata"]["uid"] => continue,
                Some(_) => {}
                None => {
                    let patch =
                        json!({ "metadata": { "uid": metadata["uid"], "ownerReferences": owner } });
                    self.objects(kind).patch(name_of(object), patch).await?;
                }
            }
            own.push(object);
        }
        Ok(own)
    }

    async fn report(
        &self,
        kind: &str,
        workload: &Value,
        mut status: Value,
    ) -> Result<(), SimError> {
        let generation = &workload["metadata"]["generation"];
        status["observedGeneration"] = match kind {
            "Rollout" => json!(generation.to_string()),
            _ => generation.clone(),
        };
        let known = |(key, value): (&String, &Value)| {
            workload["status"].get(key).unwrap_or(&json!(0)) == value
        };
        if !status
            .as_object()
            .is_some_and(|fields| fields.iter().all(known))
        {
            self.objects(kind).patch_status(workload, status).await?;
        }
        Ok(())
    }
}

fn counted(all: usize, ready: usize) -> Value {
    json!({ "replicas": all, "readyReplicas": ready, "availableReplicas": ready })
}

fn owned_by(kind: &str, owner: &Value) -> Value {
    json!([{ "apiVersion": resource(kind).0.api_version, "kind": kind, "name": name_of(owner), "uid": owner["metadata"]["uid"], "controller": true }])
}

fn replicas(workload: &Value) -> usize {
    workload["spec"]["replicas"].as_u64().unwrap_or(1) as usize
}

fn stays(object: &Value) -> bool {
    object["metadata"]["deletionTimestamp"].is_null()
}

fn is_ready(pod: &Value) -> bool {
    stays(pod) && condition(pod, "Ready")["status"] == "True"
}
