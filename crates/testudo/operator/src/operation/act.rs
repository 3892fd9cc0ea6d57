//! Carries out an operation's writes.

use farshore_common::{CauseKind, object};
use farshore_testudo_api::app_backup::AppBackup;
use farshore_testudo_api::app_restore::AppRestore;
use farshore_testudo_api::operation::DisasterOperation;
use farshore_testudo_core::kinds;
use farshore_testudo_core::operation::Action;
use futures::future::BoxFuture;
use kube::{Resource, ResourceExt};
use serde_json::json;

use crate::{Context, Result, claim_marks, field_managers, instance};

/// Tries each, since one workload that cannot be started is no reason to leave the others down. Returns the first error.
pub(super) fn all<'a>(
    cx: &'a Context,
    operation: &'a DisasterOperation,
    actions: Vec<Action>,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let mut outcome = Ok(());
        for action in actions {
            outcome = outcome.and(one(cx, operation, action).await);
        }
        outcome
    })
}

async fn one(cx: &Context, operation: &DisasterOperation, action: Action) -> Result<()> {
    let owner = || operation.controller_owner_ref(&());
    match action {
        Action::PatchSync(part, spec) => {
            let instance = operation.spec.instance_name.as_deref().unwrap_or_default();
            instance::patch_sync(cx, instance, part, &spec).await
        }
        Action::PatchWorkload {
            cluster,
            workload,
            patch,
        } => {
            let workloads = cx
                .cluster(&cluster)
                .await
                .json(workload.kind.api(), &workload.namespace);
            if let Some(status) = patch.get("status") {
                let status = json!({"status": status});
                match workloads.merge_status(&workload.name, &status).await {
                    // A side task must not keep the application from starting.
                    Err(why) if why.0.kind == CauseKind::Forbidden => {
                        let message = format!(
                            "{workload} may repeat its last run: Testudo may not patch its status. Apply charts/testudo-access.yaml on cluster {cluster}."
                        );
                        cx.warn(operation, "RunMayRepeat", message).await;
                    }
                    written => written?,
                }
            }
            workloads.merge(&workload.name, &patch).await
        }
        Action::MarkClaims(cluster, claims) => {
            claim_marks::mark_primary(cx, operation, &cluster, &claims).await;
            Ok(())
        }
        Action::PatchAutomation(cluster, object, patch) => {
            let objects = cx
                .cluster(&cluster)
                .await
                .of_kind(&object.resource, &object.namespace);
            objects.merge(&object.name, &patch).await
        }
        Action::GiveUpFields {
            cluster,
            resource,
            namespace,
            names,
        } => {
            let remote = cx.cluster(&cluster).await;
            if let Err(error) = field_managers::of_all(&remote, &resource, &namespace, &names).await
            {
                let message = format!(
                    "The next server-side apply on cluster {cluster} may need --force-conflicts: {error}"
                );
                cx.warn(operation, "FieldsNotReturned", message).await;
            }
            Ok(())
        }
        Action::RunHook(command) => {
            super::restore_hooks::start(cx, operation, command).await;
            Ok(())
        }
        Action::RecordPods(pods) => super::lossless::record(cx, operation, &pods).await,
        Action::Create(cluster, kind, manifest) => {
            let remote = cx.cluster(&cluster).await;
            let objects = remote.json(kind, object::namespace(&manifest));
            objects.create(&manifest).await.map(drop)
        }
        Action::DeletePod {
            cluster,
            pod,
            force,
        } => {
            let pods = cx.cluster(&cluster).await.json(kinds::POD, &pod.namespace);
            pods.delete_within(&pod.name, &pod.uid, force.then_some(0))
                .await
        }
        Action::DeleteNamespace { cluster, name, uid } => {
            let namespaces = cx.cluster(&cluster).await.json(kinds::NAMESPACE, "");
            namespaces.delete_uid(&name, &uid).await
        }
        Action::CreateBackup(mut backup) => {
            backup.owner_references_mut().extend(owner());
            cx.hub::<AppBackup>().create(&backup).await.map(drop)
        }
        Action::CreateRestore(mut restore) => {
            restore.owner_references_mut().extend(owner());
            cx.hub::<AppRestore>().create(&restore).await.map(drop)
        }
        Action::DeleteRestore(name) => cx.hub::<AppRestore>().delete(&name).await,
        Action::CreateOperation(mut child) => {
            // Deleting a completed restore must not end a failover that has stopped the application.
            if !child.is_failback() {
                child.owner_references_mut().extend(owner());
            }
            cx.hub::<DisasterOperation>().create(&child).await.map(drop)
        }
        Action::PatchOperation(name, spec) => {
            cx.hub::<DisasterOperation>()
                .merge(&name, &json!({"spec": spec}))
                .await
        }
    }
}
