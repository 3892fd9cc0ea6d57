//! Sets up DNS, the witness and the plan by the manual. Its group `database` is `shop` here.

use anyhow::{Context, ensure};
use serde_json::Value;

use super::super::disks::virtual_machine;
use super::super::manual;
use super::super::user::{PLANS, command, show};
use super::clients::{self, NAME};
use super::{AT_FIRST, BOTH, linux, serves, witness};
use crate::api::{Api, items};
use crate::dns;
use crate::layout::Cluster::{self, East, Hub, West};
use crate::shell::{progress, until};
use crate::stories::database::{self, SHOP};

const WITNESS_PAGE: &str = include_str!("../../../../docs/site-recovery/witness.md");
const AUTOMATIC_PAGE: &str = include_str!("../../../../docs/plans/automatic.md");
const DNS_PAGE: &str = include_str!("../../../../docs/plans/dns.md");
/// The manual's addresses of the sites.
const EAST: &str = "192.0.2.1";
const WEST: &str = "198.51.100.1";

pub async fn start_dns() -> anyhow::Result<()> {
    dns::start_server(&records(&service(East).await?)?).await?;
    let address = until("BIND", async || dns::resolve(NAME).await).await?;
    progress(&format!("  ok  BIND has {address} for {NAME}"));
    dns::start_external_dns().await?;
    clients::start().await?;
    serves(AT_FIRST, BOTH).await
}

pub async fn turn_on_witness() -> anyhow::Result<()> {
    for line in witness_commands()?.lines() {
        show(line).await?;
    }
    restart_for_io_threads().await?;
    serves(AT_FIRST, BOTH).await
}

pub async fn apply_plan() -> anyhow::Result<()> {
    manual::install_plan_operator().await?;
    let plan = plan(&service(East).await?, &service(West).await?)?;
    command(&format!("kubectl apply -f - <<'EOF'\n{plan}EOF")).await?;
    let hub = Api::new(Hub, "admin").await?;
    // The condition Ready would also need a link without warnings, which slow nodes may not have.
    let ready = until("the checks of the step dns", async || {
        let plan = hub.get(&format!("{PLANS}/recoveryplans/shop")).await?;
        for name in ["DNSEndpoint", "NameServers", "RecordOwner", "Record"] {
            let mut checks = items(&plan, "/status/checks").iter();
            let check = checks.find(|check| check["name"] == name);
            let check = check.with_context(|| format!("the plan has no check {name}"))?;
            ensure!(check["result"] == "Passed", "{check}");
        }
        Ok(witness::describe(&plan, "Ready"))
    })
    .await?;
    progress(&format!(
        "  ok  a run could change the name; the plan reports {ready}"
    ));
    serves(AT_FIRST, BOTH).await
}

/// The restart that the manual asks for. `virtctl` does not work on the bed, so this deletes the instance as it would.
async fn restart_for_io_threads() -> anyhow::Result<()> {
    let has_threads = |spec: &Value| {
        let disks = items(spec, "/domain/devices/disks");
        !disks.is_empty() && disks.iter().all(|disk| disk["io"] == "threads")
    };
    let east = Api::new(East, "admin").await?;
    until("io: threads on the VM's disks", async || {
        let machine = virtual_machine(&east, SHOP, linux::VM).await?;
        let is_set = has_threads(&machine["spec"]["template"]["spec"]);
        ensure!(is_set, "Farshore has not set it");
        Ok(())
    })
    .await?;
    let path = linux::instance_path(SHOP);
    let instance = until("the VM's instance", async || east.get(&path).await).await?;
    if has_threads(&instance["spec"]) {
        return Ok(());
    }
    command(&format!(
        "kubectl --context east -n {SHOP} delete virtualmachineinstance {} --timeout 15m",
        linux::VM
    ))
    .await?;
    let instance = until("the VM's new instance", async || east.get(&path).await).await?;
    let is_set = has_threads(&instance["spec"]);
    ensure!(is_set, "the new instance lacks io: threads");
    Ok(())
}

/// The address of the database's Service on a site.
async fn service(site: Cluster) -> anyhow::Result<String> {
    let api = Api::new(site, "admin").await?;
    let address = async || database::address(&api, SHOP, "db").await;
    until(&format!("the Service on {}", site.name()), address).await
}

fn records(east: &str) -> anyhow::Result<String> {
    Ok(manual::block_in("dns", DNS_PAGE, NAME)?.replace(EAST, east))
}

fn witness_commands() -> anyhow::Result<String> {
    let commands = manual::block(WITNESS_PAGE, "kubectl -n dr-metro patch pg database")?;
    Ok(commands.replace("database", "shop"))
}

/// The bed has no cluster DNS in which the operator could look up the zone's servers, so the last step names BIND.
fn plan(east: &str, west: &str) -> anyhow::Result<String> {
    let plan = manual::block_in("yaml", AUTOMATIC_PAGE, "apiVersion")?
        .replace("database", "shop")
        .replace(EAST, east)
        .replace(WEST, west);
    Ok(format!("{plan}        nameServers: [{}]\n", dns::SERVER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_the_examples_that_the_story_adapts() {
        assert!(records("east-ip").unwrap().contains("A    east-ip\n"));
        let commands = witness_commands().unwrap();
        assert!(commands.contains(r#"{"witness":{"failover":"Manual"}}"#));
        let plan = plan("east-ip", "west-ip").unwrap();
        assert!(plan.contains("{ namespace: dr-metro, name: shop }") && plan.contains(NAME));
        let end = "        targets: { east: [east-ip], west: [west-ip] }\n        nameServers: [10.77.0.1]\n";
        assert!(plan.ends_with(end), "{plan}");
    }
}
