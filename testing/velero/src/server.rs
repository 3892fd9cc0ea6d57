//! The start of the server.

use std::sync::Arc;

use serde_json::json;

use crate::api::{RETRY, Result, unless};
use crate::object::Object;
use crate::process::{
    AGENT_PODS, BACKUPS, DELETE_REQUESTS, DEPLOYMENTS, LOCATIONS, Process, RESTORED_PODS, RESTORES,
    SCHEDULES, SECRETS, VOLUME_BACKUPS, VOLUME_RESTORES, fail,
};
use crate::repository::{PASSWORD_SECRET, default_password};
use crate::{Version, agent, backup, deletion, location, requests, restore, schedule, sync};

pub fn start(process: &Arc<Process>) {
    if process.switches().follows_deployment {
        process.spawn(Box::pin(supervise(process.clone())));
    } else {
        process.spawn(Box::pin(serve(process.clone())));
    }
}

/// Runs a server for as long as its Deployment has a ready pod of one image.
async fn supervise(process: Arc<Process>) {
    process.follow(DEPLOYMENTS, None).await;
    let image = || {
        let deployment = process.cached(DEPLOYMENTS, "velero")?;
        let ready = deployment.at("status.readyReplicas").as_u64()? > 0;
        ready.then(|| {
            deployment.at("spec.template.spec.containers")[0]
                .text("image")
                .to_owned()
        })
    };
    loop {
        process.until(&|| image().is_some()).await;
        let running = image();
        let name = running.as_deref().and_then(|image| image.split('@').next());
        if let Some((_, tag)) = name.and_then(|name| name.rsplit_once(':')) {
            process.switch(|s| {
                (s.version, s.reported_version) = (Version::nearest(tag), Some(tag.into()))
            });
        }
        let server = process.child();
        server.spawn(Box::pin(serve(server.clone())));
        process.until(&|| image() != running).await;
        server.kill();
    }
}

async fn serve(server: Arc<Process>) {
    for cache in [
        SECRETS,
        AGENT_PODS,
        RESTORED_PODS,
        VOLUME_BACKUPS,
        VOLUME_RESTORES,
    ] {
        server.follow(cache, None).await;
    }
    while prepare(&server).await.is_err() {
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
    server.spawn(Box::pin(sync::run(server.clone())));
    loop {
        if let Err(error) = deletion::collect_garbage(&server).await {
            tracing::debug!(%error, "Velero's garbage collection failed");
        }
        tokio::time::sleep(server.switches().timings.garbage_collection).await;
    }
}

async fn prepare(server: &Process) -> Result {
    if server.cached(SECRETS, PASSWORD_SECRET).is_none() {
        unless(
            409,
            server.api.add(&default_password(&server.namespace)).await,
        )?;
    }
    fail_interrupted(server).await
}

/// Fails what the previous server left in progress, and cancels its volumes.
async fn fail_interrupted(server: &Process) -> Result {
    for (noun, plural, volumes) in [
        ("backup", BACKUPS, VOLUME_BACKUPS),
        ("restore", RESTORES, VOLUME_RESTORES),
    ] {
        for object in server.api.list(&server.own(plural)).await? {
            if object.phase() != "InProgress" {
                continue;
            }
            let found =
                format!("found a {noun} with status \"InProgress\" during the server starting");
            fail(server, &object, &format!("{found}, mark it as \"Failed\"")).await?;
            let label = format!("velero.io/{noun}-uid");
            let running = server.select(volumes, &|copy| {
                server.version() > Version::V1_14
                    && copy.label(&label) == object.uid()
                    && !agent::has_ended(copy)
            });
            for copy in running {
                let cancel = json!({"spec": {"cancel": true}, "status": {"message": format!("{found}, mark it as cancel")}});
                server.api.change(&copy, cancel).await?;
            }
        }
    }
    Ok(())
}
