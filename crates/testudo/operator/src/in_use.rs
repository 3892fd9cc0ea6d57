//! Keeps a Cluster, StorageRepository, DisasterConfig or DisasterPolicy until nothing names it. Without it no failover
//! could run, and nothing could clean up after itself.

use farshore_common::meta;
use farshore_common::object::text;
use farshore_runtime::frame::Own;
use farshore_testudo_api::meta::annotations::FORCE_DELETE;
use farshore_testudo_api::{AppBackup, AppRestore, DisasterConfig, DisasterInstance};
use kube::ResourceExt;
use kube::api::ObjectMeta;
use serde_json::Value;

use crate::{Context, Result};

/// Whether it has the force-delete annotation.
pub(crate) fn is_forced(object: &ObjectMeta) -> bool {
    meta::annotation(object, FORCE_DELETE) == "true"
}

/// Gives an object its finalizer. Returns who keeps it from being deleted; None when the finalizer may go.
pub(crate) async fn hold<K: Own>(
    cx: &Context,
    object: &mut K,
    finalizer: &str,
) -> Result<Option<Vec<String>>> {
    if object.meta().deletion_timestamp.is_none() {
        cx.add_finalizer(object, finalizer).await?;
        return Ok(Some(Vec::new()));
    }
    if is_forced(object.meta()) {
        return Ok(None);
    }
    let users = users(&cx.unwatched(), &K::kind(&()), &object.name_any()).await?;
    Ok((!users.is_empty()).then_some(users))
}

/// Whether an object's spec names this object.
fn names(spec: &Value, kind: &str, name: &str) -> bool {
    let fields: &[&str] = match kind {
        "Cluster" => &["/sourceCluster", "/targetCluster", "/cluster"],
        "StorageRepository" if name == "default" && spec["storageRepository"] == "" => return true,
        "StorageRepository" => &["/storageRepository", "/template/storageLocation"],
        "DisasterConfig" => &["/config"],
        _ => &["/dataSyncPolicy", "/resourceSyncPolicy", "/disasterPolicy"],
    };
    fields
        .iter()
        .any(|field| spec.pointer(field).is_some_and(|value| value == name))
}

/// The users of the first kind that has any.
async fn users(cx: &Context, kind: &str, name: &str) -> Result<Vec<String>> {
    let (configs, instances) = (cx.hub::<DisasterConfig>(), cx.hub::<DisasterInstance>());
    let (backups, restores) = (cx.hub::<AppBackup>(), cx.hub::<AppRestore>());
    let mut users = Vec::new();
    for all in [&*configs, &*instances, &*backups, &*restores] {
        let mut note = |object: Value| {
            if names(&object["spec"], kind, name) {
                let words = [&object["kind"], &object["metadata"]["name"]];
                users.push(words.map(text).join(" "));
            }
            Ok(())
        };
        all.each("", &mut note).await?;
        if !users.is_empty() {
            break;
        }
    }
    Ok(users)
}
