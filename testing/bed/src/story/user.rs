//! What a user types, and what Farshore shows in return.

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::api::{Api, items, text};
use crate::images::REGISTRY;
use crate::layout::Cluster;
use crate::shell::{self, progress, until};

pub const ZONE: &str = "protectionzones/metro";

/// Shows and runs a user's command, which has to succeed.
pub async fn command(line: &str) -> anyhow::Result<()> {
    output(line).await.map(drop)
}

/// The same, and returns what it printed.
pub async fn output(line: &str) -> anyhow::Result<String> {
    progress(&format!("  $ {line}"));
    shell::user(&format!("export REGISTRY={REGISTRY}\n{line}")).await
}

/// Waits until an object of the zone has a condition with this status and these words in its message, and shows that.
pub async fn reported(
    object: &str,
    kind: &str,
    status: &str,
    words: &[&str],
) -> anyhow::Result<()> {
    let api = Api::new(Cluster::Hub, "admin").await?;
    let path = format!("/apis/siterecovery.trilio.io/v1alpha1/namespaces/dr-metro/{object}");
    let what = format!("{object} to report {kind}={status} with {words:?}");
    let message = until(&what, async || {
        let object = api.get(&path).await?;
        let mut conditions = items(&object, "/status/conditions").iter();
        let found: &Value = conditions
            .find(|condition| condition["type"] == kind)
            .context("it has no such condition")?;
        let message = text(found, "/message");
        let fits = found["status"] == status && words.iter().all(|word| message.contains(word));
        ensure!(fits, "it is {}: {message}", text(found, "/status"));
        Ok(message.to_owned())
    })
    .await?;
    progress(&format!(
        "  ok  {object} reports {kind}={status}: {message}"
    ));
    Ok(())
}
