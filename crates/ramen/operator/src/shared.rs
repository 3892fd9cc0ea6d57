//! What both processes do alike.

use std::collections::BTreeMap;
use std::sync::Mutex;

use farshore_common::object::{name, namespace, text};
use farshore_ramen_api::config::{self, RamenConfig};
use farshore_ramen_core::{Write, kinds};
use farshore_runtime::frame::{Collection, Frame, lock};
use serde_json::Value;

use crate::{ReconcileError, Result};

/// One watch for each kind, over all namespaces: applications are in hundreds. Secrets are read again when they are used.
pub(crate) fn watch(read: &Collection) -> Option<Collection> {
    match &*read.kind {
        "Secret" | "Namespace" => None,
        "ConfigMap" => Some(read.clone()),
        _ => Some(Collection {
            namespace: String::new(),
            ..read.clone()
        }),
    }
}

/// The settings in this ConfigMap of the operator's namespace.
pub(crate) async fn config(frame: &Frame, name: &str) -> Result<RamenConfig> {
    let namespace = &frame.process().namespace;
    let map = frame
        .local::<Value>(kinds::CONFIG_MAP, namespace)
        .require(name)
        .await?;
    serde_saphyr::from_str(text(&map["data"][config::KEY])).map_err(|why| {
        ReconcileError::new(format!(
            "key {} of ConfigMap {namespace}/{name} cannot be read ({why}); correct it",
            config::KEY
        ))
    })
}

/// Carries out a write on the process's own cluster.
pub(crate) async fn write(frame: &Frame, write: &Write) -> Result<()> {
    let (Write::Create(kind, object)
    | Write::Patch(kind, object)
    | Write::PatchStatus(kind, object)
    | Write::Delete(kind, object)) = write;
    let objects = frame.local::<Value>(*kind, namespace(object));
    match write {
        Write::Create(..) => objects.create(object).await.map(drop),
        Write::Patch(..) => objects.merge(name(object), object).await,
        Write::PatchStatus(..) => objects.merge_status(name(object), object).await,
        Write::Delete(..) => {
            objects
                .delete_uid(name(object), text(&object["metadata"]["uid"]))
                .await
        }
    }
}

/// Why the last steps for each object failed. The status is written before the steps, so the next decision tells of it.
#[derive(Default)]
pub(crate) struct Troubles(Mutex<BTreeMap<String, String>>);

impl Troubles {
    pub fn of(&self, path: &str) -> Option<String> {
        lock(&self.0).get(path).cloned()
    }

    /// A conflict is no trouble: somebody wrote, and the next look sees it.
    pub fn note(&self, path: String, done: &Result<()>) {
        match done {
            Ok(()) => drop(lock(&self.0).remove(&path)),
            Err(error) if error.is_conflict() => {}
            Err(error) => drop(lock(&self.0).insert(path, error.to_string())),
        }
    }
}
