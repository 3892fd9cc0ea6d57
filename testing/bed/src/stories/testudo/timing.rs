//! Measures Testudo beside Velero's own command. The figures are printed, and fail no step: they depend on the machine's load.

use std::fs;
use std::ops::Range;

use anyhow::{Context, ensure};
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use super::application;
use super::user::{
    SYNCS, VELERO, command, object, period, protected_on, set_schedules, step, time,
};
use crate::api::{Api, items, text};
use crate::layout;
use crate::layout::Cluster::{self, East, West};
use crate::shell::{progress, until};
use crate::stories::database::ledger::now;

fn seconds(period: Range<Timestamp>) -> f64 {
    period.end.duration_since(period.start).as_secs_f64()
}

/// Figures are kept in files, because a later step may run in another process.
fn keep(name: &str, figure: f64) -> anyhow::Result<()> {
    Ok(fs::write(
        layout::state().join(format!("{name}.seconds")),
        figure.to_string(),
    )?)
}

fn kept(name: &str) -> anyhow::Result<f64> {
    let figure = fs::read_to_string(layout::state().join(format!("{name}.seconds")));
    Ok(figure
        .with_context(|| format!("no earlier step has measured {name}"))?
        .parse()?)
}

fn compare(what: &str, ours: f64, by_hand: f64) -> anyhow::Result<()> {
    let waiting = by_hand + kept("wait")?;
    progress(&format!(
        "  time  {what}: {ours:.0} s. By hand: {waiting:.0} s (ours {:.2} times that), or {by_hand:.0} s without Velero's wait ({:.2})",
        ours / waiting,
        ours / by_hand
    ));
    Ok(())
}

pub async fn print_last_runs() -> anyhow::Result<()> {
    for name in SYNCS {
        let run = object(name).await?["status"]["lastSuccess"].take();
        let bytes = run["bytes"].as_i64().unwrap_or(0);
        progress(&format!(
            "  time  {name}: {:.0} s, {bytes} bytes in volumes",
            seconds(period(&run)?)
        ));
    }
    Ok(())
}

pub async fn sync(operation: &Value) -> anyhow::Result<()> {
    keep("sync", seconds(period(&operation["status"])?))?;
    print_last_runs().await
}

/// One Backup of the namespace and one Restore on west, with the syncs' location and repository and the same hooks.
pub async fn by_hand() -> anyhow::Result<()> {
    let (east, west) = (
        Api::new(East, "admin").await?,
        Api::new(West, "admin").await?,
    );
    let ours = object(SYNCS[0]).await?;
    let ours = east
        .get(&format!(
            "{VELERO}/backups/{}",
            text(&ours, "/status/lastSuccess/backupName")
        ))
        .await?;
    let location = text(&ours, "/spec/storageLocation");
    let began = now();
    let name = format!("by-hand-{}", began.as_second());
    let completed = async |api: &Api, resource: &str| {
        let status = api.get(&format!("{VELERO}/{resource}/{name}")).await?["status"].take();
        ensure!(
            status["phase"] == "Completed",
            "{resource}/{name}: {status}"
        );
        Ok(now())
    };
    command(&format!(
        "velero --kubecontext east backup create {name} --include-namespaces shop --default-volumes-to-fs-backup \
         --snapshot-volumes=false --storage-location {location} --wait"
    ))
    .await?;
    let backed_up = completed(&east, "backups").await?;
    let arrived = until("Velero to find the backup on west", async || {
        let volumes = west
            .list(&format!(
                "{VELERO}/podvolumebackups?labelSelector=velero.io/backup-name%3D{name}"
            ))
            .await?;
        ensure!(!volumes.is_empty(), "it has not");
        completed(&west, "backups").await
    })
    .await?;
    command(&format!("velero --kubecontext west restore create {name} --from-backup {name} --namespace-mappings shop:by-hand --wait")).await?;
    let restored = completed(&west, "restores").await?;
    application::serving(West, "by-hand").await?;
    let [backup, wait, restore, start] = [
        began..backed_up,
        backed_up..arrived,
        arrived..restored,
        restored..now(),
    ]
    .map(seconds);
    command("kubectl --context west delete namespace by-hand --timeout 15m").await?;

    progress(&format!(
        "  time  by hand: Backup {backup:.0} s, Velero's wait {wait:.0} s, Restore {restore:.0} s, start {start:.0} s"
    ));
    keep("wait", wait)?;
    keep("failover-by-hand", backup + restore + start)?;
    compare("a sync", kept("sync")?, backup + restore)
}

/// A lossless failover syncs twice. The part that does what a failover by hand does is its downtime.
pub async fn failover(operation: &Value, outage: i64) -> anyhow::Result<()> {
    downtime(operation, West).await?;
    progress(&format!(
        "  time  the client could not commit for {outage} s"
    ));
    let by_hand = kept("failover-by-hand")?;
    compare(
        "the failover from the stop of the source",
        seconds(stopped(operation)?),
        by_hand,
    )?;
    compare(
        "the whole failover",
        seconds(period(&operation["status"])?),
        by_hand,
    )
}

/// From the stop of the source until the target's pods are ready.
fn stopped(operation: &Value) -> anyhow::Result<Range<Timestamp>> {
    Ok(step(operation, "ScaleDownSource")?.start..step(operation, "CheckReplicas")?.end)
}

/// Divides a lossless failover's downtime into what any failover with Velero takes, and what Testudo adds.
pub async fn downtime(operation: &Value, target: Cluster) -> anyhow::Result<()> {
    let down = stopped(operation)?;
    print_timeline(operation, down.start, target).await?;
    let run = object(SYNCS[0]).await?["status"]["lastSuccess"].take();
    let backup = text(&run, "/backupName");
    let took = async |site, resource: &str, field: &str| {
        let api = Api::new(site, "admin").await?;
        let all = api.list(&format!("{VELERO}/{resource}")).await?;
        let found = all.iter().find(|it| text(it, field) == backup);
        let found = found.with_context(|| format!("none of the {resource} is of {backup}"))?;
        anyhow::Ok(seconds(
            time(found, "/status/startTimestamp")?..time(found, "/status/completionTimestamp")?,
        ))
    };
    let stop = seconds(step(operation, "ScaleDownSource")?);
    let backup = took(target.peer(), "backups", "/metadata/name").await?;
    let restore = took(target, "restores", "/spec/backupName").await?;
    let start = seconds(step(operation, "ScaleUpTarget")?.start..down.end);
    let (all, needed) = (seconds(down), stop + backup + restore + start);
    progress(&format!(
        "  time  down for {all:.0} s with {} bytes: stop {stop:.0} s, Backup {backup:.0} s, Restore {restore:.0} s, start {start:.0} s. \
         The rest is {:.0} s, or {:.1} % of those",
        run["bytes"],
        all - needed,
        100.0 * (all - needed) / needed
    ));
    progress(&format!(
        "  time  the last sync took {:.0} s, and was predicted at {} s",
        seconds(step(operation, "Sync")?),
        operation["status"]["predictedSyncSeconds"]
    ));
    Ok(())
}

/// The steps, and what Velero has done since the stop. Whatever lies between Velero's lines is Testudo's or the kubelet's.
async fn print_timeline(operation: &Value, stop: Timestamp, target: Cluster) -> anyhow::Result<()> {
    let mut lines = Vec::new();
    for step in items(operation, "/status/steps") {
        if let Ok(Range { start, end }) = period(step) {
            lines.push((start, start, end, format!("step {}", text(step, "/name"))));
        }
    }
    for (site, resource) in [
        (target.peer(), "backups"),
        (target.peer(), "podvolumebackups"),
        (target, "restores"),
        (target, "podvolumerestores"),
    ] {
        let api = Api::new(site, "admin").await?;
        for object in api.list(&format!("{VELERO}/{resource}")).await? {
            let created = time(&object, "/metadata/creationTimestamp")?;
            if let Ok(start) = time(&object, "/status/startTimestamp")
                && let Ok(end) = time(&object, "/status/completionTimestamp")
                && created >= stop
            {
                let name = format!("{resource}/{}", text(&object, "/metadata/name"));
                lines.push((created, start, end, name));
            }
        }
    }
    lines.sort();
    progress("  time  created, started and ended, in seconds after the stop began:");
    for (created, start, end, name) in lines {
        let [created, start, end] = [created, start, end].map(|at| seconds(stop..at));
        progress(&format!(
            "  time  {created:4.0} {start:4.0} {end:4.0}  {name}"
        ));
    }
    Ok(())
}

/// Asks for a sync every minute, and shows how often one really starts.
pub async fn shortest_interval() -> anyhow::Result<()> {
    let since = now();
    set_schedules("* * * * *").await?;
    let interval = until("two scheduled runs to start", async || {
        let status = object(SYNCS[0]).await?["status"].take();
        let runs = items(&status, "/history").iter().chain([&status["run"]]);
        let scheduled = runs.filter(|run| run["trigger"] == "Schedule");
        let starts: Vec<_> = scheduled
            .filter_map(|run| time(run, "/startTime").ok())
            .filter(|start| *start >= since)
            .collect();
        let [.., first, second] = starts[..] else {
            anyhow::bail!("{} have", starts.len());
        };
        Ok(seconds(first..second))
    })
    .await?;
    set_schedules("@yearly").await?;
    progress(&format!(
        "  time  with a schedule of one minute, data syncs start {interval:.0} s apart"
    ));
    protected_on(West).await?;
    print_last_runs().await
}
