//! A Recipe runs a command in a pod. This is the one step of the story with a real node.

use anyhow::ensure;

use super::apps::{self, App, Source};
use super::world::World;
use crate::api::{CORE, condition, is_ready, text};
use crate::layout::Cluster::East;
use crate::layout::Node;
use crate::peers::Peers;
use crate::shell::{progress, until, user};
use crate::{clusters, images, nodes, packages, ramen_bed};

const NODE: Node = Node {
    cluster: East,
    number: 1,
};
const IN_POD: &str = "kubectl --context east exec --namespace hook on-node --";

pub async fn run(world: &World) -> anyhow::Result<()> {
    let (east, apps) = (
        world.api(East),
        &[App::new("hook", "volume", Source::Recipe)],
    );
    if nodes::run(NODE, "true").await.is_err() {
        images::build_node_disk(&packages::fetch().await?, &Peers::from_environment()?).await?;
        nodes::create_disks(NODE).await?;
        nodes::power_on(NODE)?;
    }
    clusters::wait_for_node(east, NODE).await?;
    ramen_bed::apply(East, "exec-hook.yaml").await?;
    until("the pod on the node", async || {
        let pod = east
            .get(&format!("{CORE}/namespaces/hook/pods/on-node"))
            .await?;
        ensure!(is_ready(&pod), "it is {}", pod["status"]["phase"]);
        Ok(())
    })
    .await?;

    // The hook fails while this file exists.
    user(&format!("{IN_POD} touch /tmp/refuse")).await?;
    apps::deploy(world, apps).await?;
    apps::protect(world, apps).await?;
    let message = until("the DRPC to report the failed hook", async || {
        let drpc = world.drpc(&apps[0])?;
        let protected = condition(&drpc, "Protected");
        let message = text(protected, "/message");
        ensure!(
            protected["status"] == "False" && message.contains("flush") && message.contains("exit"),
            "{protected}"
        );
        Ok(message.to_owned())
    })
    .await?;
    progress(&format!("  {message}"));
    user(&format!("{IN_POD} rm /tmp/refuse")).await?;
    world.settled(apps, East, "Deployed").await?;
    let written = user(&format!("{IN_POD} cat /tmp/hook")).await?;
    ensure!(
        written.starts_with("flushed"),
        "the hook has written {written:?}"
    );

    apps::unprotect(world, apps).await?;
    apps::remove(world, apps).await?;
    nodes::power_off(NODE).await
}
