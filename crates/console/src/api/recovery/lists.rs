//! The lists of plans and runs, from the board.

use crate::api::Call;
use crate::error::{ApiError, Result};
use farshore_workloads::board::Board;
use farshore_workloads::board::plans::PlanRow;
use farshore_workloads::board::rows::GapCause;
use farshore_workloads::board::runs::Run;

/// A list cannot show gaps, so one that is stale, or empty for lack of a permission, is an error.
async fn rows<T: Clone>(call: &Call, pick: fn(&Board) -> &[T]) -> Result<Vec<T>> {
    let snapshot = call.snapshot().await?;
    let found = pick(&snapshot.board);
    for gap in &snapshot.board.plan_gaps {
        match gap.cause {
            GapCause::Unreachable => return Err(ApiError::unavailable(&gap.message)),
            GapCause::Forbidden if found.is_empty() => {
                return Err(ApiError::forbidden(&gap.message));
            }
            _ => {}
        }
    }
    Ok(found.into())
}

pub async fn plans(call: Call) -> Result<Vec<PlanRow>> {
    rows(&call, |board| &board.plans).await
}

pub async fn runs(call: Call) -> Result<Vec<Run>> {
    rows(&call, |board| &board.runs).await
}
