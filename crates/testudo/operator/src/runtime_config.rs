//! The reconciler of the OperatorRuntimeConfig.

use std::time::Duration;

use farshore_testudo_api::meta::finalizers;
use farshore_testudo_api::runtime_config::OperatorRuntimeConfigStatus;
use farshore_testudo_api::{OperatorRuntimeConfig, names};
use farshore_testudo_core::settings::{Settings, decide};

use crate::{Context, Requeue, Result};

/// Pause after the settings could not be read.
const PAUSE: Duration = Duration::from_secs(2);

/// Reads the settings before anything is judged by them: with the defaults, a restart would time out a long backup.
pub(crate) async fn load(cx: &Context) {
    while !cx.process().shutdown.is_cancelled() {
        let read = async {
            if let Some(config) = cx.hub().get(names::RUNTIME_CONFIG).await? {
                apply(cx, &config);
            }
            Result::<()>::Ok(())
        };
        match read.await {
            Ok(()) => return,
            Err(error) => {
                tracing::warn!(%error, "cannot read the OperatorRuntimeConfig, so reconciliation has not started")
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

pub(crate) async fn reconcile(cx: &Context, mut config: OperatorRuntimeConfig) -> Result<Requeue> {
    if config.metadata.deletion_timestamp.is_some() {
        cx.set_settings(Settings::default());
        cx.remove_finalizer(&mut config, finalizers::COMMON).await?;
        return Ok(Requeue::Change);
    }
    cx.add_finalizer(&mut config, finalizers::COMMON).await?;
    let status = apply(cx, &config);
    cx.write_status(&mut config, &status).await?;
    Ok(Requeue::Change)
}

fn apply(cx: &Context, config: &OperatorRuntimeConfig) -> OperatorRuntimeConfigStatus {
    let (settings, status) = decide(config, cx.now());
    cx.set_settings(settings);
    status
}
