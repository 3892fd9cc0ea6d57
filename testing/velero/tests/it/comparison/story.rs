//! Plays the steps of `story.yaml`, and records what comes of each Backup and Restore.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_velero_sim::{Options, Switches, Velero, Version, install};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::bucket::Bucket;
use super::cluster::{Cluster, VELERO, eventually, items, path, text};
use super::normal::{Normalizer, sort};
use crate::site::Disks;

/// `--terminating-resource-timeout`.
pub const TERMINATING: Duration = Duration::from_secs(2);

/// Where Velero runs.
pub trait Setup {
    fn bucket(&self) -> Bucket;
    /// Takes the place of the previous cluster.
    async fn new_cluster(&mut self) -> Cluster;
    /// The node agents are always those of the simulator.
    fn start_server(&mut self, simulator: &Velero);
}

struct Player {
    cluster: Cluster,
    bucket: Bucket,
    simulator: Velero,
    /// The collections in which a Restore's effect is looked for.
    observed: Vec<String>,
}

pub async fn play(setup: &mut impl Setup, story: &str) -> Value {
    let story: Value = serde_saphyr::from_str(story).unwrap();
    let (mut record, mut normalizer) = (json!({}), Normalizer::new());
    for site in ["source", "standby"] {
        let player = Player::new(setup, &story).await;
        for object in items(&story["both"])
            .iter()
            .chain(items(&story[site]["objects"]))
        {
            let created = player.cluster.create(object).await;
            let ports = items(&created["spec"]["ports"]).iter();
            normalizer
                .source_ports
                .extend(ports.filter_map(|port| port["nodePort"].as_u64()));
        }
        setup.start_server(&player.simulator);
        player.simulator.restart_node_agents();
        let location = format!("{VELERO}/backupstoragelocations/store");
        eventually("the first backup sync", async || {
            player.cluster.get(&location).await["status"]["lastSyncedTime"]
                .is_string()
                .then_some(())
        })
        .await;
        for step in items(&story[site]["steps"]) {
            if let Some((name, mut seen)) = player.take(step).await {
                println!("{name}");
                normalizer.apply(&mut seen);
                for unordered in ["files", "copies"] {
                    seen.get_mut(unordered).into_iter().for_each(sort);
                }
                record[name] = seen;
            }
        }
        player.simulator.stop();
    }
    record
}

/// The parts of an object of Velero's that its server decides.
fn essence(object: &Value) -> Value {
    let metadata = &object["metadata"];
    let mut essence = json!({});
    for field in [
        "generateName",
        "labels",
        "annotations",
        "ownerReferences",
        "finalizers",
    ] {
        json_patch::merge(&mut essence, &json!({field: metadata[field]}));
    }
    essence["spec"] = object["spec"].clone();
    essence["status"] = object["status"].clone();
    if metadata["generateName"].is_string() {
        // The node agent writes the rest.
        json_patch::merge(&mut essence, &json!({"finalizers": null}));
        essence["status"] = object["status"]["phase"].clone();
    }
    essence
}

impl Player {
    async fn new(setup: &mut impl Setup, story: &Value) -> Self {
        let (cluster, bucket, disks) =
            (setup.new_cluster().await, setup.bucket(), Disks::default());
        install(&cluster.0, Version::default()).await.unwrap();
        disks.of("db").write("rows", "one", (bucket.now)());
        let (route, mut switches) = (bucket.client.clone(), Switches::default());
        switches.timings.terminating = TERMINATING;
        let simulator = Velero::new(Options {
            client: cluster.0.clone(),
            now: bucket.now.clone(),
            nodes: Arc::new(disks),
            object_store: Arc::new(move |_| Some(route.clone())),
            switches,
            shutdown: CancellationToken::new(),
        });
        let observed = items(&story["observed"])
            .iter()
            .map(|path| text(path).into())
            .collect();
        Self {
            cluster,
            bucket,
            simulator,
            observed,
        }
    }

    async fn take(&self, step: &Value) -> Option<(String, Value)> {
        let (verb, name) = step
            .as_object()
            .unwrap()
            .iter()
            .find(|(key, _)| !["spec", "with", "annotations", "copies"].contains(&key.as_str()))
            .unwrap();
        let seen = match (verb.as_str(), text(name)) {
            ("backup", name) => Some(self.back_up(name, step).await),
            ("restore", name) => Some(self.restore(name, step).await),
            ("synced", name) => Some(self.synced(name).await),
            ("deleteBackup", name) => Some(self.delete_backup(name).await),
            (verb, target) => {
                match verb {
                    "import" => self.import(target).await,
                    "create" => _ = self.cluster.create(name).await,
                    "patch" => _ = self.cluster.send("PATCH", target, &step["with"]).await,
                    "delete" => {
                        _ = self
                            .cluster
                            .send("DELETE", target, &json!({"gracePeriodSeconds": 0}))
                            .await
                    }
                    _ => panic!("unknown step {step}"),
                }
                None
            }
        };
        seen.map(|seen| (format!("{verb} {}", text(name)), seen))
    }

    async fn copies(&self, kind: &str, name: &str) -> Vec<Value> {
        let kind = kind.to_lowercase();
        self.cluster
            .list(&format!(
                "{VELERO}/podvolume{kind}s?labelSelector=velero.io/{kind}-name%3D{name}"
            ))
            .await
    }

    /// Runs a Backup or Restore to its end. The step's `copies` is a patch for its copies, which no agent then begins.
    async fn run(&self, kind: &str, name: &str, step: &Value) -> (Value, Value) {
        self.simulator
            .switch(|s| s.prepare_queue_full = step["copies"].is_object());
        // A null in the story takes a field out of a shared spec.
        let mut spec = json!({});
        json_patch::merge(&mut spec, &step["spec"]);
        let metadata =
            json!({"name": name, "namespace": "velero", "annotations": step["annotations"]});
        let created = self.cluster.create(&json!({"apiVersion": "velero.io/v1", "kind": kind, "metadata": metadata, "spec": spec})).await;
        let ended = eventually(name, async || {
            for copy in self.copies(kind, name).await {
                if step["copies"].is_object() {
                    self.cluster
                        .send("PATCH", &path(&copy), &step["copies"])
                        .await;
                } else if kind == "Restore" {
                    self.cluster.start_pod(&copy).await;
                }
            }
            let object = self.cluster.get(&path(&created)).await;
            let phase = text(&object["status"]["phase"]);
            matches!(
                phase,
                "Completed" | "PartiallyFailed" | "Failed" | "FailedValidation"
            )
            .then_some(object)
        })
        .await;
        let seen = json!({
            "phases": self.cluster.phases(&created).await,
            "object": essence(&ended),
            "copies": Value::from_iter(self.copies(kind, name).await.iter().map(essence)),
            "files": self.bucket.folder(&format!("{}s/{name}", kind.to_lowercase())).await,
        });
        (seen, ended)
    }

    async fn back_up(&self, name: &str, step: &Value) -> Value {
        let (mut seen, ended) = self.run("Backup", name, step).await;
        if let Some(stored) = seen["files"].get_mut("velero-backup.json") {
            let added = json_patch::diff(&essence(&ended), &essence(stored));
            *stored = json!({"kind": stored["kind"], "compared with the object": added});
        }
        if let Some(Value::Array(stored)) =
            seen["files"].get_mut(format!("{name}-podvolumebackups.json.gz"))
        {
            let identify = |copy: &Value| {
                json!(
                    [
                        &copy["kind"],
                        &copy["spec"]["pod"]["name"],
                        &copy["spec"]["volume"],
                        &copy["status"]["phase"]
                    ]
                    .map(text)
                    .join(" ")
                )
            };
            *stored = stored.iter().map(identify).collect();
        }
        seen
    }

    /// Also records each object that has changed.
    async fn restore(&self, name: &str, step: &Value) -> Value {
        let before = self.objects().await;
        let (mut seen, _) = self.run("Restore", name, step).await;
        let mut changed = self.objects().await;
        changed.retain(|key, object| before.get(key) != Some(object));
        seen["changed"] = json!(changed);
        seen
    }

    async fn objects(&self) -> BTreeMap<String, Value> {
        let mut all = BTreeMap::new();
        for collection in &self.observed {
            for mut object in self.cluster.list(collection).await {
                let plural = collection.rsplit('/').next().unwrap();
                let key = format!(
                    "{plural} {}/{}",
                    text(&object["metadata"]["namespace"]),
                    text(&object["metadata"]["name"])
                );
                json_patch::merge(
                    &mut object,
                    &json!({"status": null, "metadata": {"resourceVersion": null}}),
                );
                // The servers' own objects may come late.
                if !key.contains("kube-") && !key.contains("system:") {
                    all.insert(key, object);
                }
            }
        }
        all
    }

    async fn synced(&self, name: &str) -> Value {
        let backup = self.cluster.get(&format!("{VELERO}/backups/{name}")).await;
        let copies = self.copies("Backup", name).await;
        for copy in &copies {
            assert_eq!(
                copy["metadata"]["ownerReferences"][0]["uid"],
                backup["metadata"]["uid"]
            );
        }
        json!({"object": essence(&backup), "copies": Value::from_iter(copies.iter().map(essence))})
    }

    /// Replaces a synced Backup and its PodVolumeBackups with ones made from the bucket, as Testudo makes them.
    async fn import(&self, name: &str) {
        let mut synced = self.copies("Backup", name).await;
        synced.push(self.cluster.get(&format!("{VELERO}/backups/{name}")).await);
        for object in synced {
            self.cluster
                .send("DELETE", &path(&object), &json!({}))
                .await;
            eventually("a deletion", async || {
                self.cluster
                    .get(&path(&object))
                    .await
                    .is_null()
                    .then_some(())
            })
            .await;
        }
        let files = self.bucket.folder(&format!("backups/{name}")).await;
        let copies = items(&files[format!("{name}-podvolumebackups.json.gz")]).iter();
        for (stored, kind) in copies
            .map(|copy| (copy, "PodVolumeBackup"))
            .chain([(&files["velero-backup.json"], "Backup")])
        {
            let metadata = json!({"name": stored["metadata"]["name"], "namespace": "velero", "labels": stored["metadata"]["labels"], "annotations": stored["metadata"]["annotations"]});
            self.cluster.create(&json!({"apiVersion": "velero.io/v1", "kind": kind, "metadata": metadata, "spec": stored["spec"], "status": stored["status"]})).await;
        }
    }

    async fn delete_backup(&self, name: &str) -> Value {
        let request = json!({"apiVersion": "velero.io/v1", "kind": "DeleteBackupRequest", "metadata": {"name": name, "namespace": "velero"}, "spec": {"backupName": name}});
        let created = self.cluster.create(&request).await;
        let left = eventually("a DeleteBackupRequest", async || {
            let request = self.cluster.get(&path(&created)).await;
            (request.is_null() || request["status"]["errors"].is_array()).then_some(request)
        })
        .await;
        json!({
            "request": left["status"],
            "backup": self.cluster.get(&format!("{VELERO}/backups/{name}")).await["status"]["phase"],
            "file count": self.bucket.folder(&format!("backups/{name}")).await.as_object().unwrap().len(),
        })
    }
}
