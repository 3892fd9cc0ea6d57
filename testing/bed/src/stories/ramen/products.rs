//! Installs and removes either product. Farshore is installed by the commands of `docs/install/`.

use std::ops::RangeBounds;

use anyhow::{Context, ensure};

use crate::images::REGISTRY;
use crate::layout::{self, Cluster, Cluster::Hub};
use crate::peers::Peers;
use crate::ramen_bed::{apply, delete};
use crate::shell::{quote, until, user};

const PAGES: &str = concat!(
    include_str!("../../../docs/install/ramen.md"),
    include_str!("../../../docs/install/ramen-takeover.md"),
);
const INSTALL: &str = "1. Install the charts";
pub const TAKE_OVER: &str = "Take over from RamenDR";
pub const GO_BACK: &str = "Go back to RamenDR";
const HUB_CRDS: &str = "{drclusters,drplacementcontrols,drpolicies}";
const SITE_CRDS: &str = "{drclusterconfigs,maintenancemodes,protectedvolumereplicationgrouplists,recipes,replicationgroupdestinations,replicationgroupsources,volumereplicationgroups}";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Product {
    Original,
    Farshore,
}

impl Product {
    /// Installs the operators, and waits until the policies have found the storage classes.
    pub async fn install(self) -> anyhow::Result<()> {
        match self {
            Self::Original => {
                apply_the_originals_crds().await?;
                start_the_original().await?;
            }
            Self::Farshore => install_charts().await?,
        }
        create_policies().await
    }

    pub async fn uninstall(self) -> anyhow::Result<()> {
        user("kubectl delete drpolicies --all --timeout 15m && kubectl delete drclusters --all --timeout 15m").await?;
        for cluster in Cluster::ALL {
            let context = cluster.name();
            let kinds = if cluster == Hub {
                "manifestworks"
            } else {
                "drclusterconfigs"
            };
            until(&format!("the {kinds} to go"), async || {
                let left = user(&format!(
                    "kubectl --context {context} get {kinds} --all-namespaces --output name"
                ))
                .await?;
                ensure!(left.is_empty(), "{context} has {left}");
                Ok(())
            })
            .await?;
        }
        for cluster in Cluster::ALL {
            let context = cluster.name();
            if self == Self::Farshore {
                user(&format!(
                    "helm --kube-context {context} uninstall ramen --namespace ramen-system"
                ))
                .await?;
            } else {
                delete(cluster, "original.yaml").await?;
            }
            user(&format!(
                "k() {{ kubectl --context {context} --timeout 15m \"$@\"; }}
                k delete namespace ramen-system
                k delete secret vs3 --namespace velero --ignore-not-found
                k delete $(kubectl --context {context} get crds --output name | grep ramendr)"
            ))
            .await?;
        }
        user("kubectl delete managedclusterviews --all --all-namespaces")
            .await
            .map(drop)
    }
}

pub async fn apply_the_originals_crds() -> anyhow::Result<()> {
    let folder = quote(Peers::from_environment()?.upstream_crds()?);
    for cluster in Cluster::ALL {
        let names = if cluster == Hub { HUB_CRDS } else { SITE_CRDS };
        user(&format!(
            "k() {{ kubectl --context {} \"$@\" --filename={folder}/ramen/{names}.ramendr.openshift.io.yaml; }}
            k apply --server-side --force-conflicts && k wait --for condition=Established",
            cluster.name()
        ))
        .await?;
    }
    Ok(())
}

async fn start_the_original() -> anyhow::Result<()> {
    for cluster in Cluster::ALL.into_iter().rev() {
        apply(cluster, "secret.yaml").await?;
        if cluster != Hub {
            apply(cluster, "original-velero.yaml").await?;
        }
        apply(cluster, "original.yaml").await?;
    }
    Ok(())
}

async fn install_charts() -> anyhow::Result<()> {
    // The first block builds the images, which the bed does not need.
    follow_the_manual(INSTALL, 1..).await?;
    for cluster in Cluster::ALL {
        apply(cluster, "secret.yaml").await?;
    }
    Ok(())
}

pub async fn create_policies() -> anyhow::Result<()> {
    until("the policies to be accepted", async || {
        apply(Hub, "policies.yaml").await
    })
    .await?;
    until("the policies to find the storage classes", async || {
        let found = user("kubectl get drpolicies --output jsonpath='{.items[*].status.async.peerClasses[*].storageClassName}'").await?;
        let has_all = ["volume", "group", "global"].iter().all(|class| found.contains(class));
        ensure!(has_all, "they have found: {found}");
        Ok(())
    })
    .await
}

/// Runs these of the shell blocks below a heading of the installation page, in a folder with the charts and `values.yaml`.
pub async fn follow_the_manual(
    heading: &str,
    which: impl RangeBounds<usize>,
) -> anyhow::Result<()> {
    let (folder, source) = (
        quote(&layout::state().join("user")),
        quote(&layout::user_folder()),
    );
    for (number, block) in blocks(heading)?.into_iter().enumerate() {
        if which.contains(&number) {
            user(&format!(
                "mkdir -p {folder} && cd {folder} && ln -sf {source}/charts ../files/values.yaml .
                REGISTRY={REGISTRY}
                {block}"
            ))
            .await?;
        }
    }
    Ok(())
}

fn blocks(heading: &str) -> anyhow::Result<Vec<&'static str>> {
    let (_, rest) = PAGES
        .split_once(&format!("# {heading}\n"))
        .with_context(|| format!("docs/install/ has no heading \"{heading}\""))?;
    let section = rest.split("\n##").next().unwrap_or(rest);
    let blocks: Vec<_> = section
        .split("```")
        .filter_map(|block| block.strip_prefix("sh\n"))
        .collect();
    ensure!(
        !blocks.is_empty(),
        "docs/install/ has no commands below \"{heading}\""
    );
    Ok(blocks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_has_the_commands_that_the_bed_runs() {
        assert!(blocks(INSTALL).unwrap()[1].starts_with("helm"));
        assert!(blocks(TAKE_OVER).unwrap().last().unwrap().contains("helm"));
        assert!(blocks(GO_BACK).unwrap()[1].contains("annotate"));
    }
}
