//! Stands in for the scheduler and a kubelet on Ramen's bed. A pod of an operator or a peer becomes a process with the
//! pod's command, environment and ServiceAccount. Any other pod only turns ready, once its volumes can be mounted.
//! With VolSync or Ceph, those other pods are left to the real scheduler and node.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::process::Stdio;

use anyhow::Context;
use http::Method;
use serde_json::{Value, json};
use tokio::process::{Child, Command};

use super::array::{Array, claims_of};
use crate::api::{Api, CORE, beside, is_deleted, items, name, namespace, path, text, uid};
use crate::layout::{self, Cluster, GATEWAY};
use crate::shell::now;
use crate::watch::{Changes, Objects};

const NODE: &str = "stand-in";

struct Process {
    /// The last byte of its address.
    host: u8,
    child: Child,
}

struct Kubelet<'a> {
    cluster: Cluster,
    api: &'a Api,
    /// By the pod's UID.
    processes: BTreeMap<String, Process>,
}

pub async fn serve(cluster: Cluster, api: &Api) -> anyhow::Result<()> {
    let changes = Changes::default();
    let pods = changes.watch(api, format!("{CORE}/pods"));
    let claims = changes.watch(api, format!("{CORE}/persistentvolumeclaims"));
    let mut kubelet = Kubelet {
        cluster,
        api,
        processes: BTreeMap::new(),
    };
    changes
        .repeat("kubelet", async || {
            let (pods, claims) = (pods.all()?, claims.all()?);
            kubelet.processes.retain(|of, process| {
                let wanted = pods.values().any(|pod| uid(pod) == of && !is_deleted(pod));
                wanted && matches!(process.child.try_wait(), Ok(None))
            });
            for pod in pods.values() {
                if let Err(error) = kubelet.sync(pod, &claims).await {
                    eprintln!("kubelet: pod {}: {error:#}", name(pod));
                }
            }
            Ok(())
        })
        .await
}

impl Kubelet<'_> {
    async fn sync(&mut self, pod: &Value, claims: &Objects) -> anyhow::Result<()> {
        let own = path(pod, CORE, "pods");
        let node = text(pod, "/spec/nodeName");
        let volumes = || -> Option<Vec<&str>> {
            let bound = claims_of(pod).map(|claim| {
                let claim = claims.get(&claim).filter(|claim| !is_deleted(claim))?;
                (claim["status"]["phase"] == "Bound").then(|| text(claim, "/spec/volumeName"))
            });
            bound.collect()
        };
        let is_own = !layout::ramen_has_nodes() || command(pod).is_some();
        if node.is_empty() && is_own && volumes().is_some() {
            let binding = json!({"metadata": {"name": name(pod)}, "target": {"name": NODE}});
            return self.api.ensure(&format!("{own}/binding"), binding).await;
        }
        if node != NODE {
            return Ok(());
        }
        if is_deleted(pod) {
            return self
                .api
                .remove(&format!("{own}?gracePeriodSeconds=0"))
                .await;
        }
        if !self.processes.contains_key(uid(pod))
            && let Some(command) = command(pod)
        {
            let process = self.start(pod, &command).await?;
            self.processes.insert(uid(pod).into(), process);
        }
        // The stand-in for the storage's sidecar has no process here, and listens on the gateway.
        let address = match self.processes.get(uid(pod)) {
            Some(process) => format!("10.77.{}.{}", self.cluster as u8, process.host),
            None => GATEWAY.to_owned(),
        };
        if pod["status"]["phase"] == "Running" && pod["status"]["podIP"] == address {
            return Ok(());
        }
        let array = Array::read()?;
        if !volumes().is_some_and(|all| {
            all.iter()
                .all(|volume| array.is_writable(self.cluster, volume))
        }) {
            return Ok(());
        }
        let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": format!("{:.0}", now())});
        let status = json!({"status": {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}], "conditions": [ready]}});
        self.api.patch(&format!("{own}/status"), status).await
    }

    async fn start(&self, pod: &Value, command: &[&str]) -> anyhow::Result<Process> {
        let (state, folder) = (layout::state(), self.cluster.folder());
        let account = format!(
            "{}/{}/token",
            beside(pod, CORE, "serviceaccounts"),
            text(pod, "/spec/serviceAccountName")
        );
        let request = json!({"spec": {"expirationSeconds": 24 * 3600}});
        let token = self.api.send(Method::POST, &account, Some(request)).await?;
        let is_free = |host: &u8| self.processes.values().all(|process| process.host != *host);
        let host = (100..200).find(is_free).context("no address is free")?;
        let container = &pod["spec"]["containers"][0];
        let log = File::options()
            .create(true)
            .append(true)
            .open(folder.join(format!("{}.log", text(container, "/name"))))?;
        let environment = items(container, "/env").iter().map(|variable| {
            let value = match text(variable, "/valueFrom/fieldRef/fieldPath") {
                "" => text(variable, "/value"),
                field => text(pod, &format!("/{}", field.replace('.', "/"))),
            };
            (text(variable, "/name"), value)
        });
        fs::create_dir_all(folder.join("hub-kubeconfig"))?;
        // The outer unshare stays in the bed's network namespace, where `down` finds it.
        let child = Command::new("unshare")
            .args("--pid --fork --kill-child unshare --net --mount sh ../files/pod.sh".split(' '))
            .args([(self.cluster as u8).to_string(), host.to_string()])
            .args([namespace(pod), text(&token, "/status/token")])
            .args(command)
            .env_clear()
            .env(
                "PATH",
                format!("{}/bin:/usr/sbin:/usr/bin:/sbin:/bin", state.display()),
            )
            .env("KUBERNETES_SERVICE_HOST", self.cluster.address())
            .envs([
                ("KUBERNETES_SERVICE_PORT", "6443"),
                ("GOMAXPROCS", "1"),
                ("AWS_EC2_METADATA_DISABLED", "true"),
            ])
            .envs([("HOME", "/run"), ("TMPDIR", "/run")])
            .envs(environment)
            .current_dir(&folder)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()?;
        Ok(Process { host, child })
    }
}

/// What a pod runs, if its image is Ramen's or `peer`.
fn command(pod: &Value) -> Option<Vec<&str>> {
    let image = text(pod, "/spec/containers/0/image");
    match image.rsplit('/').next()?.split(':').next()? {
        "peer" => Some(
            items(pod, "/spec/containers/0/command")
                .iter()
                .filter_map(Value::as_str)
                .collect(),
        ),
        own @ ("ramen-hub" | "ramen-dr-cluster") => Some(vec!["farshore-operator", own]),
        _ => None,
    }
}
