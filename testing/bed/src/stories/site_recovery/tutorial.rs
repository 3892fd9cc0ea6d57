//! The tutorial's installation, on nodes that pull the images from a registry.

use anyhow::{Context, ensure};

use super::user::show;
use super::{checks, manual};
use crate::api::{Api, CORE, is_ready, items, name, text};
use crate::layout::Cluster::{self, East, Hub, West};
use crate::registry;
use crate::shell::{progress, until};

const PAGE: &str = include_str!("../../../docs/tutorial.md");
const COMMANDS: [&str; 3] = [
    "kubectl dr check --pre",
    "kubectl dr install site-recovery",
    "kubectl dr install plans",
];

const IMAGES: [(Cluster, &[&str]); 3] = [
    (Hub, &["protectionzone", "tsr-manager", "plan-operator"]),
    (East, &["workload-manager", "drbd-node-agent"]),
    (West, &["workload-manager", "drbd-node-agent"]),
];

pub async fn install() -> anyhow::Result<()> {
    for beginning in COMMANDS {
        show(manual::block(PAGE, beginning)?.trim_end()).await?;
    }
    Ok(())
}

/// Checks that each operator is Ready, and runs the image that was pushed.
pub async fn pulled() -> anyhow::Result<()> {
    for (cluster, images) in IMAGES {
        let api = Api::new(cluster, "admin").await?;
        for image in images {
            let pushed = registry::pushed(image, env!("CARGO_PKG_VERSION"))?;
            until(&format!("{image} on {}", cluster.name()), async || {
                let pods = api.list(&format!("{CORE}/pods")).await?;
                let found = pods.iter().find(|pod| {
                    let mut containers = items(pod, "/status/containerStatuses").iter();
                    containers.any(|container| text(container, "/imageID") == pushed)
                });
                let pod = found.with_context(|| format!("no pod runs {pushed}"))?;
                ensure!(is_ready(pod), "pod {} is not Ready", name(pod));
                Ok(())
            })
            .await?;
            progress(&format!("  ok  {} runs {pushed}", cluster.name()));
        }
    }
    checks::no_restarts(&Cluster::ALL).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tutorial_installs_from_the_registry_of_the_bed() {
        let flag = format!("--registry {}/dr ", registry::HOST);
        let blocks = COMMANDS.map(|beginning| manual::block(PAGE, beginning).unwrap());
        assert!(blocks[1..].iter().all(|block| block.contains(&flag)));
        assert!(!blocks[1].contains("--module-loader"));
    }
}
