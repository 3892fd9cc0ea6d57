//! Carries out the writes for recovery points.

use farshore_common::kind::CONFIG_MAP;
use farshore_common::object::{name, namespace};
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_core::kinds::VM;
use farshore_site_recovery_core::points::record::{self, VmRecord};
use farshore_site_recovery_core::points::work::{Step, Work};
use futures::StreamExt;
use serde_json::Value;

/// Steps at a time.
const WRITES: usize = 16;

/// A point whose writes fail does not stop the others. The first error is returned.
pub(super) async fn work(frame: &Frame, points: &[Work]) -> Result<(), ReconcileError> {
    let mut first = Ok(());
    for point in points {
        let mut result = all(frame, &point.steps).await;
        if result.is_ok() {
            result = all(frame, point.then.as_slice()).await;
        }
        first = first.and(result);
    }
    first
}

/// Runs steps side by side, and returns the first error.
pub(super) async fn all(frame: &Frame, steps: &[Step]) -> Result<(), ReconcileError> {
    let writes = Vec::from_iter(steps.iter().map(|step| run(frame, step)));
    let results: Vec<Result<(), ReconcileError>> = futures::stream::iter(writes)
        .buffered(WRITES)
        .collect()
        .await;
    results.into_iter().collect()
}

async fn run(frame: &Frame, step: &Step) -> Result<(), ReconcileError> {
    let frame = frame.live().unwatched();
    match step {
        Step::Create(kind, object) => frame
            .local::<Value>(*kind, namespace(object))
            .create(object)
            .await
            .map(drop),
        Step::Patch(kind, patch) => {
            frame
                .local::<Value>(*kind, namespace(patch))
                .merge(name(patch), patch)
                .await
        }
        Step::Delete(kind, namespace, name) => {
            frame.local::<Value>(*kind, namespace).delete(name).await
        }
        Step::RecordVm(object, of) => {
            // The cache has no templates.
            let mut manifest = frame
                .local::<Value>(VM, &of.vm.namespace)
                .require(&of.vm.name)
                .await?;
            if let Some(fields) = manifest.as_object_mut() {
                fields.remove("status");
            }
            let mut object = object.clone();
            object["data"] = record::data(&VmRecord {
                manifest,
                ..of.clone()
            });
            frame
                .local::<Value>(CONFIG_MAP, record::NAMESPACE)
                .create(&object)
                .await
                .map(drop)
        }
    }
}
