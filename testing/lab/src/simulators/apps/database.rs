//! A database operator. It runs a pod on a claim for each Database, with no workload in between that could be scaled to
//! zero. On a standby it does so as soon as a Database is restored, and races with the restore of its data.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::WRITER;
use crate::objects::{Objects, name_of, namespace_of};
use crate::simulators::{Sim, SimError, present_is_fine};

const INTERVAL: Duration = Duration::from_secs(1);

type Reconciler = for<'a> fn(&'a Sim, &'a Value) -> BoxFuture<'a, Result<(), SimError>>;

/// Installs the kind `Database` of `lab.farshore.io/v1` on a cluster, and runs its operator. Pod and claim have the name of
/// their Database; one with `spec.hibernated`, or scaled to zero `spec.instances`, has no pod. Fails if
/// the API server refuses the definition.
pub async fn install(sim: &Arc<Sim>) -> Result<(), SimError> {
    let databases = Objects::new(&sim.client, "Database", "");
    operate(sim, databases, |sim, it| Box::pin(reconcile(sim, it))).await
}

/// Defines the kind of these objects, and reconciles each of them every second.
pub(super) async fn operate(
    sim: &Arc<Sim>,
    databases: Objects,
    reconcile: Reconciler,
) -> Result<(), SimError> {
    let schema = json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true });
    let (api, sim) = (databases.resource().clone(), sim.clone());
    let definition = json!({
        "metadata": { "name": format!("{}.{}", api.plural, api.group) },
        "spec": {
            "group": api.group, "scope": "Namespaced", "names": { "kind": api.kind, "plural": api.plural },
            "versions": [{ "name": "v1", "served": true, "storage": true, "schema": { "openAPIV3Schema": schema },
                "subresources": { "status": {}, "scale": { "specReplicasPath": ".spec.instances", "statusReplicasPath": ".status.instances" } } }],
        },
    });
    Objects::new(&sim.client, "CustomResourceDefinition", "")
        .create(definition)
        .await?;
    while databases.list("").await.is_err() {
        tokio::time::sleep(INTERVAL).await;
    }
    tokio::spawn(async move {
        while !sim.shutdown.is_cancelled() {
            for database in databases.list("").await.unwrap_or_default() {
                if let Err(error) = reconcile(&sim, &database).await {
                    tracing::debug!(%error, "the database operator will retry");
                }
            }
            tokio::time::sleep(INTERVAL).await;
        }
    });
    Ok(())
}

async fn reconcile(sim: &Sim, database: &Value) -> Result<(), SimError> {
    let objects = |kind| Objects::new(&sim.client, kind, namespace_of(database));
    let name = name_of(database);
    let runs = !objects("Pod")
        .list(&format!("database={name}"))
        .await?
        .is_empty();
    let spec = &database["spec"];
    match (runs, spec["hibernated"] == true || spec["instances"] == 0) {
        (true, true) => Ok(objects("Pod").delete(name).await?),
        (false, false) => start(sim, database, name).await,
        _ => Ok(()),
    }
}

/// Creates a database's claim and pod of this name, unless they exist.
pub(super) async fn start(sim: &Sim, database: &Value, name: &str) -> Result<(), SimError> {
    let objects = |kind| Objects::new(&sim.client, kind, namespace_of(database));
    let metadata = json!({ "name": name, "labels": { "database": name }, "ownerReferences": [{
        "apiVersion": database["apiVersion"], "kind": database["kind"], "name": name_of(database),
        "uid": database["metadata"]["uid"], "controller": true,
    }] });
    let claim = json!({ "metadata": metadata, "spec": {
        "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } },
    } });
    present_is_fine(objects("PersistentVolumeClaim").create(claim).await)?;
    let pod = json!({ "metadata": metadata, "spec": {
        "containers": [{ "name": "main", "image": WRITER, "volumeMounts": [{ "name": "data", "mountPath": "/data" }] }],
        "volumes": [{ "name": "data", "persistentVolumeClaim": { "claimName": name } }],
    } });
    present_is_fine(sim.create_pod(namespace_of(database), pod).await)
}
