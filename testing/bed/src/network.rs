//! The bed's network namespace: one bridge, with a tap device for each node.

use std::fmt::Write;
use std::path::{Path, PathBuf};

use crate::layout::{self, Cluster, Engine, GATEWAY, NAMESPACE, Node};
use crate::shell::run;

pub fn path() -> PathBuf {
    Path::new("/run/netns").join(NAMESPACE)
}

pub async fn create() -> anyhow::Result<()> {
    let mut script = format!(
        "ip netns add {NAMESPACE}
        inside() {{ ip -netns {NAMESPACE} \"$@\"; }}
        ip netns exec {NAMESPACE} sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
        inside link set lo up
        inside link add bed address 52:54:00:00:00:01 up type bridge
        inside address add {GATEWAY}/16 dev bed\n"
    );
    for node in Node::all() {
        let (tap, pods, address) = (node.hostname(), node.pod_range(), node.address());
        writeln!(
            script,
            "inside tuntap add {tap} mode tap && inside link set {tap} master bed up"
        )?;
        writeln!(script, "inside route add {pods} via {address}")?;
        // The database's client is outside the nodes, and uses its Service.
        if Engine::current() == Engine::Testudo
            || layout::LIBVIRT.is_set()
            || layout::ramen_has_nodes()
        {
            let services = node.cluster.service_prefix();
            writeln!(script, "inside route add {services}.0/24 via {address}")?;
        }
    }
    run(layout::repository(), &script).await.map(drop)
}

/// Adds or removes a control plane's address. Without it, requests get no answer at all, as from a site without power.
pub async fn set_reachable(cluster: Cluster, reachable: bool) -> anyhow::Result<()> {
    let verb = if reachable { "replace" } else { "delete" };
    let script = format!(
        "ip -netns {NAMESPACE} address {verb} {}/32 dev bed",
        cluster.address()
    );
    run(layout::repository(), &script).await.map(drop)
}

/// Kills every process in the namespace and removes it.
pub async fn remove() -> anyhow::Result<()> {
    if !path().exists() {
        return Ok(());
    }
    let script = format!(
        "for round in $(seq 300); do
            pids=$(ip netns pids {NAMESPACE})
            [ -n \"$pids\" ] || exec ip netns delete {NAMESPACE}
            kill -KILL $pids 2>/dev/null || true
            sleep 0.2
        done
        echo \"These processes do not end: $pids\" >&2 && exit 1"
    );
    run(layout::repository(), &script).await.map(drop)
}
