//! Installs an input on east as Helm or kubectl would, and tells the application's objects from the administrator's.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail};
use farshore_lab::lab::{Lab, namespace};
use farshore_lab::objects::{annotation, condition, items, name_of, namespace_of, text};
use farshore_lab::scenario::pass;
use farshore_lab::simulators::webhooks;
use farshore_lab::topology::SITES;
use serde_json::{Value, json};

use super::cluster::{Cluster, Id};
use super::input::{Input, walk};
use super::stand_ins;

pub const CRD: &str = "CustomResourceDefinition";
pub const PVC: &str = "PersistentVolumeClaim";
pub const VM: &str = "VirtualMachine";
/// The kinds that start something.
#[rustfmt::skip]
pub const WORKLOADS: [&str; 7] = [VM, "Deployment", "StatefulSet", "DaemonSet", "CronJob", "Job", "Pod"];
/// The kinds with which an administrator prepares a namespace.
const OF_ADMINISTRATOR: [&str; 3] = ["NetworkAttachmentDefinition", "ResourceQuota", "LimitRange"];
const HOOK: &str = "helm.sh/hook";

/// An input that was installed.
pub struct Application {
    pub name: String,
    /// Those with a workload or a PVC.
    pub namespaces: Vec<String>,
    /// Its own objects in these.
    pub manifests: Vec<Value>,
    /// What an administrator installs on each cluster, CRDs first.
    pub platform: Vec<Value>,
    /// The name and image of each of its containers.
    pub containers: BTreeSet<(String, String)>,
}

impl Application {
    /// Installs the CRDs, and sorts the other objects.
    pub async fn prepare(lab: &Lab, input: &Input) -> Result<Self> {
        let mut all = input.manifests.clone();
        all.retain(|it| {
            annotation(it, HOOK).is_empty() || annotation(it, HOOK).contains("-install")
        });
        let mut platform = Vec::from_iter(all.extract_if(.., |it| it["kind"] == CRD));
        provide(lab, "east", &platform).await?;
        let mut east = Cluster::connect(lab, "east").await?;
        for object in all.iter().chain(&stand_ins::references(&all)) {
            if east.is_namespaced(object).is_none() {
                let definition = stand_ins::definition(object);
                let provided = provide(lab, "east", std::slice::from_ref(&definition)).await;
                let api = &object["apiVersion"];
                provided.with_context(|| format!("{} has the API {api}", Id::of(object)))?;
                platform.push(definition);
                east = Cluster::connect(lab, "east").await?;
            }
        }
        let home = home(&all).unwrap_or(&input.name).to_owned();
        for object in &mut all {
            if east.is_namespaced(object) == Some(false) {
                (object["metadata"].as_object_mut()).map(|it| it.remove("namespace"));
            } else if namespace_of(object).is_empty() {
                object["metadata"]["namespace"] = home.as_str().into();
            }
        }
        if input.is_chart {
            record_release(&mut all, &input.name, &home);
        }
        for object in stand_ins::references(&all) {
            if east.get(&object).await?.is_null() {
                all.push(object);
            }
        }
        let mut namespaces = BTreeSet::from([home]);
        namespaces.extend(all.iter().filter_map(holder).map(String::from));
        let is_own = |it: &Value| match text(&it["kind"]) {
            "Namespace" => namespaces.contains(name_of(it)),
            kind => namespaces.contains(namespace_of(it)) && !OF_ADMINISTRATOR.contains(&kind),
        };
        platform.extend(all.extract_if(.., |it| !is_own(it)));
        Ok(Self {
            name: input.name.clone(),
            namespaces: Vec::from_iter(namespaces),
            containers: all.iter().flat_map(containers).collect(),
            manifests: all,
            platform,
        })
    }

    /// Creates the objects on east, with Helm's hooks before and after them.
    pub async fn install(&mut self, lab: &Lab) -> Result<()> {
        for apps in SITES
            .iter()
            .filter_map(|it| lab.cluster(it).sim.apps.as_ref())
        {
            for (_, image) in &self.containers {
                apps.set_unprivileged(image);
            }
        }
        for webhook in self.platform.iter().flat_map(|it| items(&it["webhooks"])) {
            let service = &webhook["clientConfig"]["service"];
            let (home, name) = (text(&service["namespace"]), text(&service["name"]));
            for site in SITES {
                webhooks::stand_in(&lab.cluster(site).sim, home, name)?;
            }
        }
        let east = Cluster::connect(lab, "east").await?;
        for name in &self.namespaces {
            east.apply(&namespace(name), "kubectl").await?;
        }
        let classes = self.platform.iter().filter(|it| it["kind"] != CRD);
        let classes = classes.filter(|it| annotation(it, HOOK).is_empty());
        // Helm creates webhook configurations last, as they may match the chart's own objects.
        let (webhooks, classes): (Vec<_>, Vec<_>) =
            classes.cloned().partition(|it| it["webhooks"].is_array());
        provide(lab, "east", &classes).await?;
        self.run_hooks(&east, "pre-install").await?;
        let mut plain = Vec::from_iter(self.manifests.iter());
        plain.retain(|it| annotation(it, HOOK).is_empty());
        plain.sort_by_key(|it| WORKLOADS.contains(&text(&it["kind"])));
        for object in plain {
            east.apply(object, manager(object)).await?;
        }
        provide(lab, "east", &webhooks).await?;
        self.run_hooks(&east, "post-install").await?;
        for list in [&mut self.manifests, &mut self.platform] {
            list.retain(|it| !is_temporary(it));
        }
        Ok(())
    }

    async fn run_hooks(&self, east: &Cluster, event: &str) -> Result<()> {
        let all = self.manifests.iter().chain(&self.platform);
        let mut hooks = Vec::from_iter(all.filter(|it| annotation(it, HOOK).contains(event)));
        let weight = |it: &Value| annotation(it, "helm.sh/hook-weight").parse().unwrap_or(0);
        hooks.sort_by_key(|it| (weight(it), it["kind"] == "Job"));
        for hook in &hooks {
            east.apply(hook, "helm").await?;
            if hook["kind"] == "Job" {
                let ended = async || is_settled(east, hook).await;
                until(&format!("the hook {}", Id::of(hook)), ended).await?;
            }
        }
        for hook in hooks.into_iter().filter(|it| is_temporary(it)) {
            east.delete(hook).await?;
        }
        Ok(())
    }

    pub fn of_kind<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Value> {
        self.manifests.iter().filter(move |it| it["kind"] == kind)
    }

    /// Waits until its workloads run on a site: in its own namespaces, or each in one of a test's.
    pub async fn runs(&self, lab: &Lab, site: &'static str, test: &[String]) -> Result<()> {
        let cluster = Cluster::connect(lab, site).await?;
        for workload in WORKLOADS[..4].iter().flat_map(|kind| self.of_kind(kind)) {
            let mut copies = Vec::from_iter(test.iter().map(|namespace| {
                let mut copy = workload.clone();
                copy["metadata"]["namespace"] = namespace.as_str().into();
                copy
            }));
            if copies.is_empty() {
                copies.push(workload.clone());
            }
            let runs = async || {
                for copy in &copies {
                    if is_settled(&cluster, copy).await? {
                        return Ok(true);
                    }
                }
                Ok(false)
            };
            let what = format!("{} to run on {site}", Id::of(workload));
            if let Err(error) = until(&what, runs).await {
                bail!("{error}{}", waiting_pods(lab, site).await?);
            }
        }
        Ok(())
    }
}

/// Applies an administrator's objects, and the namespaces that they are in.
pub async fn provide(lab: &Lab, site: &'static str, objects: &[Value]) -> Result<()> {
    let mut cluster = Cluster::connect(lab, site).await?;
    for object in objects {
        if !namespace_of(object).is_empty() {
            let home = namespace(namespace_of(object));
            cluster.apply(&home, "administrator").await?;
        }
        cluster.apply(object, manager(object)).await?;
        if object["kind"] == CRD {
            let served = async || {
                Ok(condition(&cluster.get(object).await?, "Established")["status"] == "True")
            };
            until(&Id::of(object).to_string(), served).await?;
            cluster = Cluster::connect(lab, site).await?;
        }
    }
    Ok(())
}

/// Polls for three minutes.
pub async fn until(what: &str, holds: impl AsyncFn() -> Result<bool>) -> Result<()> {
    for _ in 0..90 {
        if holds().await? {
            return Ok(());
        }
        pass(2).await;
    }
    bail!("timed out waiting for {what}")
}

/// The name and image of each container in an object.
pub fn containers(object: &Value) -> Vec<(String, String)> {
    let mut all = Vec::new();
    walk(&object["spec"], &mut |key, value| {
        if ["containers", "initContainers"].contains(&key) && value["image"].is_string() {
            all.push((text(&value["name"]).into(), text(&value["image"]).into()));
        }
    });
    all
}

/// The namespace that an object makes the application's.
fn holder(object: &Value) -> Option<&str> {
    let (kind, namespace) = (text(&object["kind"]), namespace_of(object));
    let holds = kind == PVC || WORKLOADS.contains(&kind);
    (holds && !namespace.is_empty()).then_some(namespace)
}

/// The namespace for objects that state none.
fn home(all: &[Value]) -> Option<&str> {
    let declared = all.iter().find(|it| it["kind"] == "Namespace");
    all.iter().find_map(holder).or(declared.map(name_of))
}

fn is_temporary(object: &Value) -> bool {
    annotation(object, "helm.sh/hook-delete-policy").contains("hook-succeeded")
}

fn manager(object: &Value) -> &'static str {
    match annotation(object, "meta.helm.sh/release-name") {
        "" => "kubectl",
        _ => "helm",
    }
}

/// Adds what `helm install` writes beyond `helm template`.
fn record_release(all: &mut Vec<Value>, release: &str, home: &str) {
    for object in all.iter_mut().filter(|it| annotation(it, HOOK).is_empty()) {
        let metadata = &mut object["metadata"];
        metadata["labels"]["app.kubernetes.io/managed-by"] = "Helm".into();
        metadata["annotations"]["meta.helm.sh/release-name"] = release.into();
        metadata["annotations"]["meta.helm.sh/release-namespace"] = home.into();
    }
    let labels = json!({ "name": release, "owner": "helm", "status": "deployed", "version": "1" });
    all.push(json!({
        "apiVersion": "v1", "kind": "Secret", "type": "helm.sh/release.v1", "stringData": { "release": "opaque" },
        "metadata": { "name": format!("sh.helm.release.v1.{release}.v1"), "namespace": home, "labels": labels },
    }));
}

/// Whether a workload does all that its manifest asks for.
async fn is_settled(cluster: &Cluster, manifest: &Value) -> Result<bool> {
    let live = cluster.get(manifest).await?;
    let (spec, status) = (&manifest["spec"], &live["status"]);
    let count = |field: &str| status[field].as_u64().unwrap_or(0);
    let is_current = status["observedGeneration"] == live["metadata"]["generation"];
    Ok(match text(&live["kind"]) {
        "" => false,
        "Job" => condition(&live, "Complete")["status"] == "True",
        VM if spec["running"] == false => true,
        VM if matches!(text(&spec["runStrategy"]), "Halted" | "Manual") => true,
        VM => condition(&live, "Ready")["status"] == "True",
        "DaemonSet" => is_current && count("numberReady") == count("desiredNumberScheduled"),
        _ => {
            let wanted = spec["replicas"].as_u64().unwrap_or(1);
            let counts = ["replicas", "updatedReplicas", "readyReplicas"].map(count);
            is_current && counts == [wanted; 3]
        }
    })
}

/// Why the pods of a site that have not started wait.
async fn waiting_pods(lab: &Lab, site: &str) -> Result<String> {
    let mut causes = String::new();
    for pod in lab.objects(site, "Pod", "").list("").await? {
        let status = &pod["status"];
        let all =
            items(&status["initContainerStatuses"]).chain(items(&status["containerStatuses"]));
        let mut waiting = all.map(|it| &it["state"]["waiting"]);
        let cause = waiting.find(|it| it.is_object());
        if status["phase"] == "Pending" {
            let cause = cause.unwrap_or(&condition(&pod, "PodScheduled")["message"]);
            causes += &format!("; pod {}: {cause}", name_of(&pod));
        }
    }
    Ok(causes)
}
