//! The actions of users, including their mistakes.

use std::time::Duration;

use farshore_lab::lab::secret;
use farshore_lab::objects::{items, name_of};
use farshore_lab::topology::{SITES, node_names};
use farshore_simulation::model::text;
use farshore_site_recovery_api::meta::{annotations, taints};
use farshore_site_recovery_lab::user::{User, Virtctl, Vm};
use serde_json::{Value, json};

use super::SiteRecoveryRun;
use crate::schedule::{EventKind, Group, Hook, Variant};

/// The Secret that a VM refers to, and what it holds.
pub(super) const KEYS: &str = "keys";
pub(super) const KEY: &str = "of the door";

/// How often a user tries to begin something. They never stop trying to end what they began.
pub(super) fn attempts(begins: bool) -> u32 {
    if begins { 60 } else { u32::MAX }
}

/// Calls `attempt` once a second until it returns true, at most so many times.
pub(super) async fn repeat(attempts: u32, attempt: impl AsyncFn() -> bool) {
    for _ in 0..attempts {
        if attempt().await {
            return;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

impl SiteRecoveryRun<'_> {
    /// A user asks once, and again for a minute while the hub is unreachable.
    pub(super) async fn ask(&self, what: &EventKind) {
        let requests = self.user.hub("FailoverRequest");
        repeat(60, async || {
            let result = match what {
                EventKind::FailOver {
                    name,
                    group,
                    target,
                    timeout,
                    queue,
                    unplanned,
                    force,
                    hooks,
                    first_vm_only,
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
                    if *first_vm_only && let Some((vm, _)) = self.first_vm(group) {
                        manifest["spec"]["vms"] =
                            json!([{ "namespace": vm.namespace, "name": vm.name }]);
                    }
                    if !hooks.is_empty() {
                        manifest["spec"]["hooks"] = jobs(group, hooks);
                    }
                    self.user.apply("hub", &manifest).await.map(|_| ())
                }
                EventKind::Abort { name } => {
                    let abort = requests.patch(name, json!({ "spec": { "abort": true } }));
                    abort.await.map(drop).map_err(Into::into)
                }
                EventKind::Delete { name } => requests.delete(name).await.map_err(Into::into),
                _ => Ok(()),
            };
            match result.as_ref().map_err(|error| error.downcast_ref()) {
                Err(Some(kube::Error::Api(status))) if status.code < 500 => {
                    self.trace.event(&format!("refused: {}", status.message));
                    true
                }
                other => other.is_ok(),
            }
        })
        .await;
    }

    /// Creates a TestFailover of a group, or deletes it.
    pub(super) async fn test_failover(&self, name: &str, group: Option<&str>) {
        let manifest = json!({
            "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "TestFailover",
            "metadata": { "name": name, "namespace": self.user.namespace() },
            "spec": { "protectionGroupRef": { "name": group } },
        });
        repeat(attempts(group.is_some()), async || match group {
            Some(_) => self.user.apply("hub", &manifest).await.is_ok(),
            None => self.user.hub("TestFailover").delete(name).await.is_ok(),
        })
        .await;
    }

    pub(super) async fn desire(&self, group: &str, state: &str) {
        let (groups, patch) = (
            self.user.hub("ProtectionGroup"),
            json!({ "spec": { "desiredState": state } }),
        );
        repeat(60, async || {
            groups.patch(group, patch.clone()).await.is_ok()
        })
        .await;
    }

    /// Sets an annotation on a ProtectionRequest.
    pub(super) async fn annotate(
        &self,
        request: &str,
        key: &str,
        value: &str,
    ) -> kube::Result<Value> {
        let patch = json!({ "metadata": { "annotations": { key: value } } });
        self.user
            .hub("ProtectionRequest")
            .patch(request, patch)
            .await
    }

    /// The first VM of a group, and the cluster that has its role.
    pub(super) fn first_vm(&self, group: &str) -> Option<(Vm, String)> {
        let group = self.checkpoint.groups.iter().find(|g| g.name == group)?;
        let vm = group.machines().into_iter().next()?;
        let request = format!("{}/{}", self.user.namespace(), vm.name);
        let request = self.checker.object("hub", "ProtectionRequest", &request)?;
        let home = text(&request, "/spec/sourceCluster").to_owned();
        Some((vm, home))
    }

    /// A new disk comes to the first VM of a group where it runs, or goes wherever it is. The standby refuses that edit,
    /// and follows its primary.
    pub(super) async fn plug(&self, group: &str, on: bool) {
        let Some((vm, home)) = self.first_vm(group) else {
            return;
        };
        let extra = Vm {
            disks: vec![(format!("{}-extra", vm.name), 8)],
            ..vm
        };
        let stays = |e: &anyhow::Error| format!("{e:#}").contains("unprotect it first");
        for cluster in SITES.into_iter().filter(|c| !on || *c == home) {
            repeat(attempts(on), async || {
                let done = self.edit_volumes(cluster, &extra, on).await;
                done.err()
                    .is_none_or(|e| stays(&e) || format!("{e:#}").contains("is the standby"))
            })
            .await;
            if !on {
                // A running VM has the disks that it was started with.
                let instances =
                    self.lab
                        .objects(cluster, "VirtualMachineInstance", &extra.namespace);
                if self.is_manual(group) {
                    let _ = self.user.virtctl(cluster, &extra, Virtctl::Restart).await;
                } else {
                    repeat(attempts(false), async || {
                        instances.delete(&extra.name).await.is_ok()
                    })
                    .await;
                }
            }
        }
    }

    fn is_manual(&self, group: &str) -> bool {
        let mut groups = self.checkpoint.groups.iter();
        groups.any(|g| g.name == group && g.is(Variant::Manual))
    }

    /// Nobody but its owner starts a Manual VM that has crashed with its node, or whose eviction no webhook recorded.
    pub(super) async fn restart_crashed(&self, group: &Group) {
        for vm in group
            .machines()
            .iter()
            .filter(|_| group.is(Variant::Manual))
        {
            for cluster in SITES {
                let instances = self
                    .lab
                    .objects(cluster, "VirtualMachineInstance", &vm.namespace);
                let crashed = instances
                    .get(&vm.name)
                    .await
                    .is_ok_and(|i| i["status"]["phase"] == "Failed");
                let request = format!("{}/{}", self.user.namespace(), vm.name);
                let request = self.checker.object("hub", "ProtectionRequest", &request);
                let machine = self.checker.object(cluster, "VirtualMachine", &vm.key());
                let is_primary = request.is_none_or(|r| r["spec"]["sourceCluster"] == cluster);
                if (crashed || self.checker.is_off_after_eviction(&vm.key()))
                    && is_primary
                    && machine.is_some_and(|m| m["spec"]["runStrategy"] == "Manual")
                {
                    let _ = self.user.virtctl(cluster, vm, Virtctl::Start).await;
                }
            }
        }
    }

    /// Creates a quota that refuses pods, or deletes it.
    pub(super) async fn refuse_pods(&self, cluster: &str, group: &str, on: bool) {
        repeat(attempts(on), async || {
            self.quota(cluster, group, on).await.is_ok()
        })
        .await;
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
        let machines = self.lab.objects(cluster, "VirtualMachine", &vm.namespace);
        let machine = machines.get(&vm.name).await?;
        let mut volumes =
            Vec::from_iter(items(&machine["spec"]["template"]["spec"]["volumes"]).cloned());
        change(&mut volumes);
        let edit = json!({
            "metadata": { "resourceVersion": machine["metadata"]["resourceVersion"] },
            "spec": { "template": { "spec": { "volumes": volumes } } },
        });
        Ok(machines.patch(&vm.name, edit).await.map(drop)?)
    }

    /// The first disk of a group's first VM becomes twice as large where it runs.
    pub(super) async fn grow_disk(&self, group: &str) {
        let Some((vm, home)) = self.first_vm(group) else {
            return;
        };
        let claims = self
            .lab
            .objects(&home, "PersistentVolumeClaim", &vm.namespace);
        if let Some((claim, mib)) = vm.disks.first() {
            let doubled = format!("{}Mi", 2 * mib);
            let size = json!({ "spec": { "resources": { "requests": { "storage": doubled } } } });
            let _ = claims.patch(claim, size).await;
        }
    }

    /// Suspends or resumes the replication of a group's VMs.
    pub(super) async fn suspend(&self, group: &str, on: bool) {
        let (requests, paused) = (
            self.user.hub("ProtectionRequest"),
            json!({ "spec": { "paused": on } }),
        );
        let all = self.checker.objects("hub", "ProtectionRequest");
        for request in all.iter().filter(|r| r["spec"]["vmNamespace"] == group) {
            repeat(attempts(on), async || {
                match requests.patch(name_of(request), paused.clone()).await {
                    // It is gone, or refused.
                    Err(kube::Error::Api(status)) => [403, 404, 422].contains(&status.code),
                    other => other.is_ok(),
                }
            })
            .await;
        }
    }

    /// The first VM of a group uses a Secret from now on, which its request is to copy.
    pub(super) async fn refer(&self, group: &str) {
        let Some((vm, home)) = self.first_vm(group) else {
            return;
        };
        let refer = async || {
            self.user
                .apply(&home, &secret(&vm.namespace, KEYS, json!({ "key": KEY })))
                .await?;
            let volume = json!({ "name": KEYS, "secret": { "secretName": KEYS } });
            self.edit_vm(&home, &vm, |all| {
                all.retain(|v| v["name"] != KEYS);
                all.push(volume);
            })
            .await?;
            anyhow::Ok(())
        };
        repeat(60, async || refer().await.is_ok()).await;
    }

    /// Has the standbys on a node recreated elsewhere, as the condition `NodeLost` advises.
    pub(super) async fn give_up(&self, cluster: &str, node: &str) {
        for request in self.checker.objects("hub", "ProtectionRequest") {
            if request["status"]["targetNode"] == node
                && request["spec"]["sourceCluster"] != cluster
            {
                let _ = self
                    .annotate(name_of(&request), annotations::REPLACE_NODE, node)
                    .await;
            }
        }
    }

    /// A second zone of the same clusters.
    pub(super) async fn rival(&self) {
        let rival = User::new(self.lab, "rival");
        repeat(60, async || {
            rival.create_credentials().await.is_ok()
                && rival.apply("hub", &rival.zone_manifest()).await.is_ok()
        })
        .await;
    }

    /// Its owner sees that it cannot have them.
    pub(super) async fn rival_gives_up(&self) {
        let zones = User::new(self.lab, "rival").hub("ProtectionZone");
        let _ = zones.delete("rival").await;
    }

    /// Puts a quorum taint on all nodes of a cluster, or takes it off.
    pub(super) async fn taint(&self, cluster: &str, on: bool) {
        let (nodes, quorum) = (self.lab.objects(cluster, "Node", ""), taints::QUORUM[0]);
        let edit = async |name: &str| {
            let node = nodes.get(name).await?;
            let mut taints = Vec::from_iter(items(&node["spec"]["taints"]).cloned());
            taints.retain(|taint| taint["key"] != quorum);
            taints.extend(on.then(|| json!({ "key": quorum, "effect": "NoSchedule" })));
            let version = &node["metadata"]["resourceVersion"];
            nodes.patch(name, json!({ "metadata": { "resourceVersion": version }, "spec": { "taints": taints } })).await
        };
        for name in node_names(cluster, self.checkpoint.nodes) {
            repeat(60, async || {
                self.checker.by_hand(!on);
                let done = edit(&name).await;
                self.checker.by_hand(false);
                done.is_ok()
            })
            .await;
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
