//! What a user of Testudo does, as functions. Objects are plain JSON, and every step goes through the API.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use farshore_chart::merged;
use farshore_lab::lab::{Lab, LabOptions, namespace};
use farshore_lab::objects::{Objects, items, name_of, text};
use farshore_lab::simulators::PROVISIONER;
use farshore_lab::simulators::apps::{Apps, Contents, WRITER};
use farshore_lab::topology::mirrored;
use farshore_velero_sim::Volume;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{App, NAMESPACE, Options, SITES, Testudo};

/// How long a user waits for anything.
const TIMEOUT: Duration = Duration::from_secs(900);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Both in the profile `production`.
const PATIENT: (Duration, Duration) = (Duration::from_secs(3), Duration::from_hours(2));

/// A user of a Testudo lab.
pub struct User {
    /// The lab; it ends with its user.
    pub lab: Arc<Lab>,
    /// Its Velero, its object store and its oracle.
    pub testudo: Arc<Testudo>,
    operations: AtomicU32,
}

impl std::ops::Deref for User {
    type Target = Lab;

    fn deref(&self) -> &Lab {
        &self.lab
    }
}

impl User {
    /// Starts a lab for Testudo.
    pub fn start(
        lab: LabOptions,
        options: Options,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            let (lab, testudo) = Testudo::start(lab, options, shutdown).await?;
            Ok(Self::new(lab, testudo))
        })
    }

    /// A user of a lab into which Testudo was [installed](Testudo::install).
    pub fn new(lab: Arc<Lab>, testudo: Arc<Testudo>) -> Self {
        Self {
            lab,
            testudo,
            operations: AtomicU32::new(1),
        }
    }

    /// Objects of a kind in Testudo's namespace on the hub.
    pub fn hub(&self, kind: &str) -> Objects {
        self.objects("hub", kind, NAMESPACE)
    }

    /// The nodes of a workload cluster: what runs there, and their switches.
    pub fn apps(&self, cluster: &str) -> &Apps {
        &self.testudo.site(cluster).apps
    }

    /// Creates one of Testudo's objects.
    pub async fn create(&self, kind: &str, name: &str, spec: Value) -> Result<Value> {
        let object = json!({ "metadata": { "name": name }, "spec": spec });
        let created = self.hub(kind).create(object).await;
        created.with_context(|| format!("creating {kind} {name}"))
    }

    /// Merges fields into the spec of one of Testudo's objects.
    pub async fn change(&self, kind: &str, name: &str, spec: Value) -> Result<Value> {
        Ok(self.hub(kind).patch(name, json!({ "spec": spec })).await?)
    }

    /// The status of one of Testudo's objects; `null` if there is none.
    pub async fn status(&self, kind: &str, name: &str) -> Result<Value> {
        Ok(self.hub(kind).get(name).await?["status"].clone())
    }

    /// Waits until an object (`null` while it is absent) is as wanted, and returns it. The error describes the lab.
    pub fn until_object<'a>(
        &'a self,
        objects: Objects,
        name: &'a str,
        wanted: &'a (dyn Fn(&Value) -> bool + Sync),
    ) -> BoxFuture<'a, Result<Value>> {
        Box::pin(async move {
            let pace = match self.lab.profile.is_quick() {
                true => (POLL_INTERVAL, TIMEOUT),
                false => PATIENT,
            };
            match objects.until(name, pace, wanted).await {
                Err(error) => bail!("{error}\n{}", self.describe().await),
                found => found,
            }
        })
    }

    /// Waits until the status of one of Testudo's objects is as wanted, and returns it.
    pub async fn until(
        &self,
        kind: &str,
        name: &str,
        wanted: impl Fn(&Value) -> bool + Sync,
    ) -> Result<Value> {
        let wanted = |object: &Value| wanted(&object["status"]);
        Ok(self.until_object(self.hub(kind), name, &wanted).await?["status"].clone())
    }

    /// Waits until one of Testudo's objects is in a state (see [`state_of`]), and returns its status.
    pub async fn in_state(&self, kind: &str, name: &str, state: &str) -> Result<Value> {
        self.until(kind, name, |status| state_of(status) == state)
            .await
    }

    /// Deletes one of Testudo's objects and waits until it is gone.
    pub async fn delete(&self, kind: &str, name: &str) -> Result<()> {
        self.hub(kind).delete(name).await?;
        self.until_object(self.hub(kind), name, &Value::is_null)
            .await
            .map(drop)
    }

    /// Creates the Clusters `east` and `west`, the StorageRepository `lab`, the DisasterConfig `east-west` and the
    /// policies `data-every-minute` and `resources-every-minute`, which no instance has unless it names them.
    pub async fn register(&self) -> Result<()> {
        self.apply_each("hub", &self.testudo.registration).await?;
        self.apply_all("hub", include_str!("../examples/testudo/1-config.yaml"))
            .await?;
        self.in_state("DisasterConfig", "east-west", "Ready")
            .await
            .map(drop)
    }

    /// Creates an application's objects. Its Deployments and StatefulSets pull the writer from the site's own registry.
    pub async fn install(&self, cluster: &str, app: &App) -> Result<()> {
        self.apply(cluster, &namespace(&app.name)).await?;
        for mut manifest in app.manifests.iter().cloned() {
            manifest["metadata"]["namespace"] = json!(app.name);
            if matches!(text(&manifest["kind"]), "Deployment" | "StatefulSet") {
                let containers = manifest.pointer_mut("/spec/template/spec/containers");
                let containers = containers
                    .and_then(Value::as_array_mut)
                    .into_iter()
                    .flatten();
                for container in containers.filter(|container| container["image"] == WRITER) {
                    container["image"] = json!(mirrored(cluster, WRITER));
                }
            }
            self.apply(cluster, &manifest).await?;
        }
        Ok(())
    }

    /// Creates an application and waits until it runs.
    pub async fn deploy(&self, cluster: &str, app: &App) -> Result<()> {
        self.install(cluster, app).await?;
        self.rolled_out(cluster, &app.name).await
    }

    /// Waits until each Deployment and StatefulSet of a namespace has as many ready pods as it wants.
    pub async fn rolled_out(&self, cluster: &str, namespace: &str) -> Result<()> {
        let ready =
            |o: &Value| o["spec"]["replicas"] == o["status"]["readyReplicas"].as_u64().unwrap_or(0);
        for kind in ["Deployment", "StatefulSet"] {
            let workloads = self.objects(cluster, kind, namespace);
            for workload in workloads.list("").await? {
                self.until_object(workloads.clone(), name_of(&workload), &ready)
                    .await?;
            }
        }
        Ok(())
    }

    /// Creates the DisasterInstance of a namespace, under its name, with further fields of the spec. The lab's writers keep
    /// no database, so their owner accepts live copies.
    pub async fn create_instance(&self, namespace: &str, more: Value) -> Result<Value> {
        let spec = json!({ "config": "east-west", "namespaces": [namespace] });
        let metadata =
            json!({ "name": namespace, "annotations": { "farshore.io/accept": "LiveCopy" } });
        let object = json!({ "metadata": metadata, "spec": merged(&spec, &more) });
        let created = self.hub("DisasterInstance").create(object).await;
        created.with_context(|| format!("creating DisasterInstance {namespace}"))
    }

    /// Gives the instances of `east-west` that name no policy a yearly one, for a story that starts each sync itself.
    pub async fn sync_only_on_request(&self) -> Result<()> {
        for (name, type_) in [
            ("data-yearly", "DataSync"),
            ("resources-yearly", "ResourceSync"),
        ] {
            let policy = json!({
                "apiVersion": "testudo.softcdata.com/v1", "kind": "DisasterPolicy",
                "metadata": { "name": name, "namespace": NAMESPACE },
                "spec": { "type": type_, "schedule": "@yearly", "state": "Enabled" },
            });
            self.apply("hub", &policy).await?;
        }
        let policies =
            json!({ "dataSyncPolicy": "data-yearly", "resourceSyncPolicy": "resources-yearly" });
        self.change("DisasterConfig", "east-west", policies)
            .await
            .map(drop)
    }

    /// Lets an instance's lossless failovers mount the lab's volumes before the stop.
    pub async fn share_mounts(&self, instance: &str) -> Result<Value> {
        let annotations = json!({ "testudo.softcdata.com/shared-mount-drivers": PROVISIONER });
        let patch = json!({ "metadata": { "annotations": annotations } });
        Ok(self.hub("DisasterInstance").patch(instance, patch).await?)
    }

    /// Deploys an application on east, creates its instance and waits until that is Protected.
    pub async fn protect(&self, app: &App, more: Value) -> Result<Value> {
        self.deploy("east", app).await?;
        self.create_instance(&app.name, more).await?;
        self.in_state("DisasterInstance", &app.name, "Protected")
            .await
    }

    /// Creates a DisasterOperation with further fields of the spec, and returns its name.
    pub async fn begin(&self, instance: &str, operation: &str, more: Value) -> Result<String> {
        let name = format!(
            "{operation}-{}",
            self.operations.fetch_add(1, Ordering::Relaxed)
        );
        let spec = json!({ "instanceName": instance, "operationType": operation });
        self.create("DisasterOperation", &name, merged(&spec, &more))
            .await?;
        Ok(name)
    }

    /// Waits until a DisasterOperation is Completed or Failed, and returns its status.
    pub async fn ended(&self, operation: &str) -> Result<Value> {
        let ended = |status: &Value| matches!(state_of(status), "Completed" | "Failed");
        self.until("DisasterOperation", operation, ended).await
    }

    /// Runs an operation and returns its status; fails unless it completed.
    pub async fn operate(&self, instance: &str, operation: &str, more: Value) -> Result<Value> {
        let status = self
            .ended(&self.begin(instance, operation, more).await?)
            .await?;
        if state_of(&status) != "Completed" {
            bail!(
                "{operation} of {instance} failed: {status}\n{}",
                self.describe().await
            );
        }
        Ok(status)
    }

    /// Sets `trigger.manual` of a DataSync or ResourceSync, and returns its status when that run has ended either way.
    pub async fn sync(&self, kind: &str, name: &str) -> Result<Value> {
        // Only a new stamp starts a run.
        sleep(Duration::from_secs(1)).await;
        let stamp = format!("{:.0}", self.lab.clock.now());
        self.change(kind, name, json!({ "trigger": { "manual": stamp } }))
            .await?;
        self.until(kind, name, |s| {
            items(&s["history"]).any(|run| run["manual"] == stamp)
        })
        .await
    }

    /// The files of a claim, to read or change them; its cluster may be down.
    pub fn volume(&self, cluster: &str, namespace: &str, claim: &str) -> Result<Volume> {
        let found = self.apps(cluster).claims(namespace).remove(claim);
        found.with_context(|| format!("claim {namespace}/{claim} on {cluster} is not bound"))
    }

    /// What each bound claim of a namespace holds now.
    pub fn files(&self, cluster: &str, namespace: &str) -> BTreeMap<String, Contents> {
        let claims = self.apps(cluster).claims(namespace).into_iter();
        claims
            .map(|(claim, volume)| (claim, Contents::of(&volume.tree())))
            .collect()
    }

    /// Lets the writers of both clusters rest, so that volumes can be compared, or go on. They keep running.
    pub fn writing(&self, on: bool) {
        for cluster in SITES {
            self.apps(cluster).set_writing(on);
        }
    }

    /// The clusters on which a writer of this namespace runs.
    pub fn places(&self, namespace: &str) -> Vec<&'static str> {
        SITES
            .into_iter()
            .filter(|c| self.apps(c).runs(namespace))
            .collect()
    }

    /// Fails with what the oracle has seen, if anything.
    pub fn check_invariants(&self) -> Result<()> {
        let violations = self.testudo.oracle.take_violations();
        ensure!(violations.is_empty(), "{}", violations.join("\n"));
        Ok(())
    }

    /// The state of the newest objects of Testudo and Velero, a line each.
    pub async fn describe(&self) -> String {
        let ours = "Cluster StorageRepository DisasterConfig DisasterInstance DataSync ResourceSync AppBackup \
                    AppRestore DisasterOperation DisasterDrill";
        let theirs = "BackupStorageLocation Backup Restore PodVolumeRestore Pod";
        let mut lines = String::new();
        for (cluster, kinds) in [("hub", ours), ("east", theirs), ("west", theirs)] {
            for kind in kinds.split(' ') {
                let mut all = self
                    .objects(cluster, kind, "")
                    .list("")
                    .await
                    .unwrap_or_default();
                all.sort_by_key(|o| text(&o["metadata"]["creationTimestamp"]).to_owned());
                for object in all.iter().rev().take(3) {
                    let status = &object["status"];
                    let _ = write!(
                        lines,
                        "{cluster} {kind} {}: {}",
                        name_of(object),
                        state_of(status)
                    );
                    for key in [
                        "currentStep",
                        "reason",
                        "message",
                        "validationErrors",
                        "failureReason",
                    ] {
                        if let Some(value) = status.get(key) {
                            let _ = write!(lines, " {value}");
                        }
                    }
                    lines.push('\n');
                }
            }
        }
        lines + &self.testudo.oracle.violations().join("\n")
    }
}

/// The one word of a status, which each kind keeps in a field of another name.
pub fn state_of(status: &Value) -> &str {
    let mut fields = ["fsmState", "state", "status", "phase"].into_iter();
    fields
        .find_map(|field| status[field].as_str())
        .unwrap_or_default()
}
