//! The validation of BackupStorageLocations.

use serde_json::{Value, json};
use tokio::time::Instant;

use crate::api::Result;
use crate::object::{Object, duration};
use crate::process::{Controller, LOCATIONS, Process};
use crate::store::Store;

pub const CONTROLLER: Controller = Controller {
    needs_work: |_| true,
    work: |server, location| Box::pin(tend(server, location)),
};

const DIRECTORIES: [&str; 6] = [
    "backups", "restores", "restic", "kopia", "metadata", "plugins",
];

/// Runs until the location is gone. A change of its Secret shows only at the next validation.
async fn tend(server: &Process, location: Value) -> Result {
    let current = || {
        server
            .cached(LOCATIONS, location.name())
            .filter(|current| current.uid() == location.uid())
    };
    while let Some(seen) = current() {
        let unavailable = server.switches().locations_unavailable;
        server.dwell(&seen).await;
        validate(server, &seen).await?;
        let period = duration(seen.text("spec.validationFrequency"))
            .unwrap_or(server.switches().timings.validation);
        let changed = || {
            server.switches().locations_unavailable != unavailable
                || current().is_none_or(|now| now["spec"] != seen["spec"])
        };
        if period.is_zero() {
            server.until(&changed).await;
        } else {
            server.before(Instant::now() + period, &changed).await;
        }
    }
    Ok(())
}

async fn validate(server: &Process, location: &Value) -> Result {
    let fault = check(server, location).await.err();
    let status = json!({
        "phase": if fault.is_none() { "Available" } else { "Unavailable" },
        "message": fault.map(|fault| format!("BackupStorageLocation {:?} is unavailable: {fault}", location.name())),
        "lastValidationTime": server.stamp(),
    });
    server.api.report(location, status).await.map(drop)
}

async fn check(server: &Process, location: &Value) -> Result {
    if server.switches().locations_unavailable {
        return Err(
            "operation error S3: StatusCode: 503, api error ServiceUnavailable"
                .to_owned()
                .into(),
        );
    }
    let (mut foreign, _) = Store::of(server, location)?.list("").await?;
    foreign.retain(|name| !DIRECTORIES.contains(&name.as_str()));
    if foreign.is_empty() {
        return Ok(());
    }
    Err(format!(
        "Backup store contains invalid top-level directories: [{}]",
        foreign.join(" ")
    )
    .into())
}
