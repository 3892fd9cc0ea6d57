//! Carries out the writes for recovery points.

use farshore_common::converge::{Decided, Outcome, Reads, Write};
use farshore_common::object::{name, namespace};
use farshore_runtime::converge;
use farshore_runtime::frame::Frame;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_core::points::vm_record;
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
            let writes = finish(&frame, |reads| vm_record::create(reads, object, of)).await?;
            write(&frame, &writes).await
        }
    }
}

/// Carries out a sequence on this cluster, as far as it goes now.
pub(crate) async fn converge<T>(
    frame: &Frame,
    decide: impl Fn(&Reads) -> Decided<T>,
) -> Result<Outcome<T>, ReconcileError> {
    converge::run(
        &|kind, namespace| frame.live().local(kind, namespace),
        decide,
    )
    .await
}

/// The same for one that waits for nothing.
pub(super) async fn finish<T>(
    frame: &Frame,
    decide: impl Fn(&Reads) -> Decided<T>,
) -> Result<T, ReconcileError> {
    match converge(frame, decide).await? {
        Outcome::Done(result) => Ok(result),
        Outcome::Waiting(cause) | Outcome::Failed(cause) => Err(ReconcileError::new(cause)),
    }
}

pub(super) async fn write(frame: &Frame, all: &[Write]) -> Result<(), ReconcileError> {
    converge::write(&|kind, namespace| frame.live().local(kind, namespace), all).await
}
