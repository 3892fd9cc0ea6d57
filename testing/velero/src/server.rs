//! The start of the server.

use std::sync::Arc;

use serde_json::json;

use crate::api::{self, RETRY, Result};
use crate::object::Object;
use crate::process::{
    AGENT_PODS, BACKUPS, DELETE_REQUESTS, LOCATIONS, Process, RESTORED_PODS, RESTORES, SCHEDULES,
    SECRETS, VOLUME_BACKUPS, VOLUME_RESTORES, fail,
};
use crate::{agent, backup, deletion, location, requests, restore, schedule};

pub fn start(process: &Arc<Process>) {
    let server = process.clone();
    process.spawn(Box::pin(async move {
        for cache in [
            SECRETS,
            AGENT_PODS,
            RESTORED_PODS,
            VOLUME_BACKUPS,
            VOLUME_RESTORES,
        ] {
            server.follow(cache, None).await;
        }
        while fail_interrupted(&server).await.is_err() {
            tokio::time::sleep(RETRY).await;
        }
        for (cache, controller) in [
            (LOCATIONS, location::CONTROLLER),
            (BACKUPS, backup::CONTROLLER),
            (RESTORES, restore::CONTROLLER),
            (DELETE_REQUESTS, deletion::CONTROLLER),
            (SCHEDULES, schedule::CONTROLLER),
            ("serverstatusrequests", requests::SERVER_STATUS),
            ("downloadrequests", requests::DOWNLOAD),
        ] {
            server.follow(cache, Some(controller)).await;
        }
        loop {
            if let Err(error) = deletion::collect_garbage(&server).await {
                tracing::debug!(%error, "Velero's garbage collection failed");
            }
            tokio::time::sleep(server.switches().timings.garbage_collection).await;
        }
    }));
}

/// Fails what the previous server left in progress, and cancels its volumes.
async fn fail_interrupted(server: &Process) -> Result {
    for (noun, plural, volumes) in [
        ("backup", BACKUPS, VOLUME_BACKUPS),
        ("restore", RESTORES, VOLUME_RESTORES),
    ] {
        for object in server.api.list(&api::velero(plural)).await? {
            if object.phase() != "InProgress" {
                continue;
            }
            let found =
                format!("found a {noun} with status \"InProgress\" during the server starting");
            fail(server, &object, &format!("{found}, mark it as \"Failed\"")).await?;
            let label = format!("velero.io/{noun}-uid");
            let running = server.select(volumes, &|copy| {
                copy.label(&label) == object.uid() && !agent::has_ended(copy)
            });
            for copy in running {
                let cancel = json!({"spec": {"cancel": true}, "status": {"message": format!("{found}, mark it as cancel")}});
                server.api.change(&copy, cancel).await?;
            }
        }
    }
    Ok(())
}
