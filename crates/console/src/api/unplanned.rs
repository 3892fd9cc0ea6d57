//! The engines' own plans for the unplanned failover of a workload that is named by its id.

use super::Call;
use super::failover::{self, Failover};
use super::plan::Plan;
use super::ramen::{self, Move};
use super::testudo::{self, InstanceOperation};
use crate::error::{ApiError, Result};
use farshore_workloads::board::rows::Engine;

/// The namespace and the name in an id.
pub(super) fn place(id: &str) -> (&str, &str) {
    let path = id.split_once('/').map_or("", |(_, path)| path);
    path.split_once('/').unwrap_or_default()
}

/// The call that the engine's own route would get.
pub(super) fn about(call: &Call, engine: Engine, id: &str) -> Call {
    let (namespace, name) = place(id);
    match engine {
        Engine::SiteRecovery => {
            let zone = namespace.strip_prefix("dr-").unwrap_or(namespace);
            call.with([("zone", zone), ("group", name)])
        }
        _ => call.with([("namespace", namespace), ("name", name)]),
    }
}

/// `own` is from [`about`].
pub(super) async fn plan(own: Call, engine: Engine, source: &str, target: &str) -> Result<Plan> {
    match engine {
        Engine::SiteRecovery => failover::plan(own, Failover::unplanned(target.into(), None)).await,
        Engine::Testudo => testudo::plan(own, InstanceOperation::forced(source)).await,
        Engine::Ramen => ramen::plan(own, Move::failover(target.into())).await,
        Engine::Plans => Err(ApiError::invalid("A recovery plan is not a workload.")),
    }
}
