//! Answers the queries of a plan's decision from the hub, as the user.

use farshore_common::Seen;
use farshore_plan_core::{Facts, Query};
use futures::{StreamExt, stream};
use kube::Client;
use serde_json::Value;

use crate::batch::Batch;
use crate::rest;

/// Requests at a time.
const CONCURRENCY: usize = 16;

/// Decides again until all that the decision asks for is read.
pub async fn decide<T>(hub: &Client, decide: impl Fn(&Facts) -> T) -> T {
    let mut facts = Facts::default();
    loop {
        let missing = {
            let decision = decide(&facts);
            match facts.take_missing() {
                missing if missing.is_empty() => return decision,
                missing => missing,
            }
        };
        let answers = answer_all(hub, &missing).await;
        for (query, answer) in missing.into_iter().zip(answers) {
            facts.answer(query, answer);
        }
    }
}

/// In the order of the queries.
pub(crate) async fn answer_all(hub: &Client, queries: &[Query]) -> Vec<Seen<Value>> {
    let named = Vec::from_iter(queries.iter().filter_map(|query| match query {
        Query::Get(key) => key.path(),
        _ => None,
    }));
    let batch = Batch::read(hub, &named).await;
    let reads = Vec::from_iter(queries.iter().map(|query| answer(hub, &batch, query)));
    stream::iter(reads).buffered(CONCURRENCY).collect().await
}

async fn answer(hub: &Client, batch: &Batch<'_>, query: &Query) -> Seen<Value> {
    let of_operator = || Seen::Unknown("only the operator checks this".into());
    let Some(key) = query.key() else {
        return of_operator();
    };
    let Some(path) = key.path() else {
        return Seen::Absent;
    };
    rest::seen(match query {
        Query::Get(_) => match batch.get(&path).await.transpose() {
            Some(found) => found,
            None => return Seen::Absent,
        },
        Query::List(_) => rest::list(hub, &path).await.map(Into::into),
        Query::Warnings(_, manifest) => {
            let manifest = serde_json::from_str(manifest).unwrap_or_default();
            let warnings = rest::warnings(hub, &path, &manifest).await;
            warnings.map(Into::into)
        }
        _ => return of_operator(),
    })
}
