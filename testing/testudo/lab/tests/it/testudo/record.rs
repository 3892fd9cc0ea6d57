//! The life of one instance, played once and recorded, so that many tests can ask about it for the price of one lab. It runs
//! on the embedded engine, which puts the commits of all three clusters into one order.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use farshore_lab::lab::LabOptions;
use farshore_lab::objects::{name_of, namespace_of};
use farshore_testudo_lab::{BUCKET, NAMESPACE, SITES};
use farshore_velero_sim::Tree;
use jiff::Timestamp;
use serde_json::Value;
use tokio::time::sleep;

use super::data_sync::DATA;
use super::*;
pub(super) use Chapter::*;

/// The parts of the story, in order.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Chapter {
    /// `shop` is deployed on east and protected, without a restore policy.
    Initial,
    /// The file `order` is written, and nobody asks for a sync.
    Idle,
    /// West's claim `web` gets a label. Two manual syncs.
    Manual,
    /// A one-minute schedule. Its first run copies slowly beside the writers, and is held beyond the next tick.
    Scheduled,
    /// The DataSync is paused, its run is let go, and another tick passes.
    Paused,
    /// A restore policy, and a manual sync.
    Policy,
    /// A drill into namespace `copy`.
    Drill,
    /// The file `last-order` is written. A planned failover to west.
    Failover,
    /// East becomes the standby.
    Reprotect,
    /// The file `lost-order` is written, and the application is scaled to zero. A manual sync.
    Stopped,
    /// The object store is lost. A manual sync.
    NoStore,
    /// West is lost. A failover without a final sync.
    Disaster,
}

struct Change {
    cluster: &'static str,
    object: Value,
    created: bool,
    deleted: bool,
}

/// What happened in a chapter, and what held at its end.
pub(super) struct Record {
    chapter: Chapter,
    changes: Vec<Change>,
    /// By cluster and claim of namespace `shop`.
    pub files: BTreeMap<&'static str, BTreeMap<String, Tree>>,
    /// The keys in the bucket.
    pub stored: Vec<String>,
    /// Where the application runs.
    pub places: Vec<&'static str>,
    /// As Prometheus would scrape them.
    pub metrics: String,
    pub end: Timestamp,
}

static STORY: LazyLock<Result<Vec<Record>>> = LazyLock::new(|| {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime
        .enable_all()
        .start_paused(true)
        .build()?
        .block_on(Box::pin(play()))
});

impl Chapter {
    pub fn record(self) -> &'static Record {
        STORY
            .as_ref()
            .unwrap()
            .iter()
            .find(|record| record.chapter == self)
            .unwrap()
    }

    /// Each version of each object of a kind that was written in this chapter.
    pub fn written(self, cluster: &str, kind: &str) -> Vec<&'static Value> {
        self.changes(cluster, kind)
            .map(|(_, change)| &change.object)
            .collect()
    }

    /// The objects that were created in this chapter, as they were then.
    pub fn created(self, cluster: &str, kind: &str) -> Vec<&'static Value> {
        self.changes(cluster, kind)
            .filter(|(_, change)| change.created)
            .map(|(_, change)| &change.object)
            .collect()
    }

    /// The first of them whose name has this part.
    #[track_caller]
    pub fn made(self, cluster: &str, kind: &str, part: &str) -> &'static Value {
        self.created(cluster, kind)
            .into_iter()
            .find(|object| name_of(object).contains(part))
            .expect("it was created")
    }

    /// The place of the first such write among all of this chapter.
    #[track_caller]
    pub fn when(self, cluster: &str, kind: &str, wanted: impl Fn(&Value) -> bool) -> usize {
        self.changes(cluster, kind)
            .find(|(_, change)| wanted(&change.object))
            .expect("it happened")
            .0
    }

    /// An object outside the drill at the end of this chapter, or `null`.
    pub fn left(self, cluster: &str, kind: &str, name: &str) -> &'static Value {
        let so_far = STORY.as_ref().unwrap()[..=self as usize].iter();
        so_far
            .flat_map(|record| record.chapter.changes(cluster, kind))
            .filter(|(_, change)| {
                name_of(&change.object) == name && namespace_of(&change.object) != "copy"
            })
            .last()
            .filter(|(_, change)| !change.deleted)
            .map_or(&Value::Null, |(_, change)| &change.object)
    }

    /// The status of the DataSync at the end of this chapter.
    pub fn sync(self) -> &'static Value {
        &self.left("hub", "DataSync", DATA)["status"]
    }

    fn changes(self, cluster: &str, kind: &str) -> impl Iterator<Item = (usize, &'static Change)> {
        let all = self.record().changes.iter().enumerate();
        all.filter(move |(_, change)| change.cluster == cluster && change.object["kind"] == kind)
    }
}

fn shop() -> App {
    let mut app = App::shop().deployment("scratch");
    for kind in ["ConfigMap", "Secret"] {
        app = app.with(json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "web"}}));
    }
    app.manifest("PersistentVolumeClaim", "scratch")["metadata"]["labels"] =
        json!({"app": "scratch"});
    app.pod_spec("Deployment", "scratch")["containers"][0]["image"] = json!("idle");
    app.with(json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"},
        "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]},
    }))
    .with(json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "web"},
        "spec": {"ingressClassName": "nginx", "defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}},
    }))
}

fn restore_policy() -> Value {
    let marks_pods = |target: &str| {
        json!({
            "mode": "veleroNative", "applyTo": [target], "conditions": {"groupResource": "pods"},
            "veleroRule": {"patches": [{"operation": "add", "path": format!("/metadata/annotations/{target}"), "value": "applied"}]},
        })
    };
    json!({
        "useUnifiedDirectionResolver": true,
        "storageClassMapping": {"mappings": [{"sourceClass": "lab-block", "targetClass": "cheap"}]},
        "ingressClassMapping": {"mappings": [{"sourceClass": "nginx", "targetClass": "traefik"}]},
        "modifierRules": (["dataSync", "resourceSync", "drill"].map(marks_pods)),
    })
}

async fn scrape(user: &User) -> Result<String> {
    let pod = user.hub("Pod").list("").await?.remove(0);
    let path = format!(
        "/api/v1/namespaces/{NAMESPACE}/pods/{}:8080/proxy/metrics",
        name_of(&pod)
    );
    Ok(user
        .lab
        .cluster("hub")
        .admin
        .request_text(http::Request::get(path).body(vec![])?)
        .await?)
}

async fn play() -> Result<Vec<Record>> {
    let user = User::start(
        LabOptions::virtual_time(1),
        Options::default(),
        CancellationToken::new(),
    )
    .await?;
    let changes = Arc::<Mutex<Vec<Change>>>::default();
    for cluster in ["hub", "east", "west"] {
        let changes = changes.clone();
        user.lab
            .cluster(cluster)
            .server
            .embedded()
            .unwrap()
            .observe(move |commit| {
                changes.lock().unwrap().push(Change {
                    cluster,
                    object: commit.object.clone(),
                    created: commit.previous.is_none() && !commit.deleted,
                    deleted: commit.deleted,
                });
            });
    }
    let mut story = Vec::new();
    for chapter in [
        Initial, Idle, Manual, Scheduled, Paused, Policy, Drill, Failover, Reprotect, Stopped,
        NoStore, Disaster,
    ] {
        Box::pin(act(&user, chapter)).await?;
        // The instance follows its syncs and operations.
        sleep(Duration::from_secs(2)).await;
        let trees = |cluster| {
            user.apps(cluster)
                .claims("shop")
                .into_iter()
                .map(|(claim, volume)| (claim, volume.tree()))
                .collect()
        };
        let metrics = scrape(&user).await?;
        story.push(Record {
            chapter,
            changes: std::mem::take(&mut changes.lock().unwrap()),
            files: SITES.map(|cluster| (cluster, trees(cluster))).into(),
            stored: user.testudo.store.keys(BUCKET, ""),
            places: user.places("shop"),
            metrics,
            end: user.lab.clock.now(),
        });
    }
    user.check_invariants()?;
    Ok(story)
}

async fn act(user: &User, chapter: Chapter) -> Result<()> {
    const INSTANCE: &str = "DisasterInstance";
    const OVER_A_TICK: Duration = Duration::from_secs(61);
    let write = |cluster, file| {
        user.volume(cluster, "shop", "web")
            .map(|volume| volume.write(file, "42", user.lab.clock.now()))
    };
    let velero = |cluster| &user.testudo.site(cluster).velero;
    match chapter {
        Initial => {
            user.register().await?;
            user.change(
                "Cluster",
                "west",
                json!({"veleroInstall": {"imageRegistry": "mirror.example"}}),
            )
            .await?;
            user.install("east", &App::new("other").claim("other"))
                .await?;
            let exec = |word| json!([{"exec": {"command": ["fsfreeze", word, "/data"]}}]);
            let freeze = json!({"name": "freeze", "labelSelector": {"matchLabels": {"app": "db"}}, "pre": exec("-f"), "post": exec("-u")});
            let instance = json!({
                "labelSelector": {"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["scratch"]}]},
                "veleroHooks": {"dataBackup": {"resources": [freeze]}},
            });
            user.protect(&shop(), instance).await?;
            user.writing(false);
        }
        Idle => {
            write("east", "order")?;
            sleep(Duration::from_secs(20)).await;
        }
        Manual => {
            user.objects("west", "PersistentVolumeClaim", "shop")
                .patch("web", json!({"metadata": {"labels": {"own": "west"}}}))
                .await?;
            for _ in 0..2 {
                user.sync("DataSync", DATA).await?;
            }
        }
        Scheduled => {
            user.writing(true);
            velero("east").switch(|s| s.timings.file = Duration::from_secs(1));
            velero("west").switch(|s| s.hold_restores_in = Some("InProgress".into()));
            user.change(
                INSTANCE,
                "shop",
                json!({"dataSyncPolicy": "data-every-minute"}),
            )
            .await?;
            user.in_state("DataSync", DATA, "InProgress").await?;
            sleep(OVER_A_TICK).await;
        }
        Paused => {
            user.writing(false);
            user.change("DataSync", DATA, json!({"paused": true}))
                .await?;
            velero("east").switch(|s| s.timings = Default::default());
            velero("west").switch(|s| s.hold_restores_in = None);
            sleep(OVER_A_TICK).await;
        }
        Policy => {
            user.objects("west", "StorageClass", "")
                .create(json!({"metadata": {"name": "cheap"}, "provisioner": "lab.farshore.io"}))
                .await?;
            user.change(
                INSTANCE,
                "shop",
                json!({"dataSyncPolicy": null, "restorePolicy": restore_policy()}),
            )
            .await?;
            user.sync("DataSync", DATA).await?;
            user.change("DataSync", DATA, json!({"paused": false}))
                .await?;
        }
        Drill => {
            let drill = json!({"instanceName": "shop", "namespaceMapping": {"shop": "copy"}, "confirmed": true});
            user.create("DisasterDrill", "friday", drill).await?;
            user.in_state("DisasterDrill", "friday", "Completed")
                .await?;
        }
        Failover => {
            write("east", "last-order")?;
            user.operate("shop", "failover", json!({})).await?;
        }
        Reprotect => _ = user.operate("shop", "reprotect", json!({})).await?,
        Stopped => {
            user.operate("shop", "pause", json!({})).await?;
            write("west", "lost-order")?;
            user.change(INSTANCE, "shop", json!({"copyUnmountedVolumes": false}))
                .await?;
            for (kind, name) in [("Deployment", "web"), ("StatefulSet", "db")] {
                user.objects("west", kind, "shop")
                    .patch(name, json!({"spec": {"replicas": 0}}))
                    .await?;
            }
            user.until_object(user.objects("west", "Pod", "shop"), "db-0", &Value::is_null)
                .await?;
            user.sync("DataSync", DATA).await?;
        }
        NoStore => {
            user.fault("store down").await?;
            user.in_state("StorageRepository", "lab", "Unavailable")
                .await?;
            user.sync("DataSync", DATA).await?;
        }
        Disaster => {
            user.fault("west down").await?;
            user.operate(
                "shop",
                "failover",
                json!({"force": true, "skipFinalSync": true}),
            )
            .await?;
        }
    }
    Ok(())
}
