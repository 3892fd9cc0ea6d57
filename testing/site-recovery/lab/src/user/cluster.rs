//! What the administrator of a workload cluster does: classes, webhooks, namespaces and drains.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use farshore_lab::lab::namespace;
use farshore_lab::objects::{items, name_of, namespace_of, or_null, text, uid_of};
use farshore_lab::simulators::PROVISIONER;
use farshore_lab::topology::SITES;
use farshore_lab::wait::TIMEOUT;
use serde_json::{Value, json};

use super::User;
use crate::kubevirt::{self, Webhook};

const HOLD: &str = "lab.farshore.io/hold";
const POLL: (Duration, Duration) = (Duration::from_millis(200), TIMEOUT);
/// How often, and how many times, a drain repeats an eviction that was answered with 429.
const EVICTION_RETRY: (Duration, u64) = (Duration::from_secs(5), 24);
/// How long a drain waits for the pod that stands in for a launcher.
const LAUNCHER_START: Duration = Duration::from_secs(5);
/// How long the guest of an evicted launcher takes to shut down.
const SHUTDOWN: Duration = Duration::from_secs(2);

impl User<'_> {
    /// Creates a storage class, and maps it to its own name. Its parameters are `roundUpTo`, `minimumSize`, `hiddenExtra` and `nodeLocal`.
    pub async fn create_class(&self, cluster: &str, name: &str, parameters: Value) -> Result<()> {
        let binding = if parameters["nodeLocal"] == "true" {
            "WaitForFirstConsumer"
        } else {
            "Immediate"
        };
        let class = json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": name }, "provisioner": PROVISIONER,
            "volumeBindingMode": binding, "allowVolumeExpansion": true, "parameters": parameters,
        });
        self.lab.apply(cluster, &class).await?;
        self.map_classes().await
    }

    /// Serves the kinds of instance types and preferences on both sites.
    pub async fn install_instancetypes(&self) -> Result<()> {
        for site in SITES {
            kubevirt::install_instancetypes(&self.lab.cluster(site).sim).await?;
        }
        Ok(())
    }

    /// Has the VMs of a cluster admitted by a webhook from now on.
    pub async fn enable_webhook(&self, cluster: &str, webhook: Webhook) -> Result<()> {
        webhook.install(&self.lab.cluster(cluster).sim).await
    }

    /// Deletes a namespace, which stays Terminating until [`Self::release_namespace`]. It is created if need be.
    pub async fn terminate_namespace(&self, cluster: &str, name: &str) -> Result<()> {
        let mut held = namespace(name);
        held["metadata"]["finalizers"] = json!([HOLD]);
        self.lab.apply(cluster, &held).await?;
        Ok(self
            .lab
            .objects(cluster, "Namespace", "")
            .delete(name)
            .await?)
    }

    /// Lets a namespace go that [`Self::terminate_namespace`] holds.
    pub async fn release_namespace(&self, cluster: &str, name: &str) -> Result<()> {
        let namespaces = self.lab.objects(cluster, "Namespace", "");
        let held = namespaces
            .patch(name, json!({ "metadata": { "finalizers": null } }))
            .await?;
        namespaces
            .until(name, POLL, &|now| uid_of(now) != uid_of(&held))
            .await
            .map(drop)
    }

    /// Cordons a node, or uncordons it.
    pub async fn cordon(&self, cluster: &str, node: &str, cordoned: bool) -> Result<()> {
        let patch = json!({ "spec": { "unschedulable": cordoned.then_some(true) } });
        self.lab
            .objects(cluster, "Node", "")
            .patch(node, patch)
            .await?;
        Ok(())
    }

    /// `kubectl drain --ignore-daemonsets --force`. All evictions are tried; the first refusal is the error.
    pub async fn drain(&self, cluster: &str, node: &str) -> Result<()> {
        self.cordon(cluster, node, true).await?;
        let mut pods = self.lab.objects(cluster, "Pod", "").list("").await?;
        let of_daemon_set = |pod: &Value| {
            items(&pod["metadata"]["ownerReferences"]).any(|owner| owner["kind"] == "DaemonSet")
        };
        pods.retain(|pod| pod["spec"]["nodeName"] == node && !of_daemon_set(pod));
        let mut instances = self
            .lab
            .objects(cluster, "VirtualMachineInstance", "")
            .list("")
            .await?;
        instances.retain(|instance| instance["status"]["nodeName"] == node);
        let (pods, instances) = futures::join!(
            futures::future::join_all(pods.iter().map(|pod| self.evict(cluster, pod))),
            futures::future::join_all(
                instances
                    .iter()
                    .map(|instance| self.evict_instance(cluster, instance))
            ),
        );
        pods.into_iter().chain(instances).collect()
    }

    /// Evicts a pod, and waits until it is gone.
    async fn evict(&self, cluster: &str, pod: &Value) -> Result<()> {
        let (name, namespace) = (name_of(pod), namespace_of(pod));
        let (pods, (pause, mut tries)) =
            (self.lab.objects(cluster, "Pod", namespace), EVICTION_RETRY);
        // An anchor stays until its guest has shut down.
        tries += self.lab.profile.figures().vm_stop.as_secs() / pause.as_secs();
        let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": name, "namespace": namespace } });
        loop {
            match or_null(pods.post(name, "eviction", eviction.clone()).await) {
                Err(kube::Error::Api(status)) if status.code == 429 && tries > 0 => tries -= 1,
                answer => {
                    answer.with_context(|| format!("evicting pod {namespace}/{name}"))?;
                    break;
                }
            }
            tokio::time::sleep(pause).await;
        }
        pods.until(name, POLL, &|now| uid_of(now) != uid_of(pod))
            .await
            .map(drop)
    }

    /// The lab's instances have no pods. One stands in for the launcher while its eviction is asked for.
    async fn evict_instance(&self, cluster: &str, instance: &Value) -> Result<()> {
        let (name, uid) = (name_of(instance), uid_of(instance));
        let objects = |kind| self.lab.objects(cluster, kind, namespace_of(instance));
        let has_ended = |it: &Value| matches!(text(&it["status"]["phase"]), "Succeeded" | "Failed");
        // A guest that is shutting down has its own launcher, if it is slow enough to need one.
        if has_ended(instance) || instance["status"]["activePods"].is_object() {
            return Ok(());
        }
        // KubeVirt's own webhook. No instance of the lab can migrate.
        let strategy = text(&instance["spec"]["evictionStrategy"]);
        ensure!(
            !matches!(strategy, "LiveMigrate" | "External"),
            "KubeVirt does not evict VMI {name}, whose eviction strategy is {strategy}"
        );
        let launcher = objects("Pod").create(kubevirt::launcher(instance)).await?;
        // Its start would overwrite the condition that the eviction sets. On a node that is down it never starts.
        let has_started = |pod: &Value| pod["status"]["phase"] != "Pending";
        let _ = objects("Pod")
            .until(name_of(&launcher), (POLL.0, LAUNCHER_START), &has_started)
            .await;
        if let Err(refusal) = self.evict(cluster, &launcher).await {
            objects("Pod").delete(name_of(&launcher)).await?;
            return Err(refusal);
        }
        let instances = objects("VirtualMachineInstance");
        // The instance is not deleted. It ends as if the guest had shut itself down, and the run strategy decides the rest.
        let ended = kubevirt::ended("Succeeded");
        let terminating = json!({ "conditions": ended["conditions"] });
        let shutdown = self
            .lab
            .profile
            .figures()
            .vm_stop
            .min(kubevirt::grace_period(&instance["spec"]));
        for (status, lasts) in [
            (terminating, shutdown.max(SHUTDOWN)),
            (ended, Duration::ZERO),
        ] {
            let live = instances.get(name).await?;
            if uid_of(&live) != uid || has_ended(&live) {
                break;
            }
            or_null(instances.patch(name, json!({ "status": status })).await)?;
            tokio::time::sleep(lasts).await;
        }
        Ok(())
    }
}
