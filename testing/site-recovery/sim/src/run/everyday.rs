//! Everyday tasks on a protected VM and its nodes.

use anyhow::Result;
use farshore_lab::objects::{condition, items, name_of, namespace_of};
use farshore_simulation::model::text;
use farshore_site_recovery_api::meta::annotations::REPLACE_NODE;
use farshore_site_recovery_api::names::frontend_pvc;
use farshore_site_recovery_lab::user::Vm;
use serde_json::{Value, json};

use super::actions::{attempts, repeat};
use super::{Broken, SiteRecoveryRun};
use crate::schedule::{COPY_PREFIX, EDIT_PREFIX, EventKind, Group, Phase, Task};

impl SiteRecoveryRun<'_> {
    /// Tries a task until the API server accepts or refuses it, at most for a minute.
    pub(super) async fn run_task(&self, group: &str, cluster: &str, task: Task) {
        let Some((group, vm)) = self.subject(group) else {
            return;
        };
        let label = format!("{EDIT_PREFIX}{cluster}-{:.3}", self.trace.seconds());
        repeat(attempts(true), async || {
            let result = match task {
                Task::Edit => self.add_label(cluster, &vm, &label).await,
                Task::Apply { server_side } => self.reapply(cluster, group, &vm, server_side).await,
                Task::MoveReplica => self.move_replica(cluster, &vm).await,
                Task::CopyVm => self.copy_vm(cluster, &vm).await,
            };
            match result.as_ref().map_err(|error| error.downcast_ref()) {
                Err(Some(kube::Error::Api(status))) if [403, 404].contains(&status.code) => {
                    self.trace.event(&format!("refused: {}", status.message));
                    true
                }
                other => other.is_ok(),
            }
        })
        .await;
    }

    /// A healthy zone has no reason to refuse an unchanged manifest, or the deletion of a copy.
    pub(super) async fn finish_tasks(&self, drill: &Phase) -> Result<(), Broken> {
        for event in &drill.events {
            if let EventKind::Task {
                group,
                cluster,
                task,
            } = &event.what
                && let Some((group, vm)) = self.subject(group)
            {
                match *task {
                    Task::Apply { server_side } => {
                        self.until("an unchanged manifest to be accepted", || async {
                            self.reapply(cluster, group, &vm, server_side).await?;
                            Ok(true)
                        })
                        .await?;
                    }
                    Task::CopyVm => {
                        let name = copy_name(cluster);
                        let key = format!("{}/{name}", vm.namespace);
                        self.checker.user_deletes(cluster, &key, true);
                        let machines = self.lab.objects(cluster, "VirtualMachine", &vm.namespace);
                        self.remove(&machines, &name).await?;
                    }
                    Task::Edit | Task::MoveReplica => {}
                }
            }
        }
        Ok(())
    }

    fn subject(&self, group: &str) -> Option<(&Group, Vm)> {
        let group = self.checkpoint.groups.iter().find(|g| g.name == group)?;
        Some((group, group.machines().into_iter().next()?))
    }

    async fn add_label(&self, cluster: &str, vm: &Vm, label: &str) -> Result<()> {
        let edit =
            json!({ "spec": { "template": { "metadata": { "labels": { label: "set" } } } } });
        let machines = self.lab.objects(cluster, "VirtualMachine", &vm.namespace);
        machines.patch(&vm.name, edit).await?;
        Ok(())
    }

    async fn reapply(
        &self,
        cluster: &str,
        group: &Group,
        vm: &Vm,
        server_side: bool,
    ) -> Result<()> {
        let machines = self.lab.objects(cluster, "VirtualMachine", &vm.namespace);
        let before = machines.get(&vm.name).await?;
        let mut manifest = group.manifests(vm).pop().unwrap_or_default();
        // Git also has the volumes that were added since.
        let volumes = items(&before["spec"]["template"]["spec"]["volumes"]);
        manifest["spec"]["template"]["spec"]["volumes"] = volumes.map(on_own_claim).collect();
        // So every difference is this request's.
        manifest["metadata"]["resourceVersion"] = before["metadata"]["resourceVersion"].clone();
        let after = match server_side {
            true => serde_json::to_value(self.user.apply(cluster, &manifest).await?)?,
            false => machines.patch(&vm.name, manifest).await?,
        };
        self.checker.reapplied(cluster, &before, &after);
        Ok(())
    }

    async fn move_replica(&self, cluster: &str, vm: &Vm) -> Result<()> {
        let request = self.user.hub("ProtectionRequest").get(&vm.name).await?;
        let role = match request["spec"]["sourceCluster"] == cluster {
            true => "primary",
            false => "standby",
        };
        if let Some(node) = request["status"]["nodes"][cluster].as_str() {
            self.annotate(&vm.name, REPLACE_NODE, &format!("{role}/{node}"))
                .await?;
        }
        Ok(())
    }

    /// The copy has the original's marks, node and run state, and a disk of its own.
    async fn copy_vm(&self, cluster: &str, vm: &Vm) -> Result<()> {
        let machines = self.lab.objects(cluster, "VirtualMachine", &vm.namespace);
        let original = machines.get(&vm.name).await?;
        let metadata = &original["metadata"];
        let mut copy = json!({
            "metadata": {
                "name": copy_name(cluster), "namespace": vm.namespace,
                "labels": metadata["labels"], "annotations": metadata["annotations"],
            },
            "spec": original["spec"],
        });
        let spec = &mut copy["spec"]["template"]["spec"];
        spec["volumes"] =
            json!([{ "name": "root", "containerDisk": { "image": "example/root:1" } }]);
        spec["domain"]["devices"] = json!({});
        machines.create(copy).await?;
        Ok(())
    }

    /// Drains a node, and uncordons it after a while. The drain may be refused, or interrupted by a fault.
    pub(super) async fn drain(&self, cluster: &str, node: &str, lasts: impl Future<Output = ()>) {
        if let (Err(error), ()) = tokio::join!(self.user.drain(cluster, node), lasts) {
            self.trace.event(&format!("not drained: {error:#}"));
        }
        repeat(attempts(false), async || {
            self.finish_evictions(cluster).await.is_ok()
                && self.user.cordon(cluster, node, false).await.is_ok()
        })
        .await;
    }

    /// The lab's drain also acts for KubeVirt, which would continue after an outage of the API server.
    async fn finish_evictions(&self, cluster: &str) -> Result<()> {
        const INSTANCE: &str = "VirtualMachineInstance";
        let pods = self.lab.objects(cluster, "Pod", "");
        for pod in pods.list("kubevirt.io=virt-launcher").await? {
            let pods = self.lab.objects(cluster, "Pod", namespace_of(&pod));
            pods.delete(name_of(&pod)).await?;
        }
        for instance in self.lab.objects(cluster, INSTANCE, "").list("").await? {
            if instance["status"]["phase"] == "Running"
                && condition(&instance, "Ready")["reason"] == "PodTerminating"
            {
                let instances = self.lab.objects(cluster, INSTANCE, namespace_of(&instance));
                let ended = json!({ "metadata": { "uid": instance["metadata"]["uid"] }, "status": { "phase": "Succeeded" } });
                instances.patch(name_of(&instance), ended).await?;
            }
        }
        Ok(())
    }
}

/// The lab would take copies of one name for a VM that runs on both sites.
fn copy_name(cluster: &str) -> String {
    format!("{COPY_PREFIX}{cluster}")
}

/// A volume as its owner wrote it.
fn on_own_claim(volume: &Value) -> Value {
    let mut own = volume.clone();
    let claim = text(volume, "/persistentVolumeClaim/claimName");
    if let Some(claim) = claim.strip_suffix(&frontend_pvc("")) {
        own["persistentVolumeClaim"]["claimName"] = json!(claim);
    }
    own
}
