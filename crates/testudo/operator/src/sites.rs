//! Reads what the Clusters state about their sites.

use farshore_testudo_api::Cluster;
use farshore_testudo_core::sites::Sites;

use crate::{Context, Result};

/// Unwatched, or each probe of a cluster would wake every sync and operation.
pub(crate) async fn read(cx: &Context) -> Result<Sites> {
    let clusters = cx.unwatched().hub::<Cluster>().list("").await?;
    Ok(Sites::new(&clusters))
}
