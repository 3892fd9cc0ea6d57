//! Uploads the site's copy of the hub to the stores. The site does that, so that the hub never waits for a lost store.

use farshore_common::Note;
use farshore_common::hub::{NOT_COPIED, Refusal};
use farshore_ramen_api::{DRClusterConfig, VolumeReplicationGroup};
use farshore_ramen_core::hub_copy::Upload;
use futures::future::join_all;
use serde_json::json;

use super::Context;
use crate::Result;
use crate::store::Store;

/// Returns whether every store is up to date.
pub(super) async fn upload(cx: &Context, config: &DRClusterConfig) -> Result<bool> {
    let Some(upload) = Upload::of(&json!(config)) else {
        return Ok(true);
    };
    // A hub that knows none of this site's applications must not erase the last copy that has them.
    if upload.manifest.is_none() {
        let vrgs = cx.frame.own::<VolumeReplicationGroup>("");
        if !vrgs.filter_map("", |_| Some(())).await?.is_empty() {
            return Ok(true);
        }
    }
    let settings = cx.config().await?;
    let store = cx.store(&settings);
    let writes = upload.profiles.iter().map(async |profile| {
        let written = write(&store, profile, &upload).await;
        let why = written.err()?;
        let message = format!("The hub's copy is not written to the S3 profile {profile}: {why}.");
        Some(Note::warning(NOT_COPIED, message))
    });
    let failed = Vec::from_iter(join_all(writes).await.into_iter().flatten());
    cx.frame.publish(config, &failed).await;
    Ok(failed.is_empty())
}

async fn write(store: &Store<'_>, profile: &str, upload: &Upload) -> Result<(), String> {
    let bucket = store.bucket(profile).await?;
    let stored = bucket.get(&upload.key).await?;
    if let Some(Err(refusal)) = stored.as_deref().map(|file| upload.check(file)) {
        let why = match refusal {
            Refusal::NewerFormat(newer) => newer.to_string(),
            _ => format!("is another hub's ({})", refusal.reason()),
        };
        return Err(format!(
            "{} {why}; delete it if you no longer need it",
            upload.key
        ));
    }
    match upload.manifest.as_ref().map(String::as_bytes) {
        wanted if wanted == stored.as_deref() => Ok(()),
        Some(wanted) => bucket.put(&upload.key, wanted.into()).await,
        None => bucket.delete(&upload.key).await,
    }
}
