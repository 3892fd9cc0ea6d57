//! Dry runs of what a restore does while the VM is down: it recreates the backing claims and their anchor pod.

use std::sync::Arc;
use std::time::Duration;

use farshore_common::kind::{CONFIG_MAP, Kind, PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM, POD};
use farshore_common::object::{name, text};
use farshore_common::{Cause, CauseKind, meta};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_core::placement::restore::{Swap, fits_once_replaced};
use farshore_site_recovery_core::points::{rebind, record};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::DeleteParams;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::{manifests, objects};
use crate::context::Context;

const TIMEOUT: Duration = Duration::from_secs(30);

/// What the cluster would refuse, as a clause.
type Refusal = Result<Option<String>, ReconcileError>;

/// `claims` are the backing claims, in the order of the restore's disks.
pub(super) async fn refusal(cx: &Context, swap: &Swap<'_>, claims: &[Value]) -> Refusal {
    let home = meta::namespace(&swap.resource.metadata);
    let mut all = vec![other_user(cx, swap).await?, anchor(cx, swap).await?];
    let record = json!({"metadata": {"name": swap.restore.pod(swap.resource)}});
    all.push(
        create(
            cx,
            CONFIG_MAP,
            record::NAMESPACE,
            &CONFIG_MAP.manifest(record),
        )
        .await?,
    );
    let volumes = cx.local::<Value>(PERSISTENT_VOLUME, "");
    let retain = json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}});
    for (claim, (_, clone)) in claims.iter().zip(swap.restore.clones()) {
        let volume = text(&claim["spec"]["volumeName"]);
        let retained = volumes.dry_run_merge(volume, &retain).await;
        all.push(judge(
            &format!("change PersistentVolume {volume}"),
            retained,
        )?);
        all.push(delete(cx, home, name(claim)).await?);
        let mut new = rebind::manifest(claim);
        new["spec"]["volumeName"] = json!(clone.volume);
        all.push(create(cx, PERSISTENT_VOLUME_CLAIM, home, &new).await?);
    }
    Ok(all.into_iter().flatten().next())
}

fn judge(what: &str, result: Result<(), Cause>) -> Refusal {
    match result {
        Ok(()) => Ok(None),
        Err(why) if fits_once_replaced(&why.to_string()) => Ok(None),
        Err(why) if matches!(why.kind, CauseKind::Forbidden | CauseKind::Other) => {
            Ok(Some(format!("the cluster would refuse to {what}: {why}")))
        }
        Err(why) => Err(ReconcileError(why)),
    }
}

async fn create(cx: &Context, kind: Kind, namespace: &str, object: &Value) -> Refusal {
    let result = cx
        .local::<Value>(kind, namespace)
        .dry_run_create(object)
        .await;
    judge(&format!("create a {} in {namespace}", kind.kind), result)
}

async fn anchor(cx: &Context, swap: &Swap<'_>) -> Refusal {
    let (home, mut first) = (meta::namespace(&swap.resource.metadata), None);
    for variant in manifests::anchors(swap.resource, &swap.trial_anchor(), &cx.config) {
        match create(cx, POD, home, &variant.object).await? {
            None => return Ok(None),
            refused => first = first.or(refused),
        }
    }
    Ok(first)
}

async fn delete(cx: &Context, namespace: &str, name: &str) -> Refusal {
    let claims: Api<PersistentVolumeClaim> =
        Api::namespaced(cx.process().client.clone(), namespace);
    let (what, dry_run) = (
        format!("delete PVC {namespace}/{name}"),
        DeleteParams::default().dry_run(),
    );
    let failed = |why: &dyn std::fmt::Display| {
        ReconcileError::new(format!("the dry run to {what} failed: {why}"))
    };
    let answer = tokio::time::timeout(TIMEOUT, claims.delete(name, &dry_run)).await;
    match answer.map_err(|why| failed(&why))? {
        Ok(_) => Ok(None),
        // Admission refuses with one of these codes.
        Err(kube::Error::Api(status)) if [400, 403, 422].contains(&status.code) => judge(
            &what,
            Err(Cause::new(CauseKind::Forbidden, status.message.clone())),
        ),
        Err(why) => Err(failed(&why)),
    }
}

/// Any scheduled pod keeps its claims from being deleted, even one that has finished or only reads.
pub(super) async fn other_user(cx: &Context, swap: &Swap<'_>) -> Refusal {
    let of = &swap.resource.metadata;
    let user = |pod: Arc<Pod>| {
        let found = objects::anchor(&pod);
        if found.owner == of.uid || found.node.is_none() {
            return None;
        }
        let is_replaced = |claim: &String| swap.restore.disks.iter().any(|it| it.claim == *claim);
        let claim = found.claims?.into_iter().find(is_replaced)?;
        Some(format!(
            "Pod {} uses PVC {claim}, which has to be recreated. Delete that pod, and wait until it is gone",
            pod.name_any()
        ))
    };
    let pods = cx
        .cached()
        .own::<Pod>(meta::namespace(of))
        .unwatched()
        .shared();
    Ok(pods.filter_map("", user).await?.into_iter().min())
}
