//! Runs the commands of `docs/install/` as they are printed.

use anyhow::{Context, ensure};

use super::user::command;
use crate::layout::Cluster;
use crate::shell::until;
use crate::{nodes, peers};

const PAGES: &str = concat!(
    include_str!("../../../docs/install/site-recovery.md"),
    include_str!("../../../docs/install/upgrade.md"),
    include_str!("../../../docs/install/uninstall.md"),
);

const PLANS_PAGE: &str = include_str!("../../../docs/install/plans.md");
const NODE_PAGE: &str = include_str!("../../../docs/install/node-storage.md");
const TLS_PAGE: &str = include_str!("../../../docs/site-recovery/tls.md");
pub const QUICK_PAGE: &str = include_str!("../../../docs/install/quick-install.md");

/// The commands of a page that begin with these words.
pub fn block(page: &'static str, beginning: &str) -> anyhow::Result<&'static str> {
    block_in("sh", page, beginning)
}

/// The code block of a page that is in this language, and begins with these words.
pub fn block_in(
    language: &str,
    page: &'static str,
    beginning: &str,
) -> anyhow::Result<&'static str> {
    let mut blocks = page
        .split("```")
        .filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    let block = blocks.find(|block| block.starts_with(beginning));
    block.with_context(|| format!("the manual has no block that begins with {beginning}"))
}

/// Runs the first code block below a heading, line by line.
pub async fn follow(heading: &str) -> anyhow::Result<()> {
    for line in section(heading)? {
        command(&line).await?;
    }
    Ok(())
}

/// Installs the plan operator, and gives it access to the sites. Unlike the manual's command, this can be repeated.
pub async fn install_plan_operator() -> anyhow::Result<()> {
    for beginning in PLAN_OPERATOR {
        let commands = block(PLANS_PAGE, beginning)?;
        command(&commands.replace("helm install", "helm upgrade --install")).await?;
    }
    Ok(())
}

/// Gives the first node of each site the settings for LVM and multipath.
pub async fn configure_nodes() -> anyhow::Result<()> {
    for site in Cluster::SITES {
        for beginning in NODE_SETTINGS {
            nodes::run(site.first_node(), block(NODE_PAGE, beginning)?).await?;
        }
    }
    Ok(())
}

/// Does what a user does whose nodes cannot use TLS: they lack DRBD 9, or the agents lack the peers' drbd-utils.
pub async fn allow_clear_text_if_needed() -> anyhow::Result<()> {
    if peers::drbd_utils().is_some() {
        return Ok(());
    }
    command(block(TLS_PAGE, CLEAR_TEXT)?).await
}

/// Waits until an upgraded VM has connected with TLS.
pub async fn await_encryption() -> anyhow::Result<()> {
    until("the switch to TLS", async || {
        let reason = r#"'{.status.conditions[?(@.type=="Encrypted")].reason}'"#;
        command(&format!(
            "kubectl -n dr-metro get pr db01 -o jsonpath={reason} | grep -x TLS"
        ))
        .await
    })
    .await
}

/// The lines of the first code block below a heading.
pub fn section(heading: &str) -> anyhow::Result<Vec<String>> {
    commands(PAGES, heading)
}

pub fn commands(page: &str, heading: &str) -> anyhow::Result<Vec<String>> {
    let section = page
        .split("\n## ")
        .find(|section| section.lines().next() == Some(heading));
    let block = section.and_then(|section| section.split("```").nth(1));
    let block =
        block.with_context(|| format!("docs/install/ has no commands below \"{heading}\""))?;
    let commands: Vec<String> = block
        .replace("\\\n", "")
        .lines()
        .skip(1)
        .map(Into::into)
        .collect();
    ensure!(
        !commands.is_empty(),
        "docs/install/ has an empty block below \"{heading}\""
    );
    Ok(commands)
}

pub const CONTROLLER: &str = "2. Install the controller";
pub const ZONE: &str = "3. Create a zone";
const PLAN_OPERATOR: [&str; 2] = ["helm install", "kubectl create namespace"];
pub const QUICK_INSTALL: [&str; 2] = ["kubectl dr check --pre", "kubectl dr protect"];
const CLEAR_TEXT: &str = "kubectl -n dr-metro patch";
const NODE_SETTINGS: [&str; 2] = ["cat >>/etc/lvm", "cat >>/etc/multipath"];
pub const UPGRADE: &str = "Upgrade Site Recovery";
pub const UNINSTALL: &str = "Uninstall Site Recovery";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_installation_page_has_the_sections_that_the_bed_follows() {
        let page = PAGES;
        assert!(
            PLAN_OPERATOR
                .iter()
                .all(|words| block(PLANS_PAGE, words).is_ok())
        );
        assert!(
            QUICK_INSTALL
                .iter()
                .all(|words| block(QUICK_PAGE, words).is_ok())
        );
        assert!(
            NODE_SETTINGS
                .iter()
                .all(|words| block(NODE_PAGE, words).is_ok())
        );
        assert!(
            block(TLS_PAGE, CLEAR_TEXT)
                .unwrap()
                .contains(r#""tls":false"#)
        );
        assert!(section(UPGRADE).unwrap()[2].ends_with("--wait"));
        assert!(commands(page, CONTROLLER).unwrap()[0].starts_with("helm install"));
        assert!(commands(page, ZONE).unwrap()[0].starts_with("tsrctl"));
        assert!(
            commands(page, UNINSTALL)
                .unwrap()
                .last()
                .unwrap()
                .starts_with("kubectl dr uninstall")
        );
        assert!(page.contains(&format!("export REGISTRY={}", crate::images::REGISTRY)));
    }
}
