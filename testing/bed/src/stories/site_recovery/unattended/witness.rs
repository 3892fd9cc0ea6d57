//! Waits for the witness, and for the plan that follows it.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::api::{Api, condition, holds, text};
use crate::layout::{self, Cluster};
use crate::shell::{progress, until};
use crate::stories::database::ledger;
use crate::stories::site_recovery::user::{IN_ZONE, PLANS};

pub const GROUP: &str = "protectiongroups/shop";

/// The term in which the last fault happened. In a file, so that a story can be continued.
fn term_file() -> PathBuf {
    layout::state().join("term")
}

/// Waits until the client commits, and a lost site would start a run. A fault at any other time would test something else.
pub async fn before_fault(primary: Cluster) -> anyhow::Result<()> {
    ledger::writes(primary).await?;
    let term = armed_after(0, primary).await?;
    Ok(fs::write(term_file(), term.to_string())?)
}

/// Waits for a term after that of the last fault. A hub that has just returned still has the old one as armed.
pub async fn armed_again(primary: Cluster) -> anyhow::Result<()> {
    let ended = fs::read_to_string(term_file()).context("no fault has happened")?;
    armed_after(ended.parse()?, primary).await.map(drop)
}

/// Whether the term has ended without a takeover, as when a slow node has missed DRBD's ping just before a fault.
/// No failover can become due then, so a step that is repeated must first undo its fault.
pub async fn is_released() -> anyhow::Result<bool> {
    let hub = Api::new(Cluster::Hub, "admin").await?;
    let group = hub.get(&format!("{IN_ZONE}/{GROUP}")).await?;
    Ok(group["status"]["witness"]["state"] == "Released")
}

async fn armed_after(ended: i64, primary: Cluster) -> anyhow::Result<i64> {
    let (hub, name) = (Api::new(Cluster::Hub, "admin").await?, primary.name());
    let term = until(&format!("the witness to be armed on {name}"), async || {
        let group = hub.get(&format!("{IN_ZONE}/{GROUP}")).await?;
        require(&group, "WitnessArmed")?;
        let record = &group["status"]["witness"];
        let term = record["term"].as_i64().unwrap_or_default();
        ensure!(term > ended, "it is still in term {term}");
        ensure!(
            record["state"] == "Armed" && record["activeCluster"] == name,
            "its record is {record}"
        );
        let plan = hub.get(&format!("{PLANS}/recoveryplans/shop")).await?;
        require(&plan, "Automatic")?;
        let reason = text(condition(&plan, "Automatic"), "/reason");
        ensure!(reason == "Armed", "the plan reports {reason}");
        Ok(term)
    })
    .await?;
    progress(&format!(
        "  ok  the witness is armed on {name} in term {term}, and a lost site would start a run"
    ));
    Ok(term)
}

/// Fails with the condition's message unless it is True.
fn require(object: &Value, kind: &str) -> anyhow::Result<()> {
    ensure!(holds(object, kind), "{}", describe(object, kind));
    Ok(())
}

pub fn describe(object: &Value, kind: &str) -> String {
    let fields = ["/status", "/reason", "/message"];
    let [status, reason, message] = fields.map(|field| text(condition(object, kind), field));
    format!("{kind}={status} ({reason}): {message}")
}
