//! The actions of users, including their mistakes.

use std::time::Duration;

use farshore_lab::topology::node_names;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone, TestFailover,
};
use farshore_site_recovery_lab::kubevirt::vmi_resource;
use farshore_site_recovery_lab::user::{User, Vm};
use k8s_openapi::api::core::v1::{Node, PersistentVolumeClaim};
use kube::Api;
use kube::api::{DeleteParams, DynamicObject, Patch, PatchParams};
use serde_json::{Value, json};

use super::SiteRecoveryRun;
use crate::schedule::{EventKind, Hook};
use farshore_sim::model::text;

/// The Secret that a VM refers to, and what it holds.
pub(super) const KEYS: &str = "keys";
pub(super) const KEY: &str = "of the door";

impl SiteRecoveryRun<'_> {
    /// A user asks once, and again for a minute while the hub does not answer.
    pub(super) async fn ask(&self, what: &EventKind) {
        let requests: Api<FailoverRequest> = self.user.api();
        for _ in 0..60 {
            let said = match what {
                EventKind::FailOver {
                    name,
                    group,
                    target,
                    timeout,
                    queue,
                    unplanned,
                    force,
                    hooks,
                } => {
                    let mut manifest = self.user.failover_manifest(name, group, target);
                    manifest["spec"]["queue"] = json!(queue);
                    manifest["spec"]["force"] = json!(force);
                    if *unplanned {
                        manifest["spec"]["failoverType"] = json!("unplanned");
                    }
                    if let Some(seconds) = timeout {
                        manifest["spec"]["timeoutSeconds"] = json!(seconds);
                    }
                    if !hooks.is_empty() {
                        manifest["spec"]["hooks"] = jobs(group, hooks);
                    }
                    self.user.apply("hub", &manifest).await.map(|_| ())
                }
                EventKind::Abort { name } => {
                    let abort = Patch::Merge(json!({ "spec": { "abort": true } }));
                    let done = requests.patch(name, &PatchParams::default(), &abort).await;
                    done.map(|_| ()).map_err(Into::into)
                }
                EventKind::Delete { name } => {
                    let done = requests.delete(name, &DeleteParams::default()).await;
                    done.map(|_| ()).map_err(Into::into)
                }
                _ => return,
            };
            match said {
                Ok(()) => return,
                Err(error) => match error.downcast_ref::<kube::Error>() {
                    Some(kube::Error::Api(status)) if status.code < 500 => {
                        return self.trace.event(&format!("refused: {}", status.message));
                    }
                    _ => tokio::time::sleep(Duration::from_secs(1)).await,
                },
            }
        }
    }

    /// Makes a TestFailover of a group, or deletes it. Who began one ends it, however long nobody answers.
    pub(super) async fn test_failover(&self, name: &str, group: Option<&str>) {
        let tests: Api<TestFailover> = self.user.api();
        for attempt in 1.. {
            let done = match group {
                Some(group) => {
                    let manifest = json!({
                        "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "TestFailover",
                        "metadata": { "name": name, "namespace": self.user.namespace() },
                        "spec": { "protectionGroupRef": { "name": group } },
                    });
                    self.user.apply("hub", &manifest).await.is_ok()
                }
                None => match tests.delete(name, &DeleteParams::default()).await {
                    Err(kube::Error::Api(status)) => status.code == 404,
                    result => result.is_ok(),
                },
            };
            if done || (group.is_some() && attempt == 60) {
                return;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    pub(super) async fn desire(&self, group: &str, state: &str) {
        let groups: Api<ProtectionGroup> = self.user.api();
        let patch = Patch::Merge(json!({ "spec": { "desiredState": state } }));
        for _ in 0..60 {
            let done = groups.patch(group, &PatchParams::default(), &patch).await;
            if done.is_ok() {
                return;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// The first VM of a group, and the cluster that has its role.
    fn first_vm(&self, group: &str) -> Option<(Vm, String)> {
        let group = self.checkpoint.groups.iter().find(|g| g.name == group)?;
        let vm = group.machines().into_iter().next()?;
        let request = format!("{}/{}", self.user.namespace(), vm.name);
        let request = self.checker.object("hub", "ProtectionRequest", &request)?;
        let home = text(&request, "/spec/sourceCluster").to_owned();
        Some((vm, home))
    }

    /// A new disk comes to the first VM of a group where it runs, or goes wherever it is. One that is replicated stays, and
    /// the VM is restarted to have it.
    pub(super) async fn plug(&self, group: &str, on: bool) {
        let Some((vm, home)) = self.first_vm(group) else {
            return;
        };
        let extra = Vm {
            disks: vec![(format!("{}-extra", vm.name), 8)],
            ..vm
        };
        for cluster in ["east", "west"].into_iter().filter(|c| !on || *c == home) {
            // Who has plugged one in takes it out, however long nobody answers.
            for attempt in 1.. {
                let done = self.edit_volumes(cluster, &extra, on).await;
                let stays = |e: &anyhow::Error| format!("{e:#}").contains("unprotect it first");
                let settled = done.as_ref().map_or_else(stays, |()| true);
                if settled || (on && attempt == 60) {
                    if !on {
                        let _ = self.restart(cluster, &extra).await;
                    }
                    break;
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    }

    async fn edit_volumes(&self, cluster: &str, extra: &Vm, on: bool) -> anyhow::Result<()> {
        let manifests = extra.manifests();
        let claims = manifests
            .iter()
            .filter(|m| on && m["kind"] == "PersistentVolumeClaim");
        for manifest in claims {
            self.user.apply(cluster, manifest).await?;
        }
        self.edit_vm(cluster, extra, |volumes| {
            for (claim, _) in &extra.disks {
                volumes.retain(|v| v["name"] != *claim);
                let source = json!({ "claimName": claim });
                let disk = json!({ "name": claim, "persistentVolumeClaim": source });
                volumes.extend(on.then_some(disk));
            }
        })
        .await
    }

    /// Changes the volumes of a VM.
    async fn edit_vm(
        &self,
        cluster: &str,
        vm: &Vm,
        change: impl FnOnce(&mut Vec<Value>),
    ) -> anyhow::Result<()> {
        let machines = self.user.machines(cluster, &vm.namespace);
        let machine = machines.get(&vm.name).await?;
        let volumes = machine.data.pointer("/spec/template/spec/volumes");
        let mut volumes: Vec<Value> = volumes
            .and_then(Value::as_array)
            .cloned()
            .unwrap_or_default();
        change(&mut volumes);
        let edit = json!({
            "metadata": { "resourceVersion": machine.metadata.resource_version },
            "spec": { "template": { "spec": { "volumes": volumes } } },
        });
        let params = PatchParams::default();
        machines
            .patch(&vm.name, &params, &Patch::Merge(edit))
            .await?;
        Ok(())
    }

    /// A running VM has the disks that it was started with.
    async fn restart(&self, cluster: &str, vm: &Vm) -> anyhow::Result<()> {
        let client = self.lab.cluster(cluster).admin.clone();
        let instances: Api<DynamicObject> =
            Api::namespaced_with(client, &vm.namespace, &vmi_resource());
        instances.delete(&vm.name, &DeleteParams::default()).await?;
        Ok(())
    }

    /// The first disk of a group's first VM becomes twice as large where it runs.
    pub(super) async fn grow_disk(&self, group: &str) {
        let Some((vm, home)) = self.first_vm(group) else {
            return;
        };
        let claims: Api<PersistentVolumeClaim> =
            Api::namespaced(self.lab.cluster(&home).admin.clone(), &vm.namespace);
        let size = json!({ "spec": { "resources": { "requests": { "storage": "16Mi" } } } });
        let (params, size) = (PatchParams::default(), Patch::Merge(size));
        for (claim, _) in vm.disks.iter().take(1) {
            let _ = claims.patch(claim, &params, &size).await;
        }
    }

    /// Suspends the replication of a group's VMs, or lets it go on. Who has suspended it ends that, however long nobody
    /// answers.
    pub(super) async fn suspend(&self, group: &str, on: bool) {
        let requests: Api<ProtectionRequest> = self.user.api();
        let (params, paused) = (PatchParams::default(), json!({ "spec": { "paused": on } }));
        let paused = Patch::Merge(paused);
        for request in self.checker.objects("hub", "ProtectionRequest") {
            let name = text(&request, "/metadata/name");
            for attempt in 1.. {
                let concerns = text(&request, "/spec/vmNamespace") == group;
                if !concerns || (on && attempt == 60) {
                    break;
                }
                match requests.patch(name, &params, &paused).await {
                    Ok(_) => break,
                    // It is gone, or refused.
                    Err(kube::Error::Api(s)) if [403, 404, 422].contains(&s.code) => break,
                    Err(_) => {}
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    }

    /// The first VM of a group uses a Secret from now on, which its request is to copy.
    pub(super) async fn refer(&self, group: &str) {
        let Some((vm, home)) = self.first_vm(group) else {
            return;
        };
        let requests: Api<ProtectionRequest> = self.user.api();
        let params = PatchParams::default();
        for _ in 0..60 {
            let done = async {
                let keys = json!({
                    "apiVersion": "v1", "kind": "Secret", "stringData": { "key": KEY },
                    "metadata": { "name": KEYS, "namespace": vm.namespace },
                });
                self.user.apply(&home, &keys).await?;
                let volume = json!({ "name": KEYS, "secret": { "secretName": KEYS } });
                self.edit_vm(&home, &vm, |all| {
                    all.retain(|v| v["name"] != KEYS);
                    all.push(volume);
                })
                .await?;
                let copied = Patch::Merge(json!({ "spec": { "copyDependencies": true } }));
                requests.patch(&vm.name, &params, &copied).await?;
                anyhow::Ok(())
            };
            if done.await.is_ok() {
                return;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Users have the standbys made anew that a node holds, as the condition `NodeLost` advises.
    pub(super) async fn give_up(&self, cluster: &str, node: &str) {
        let requests: Api<ProtectionRequest> = self.user.api();
        for request in self.checker.objects("hub", "ProtectionRequest") {
            let lost = text(&request, "/status/targetNode") == node
                && text(&request, "/spec/sourceCluster") != cluster;
            if lost {
                let notes = json!({ annotations::REPLACE_NODE: node });
                let choice = Patch::Merge(json!({ "metadata": { "annotations": notes } }));
                let name = text(&request, "/metadata/name");
                let _ = requests.patch(name, &PatchParams::default(), &choice).await;
            }
        }
    }

    /// A second zone of the same clusters.
    pub(super) async fn rival(&self) {
        let rival = User::new(self.lab, "rival");
        for _ in 0..60 {
            let made = async {
                rival.create_credentials().await?;
                rival.apply("hub", &rival.zone_manifest()).await
            };
            if made.await.is_ok() {
                return;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Its owner sees that it cannot have them.
    pub(super) async fn rival_gives_up(&self) {
        let zones: Api<ProtectionZone> = User::new(self.lab, "rival").api();
        let _ = zones.delete("rival", &DeleteParams::default()).await;
    }

    /// Puts a quorum taint on all nodes of a cluster, or takes it off.
    pub(super) async fn taint(&self, cluster: &str, on: bool) {
        let nodes: Api<Node> = Api::all(self.lab.cluster(cluster).admin.clone());
        let quorum = farshore_site_recovery_api::meta::taints::QUORUM[0];
        for name in node_names(cluster, self.checkpoint.nodes) {
            for _ in 0..60 {
                let done = async {
                    let node = nodes.get(&name).await?;
                    let mut taints: Vec<Value> = node
                        .spec
                        .iter()
                        .flat_map(|s| s.taints.iter().flatten())
                        .filter(|t| t.key != quorum)
                        .filter_map(|t| serde_json::to_value(t).ok())
                        .collect();
                    if on {
                        taints.push(json!({ "key": quorum, "effect": "NoSchedule" }));
                    }
                    let patch = json!({
                        "metadata": { "resourceVersion": node.metadata.resource_version },
                        "spec": { "taints": taints },
                    });
                    let params = PatchParams::default();
                    nodes.patch(&name, &params, &Patch::Merge(patch)).await
                };
                self.checker.by_hand(!on);
                let done = done.await;
                self.checker.by_hand(false);
                if done.is_ok() {
                    break;
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    }
}

/// The hooks of a failover, as a user would write them. Their Jobs run beside the VMs.
fn jobs(namespace: &str, hooks: &[Hook]) -> Value {
    let job = |(n, hook): (usize, &Hook)| {
        json!({
            "name": format!("hook-{n}"), "namespace": namespace,
            "onFailure": if hook.matters { "Abort" } else { "Continue" },
            "jobTemplate": {
                "metadata": { "annotations": {
                    "lab.farshore.io/duration-seconds": hook.seconds.to_string(),
                    "lab.farshore.io/exit-code": if hook.fails { "1" } else { "0" },
                } },
                "spec": { "backoffLimit": 0, "template": { "spec": {
                    "restartPolicy": "Never", "containers": [{ "name": "hook", "image": "example/hook:1" }],
                } } },
            },
        })
    };
    let those = |after: bool| -> Vec<Value> {
        let all = hooks.iter().enumerate();
        all.filter(|(_, h)| h.after == after).map(job).collect()
    };
    json!({ "preFailover": those(false), "postFailover": those(true) })
}
