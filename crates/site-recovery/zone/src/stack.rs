//! The stacks on their clusters: applied object by object, with Helm's record of them.

use std::sync::Arc;

use farshore_chart::ChartError;
use farshore_runtime::apply;
use farshore_site_recovery_core::zone::conclude::Stack;
use farshore_site_recovery_core::zone::rollout;
use jiff::Timestamp;
use kube::Client;
use serde_json::Value;

use crate::manifests::{api, name, title};
use crate::wanted::Wanted;
use crate::{MANAGER, release};

/// Applies the manifests whose live object is not as wanted, keeps Helm's record of them, and looks how
/// far the roll-out has come.
pub async fn install(
    client: &Client,
    wanted: Result<Arc<Wanted>, ChartError>,
    zone: &str,
    now: Timestamp,
) -> Stack {
    let wanted = match wanted {
        Ok(wanted) => wanted,
        Err(error) => return Stack::Failed(error.to_string()),
    };
    let pending = match try_install(client, &wanted.manifests).await {
        Ok(pending) => pending,
        Err((object, error)) => return Stack::Failed(format!("{object}: {error}")),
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
    client: &Client,
    manifests: &[Value],
) -> Result<Vec<String>, (String, kube::Error)> {
    for manifest in manifests {
        apply::ensure_value(&api(client, manifest), MANAGER, manifest)
            .await
            .map_err(|error| (title(manifest), error))?;
    }
    let mut pending = Vec::new();
    for manifest in manifests
        .iter()
        .filter(|m| m.pointer("/spec/template").is_some())
    {
        let failed = |error| (title(manifest), error);
        match api(client, manifest)
            .get_opt(name(manifest))
            .await
            .map_err(failed)?
        {
            Some(live) => {
                let live =
                    serde_json::to_value(live).map_err(|e| failed(kube::Error::SerdeError(e)))?;
                pending.extend(rollout::pending(&live));
            }
            None => pending.push(format!("{} was deleted", title(manifest))),
        }
    }
    Ok(pending)
}
