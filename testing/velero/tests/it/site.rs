//! Clusters with Velero and nothing else. A test plays the kubelet and the provisioner itself.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_apiserver::ApiServer;
use farshore_velero_sim::{Nodes, Now, Options, PodVolume, S3, Switches, Velero, Volume, install};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

pub const SHOP: &str = "/api/v1/namespaces/shop";
pub const LOCATION: &str = "backupstoragelocations/store";

pub async fn pass(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

pub fn store() -> (S3, Now) {
    let now = farshore_apiserver::Options::default().now;
    let s3 = S3::new(now.clone());
    s3.add_user("user", "secret");
    s3.create_bucket("bucket");
    (s3, now)
}

#[track_caller]
pub fn says(value: &Value, words: &str) {
    assert!(value.to_string().contains(words), "{value} lacks {words:?}");
}

#[derive(Default)]
pub struct Disks {
    volumes: Mutex<BTreeMap<String, Volume>>,
    /// The hooks that have run, each after the name of its pod.
    pub commands: Mutex<Vec<String>>,
}

impl Disks {
    pub fn of(&self, claim: &str) -> Volume {
        self.volumes
            .lock()
            .unwrap()
            .entry(claim.into())
            .or_default()
            .clone()
    }
}

impl Nodes for Disks {
    fn volume(&self, volume: &PodVolume) -> Option<Volume> {
        Some(self.of(volume.claim.as_ref().unwrap_or(&volume.volume)))
    }

    fn exec(&self, _: &str, pod: &str, _: &str, command: &[&str]) -> Result<(), String> {
        self.commands
            .lock()
            .unwrap()
            .push(format!("{pod}: {}", command.join(" ")));
        match command {
            ["false"] => Err("command terminated with exit code 1".into()),
            _ => Ok(()),
        }
    }
}

pub struct Site {
    pub server: ApiServer,
    pub velero: Velero,
    pub disks: Arc<Disks>,
    pub s3: S3,
    pub now: Now,
    /// The keys of the bucket in the order in which they appeared, up to Velero's last request.
    pub uploads: Arc<Mutex<Vec<String>>>,
    pub client: kube::Client,
    phases: Arc<Mutex<BTreeMap<String, Vec<String>>>>,
}

/// A cluster on which pod `db` runs with claim `db`, which holds the files `a` and `b`.
pub async fn east() -> Site {
    let (s3, now) = store();
    let east = Site::new("east", s3, now).await;
    east.create("/api/v1/namespaces", "shop", json!({})).await;
    east.claim("db", "Delete").await;
    east.pod("db", "db", "Running").await;
    for file in ["a", "b"] {
        east.disks.of("db").write(file, "one", (east.now)());
    }
    east
}

impl Site {
    /// Another cluster that sees this one's backups.
    pub async fn west(&self) -> Site {
        Site::new("west", self.s3.clone(), self.now.clone()).await
    }

    async fn new(name: &str, s3: S3, now: Now) -> Site {
        let server = ApiServer::new(farshore_apiserver::Options {
            name: name.into(),
            now: now.clone(),
            ..Default::default()
        });
        server.spawn(CancellationToken::new());
        let phases = Arc::<Mutex<BTreeMap<String, Vec<String>>>>::default();
        let seen = phases.clone();
        server.observe(move |commit| {
            let object = commit.object;
            if let (Some(name), Some(phase)) = (
                object["metadata"]["name"].as_str(),
                object["status"]["phase"].as_str(),
            ) {
                seen.lock()
                    .unwrap()
                    .entry(name.into())
                    .or_default()
                    .push(phase.into());
            }
        });
        let client = kube::Client::new(server.service(Some(&server.admin_token())), "default");
        install(&client, Default::default()).await.unwrap();
        let (disks, route) = (Arc::new(Disks::default()), s3.client());
        let uploads = Arc::<Mutex<Vec<String>>>::default();
        let (known, store) = (uploads.clone(), s3.clone());
        let velero = Velero::new(Options {
            client: client.clone(),
            now: now.clone(),
            nodes: disks.clone(),
            object_store: Arc::new(move |_| {
                let (mut known, mut keys) = (known.lock().unwrap(), store.keys("bucket", ""));
                keys.retain(|key| !known.contains(key));
                known.extend(keys);
                Some(route.clone())
            }),
            switches: Switches::default(),
            shutdown: CancellationToken::new(),
        });
        velero.start();
        pass(1).await;
        let site = Site {
            server,
            velero,
            disks,
            s3,
            now,
            uploads,
            client,
            phases,
        };
        let agent = json!({"metadata": {"labels": {"name": "node-agent"}}, "spec": {"nodeName": "node", "containers": [{"name": "agent", "image": "velero"}]}});
        site.create("/api/v1/namespaces/velero/pods", "agent", agent)
            .await;
        site.patch(
            "/api/v1/namespaces/velero/pods/agent/status",
            json!({"status": {"phase": "Running"}}),
        )
        .await;
        let keys = json!({"stringData": {"cloud": "[default]\naws_access_key_id = user\naws_secret_access_key = secret\n"}});
        site.create(
            "/api/v1/namespaces/velero/secrets",
            "cloud-credentials",
            keys,
        )
        .await;
        site.ask("BackupStorageLocation", "store", json!({
            "provider": "aws", "default": true, "objectStorage": {"bucket": "bucket", "prefix": "east"},
            "config": {"region": "lab", "s3Url": "http://s3.test", "s3ForcePathStyle": "true"},
        })).await;
        // A server syncs backups when it starts.
        site.velero.restart_server();
        pass(1).await;
        site
    }

    /// A path without a leading slash is below Velero's group and namespace.
    pub async fn call(&self, method: &str, path: &str, body: Value) -> Result<Value, Value> {
        let root = if path.starts_with('/') {
            ""
        } else {
            "/apis/velero.io/v1/namespaces/velero/"
        };
        let (method, media) = match method {
            "PATCH" => (method, "application/merge-patch+json"),
            "STRATEGIC" => ("PATCH", "application/strategic-merge-patch+json"),
            _ => (method, "application/json"),
        };
        let request = http::Request::builder()
            .method(method)
            .uri(format!("{root}{path}"))
            .header("content-type", media);
        match self
            .client
            .request_text(request.body(body.to_string().into()).unwrap())
            .await
        {
            Ok(text) => Ok(text.parse().unwrap()),
            Err(error) => Err(error.to_string().into()),
        }
    }

    /// Null if it is absent.
    pub async fn get(&self, path: &str) -> Value {
        self.call("GET", path, json!({})).await.unwrap_or_default()
    }

    pub async fn status(&self, path: &str) -> Value {
        self.get(path).await["status"].take()
    }

    pub async fn list(&self, path: &str) -> Vec<Value> {
        self.get(path).await["items"].as_array().unwrap().clone()
    }

    /// Each write is followed by time for Velero to do what it can.
    async fn write(&self, method: &str, path: &str, body: Value) {
        self.call(method, path, body).await.unwrap();
        pass(1).await;
    }

    pub async fn create(&self, collection: &str, name: &str, mut object: Value) {
        object["metadata"]["name"] = name.into();
        self.write("POST", collection, object).await;
    }

    pub async fn patch(&self, path: &str, patch: Value) {
        self.write("PATCH", path, patch).await;
    }

    pub async fn delete(&self, path: &str) {
        self.write(
            "DELETE",
            &format!("{path}?gracePeriodSeconds=0"),
            json!({"gracePeriodSeconds": 0}),
        )
        .await;
    }

    pub async fn switch(&self, change: fn(&mut Switches)) {
        self.velero.switch(change);
        pass(2).await;
    }

    /// Creates an object of Velero's, and returns its status a second later.
    pub async fn ask(&self, kind: &str, name: &str, spec: Value) -> Value {
        let plural = format!("{}s", kind.to_lowercase());
        self.create(
            &plural,
            name,
            json!({"apiVersion": "velero.io/v1", "kind": kind, "spec": spec}),
        )
        .await;
        self.status(&format!("{plural}/{name}")).await
    }

    pub async fn backup(&self, name: &str, changes: Value) -> Value {
        let mut spec = json!({"includedNamespaces": ["shop"], "includedResources": ["pods", "pvc", "pv"], "defaultVolumesToFsBackup": true});
        json_patch::merge(&mut spec, &changes);
        self.ask("Backup", name, spec).await
    }

    /// Restores backup `first`.
    pub async fn restore(&self, name: &str, changes: Value) -> Value {
        let mut spec = json!({"backupName": "first", "includedNamespaces": ["shop"]});
        json_patch::merge(&mut spec, &changes);
        self.ask("Restore", name, spec).await
    }

    pub fn phases(&self, name: &str) -> String {
        let mut phases = self.phases.lock().unwrap()[name].clone();
        phases.dedup();
        phases.join(" ")
    }

    /// A compressed JSON file below the prefix.
    pub fn file(&self, key: &str) -> Value {
        let (bytes, mut text) = (
            self.s3.object("bucket", &format!("east/{key}")).unwrap(),
            String::new(),
        );
        flate2::read::GzDecoder::new(&bytes[..])
            .read_to_string(&mut text)
            .unwrap();
        text.parse().unwrap()
    }

    pub fn results(&self, restore: &str) -> Value {
        self.file(&format!("restores/{restore}/restore-{restore}-results.gz"))
    }

    pub async fn claim(&self, name: &str, reclaim: &str) {
        let (size, modes) = (json!({"storage": "1Gi"}), json!(["ReadWriteOnce"]));
        let claim = json!({
            "metadata": {"annotations": {"volume.kubernetes.io/selected-node": "node", "pv.kubernetes.io/bind-completed": "yes"}},
            "spec": {"accessModes": modes, "resources": {"requests": size}},
        });
        self.create(&format!("{SHOP}/persistentvolumeclaims"), name, claim)
            .await;
        self.bind(SHOP, name).await;
        let policy = json!({"spec": {"persistentVolumeReclaimPolicy": reclaim}});
        self.patch(&format!("/api/v1/persistentvolumes/{name}"), policy)
            .await;
    }

    /// Binds a claim to a volume of its name, whose reclaim policy is Retain.
    pub async fn bind(&self, namespace: &str, claim: &str) {
        let path = format!("{namespace}/persistentvolumeclaims/{claim}");
        if self.status(&path).await["phase"] == "Bound" {
            return;
        }
        let volume = json!({"spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "nfs": {"server": self.server.name(), "path": "/"}}});
        self.create("/api/v1/persistentvolumes", claim, volume)
            .await;
        self.patch(&path, json!({"spec": {"volumeName": claim}}))
            .await;
        self.patch(
            &format!("{path}/status"),
            json!({"status": {"phase": "Bound"}}),
        )
        .await;
    }

    pub async fn pod(&self, name: &str, claim: &str, phase: &str) {
        let pod = json!({"metadata": {"labels": {"app": name}}, "spec": {
            "nodeName": "node",
            "containers": [{"name": "app", "image": "app", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}],
        }});
        self.create(&format!("{SHOP}/pods"), name, pod).await;
        self.patch(
            &format!("{SHOP}/pods/{name}/status"),
            json!({"status": {"phase": phase}}),
        )
        .await;
    }

    /// Brings the restored pod `db` as far as a running `restore-wait`.
    pub async fn start_pod(&self, namespace: &str) {
        self.bind(namespace, "db").await;
        let binding = json!({"apiVersion": "v1", "kind": "Binding", "target": {"name": "node"}});
        self.create(&format!("{namespace}/pods/db/binding"), "db", binding)
            .await;
        let running = json!({"status": {"initContainerStatuses": [{"name": "restore-wait", "state": {"running": {}}}]}});
        self.patch(&format!("{namespace}/pods/db/status"), running)
            .await;
    }
}
