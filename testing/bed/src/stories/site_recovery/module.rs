//! A node without the DRBD module, and the loader that gives it one.

use anyhow::{Context, ensure};

use super::user::{ZONE, command, output, reported};
use super::{checks, disks, specs};
use crate::api::{Api, CORE, is_deleted, is_ready, items, name, text};
use crate::images::LOADER;
use crate::layout::Cluster::{self, East};
use crate::layout::Node;
use crate::nodes;
use crate::shell::{progress, until};

pub const NAMESPACE: &str = "trilio-site-recovery-system";

/// Moves the module to where only `files/loader.sh` looks for it.
const WITHHOLD: &str = "mkdir -p /lib/modules/withheld &&
    { [ -e /lib/modules/withheld/drbd.ko ] || mv $(modinfo --filename drbd) /lib/modules/withheld; } && sync &&
    for module in drbd_transport_tcp drbd; do [ ! -e /sys/module/$module ] || rmmod $module || exit; done";

/// Takes the module from web01's node. A request for web01 must name that, and leave the VM alone.
pub async fn missing() -> anyhow::Result<()> {
    let before = checks::instances()?;
    let node = disks::IMAGE.backing(East).await?.node;
    progress(&format!("  {} loses its DRBD module", node.hostname()));
    until("the module to be unloaded", async || {
        nodes::run(node, WITHHOLD).await
    })
    .await?;
    until("the agent to turn unready", async || {
        let agent = agent(node).await?;
        ensure!(!is_ready(&agent), "pod {} is Ready", name(&agent));
        Ok(())
    })
    .await?;
    progress("  ok  its agent is not ready");
    reported(ZONE, "ModulesLoaded", Some(false), &[&node.name()]).await?;

    command("kubectl apply -f testing/bed/files/request.yaml").await?;
    // The request may wait or fail.
    let cause = ["has no DRBD module", &node.name()];
    reported("protectionrequests/web01", "Validated", None, &cause).await?;
    command("kubectl -n dr-metro delete protectionrequest web01 --timeout 5m").await?;
    checks::vms(&["web01"], East, &Cluster::SITES, &[East]).await?;
    specs::unchanged(East, "web01").await?;
    checks::same_instances(&before)
}

/// Turns east's loader on. It stays on, and loads the module again whenever a node has booted.
pub async fn load() -> anyhow::Result<()> {
    command(&format!(
        r#"kubectl -n dr-metro patch protectionzone metro --type merge -p '{{"spec":{{"moduleLoader":{{"east":{{"enabled":true,"image":"{LOADER}"}}}}}}}}'"#
    ))
    .await?;
    for node in East.nodes() {
        let what = format!("the loader and the agent on {}", node.hostname());
        until(&what, async || {
            let agent = agent(node).await?;
            ensure!(
                text(&agent, "/spec/initContainers/0/image") == LOADER,
                "the pod has no loader"
            );
            let loader = items(&agent, "/status/initContainerStatuses").first();
            let state = loader.map(|loader| loader["state"].to_string());
            ensure!(
                is_ready(&agent),
                "the pod is not Ready; its loader is {}",
                state.unwrap_or_default()
            );
            nodes::run(node, "cat /proc/drbd").await
        })
        .await?;
    }
    reported(ZONE, "ModulesLoaded", Some(true), &[]).await
}

/// Checks that the node without a module of its own has built none since its boot.
pub async fn was_kept() -> anyhow::Result<()> {
    let agent = agent(disks::IMAGE.backing(East).await?.node).await?;
    let log = output(&format!(
        "kubectl --context east -n {NAMESPACE} logs {} -c drbd-module-loader",
        name(&agent)
    ))
    .await?;
    ensure!(
        log.contains("Loaded the kept module") && !log.contains("Building the module"),
        "the loader says: {log}"
    );
    progress("  ok  the node has loaded the module that it kept");
    Ok(())
}

/// The agent's pod on a node.
pub async fn agent(node: Node) -> anyhow::Result<serde_json::Value> {
    let path = format!(
        "{CORE}/namespaces/{NAMESPACE}/pods?fieldSelector=spec.nodeName%3D{}",
        node.name()
    );
    let pods = Api::new(node.cluster, "admin").await?.list(&path).await?;
    let mut pods = pods.into_iter().filter(|pod| !is_deleted(pod));
    pods.find(|pod| text(pod, "/metadata/ownerReferences/0/kind") == "DaemonSet")
        .context("the node has no agent")
}
