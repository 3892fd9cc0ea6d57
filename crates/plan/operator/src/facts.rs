//! Answers a decision's queries, and carries out its commands.

use farshore_common::{Seen, meta};
use farshore_plan_core::{Command, Facts, Key, Query};
use farshore_runtime::frame::{ClusterRef, Frame, Objects};
use farshore_runtime::reconcile::ReconcileError;
use farshore_runtime::{dry_run, failure};
use futures::{StreamExt, stream};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use crate::Result;

/// Requests at a time.
const CONCURRENCY: usize = 16;

/// Decides again until all that the decision asks for is read. A site's kubeconfig is in the namespace of `owner`.
pub async fn decide<T>(frame: &Frame, owner: &ObjectMeta, decide: impl Fn(&Facts) -> T) -> T {
    let mut facts = Facts::default();
    loop {
        let missing = {
            let decision = decide(&facts);
            match facts.take_missing() {
                missing if missing.is_empty() => return decision,
                missing => missing,
            }
        };
        let reads = Vec::from_iter(missing.iter().map(|query| answer(frame, owner, query)));
        let answers: Vec<_> = stream::iter(reads).buffered(CONCURRENCY).collect().await;
        for (query, answer) in missing.into_iter().zip(answers) {
            facts.answer(query, answer);
        }
    }
}

async fn objects(frame: &Frame, owner: &ObjectMeta, key: &Key) -> Objects<Value> {
    let Some((site, secret)) = &key.site else {
        return frame.local(key.kind, &key.namespace);
    };
    // Without a UID, all plans and runs of the namespace share one client of the site.
    let owner = ObjectMeta {
        namespace: Some(meta::namespace(owner).into()),
        ..ObjectMeta::default()
    };
    let site = ClusterRef::stored(site, &owner, &secret.name, &secret.key);
    frame.cluster(site).await.json(key.kind, &key.namespace)
}

async fn answer(frame: &Frame, owner: &ObjectMeta, query: &Query) -> Seen<Value> {
    let parse = |text: &str| serde_json::from_str(text).unwrap_or_default();
    let answer = match query {
        Query::Get(key) => {
            objects(frame, owner, key)
                .await
                .get_if_served(&key.name)
                .await
        }
        Query::List(key) => {
            let all = objects(frame, owner, key).await.list_if_served("").await;
            all.map(|all| Some(all.into()))
        }
        Query::DryRun(key, manifest) => {
            let objects = objects(frame, owner, key).await;
            objects
                .dry_run_admitted(&parse(manifest))
                .await
                .map_err(ReconcileError)
        }
        Query::Warnings(key, manifest) => {
            let (kind, namespace) = (key.kind, &key.namespace);
            let path = format!(
                "/apis/{}/namespaces/{namespace}/{}",
                kind.api_version, kind.plural
            );
            let warnings =
                dry_run::warnings(&frame.process().client, &path, &parse(manifest)).await;
            warnings
                .map(|all| Some(all.into()))
                .map_err(|error| ReconcileError(failure::cause_of(&error)))
        }
    };
    match answer {
        Ok(found) => found.map_or(Seen::Absent, Seen::Present),
        Err(error) => Seen::Unknown(error.0),
    }
}

/// Tries all commands, and returns the first error: one step's trouble must not hold up the others.
pub async fn execute(frame: &Frame, owner: &ObjectMeta, commands: &[Command]) -> Result<()> {
    let all = Vec::from_iter(commands.iter().map(|command| send(frame, owner, command)));
    let results: Vec<_> = stream::iter(all).buffered(CONCURRENCY).collect().await;
    results.into_iter().collect()
}

async fn send(frame: &Frame, owner: &ObjectMeta, command: &Command) -> Result<()> {
    let (Command::Create(key, _) | Command::Patch(key, _) | Command::Delete(key)) = command;
    let objects = objects(frame, owner, key).await;
    match command {
        Command::Create(_, manifest) => objects.create(manifest).await.map(drop),
        Command::Patch(_, patch) => objects.merge(&key.name, patch).await,
        Command::Delete(_) => objects.delete(&key.name).await,
    }
}
