//! Carries out the steps of a test, in order; each may be repeated.

use std::collections::BTreeMap;

use farshore_runtime::apply;
use farshore_runtime::controller::{During, ReconcileError};
use farshore_site_recovery_api::meta::{finalizers, managers};
use farshore_site_recovery_api::{DRBDResource, TestFailover};
use farshore_site_recovery_core::test_failover::made::{KINDS, text, title};
use farshore_site_recovery_core::test_failover::{Observed, Step};
use kube::api::{DeleteParams, DynamicObject, PostParams, Preconditions};
use kube::{Api, Client};
use serde_json::{Value, json};

use crate::hub::Hub;
use crate::kinds;
use crate::needs::{self, Copy};

/// Runs the steps until one fails.
pub(super) async fn act(
    hub: &Hub,
    client: Option<&Client>,
    seen: &Observed,
    steps: &[Step],
) -> Result<(), ReconcileError> {
    for step in steps {
        run(hub, client, seen, step).await?;
    }
    Ok(())
}

async fn run(
    hub: &Hub,
    client: Option<&Client>,
    seen: &Observed,
    step: &Step,
) -> Result<(), ReconcileError> {
    let tests = hub.api::<TestFailover>();
    let there = || {
        client
            .cloned()
            .ok_or_else(|| ReconcileError::new("the test's cluster cannot be reached"))
    };
    match step {
        Step::AddFinalizer => {
            apply::add_finalizer(
                &tests,
                managers::TEST_FAILOVER,
                &seen.test,
                finalizers::TEST_CLEANUP,
            )
            .await
            .during("adding the finalizer of this test")?;
        }
        Step::RemoveFinalizer => {
            apply::remove_finalizer(
                &tests,
                managers::TEST_FAILOVER,
                &seen.test,
                finalizers::TEST_CLEANUP,
            )
            .await
            .during("removing the finalizer of this test")?;
        }
        Step::Hold {
            resource: (namespace, name),
            until,
            resource_version,
        } => {
            let api: Api<DRBDResource> = Api::namespaced(there()?, namespace);
            let patch = json!({ "metadata": { "resourceVersion": resource_version }, "spec": { "heldUntil": until } });
            let doing = format!("writing spec.heldUntil of DRBDResource {namespace}/{name}");
            apply::merge(&api, name, managers::TEST_FAILOVER, &patch)
                .await
                .during(doing)?;
        }
        Step::CopyNeed { need, to, labels } => {
            let client = &there()?;
            let copy = Copy {
                client,
                namespace: to,
                manager: managers::TEST_FAILOVER,
                labels: labels.clone(),
                annotations: BTreeMap::new(),
            };
            needs::copy(client, need, copy).await?;
        }
        Step::Create(object) => create(&there()?, object).await?,
        Step::Delete {
            api_version,
            kind,
            namespace,
            name,
            uid,
        } => {
            let api = api(&there()?, api_version, kind, namespace.as_deref())?;
            let preconditions = Preconditions {
                uid: uid.clone(),
                resource_version: None,
            };
            let params = DeleteParams {
                preconditions: Some(preconditions),
                ..DeleteParams::background()
            };
            match api.delete(name, &params).await {
                Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {}
                result => {
                    result.during(format!("deleting {kind} {name}"))?;
                }
            }
        }
    }
    Ok(())
}

/// The API of a kind that tests make.
fn api(
    client: &Client,
    api_version: &str,
    kind: &str,
    namespace: Option<&str>,
) -> Result<Api<DynamicObject>, ReconcileError> {
    let known = KINDS
        .iter()
        .find(|k| k.api_version == api_version && k.kind == kind);
    let known = known.ok_or_else(|| ReconcileError::new(format!("tests make no {kind}")))?;
    Ok(kinds::of(client, *known, namespace))
}

fn by_us() -> PostParams {
    PostParams {
        field_manager: Some(managers::TEST_FAILOVER.into()),
        ..PostParams::default()
    }
}

async fn create(client: &Client, object: &Value) -> Result<(), ReconcileError> {
    let namespace = Some(text(object, "/metadata/namespace")).filter(|n| !n.is_empty());
    let api = api(
        client,
        text(object, "/apiVersion"),
        text(object, "/kind"),
        namespace,
    )?;
    let title = title(object);
    let object = serde_json::from_value(object.clone())
        .map_err(|e| ReconcileError::new(format!("{title}: {e}")))?;
    store(&api, &object)
        .await
        .during(format!("creating {title}"))
}

/// Creates an object that may be there already.
async fn store(api: &Api<DynamicObject>, object: &DynamicObject) -> kube::Result<()> {
    match api.create(&by_us(), object).await {
        Err(kube::Error::Api(status)) if status.reason == "AlreadyExists" => Ok(()),
        result => result.map(|_| ()),
    }
}
