//! RestoreRequests. A failed check refuses none here: the controller reports it in the status.

use std::time::Duration;

use farshore_common::admission::{Asked, Change, Verdict};
use farshore_runtime::webhook::DEADLINE;
use farshore_site_recovery_api::RestoreRequest;
use tokio::time::timeout;

use super::Look;
use crate::restore_request;

/// A dry run is answered with what the restore would do.
pub(super) async fn answer(look: &Look, asked: Asked<RestoreRequest>) -> Verdict {
    let mut verdict = Verdict::default();
    if let (Change::Create { new }, true) = (asked.change, asked.dry_run) {
        let lines = timeout(
            DEADLINE - Duration::from_secs(1),
            Box::pin(restore_request::preview(&look.hub, new)),
        )
        .await;
        verdict.warnings = match lines {
            Ok(Ok(lines)) => lines,
            Ok(Err(why)) => vec![format!("the restore cannot be planned now: {why}")],
            Err(_) => {
                vec!["the restore cannot be planned now: the API servers are too slow".into()]
            }
        };
    }
    verdict
}
