//! The plan's runs, and who has started them.

use anyhow::{Context, anyhow, bail, ensure};
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use super::witness::{GROUP, describe};
use crate::api::{Api, items, name, text, time, uid};
use crate::layout::Cluster;
use crate::shell::{progress, until};
use crate::stories::site_recovery::user::{IN_ZONE, PLANS};

pub struct Times {
    pub start: Timestamp,
    pub end: Timestamp,
}

/// Waits until the plan has started a run to the site, and that has completed.
pub async fn completed(target: Cluster) -> anyhow::Result<Times> {
    let (hub, site) = (Api::new(Cluster::Hub, "admin").await?, target.name());
    // The inner result is a failure that no waiting undoes.
    let run = until(&format!("an automatic run to {site}"), async || {
        let mut runs = oldest_first(&hub).await?.into_iter();
        let Some(run) = runs.rfind(|run| run["spec"]["targetCluster"] == site) else {
            let group = hub.get(&format!("{IN_ZONE}/{GROUP}")).await?;
            if group["status"]["witness"]["state"] == "Released" {
                let armed = describe(&group, "WitnessArmed");
                return Ok(Err(anyhow!(
                    "the witness was released, so no failover can become due: {armed}"
                )));
            }
            let plan = hub.get(&format!("{PLANS}/recoveryplans/shop")).await?;
            let (due, automatic) = (
                describe(&group, "FailoverDue"),
                describe(&plan, "Automatic"),
            );
            bail!("there is none. {due} {automatic}");
        };
        let has_ended = !run["status"]["completionTime"].is_null();
        ensure!(has_ended, "{}", summary(&run));
        Ok(Ok(run))
    })
    .await??;
    for task in items(&run, "/status/steps") {
        let [name, state, message] = ["/name", "/state", "/message"].map(|it| text(task, it));
        progress(&format!("    {name}: {state}. {message}"));
    }
    ensure!(run["status"]["phase"] == "Completed", "{}", summary(&run));
    progress(&format!("  ok  {}", summary(&run)));
    Ok(Times {
        start: time(&run, "/status/startTime")?,
        end: time(&run, "/status/completionTime")?,
    })
}

/// Checks that each change of turns had one run, and that no user has started or approved a run, or requested a failover.
pub async fn only_automatic(turns: &[Cluster]) -> anyhow::Result<()> {
    let hub = Api::new(Cluster::Hub, "admin").await?;
    let runs = oldest_first(&hub).await?;
    for run in &runs {
        // The webhook refuses this field from anyone but the operator. `requestedBy` is the plan's author.
        let is_automatic = run["spec"]["automatic"] == true;
        ensure!(is_automatic, "a user has started run {}", name(run));
        let approvals = items(run, "/spec/approvals");
        ensure!(approvals.is_empty(), "a user has approved {}", name(run));
    }
    let targets = Vec::from_iter(runs.iter().map(|run| text(run, "/spec/targetCluster")));
    let expected = Vec::from_iter(turns.iter().skip(1).map(|site| site.name()));
    ensure!(
        targets == expected,
        "the plan has had runs to {targets:?}, and not to {expected:?}"
    );
    for request in hub.list(&format!("{IN_ZONE}/failoverrequests")).await? {
        let owner = text(&request, "/metadata/labels/farshore.io~1run");
        runs.iter()
            .find(|run| uid(run) == owner)
            .with_context(|| format!("no run has created FailoverRequest {}", name(&request)))?;
    }
    progress(&format!(
        "  ok  no user has started a failover; automatic runs: {}",
        runs.len()
    ));
    Ok(())
}

async fn oldest_first(hub: &Api) -> anyhow::Result<Vec<Value>> {
    let mut runs = hub.list(&format!("{PLANS}/recoveryruns")).await?;
    runs.sort_by_key(|run| text(run, "/metadata/creationTimestamp").to_owned());
    Ok(runs)
}

fn summary(run: &Value) -> String {
    let [phase, message] = ["/status/phase", "/status/message"].map(|field| text(run, field));
    format!("run {} is {phase}: {message}", name(run))
}
