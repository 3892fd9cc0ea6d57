//! The stacks on their clusters: applied object by object, with Helm's record of them.

use std::sync::Arc;

use farshore_chart::ChartError;
use farshore_common::object::{name, path, text};
use farshore_runtime::frame::ClusterClient;
use farshore_site_recovery_core::zone::conclude::Stack;
use farshore_site_recovery_core::zone::rollout;
use jiff::Timestamp;
use serde_json::Value;

use crate::wanted::Wanted;
use crate::{Result, release};

/// Applies the manifests whose live object is not as wanted, keeps Helm's record of them, and looks how
/// far the roll-out has come. It does not wait for `excused` agents.
pub async fn install(
    client: &ClusterClient,
    wanted: Result<Arc<Wanted>, ChartError>,
    zone: &str,
    excused: usize,
    now: Timestamp,
) -> Stack {
    let wanted = match wanted {
        Ok(wanted) => wanted,
        Err(error) => return Stack::Failed(error.to_string()),
    };
    let pending = match try_install(client, &wanted.manifests, excused).await {
        Ok(pending) => pending,
        Err(error) => return Stack::Failed(error.to_string()),
    };
    if let Err(error) = release::keep(client, &wanted, zone, now).await {
        return Stack::Failed(error.to_string());
    }
    if pending.is_empty() {
        Stack::Running
    } else {
        Stack::Pending(pending)
    }
}

async fn try_install(
    client: &ClusterClient,
    manifests: &[Value],
    excused: usize,
) -> Result<Vec<String>> {
    for manifest in manifests {
        client.of_manifest(manifest).ensure(manifest).await?;
    }
    let mut pending = Vec::new();
    for manifest in manifests
        .iter()
        .filter(|m| m.pointer("/spec/template").is_some())
    {
        match client.of_manifest(manifest).get(name(manifest)).await? {
            Some(live) => pending.extend(rollout::pending(&live, excused)),
            None => pending.push(format!(
                "{} {} was deleted",
                text(&manifest["kind"]),
                path(manifest)
            )),
        }
    }
    Ok(pending)
}
