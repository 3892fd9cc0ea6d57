//! What a user types, and what Farshore shows in return.

use anyhow::{Context, ensure};

use crate::api::{Api, items, text};
use crate::images::REGISTRY;
use crate::layout::Cluster;
use crate::shell::{self, progress, until};

pub const ZONE: &str = "protectionzones/metro";
pub const PLANS: &str = "/apis/farshore.io/v1alpha1/namespaces/dr-plans";
pub const IN_ZONE: &str = "/apis/siterecovery.trilio.io/v1alpha1/namespaces/dr-metro";

/// Shows and runs a user's command, which has to succeed.
pub async fn command(line: &str) -> anyhow::Result<()> {
    output(line).await.map(drop)
}

/// The same, and returns what it printed.
pub async fn output(line: &str) -> anyhow::Result<String> {
    progress(&format!("  $ {line}"));
    shell::user(&format!("export REGISTRY={REGISTRY}\n{line}")).await
}

/// The same, and shows what it printed.
pub async fn show(line: &str) -> anyhow::Result<()> {
    println!("{}", output(line).await?);
    Ok(())
}

/// Merges this JSON into the spec of the zone's policy.
pub async fn policy(spec: &str) -> anyhow::Result<()> {
    command(&format!(
        r#"kubectl -n dr-metro patch drbdreplicationpolicy metro-default --type merge -p '{{"spec":{spec}}}'"#
    ))
    .await
}

/// Waits until a request is Recoverable, after accepting the bed's DRBD, which may be older than the fixed releases.
pub async fn recoverable(request: &str) -> anyhow::Result<()> {
    let accept = "--overwrite farshore.io/accept=KnownDivergence";
    command(&format!("kubectl -n dr-metro annotate {request} {accept}")).await?;
    reported(request, "Recoverable", Some(true), &[]).await
}

/// Waits until an object of the zone has a condition with these words in its message and this status, if any, and shows that.
pub async fn reported(
    object: &str,
    kind: &str,
    status: Option<bool>,
    words: &[&str],
) -> anyhow::Result<()> {
    let api = Api::new(Cluster::Hub, "admin").await?;
    let path = format!("{IN_ZONE}/{object}");
    let status = status.map(|status| if status { "True" } else { "False" });
    let what = format!(
        "{object} to report {kind}={} with {words:?}",
        status.unwrap_or("any")
    );
    let shown = until(&what, async || {
        let object = api.get(&path).await?;
        let mut conditions = items(&object, "/status/conditions").iter();
        let found = conditions
            .find(|condition| condition["type"] == kind)
            .context("it has no such condition")?;
        let [now, message] = ["/status", "/message"].map(|field| text(found, field));
        let fits = status.is_none_or(|status| status == now)
            && words.iter().all(|word| message.contains(word));
        ensure!(fits, "it is {now}: {message}");
        Ok(format!("{kind}={now}: {message}"))
    })
    .await?;
    progress(&format!("  ok  {object} reports {shown}"));
    Ok(())
}
