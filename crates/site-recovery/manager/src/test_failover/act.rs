//! Carries out a step of a test; each may be repeated.

use farshore_common::kind::{PERSISTENT_VOLUME, SERVICE};
use farshore_common::object::{namespace, text};
use farshore_runtime::frame::ClusterClient;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::finalizers;
use farshore_site_recovery_api::{DRBDResource, TestFailover};
use farshore_site_recovery_core::test_failover::Step;
use farshore_site_recovery_core::test_failover::objects::{ACCOUNT, KINDS};
use kube::api::ObjectMeta;
use serde_json::json;

use crate::hub::Hub;
use crate::{needs, point_reads};

/// `test` is the test's metadata as last written.
pub(super) async fn run(
    hub: &Hub,
    cluster: Option<&ClusterClient>,
    test: &mut ObjectMeta,
    step: &Step,
) -> Result<(), ReconcileError> {
    let there =
        || cluster.ok_or_else(|| ReconcileError::new("the test's cluster is not in the zone"));
    let objects = |api_version: &str, kind: &str, namespace: &str| {
        let known = KINDS
            .iter()
            .chain([&ACCOUNT, &SERVICE])
            .find(|k| k.api_version == api_version && k.kind == kind);
        let known = known.ok_or_else(|| ReconcileError::new(format!("tests create no {kind}")))?;
        there().map(|cluster| cluster.json(*known, namespace))
    };
    match step {
        Step::AddFinalizer | Step::RemoveFinalizer => {
            let wanted = matches!(step, Step::AddFinalizer);
            hub.objects::<TestFailover>()
                .set_finalizer(test, finalizers::TEST_CLEANUP, wanted)
                .await
        }
        Step::Hold {
            resource: (namespace, name),
            until,
            resource_version,
        } => {
            let patch = json!({"metadata": {"resourceVersion": resource_version}, "spec": {"heldUntil": until}});
            there()?
                .objects::<DRBDResource>(namespace)
                .merge(name, &patch)
                .await
        }
        Step::CopyNeed { need, to, labels } => {
            needs::copy(
                there()?,
                need,
                there()?,
                json!({"namespace": to, "labels": labels}),
            )
            .await
        }
        Step::RetainVolume(name) => {
            let patch = json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}});
            let volumes = there()?.json(PERSISTENT_VOLUME, "");
            volumes.merge(name, &patch).await
        }
        Step::AnnotatePoint { name, patch } => {
            let records = point_reads::records(there()?);
            records.merge(name, patch).await
        }
        Step::Create(object) => {
            let objects = objects(
                text(&object["apiVersion"]),
                text(&object["kind"]),
                namespace(object),
            )?;
            objects.create(object).await.map(drop)
        }
        Step::Delete {
            api_version,
            kind,
            namespace,
            name,
            uid,
        } => {
            let objects = objects(api_version, kind, namespace.as_deref().unwrap_or_default())?;
            match uid {
                Some(uid) => objects.delete_uid(name, uid).await,
                None => objects.delete(name).await,
            }
        }
    }
}
