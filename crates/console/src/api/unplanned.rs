//! The engines' own plans for the unplanned failover of a workload that is named by its id.

use farshore_ramen_api::Action;

use super::Call;
use super::failover::{self, Failover};
use super::plan::Plan;
use super::ramen;
use super::testudo::{self, InstanceOperation};
use crate::error::{ApiError, Result};
use farshore_workloads::board::rows::Engine;

/// `own` is from [`Call::about`].
pub(super) async fn plan(own: Call, engine: Engine, source: &str, target: &str) -> Result<Plan> {
    match engine {
        Engine::SiteRecovery => failover::plan(own, Failover::unplanned(target.into(), None)).await,
        Engine::Testudo => testudo::plan(own, InstanceOperation::forced(source)).await,
        Engine::Ramen => ramen::plan_of(own, Action::Failover, target).await,
        Engine::Plans => Err(ApiError::invalid("A recovery plan is not a workload.")),
    }
}
