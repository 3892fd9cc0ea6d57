//! Carries out the sequences of [`farshore_common::converge`].

use farshore_common::converge::{Decided, Outcome, Pending, Query, Reads, Write};
use farshore_common::kind::Kind;
use farshore_common::object::{name, namespace, uid};
use futures::future::BoxFuture;
use serde_json::Value;

use crate::frame::Objects;
use crate::reconcile::ReconcileError;

/// Most batches of writes in one attempt, in case another controller undoes them.
const BATCHES: usize = 16;

/// The objects of a kind and a namespace, on one cluster. Their reads must be live.
pub type Cluster<'a> = dyn Fn(Kind, &str) -> Objects<Value> + Sync + 'a;

/// Reads, decides and writes until the sequence ends or waits.
pub async fn run<T>(
    cluster: &Cluster<'_>,
    decide: impl Fn(&Reads) -> Decided<T>,
) -> Result<Outcome<T>, ReconcileError> {
    let (mut reads, mut batches) = (Reads::default(), 0);
    loop {
        let pending = match decide(&reads) {
            Ok(result) => return Ok(Outcome::Done(result)),
            Err(pending) => pending,
        };
        match pending {
            Pending::Waiting(cause) => return Ok(Outcome::Waiting(cause)),
            Pending::Failed(cause) => return Ok(Outcome::Failed(cause)),
            Pending::Read(query) => {
                let answer = read(cluster, &query).await?;
                reads.answer(query, answer);
            }
            Pending::Write(due) if batches == BATCHES => {
                return Ok(Outcome::Waiting(format!(
                    "these writes are still due: {due:?}"
                )));
            }
            Pending::Write(due) => {
                // Kubernetes' controllers react to each write, so a conflict with them is ordinary.
                if let Err(error) = write(cluster, &due).await
                    && !error.is_conflict()
                {
                    return Err(error);
                }
                (reads, batches) = (Reads::default(), batches + 1);
            }
        }
    }
}

fn read<'a>(
    cluster: &'a Cluster<'_>,
    query: &'a Query,
) -> BoxFuture<'a, Result<Value, ReconcileError>> {
    Box::pin(async move {
        Ok(match query {
            Query::Get(kind, namespace, name) => {
                let objects = cluster(*kind, namespace).unwatched();
                objects.get_if_served(name).await?.unwrap_or_default()
            }
            Query::List(kind, namespace, selector) => {
                let objects = cluster(*kind, namespace).unwatched();
                Value::Array(objects.list_if_served(selector).await?)
            }
        })
    })
}

/// Sends writes in order, up to the first that fails.
pub fn write<'a>(
    cluster: &'a Cluster<'_>,
    all: &'a [Write],
) -> BoxFuture<'a, Result<(), ReconcileError>> {
    Box::pin(async move {
        for write in all {
            let (Write::Create(kind, it)
            | Write::Patch(kind, it)
            | Write::PatchStatus(kind, it)
            | Write::Delete(kind, it)) = write;
            let objects = cluster(*kind, namespace(it));
            match write {
                Write::Create(..) => objects.create(it).await.map(drop)?,
                Write::Patch(..) => objects.merge(name(it), it).await?,
                Write::PatchStatus(..) => objects.merge_status(name(it), it).await?,
                Write::Delete(..) => objects.delete_uid(name(it), uid(it)).await?,
            }
        }
        Ok(())
    })
}
