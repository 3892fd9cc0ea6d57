//! Reads what Velero copies on a cluster.

use farshore_common::kind::Kind;
use farshore_testudo_core::copies::Backlog;
use farshore_testudo_core::kinds;
use serde_json::Value;

use crate::{ClusterClient, Velero};

/// None if it cannot be read. Hundreds of queued syncs may ask, so the caches answer.
pub(crate) async fn backlog(cluster: &ClusterClient) -> Option<Backlog> {
    let (cluster, mut backlog) = (cluster.unwatched().cached(), Backlog::default());
    let mut count = |copy: Value| {
        backlog.count(&copy);
        Ok(())
    };
    for kind in [
        kinds::POD_VOLUME_BACKUP,
        kinds::POD_VOLUME_RESTORE,
        kinds::DATA_UPLOAD,
        kinds::DATA_DOWNLOAD,
    ] {
        cluster
            .velero::<Value>(kind)
            .each("", &mut count)
            .await
            .ok()?;
    }
    Some(backlog)
}

/// DataUploads or DataDownloads, which the credential may list but not watch. Those that cannot be read show no progress.
pub(crate) async fn of_data_mover(
    cluster: &ClusterClient,
    kind: Kind,
    selector: &str,
) -> Vec<Value> {
    let all = cluster.unwatched().velero::<Value>(kind);
    all.list(selector).await.unwrap_or_default()
}
