//! Gives a ProtectionRequest of an earlier release the defaults of this one.

use farshore_common::extension::Extended;
use farshore_common::meta;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::{GROUP, ProtectionGroup, ProtectionRequest, VERSION, rule};
use farshore_site_recovery_core::migrate::is_chosen;
use farshore_site_recovery_core::migrate::request::may_have_old_default;
use serde_json::json;

use crate::hub::Hub;
use crate::surroundings;

/// Where a request stands.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Migration {
    /// Its status records that it has the defaults.
    Recorded,
    /// It has them, and its next status records that.
    Done,
    /// A later reconcile tries again.
    Open,
    /// Its spec has just been changed, which starts the next reconcile.
    Written,
}

/// A migration that fails or has to wait never holds up the protection.
pub(super) async fn run(
    hub: &Hub,
    request: &ProtectionRequest,
) -> Result<Migration, ReconcileError> {
    let stored = surroundings::stored(hub, request).await?;
    let is_recorded = stored.as_ref().is_some_and(|it| it.status.migrated);
    if is_recorded {
        return Ok(Migration::Recorded);
    }
    if !may_have_old_default(request, is_recorded) {
        return Ok(Migration::Done);
    }
    let is_deleted = request.metadata.deletion_timestamp.is_some();
    if stored.is_none() || is_deleted || hub.is_in_failover(meta::name(&request.metadata)) {
        return Ok(Migration::Open);
    }
    let outcome = turn_copying_on(hub, request).await;
    Ok(outcome.unwrap_or_else(|why| {
        tracing::debug!(%why, "cannot migrate the request");
        Migration::Open
    }))
}

async fn turn_copying_on(
    hub: &Hub,
    request: &ProtectionRequest,
) -> Result<Migration, ReconcileError> {
    // Caches drop `managedFields`.
    let path = format!(
        "/apis/{GROUP}/{VERSION}/namespaces/{}/protectionrequests/{}",
        hub.namespace,
        meta::name(&request.metadata)
    );
    let live = hub.home().at(&path).await.map_err(ReconcileError)?;
    if live.is_some_and(|it| is_chosen(&it, &["spec", "copyDependencies"]))
        || rule_opts_out(hub, request).await?
    {
        return Ok(Migration::Done);
    }
    let (mut metadata, patch) = (
        request.metadata.clone(),
        json!({"spec": {"copyDependencies": true}}),
    );
    hub.beside(request).patch(&mut metadata, patch).await?;
    Ok(Migration::Written)
}

/// Whether a rule has created the request, and has `copyDependencies: false`. That field never had a default.
async fn rule_opts_out(hub: &Hub, request: &ProtectionRequest) -> Result<bool, ReconcileError> {
    let labels = request.metadata.labels.as_ref();
    let Some(name) = labels.and_then(|all| all.get(rule::LABEL)) else {
        return Ok(false);
    };
    let groups = hub.objects::<Extended<ProtectionGroup>>().unwatched();
    let rule = groups
        .get(name)
        .await?
        .and_then(|it| it.extension.spec.rule);
    Ok(rule.is_some_and(|it| it.copy_dependencies == Some(false)))
}
