//! Reads the logs of the source's node agents, once after each data sync.

use std::time::Duration;

use farshore_common::Cause;
use farshore_common::object::name;
use farshore_common::projection::Pod;
use farshore_testudo_api::Cluster;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::sync::SyncStatus;
use farshore_testudo_core::kinds;
use farshore_testudo_core::recoverable::skipped::{Skipped, Upload, is_logged};
use farshore_testudo_core::velero_install::manifests::NODE_AGENT;
use futures::future::join_all;

use super::AT_ONCE;
use crate::app_backup::volumes_of;
use crate::{ClusterClient, Context, Velero};

/// Limits of one log. Operations other than failovers wait for the instance meanwhile.
const TIMEOUT: Duration = Duration::from_secs(3);
const MOST_BYTES: usize = 4 << 20;

/// Brings the record up to the last successful sync. A log that cannot be read is recorded, and is no error.
pub(super) async fn update(
    cx: &Context,
    instance: &DisasterInstance,
    data: &SyncStatus,
    source: &str,
    record: &mut Skipped,
) -> Result<(), Cause> {
    let run = (data.last_success.as_ref()).filter(|run| run.source_cluster == source);
    let Some(backup) = run.and_then(|run| run.backup_name.as_deref()) else {
        *record = Skipped::default();
        return Ok(());
    };
    if backup == record.backup {
        return Ok(());
    }
    // The write would otherwise have these reads repeated.
    cx.confirm().await;
    let logged = is_logged(cx.hub::<Cluster>().get(source).await?);
    let cluster = cx.cluster(source).await.live();
    let copies = volumes_of(&cluster, backup).await?;
    let selector = format!("name={NODE_AGENT}");
    let agents = cluster.velero::<Pod>(kinds::POD).list(&selector).await?;
    let nodes = Vec::from_iter(record.begin(backup, &data.volumes, &copies));
    for batch in nodes.chunks(AT_ONCE) {
        let mut reads = Vec::new();
        for (node, uploads) in batch {
            reads.push(read_log(&cluster, logged, &agents, node, uploads));
        }
        let logs = join_all(reads).await;
        for ((_, uploads), log) in batch.iter().zip(logs) {
            for upload in uploads {
                record.note(instance, upload, log.as_deref());
            }
        }
    }
    Ok(())
}

async fn read_log(
    cluster: &ClusterClient,
    logged: bool,
    agents: &[Pod],
    node: &str,
    uploads: &[Upload],
) -> Result<String, Cause> {
    if !logged {
        return Err("only Velero 1.16 and later log them".into());
    }
    let agent = agents.iter().find(|pod| pod.spec.node_name == node);
    let agent = agent.ok_or_else(|| format!("node {node} has no node agent"))?;
    let since = uploads.iter().map(|it| it.since.as_str()).min();
    let since = since.unwrap_or_default();
    let query = format!("container={NODE_AGENT}&sinceTime={since}&limitBytes={MOST_BYTES}");
    let log = cluster.pod_log(name(agent), &query, TIMEOUT).await;
    log.map_err(|why| why.during(format_args!("reading the log of pod {}", name(agent))))
}
