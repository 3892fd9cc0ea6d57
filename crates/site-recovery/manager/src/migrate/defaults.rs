//! Gives the ProtectionRequests and policies of an earlier release the defaults of this one. Who chose a field shows only in
//! other objects too, so these are no steps.

use farshore_common::migrate::MANAGER;
use farshore_common::{Note, meta};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::{DRBDReplicationPolicy, ProtectionGroup, ProtectionRequest, rule};
use farshore_site_recovery_core::migrate::request::{
    RuleChoice, may_have_old_default, rule_choice,
};
use farshore_site_recovery_core::migrate::{DEFAULT_CHANGED, is_chosen, policy};
use serde_json::json;

use crate::hub::Hub;
use crate::reads;

/// Where a request stands.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Migration {
    /// It has the defaults, and its next status records that.
    Done,
    /// A later reconcile tries again.
    Open,
    /// Its spec has just been changed, which starts the next reconcile.
    Written,
}

/// A migration that fails or has to wait never holds up the protection.
pub(crate) async fn of_request(
    hub: &Hub,
    request: &ProtectionRequest,
) -> Result<Migration, ReconcileError> {
    if !may_have_old_default(request) {
        return Ok(Migration::Done);
    }
    let is_deleted = request.metadata.deletion_timestamp.is_some();
    if is_deleted || hub.is_in_failover(meta::name(&request.metadata)) {
        return Ok(Migration::Open);
    }
    let hub = hub.with(|frame| frame.with_manager(MANAGER));
    let outcome = turn_copying_on(&hub, request).await;
    Ok(outcome.unwrap_or_else(|why| {
        tracing::debug!(%why, "cannot migrate the request");
        Migration::Open
    }))
}

async fn turn_copying_on(
    hub: &Hub,
    request: &ProtectionRequest,
) -> Result<Migration, ReconcileError> {
    let live = reads::with_owners(hub, "protectionrequests", meta::name(&request.metadata)).await?;
    if is_chosen(&live, &["spec", "copyDependencies"]) {
        return Ok(Migration::Done);
    }
    let group = meta::label(&request.metadata, rule::LABEL);
    if !group.is_empty() {
        let stored = reads::with_owners(hub, "protectiongroups", group).await?;
        match rule_choice(&stored) {
            RuleChoice::Copies => {}
            RuleChoice::OptsOut => return Ok(Migration::Done),
            RuleChoice::OldDefault => {
                let patch = json!({"spec": {"rule": {"copyDependencies": null}}});
                hub.objects::<ProtectionGroup>()
                    .merge(group, &patch)
                    .await?;
            }
        }
    }
    let (mut metadata, patch) = (
        request.metadata.clone(),
        json!({"spec": {"copyDependencies": true}}),
    );
    hub.beside(request).patch(&mut metadata, patch).await?;
    let message = "Set spec.copyDependencies to its new default, true. The VM's Secrets, Services, policies and routes are now copied to the standby.";
    hub.publish(request, &[Note::normal(DEFAULT_CHANGED, message)])
        .await;
    Ok(Migration::Written)
}

/// Replaces a policy's old defaults. Its next status records that.
pub(crate) async fn of_policy(
    hub: &Hub,
    own: &mut DRBDReplicationPolicy,
) -> Result<(), ReconcileError> {
    if !policy::is_due(own) {
        return Ok(());
    }
    let stored =
        reads::with_owners(hub, "drbdreplicationpolicies", meta::name(&own.metadata)).await?;
    let zone = reads::with_owners(hub, "protectionzones", &hub.zone).await?;
    if let Some(patch) = policy::patch(&stored, &zone) {
        let message = policy::describe(&patch);
        let policies = hub.with_manager(MANAGER).beside(own);
        policies.patch(&mut own.metadata, patch).await?;
        hub.publish(own, &[Note::normal(DEFAULT_CHANGED, message)])
            .await;
    }
    Ok(())
}
