//! ServerStatusRequests and DownloadRequests: answered once, and deleted after a while.

use std::time::Duration;

use serde_json::{Value, json};

use crate::api::Result;
use crate::object::{Object, stamp};
use crate::process::{BACKUPS, Controller, Process, RESTORES};
use crate::store::{Store, VALIDITY, backup_file, restore_file};

pub const SERVER_STATUS: Controller = Controller {
    needs_work: |_| true,
    work: |server, request| Box::pin(server_status(server, request)),
};
pub const DOWNLOAD: Controller = Controller {
    needs_work: |_| true,
    work: |server, request| Box::pin(download(server, request)),
};

async fn server_status(server: &Process, request: Value) -> Result {
    if request.is_new() {
        server.dwell(&request).await;
        let switches = server.switches();
        let status = json!({
            "phase": "Processed", "processedTimestamp": server.stamp(),
            "serverVersion": switches.reported_version.as_deref().unwrap_or(switches.version.as_str()),
            "plugins": [{"kind": "ObjectStore", "name": "velero.io/aws"}, {"kind": "RestoreItemAction", "name": "velero.io/pod-volume-restore"}],
        });
        server.api.report(&request, status).await?;
    }
    expire(server, &request, Duration::from_secs(300)).await
}

/// Processed means that a URL was signed, not that the file exists.
async fn download(server: &Process, request: Value) -> Result {
    if request.is_new() {
        let url = download_url(
            server,
            request.text("spec.target.kind"),
            request.text("spec.target.name"),
        );
        let status = json!({"phase": url.as_ref().map(|_| "Processed"), "downloadURL": url, "expiration": stamp((server.now)() + VALIDITY)});
        server.api.report(&request, status).await?;
    }
    expire(server, &request, VALIDITY).await
}

fn download_url(server: &Process, kind: &str, name: &str) -> Option<String> {
    let suffix = match kind
        .trim_start_matches("Backup")
        .trim_start_matches("Restore")
    {
        "Contents" => ".tar.gz",
        "Log" => "-logs.gz",
        "Results" => "-results.gz",
        "ResourceList" => "-resource-list.json.gz",
        "ItemOperations" => "-itemoperations.json.gz",
        "VolumeSnapshots" => "-volumesnapshots.json.gz",
        "VolumeInfos" => "-volumeinfo.json.gz",
        _ => return None,
    };
    let (backup, key) = if kind.starts_with("Restore") {
        (
            server.cached(
                BACKUPS,
                server.cached(RESTORES, name)?.text("spec.backupName"),
            )?,
            restore_file(name, suffix),
        )
    } else {
        (server.cached(BACKUPS, name)?, backup_file(name, suffix))
    };
    Some(
        Store::named(server, backup.text("spec.storageLocation"))
            .ok()?
            .download_url(&key),
    )
}

async fn expire(server: &Process, request: &Value, after: Duration) -> Result {
    tokio::time::sleep(after).await;
    match server.live(request).await {
        Some(request) => server.api.delete(&request).await,
        None => Ok(()),
    }
}
