//! What a user of Site Recovery does, as functions for the demo, the benchmarks and the scenarios. Every step goes through the API.

mod cluster;
mod disks;
mod sites;
mod virtctl;

use std::time::Duration;

use farshore_lab::lab::{apply, namespace, secret};
use farshore_lab::objects::{Objects, condition, text};
use farshore_lab::profile::Profile;
use farshore_lab::topology::SITES;
use farshore_lab::wait::{TIMEOUT, eventually};
use farshore_site_recovery_api::FailoverRequest;
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::meta::KUBECONFIG_KEY;
use farshore_site_recovery_api::test_failover::{TestFailoverStatus, TestPhase};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::Api;
use kube::api::DynamicObject;
use serde_json::{Value, json};

use crate::kubevirt::vm_resource;
use crate::lab::SiteRecoveryLab;
pub use virtctl::Virtctl;

/// A VM and its disks.
#[derive(Clone, Debug)]
pub struct Vm {
    /// Namespace.
    pub namespace: String,
    /// Name.
    pub name: String,
    /// Claims of its disks with their size in MiB.
    pub disks: Vec<(String, u32)>,
}

impl Vm {
    /// A VM with disks `<name>-0`, `<name>-1`, … of `mib` MiB each.
    pub fn new(namespace: &str, name: &str, disks: usize, mib: u32) -> Self {
        let disks = (0..disks).map(|i| (format!("{name}-{i}"), mib)).collect();
        Self {
            namespace: namespace.into(),
            name: name.into(),
            disks,
        }
    }

    /// `namespace/name`.
    pub fn key(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// Its claims and the VM itself, as a user would write them. The claims get the default class of their site.
    pub fn manifests(&self) -> Vec<Value> {
        let mut all = vec![namespace(&self.namespace)];
        for (claim, mib) in &self.disks {
            all.push(json!({
                "apiVersion": "v1", "kind": "PersistentVolumeClaim",
                "metadata": { "name": claim, "namespace": self.namespace },
                "spec": { "accessModes": ["ReadWriteOnce"], "volumeMode": "Block",
                    "resources": { "requests": { "storage": format!("{mib}Mi") } } },
            }));
        }
        let volumes: Vec<Value> = self.disks.iter()
            .map(|(claim, _)| json!({ "name": claim, "persistentVolumeClaim": { "claimName": claim } })).collect();
        all.push(json!({
            "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine",
            "metadata": { "name": self.name, "namespace": self.namespace },
            "spec": { "runStrategy": "Always", "template": {
                "metadata": { "labels": { "vm": self.name } },
                "spec": { "domain": { "devices": {} }, "volumes": volumes },
            } },
        }));
        all
    }
}

/// The grace period that [`wait_for_guest`] sets.
pub const GRACE_PERIOD: Duration = Duration::from_secs(180);

/// Gives a VirtualMachine a readiness probe and a grace period, so that KubeVirt waits for a slow guest's boot and shutdown.
pub fn wait_for_guest(machine: &mut Value) {
    let spec = &mut machine["spec"]["template"]["spec"];
    spec["terminationGracePeriodSeconds"] = json!(GRACE_PERIOD.as_secs());
    spec["readinessProbe"] = json!({ "guestAgentPing": {} });
}

/// Whether a condition is there with this status.
pub fn has_condition(conditions: &[Condition], kind: &str, status: &str) -> bool {
    conditions
        .iter()
        .any(|c| c.type_ == kind && c.status == status)
}

/// A user of one zone.
pub struct User<'a> {
    /// The lab.
    pub lab: &'a SiteRecoveryLab,
    /// Name of the zone.
    pub zone: String,
}

impl<'a> User<'a> {
    /// A user of the zone `zone`.
    pub fn new(lab: &'a SiteRecoveryLab, zone: &str) -> Self {
        Self {
            lab,
            zone: zone.into(),
        }
    }

    /// The zone's namespace.
    pub fn namespace(&self) -> String {
        farshore_site_recovery_api::names::zone_namespace(&self.zone)
    }

    /// Objects of a kind in the zone's namespace on the hub, as plain JSON.
    pub fn hub(&self, kind: &str) -> Objects {
        self.lab.objects("hub", kind, &self.namespace())
    }

    /// How often the user polls, and for how long. In production, that covers the first sync of the largest disk.
    pub fn patience(&self) -> (Duration, Duration) {
        match self.lab.profile {
            Profile::Quick => (Duration::from_millis(100), TIMEOUT),
            Profile::Production => (Duration::from_secs(2), Duration::from_hours(12)),
        }
    }

    async fn until(
        &self,
        kind: &str,
        name: &str,
        wanted: &(dyn Fn(&Value) -> bool + Sync),
    ) -> anyhow::Result<Value> {
        self.hub(kind).until(name, self.patience(), wanted).await
    }

    /// Objects of a kind in the zone's namespace on the hub.
    pub fn api<K>(&self) -> Api<K>
    where
        K: kube::Resource<Scope = kube::core::NamespaceResourceScope, DynamicType = ()>,
    {
        Api::namespaced(self.lab.cluster("hub").admin.clone(), &self.namespace())
    }

    /// VirtualMachines of a namespace on a cluster.
    pub fn machines(&self, cluster: &str, namespace: &str) -> Api<DynamicObject> {
        Api::namespaced_with(
            self.lab.cluster(cluster).admin.clone(),
            namespace,
            &vm_resource(),
        )
    }

    /// Applies a manifest on a cluster.
    pub async fn apply(&self, cluster: &str, manifest: &Value) -> anyhow::Result<DynamicObject> {
        apply(&self.lab.cluster(cluster).admin, manifest).await
    }

    /// Creates the zone's namespace and the kubeconfig Secrets of both workload clusters.
    pub async fn create_credentials(&self) -> anyhow::Result<()> {
        let zone = self.namespace();
        self.apply("hub", &namespace(&zone)).await?;
        for site in SITES {
            let data = json!({ KUBECONFIG_KEY: self.lab.zone_kubeconfig(site).await? });
            self.apply("hub", &secret(&zone, &format!("{site}-kubeconfig"), data))
                .await?;
        }
        Ok(())
    }

    /// The zone of both workload clusters.
    pub fn zone_manifest(&self) -> Value {
        json!({
            "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "ProtectionZone",
            "metadata": { "name": self.zone, "namespace": self.namespace() },
            "spec": sites::zone_spec(),
        })
    }

    /// Creates the zone and waits until it is ready.
    pub async fn create_zone(&self) -> anyhow::Result<()> {
        self.create_credentials().await?;
        self.apply("hub", &self.zone_manifest()).await?;
        self.zone_condition("Ready", "True").await
    }

    /// Waits for a condition of the zone.
    pub async fn zone_condition(&self, kind: &str, status: &str) -> anyhow::Result<()> {
        let holds = |zone: &Value| condition(zone, kind)["status"] == status;
        self.until("ProtectionZone", &self.zone, &holds)
            .await
            .map(drop)
    }

    /// Creates a VM on a cluster and waits until it runs.
    pub async fn create_vm(&self, cluster: &str, vm: &Vm) -> anyhow::Result<()> {
        for manifest in vm.manifests() {
            self.apply(cluster, &manifest).await?;
        }
        self.vm_runs(cluster, vm).await
    }

    /// Creates a VM whose claims and manifest are edited first. It does not wait: the VM may never run.
    pub async fn create_vm_with(
        &self,
        cluster: &str,
        vm: &Vm,
        edit_claim: impl Fn(&mut Value),
        edit_machine: impl Fn(&mut Value),
    ) -> anyhow::Result<()> {
        for mut manifest in vm.manifests() {
            match text(&manifest["kind"]) {
                "PersistentVolumeClaim" => edit_claim(&mut manifest),
                "VirtualMachine" => edit_machine(&mut manifest),
                _ => {}
            }
            self.apply(cluster, &manifest).await?;
        }
        Ok(())
    }

    /// Waits until a VM runs on a cluster.
    pub async fn vm_runs(&self, cluster: &str, vm: &Vm) -> anyhow::Result<()> {
        let guests = &self.lab.guests;
        eventually(&format!("VM {} running on {cluster}", vm.key()), || async {
            Ok((guests.places(&vm.key()) == [cluster]).then_some(()))
        })
        .await
    }

    /// A request to protect a VM.
    pub fn protection_manifest(&self, vm: &Vm, source: &str, mode: &str) -> Value {
        json!({
            "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "ProtectionRequest",
            "metadata": { "name": vm.name, "namespace": self.namespace() },
            "spec": { "vmName": vm.name, "vmNamespace": vm.namespace, "sourceCluster": source, "syncMode": mode },
        })
    }

    /// Deletes a request. If its group is in the way, this breaks the glass, so the group keeps the member's name.
    pub async fn delete_request(&self, name: &str) -> kube::Result<()> {
        let requests = self.hub("ProtectionRequest");
        match requests.delete(name).await {
            Err(kube::Error::Api(status)) if status.message.contains("is a member of") => {}
            deleted => return deleted,
        }
        let annotations = json!({ "siterecovery.trilio.io/break-glass": "true" });
        requests
            .patch(name, json!({ "metadata": { "annotations": annotations } }))
            .await?;
        requests.delete(name).await
    }

    /// Deletes the request of a VM, and waits until it is gone.
    pub async fn unprotect(&self, vm: &Vm) -> anyhow::Result<()> {
        self.delete_request(&vm.name).await?;
        self.until("ProtectionRequest", &vm.name, &Value::is_null)
            .await
            .map(drop)
    }

    /// Waits until a VM is protected.
    pub async fn protected(&self, vm: &Vm) -> anyhow::Result<()> {
        let protected = |request: &Value| request["status"]["phase"] == "Protected";
        self.until("ProtectionRequest", &vm.name, &protected)
            .await
            .map(drop)
    }

    /// Creates VMs on a cluster and protects them.
    pub async fn protect(&self, cluster: &str, vms: &[Vm], mode: &str) -> anyhow::Result<()> {
        for vm in vms {
            self.create_vm(cluster, vm).await?;
            self.apply("hub", &self.protection_manifest(vm, cluster, mode))
                .await?;
        }
        for vm in vms {
            self.protected(vm).await?;
        }
        Ok(())
    }

    /// A group of VMs.
    pub fn group_manifest(&self, name: &str, vms: &[Vm]) -> Value {
        let members: Vec<Value> = vms
            .iter()
            .map(|vm| json!({ "protectionRequestRef": vm.name }))
            .collect();
        json!({
            "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "ProtectionGroup",
            "metadata": { "name": name, "namespace": self.namespace() },
            "spec": { "members": members },
        })
    }

    /// Creates a group and waits until it is ready and its replication is known.
    pub async fn create_group(&self, name: &str, vms: &[Vm]) -> anyhow::Result<()> {
        self.apply("hub", &self.group_manifest(name, vms)).await?;
        self.group_ready(name).await
    }

    /// Waits until a group is ready and its replication is compliant.
    pub async fn group_ready(&self, name: &str) -> anyhow::Result<()> {
        let ready = |group: &Value| condition(group, "Ready")["status"] == "True";
        self.until("ProtectionGroup", name, &ready).await?;
        let compliant = |replication: &Value| replication["status"]["rpoStatus"] == "Compliant";
        let name = farshore_site_recovery_api::names::replication_status(name);
        self.until("ReplicationGroupStatus", &name, &compliant)
            .await
            .map(drop)
    }

    /// A request for a planned failover.
    pub fn failover_manifest(&self, name: &str, group: &str, target: &str) -> Value {
        json!({
            "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "FailoverRequest",
            "metadata": { "name": name, "namespace": self.namespace() },
            "spec": { "protectionGroupRef": { "name": group }, "targetCluster": target, "failoverType": "planned" },
        })
    }

    /// Waits until a failover ends and returns it.
    pub async fn failover_ended(&self, name: &str) -> anyhow::Result<FailoverRequest> {
        Ok(serde_json::from_value(
            self.until("FailoverRequest", name, &has_ended).await?,
        )?)
    }

    /// Runs a planned failover, which must complete.
    pub async fn fail_over(
        &self,
        name: &str,
        group: &str,
        target: &str,
    ) -> anyhow::Result<FailoverRequest> {
        let manifest = self.failover_manifest(name, group, target);
        self.carry_out(name, &manifest).await
    }

    /// Runs an unplanned failover, which must complete.
    pub async fn fail_over_unplanned(
        &self,
        name: &str,
        group: &str,
        target: &str,
    ) -> anyhow::Result<FailoverRequest> {
        let mut manifest = self.failover_manifest(name, group, target);
        manifest["spec"]["failoverType"] = json!("unplanned");
        self.carry_out(name, &manifest).await
    }

    pub(crate) async fn carry_out(
        &self,
        name: &str,
        manifest: &Value,
    ) -> anyhow::Result<FailoverRequest> {
        self.apply("hub", manifest).await?;
        self.failover_completed(name).await
    }

    pub(crate) async fn failover_completed(&self, name: &str) -> anyhow::Result<FailoverRequest> {
        let request = self.failover_ended(name).await?;
        let status = request.status.clone().unwrap_or_default();
        let state = status.state.map_or("none", FailoverState::as_str);
        anyhow::ensure!(
            state == "Completed",
            "failover {name} ended {state}: {}",
            status.message.unwrap_or_default()
        );
        Ok(request)
    }

    /// Waits until a TestFailover is in this phase; fails when it has failed.
    pub async fn test_in_phase(
        &self,
        name: &str,
        phase: TestPhase,
    ) -> anyhow::Result<TestFailoverStatus> {
        let reached =
            |test: &Value| [phase.as_str(), "Failed"].contains(&text(&test["status"]["phase"]));
        let status = self.until("TestFailover", name, &reached).await?["status"].take();
        let status: TestFailoverStatus = serde_json::from_value(status)?;
        anyhow::ensure!(
            status.phase == Some(phase),
            "test {name} failed: {:?}",
            status.conditions
        );
        Ok(status)
    }

    /// Waits until a TestFailover that was deleted is gone, with all that it made.
    pub async fn test_gone(&self, name: &str) -> anyhow::Result<()> {
        self.until("TestFailover", name, &Value::is_null)
            .await
            .map(drop)
    }
}

/// Whether a FailoverRequest has ended.
pub(crate) fn has_ended(request: &Value) -> bool {
    let state = serde_json::from_value::<FailoverState>(request["status"]["state"].clone());
    state.is_ok_and(|state| state.is_terminal(request["spec"]["queue"] == true))
}
