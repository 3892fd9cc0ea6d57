//! Real Velero with its AWS plugin, MinIO and kube-apiserver, as child processes.
//!
//! Velero opens port 8080 on all addresses and has no flag for it. So all of them run in a network namespace that has
//! only loopback, where their ports can be fixed, and in a PID namespace that ends with the test.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use aws_lc_rs::encoding::{AsDer, EcPrivateKeyRfc5915Der};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};
use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_velero_sim::{Velero, crds};
use serde_json::{Value, json};

use super::bucket::{ACCESS_KEY, ADDRESS, Bucket, SECRET_KEY};
use super::cluster::{Cluster, eventually, text};
use super::story::{Setup, TERMINATING};

const ISOLATED: &str = "FARSHORE_COMPARISON_ISOLATED";
const API_SERVER: &str = "https://127.0.0.1:6443";
const TOKEN: &str = "comparison";
const PLUGIN: &str = "velero-plugin-for-aws";

pub fn is_isolated() -> bool {
    std::env::var_os(ISOLATED).is_some()
}

/// Runs a test of this program again, in namespaces of its own.
pub fn run_isolated(test: &str) {
    let status = Command::new("unshare")
        .args([
            "--map-root-user",
            "--net",
            "--pid",
            "--mount-proc",
            "--fork",
            "--kill-child",
        ])
        .args(["sh", "-c", r#"ip link set lo up && exec "$@""#, "sh"])
        .arg(std::env::current_exe().unwrap())
        .args([test, "--exact", "--ignored", "--nocapture"])
        .env(ISOLATED, std::process::id().to_string())
        .status();
    assert!(status.expect("unshare of util-linux runs").success());
}

/// A file in the folders that a variable names, or in a subfolder `velero`.
fn find(variable: &str, name: &str) -> PathBuf {
    let folders = std::env::var_os(variable).unwrap_or_default();
    let mut places = std::env::split_paths(&folders)
        .flat_map(|folder| [folder.join(name), folder.join("velero").join(name)]);
    let found = places.find(|place| place.is_file());
    found
        .unwrap_or_else(|| panic!("{variable} names no folder with {name}"))
        .canonicalize()
        .unwrap()
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs a program in a folder, which is also its home and takes its log. It inherits no credentials.
fn spawn(folder: &Path, program: &Path, arguments: &str) -> Running {
    let log = std::fs::File::create(
        folder
            .join(program.file_name().unwrap())
            .with_extension("log"),
    )
    .unwrap();
    let child = Command::new(program)
        .args(arguments.split_whitespace())
        .current_dir(folder)
        .env_clear()
        .envs(["HOME", "TMPDIR"].map(|variable| (variable, folder)))
        .envs([
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("MINIO_UPDATE", "off"),
            ("MINIO_BROWSER", "off"),
            ("MINIO_ROOT_USER", ACCESS_KEY),
            ("MINIO_ROOT_PASSWORD", SECRET_KEY),
            ("GOMAXPROCS", "1"),
        ])
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log)
        .spawn();
    Running(child.unwrap())
}

pub struct Real {
    root: PathBuf,
    /// The folder of the current cluster.
    folder: PathBuf,
    clusters: u32,
    bucket: Bucket,
    /// MinIO, and then the programs of the current cluster.
    programs: Vec<Running>,
}

impl Real {
    #[expect(
        clippy::disallowed_methods,
        reason = "real programs live in the machine's time"
    )]
    pub async fn start() -> Self {
        let root = std::env::temp_dir().join(format!(
            "farshore-velero-{}",
            std::env::var(ISOLATED).unwrap()
        ));
        std::fs::create_dir(&root).unwrap();
        println!(
            "Logs are in {}, which stays if the story stops early.",
            root.display()
        );
        let minio = spawn(
            &root,
            &find("PATH", "minio"),
            &format!("server --address {ADDRESS} store"),
        );
        let config = kube::Config::new(format!("http://{ADDRESS}").parse().unwrap());
        let bucket = Bucket {
            client: config.try_into().unwrap(),
            now: Arc::new(jiff::Timestamp::now),
        };
        eventually("MinIO", async || bucket.create().await.then_some(())).await;
        Self {
            folder: root.clone(),
            root,
            clusters: 0,
            bucket,
            programs: vec![minio],
        }
    }

    fn run(&mut self, variable: &str, program: &str, arguments: &str) {
        self.programs
            .push(spawn(&self.folder, &find(variable, program), arguments));
    }

    fn write(&self, file: &str, text: &str) {
        std::fs::write(self.folder.join(file), text).unwrap();
    }
}

impl Drop for Real {
    fn drop(&mut self) {
        self.programs.clear();
        if !std::thread::panicking() {
            let _ = std::fs::remove_dir_all(&self.root);
        }
    }
}

impl Setup for Real {
    fn bucket(&self) -> Bucket {
        self.bucket.clone()
    }

    async fn new_cluster(&mut self) -> Cluster {
        self.programs.truncate(1);
        self.clusters += 1;
        self.folder = self.root.join(self.clusters.to_string());
        std::fs::create_dir_all(self.folder.join("plugins")).unwrap();
        let key = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING).unwrap();
        let key: EcPrivateKeyRfc5915Der = key.private_key().as_der().unwrap();
        let key = BASE64_STANDARD.encode(key.as_ref());
        self.write(
            "accounts.key",
            &format!("-----BEGIN EC PRIVATE KEY-----\n{key}\n-----END EC PRIVATE KEY-----\n"),
        );
        self.write(
            "tokens.csv",
            &format!("{TOKEN},admin,admin,system:masters\n"),
        );
        self.run(
            "KUBEBUILDER_ASSETS",
            "etcd",
            "--unsafe-no-fsync --listen-client-urls=http://127.0.0.1:2379 --advertise-client-urls=http://127.0.0.1:2379 \
             --listen-peer-urls=http://127.0.0.1:2380",
        );
        self.run(
            "KUBEBUILDER_ASSETS",
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --cert-dir=. \
             --endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/16 --token-auth-file=tokens.csv \
             --authorization-mode=RBAC --service-account-issuer=https://kubernetes.default.svc \
             --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key \
             --disable-admission-plugins=StorageObjectInUseProtection --profiling=false",
        );
        let mut config = kube::Config::new(API_SERVER.parse().unwrap());
        (config.accept_invalid_certs, config.auth_info.token) = (true, Some(TOKEN.into()));
        let cluster = Cluster(config.try_into().unwrap());
        eventually("kube-apiserver", async || {
            cluster.call("GET", "/readyz", &Value::Null).await.ok()
        })
        .await;
        for own in crds() {
            let file = find(
                "FARSHORE_UPSTREAM_CRDS",
                &format!("{}.yaml", text(&own["metadata"]["name"])),
            );
            cluster
                .create(&serde_saphyr::from_str(&std::fs::read_to_string(file).unwrap()).unwrap())
                .await;
        }
        cluster
    }

    fn start_server(&mut self, _: &Velero) {
        let kubeconfig = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "own",
            "clusters": [{"name": "own", "cluster": {"server": API_SERVER, "insecure-skip-tls-verify": true}}],
            "users": [{"name": "own", "user": {"token": TOKEN}}],
            "contexts": [{"name": "own", "context": {"cluster": "own", "user": "own"}}],
        });
        self.write("kubeconfig", &kubeconfig.to_string());
        std::os::unix::fs::symlink(
            find("FARSHORE_PEERS", PLUGIN),
            self.folder.join("plugins").join(PLUGIN),
        )
        .unwrap();
        let arguments = format!(
            "server --kubeconfig=kubeconfig --plugin-dir=plugins --metrics-address=127.0.0.1:8085 --profiler-address= \
             --terminating-resource-timeout={}s",
            TERMINATING.as_secs()
        );
        self.run("FARSHORE_PEERS", "velero", &arguments);
    }
}
