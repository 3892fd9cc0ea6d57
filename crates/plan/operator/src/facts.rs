//! Answers a decision's queries, and carries out its commands.

use farshore_common::kind::{JOB, SECRET};
use farshore_common::{Seen, meta};
use farshore_plan_core::{Command, Facts, Key, Query};
use farshore_runtime::frame::{ClusterRef, Frame, Objects, SecretKey};
use farshore_runtime::kubeconfig::Stored;
use farshore_runtime::reconcile::ReconcileError;
use farshore_runtime::{dry_run, failure};
use futures::{StreamExt, stream};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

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

fn site(owner: &ObjectMeta, key: &Key) -> Option<ClusterRef> {
    let (site, secret) = key.site.as_ref()?;
    // Without a UID, all plans and runs of the namespace share one client of the site.
    let owner = ObjectMeta {
        namespace: Some(meta::namespace(owner).into()),
        ..ObjectMeta::default()
    };
    Some(ClusterRef::stored(site, &owner, &secret.name, &secret.key))
}

async fn objects(frame: &Frame, owner: &ObjectMeta, key: &Key) -> Objects<Value> {
    match site(owner, key) {
        Some(site) => frame.cluster(site).await.json(key.kind, &key.namespace),
        None => frame.local(key.kind, &key.namespace),
    }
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
        Query::Metadata(key) => {
            let objects = objects(frame, owner, key).await;
            return objects
                .look_metadata(&key.name)
                .await
                .map(|found| json!(found));
        }
        Query::Keys(key) => {
            let found = objects(frame, owner, key).await.get(&key.name).await;
            found.map(|found| found.as_ref().map(keys))
        }
        Query::Context(key) => context(frame, owner, key).await,
        Query::Expiry(key) => {
            let expires = site(owner, key).and_then(|site| frame.credential_expiry(site));
            Ok(expires.map(|at| json!(meta::time(at))))
        }
        Query::List(key) => {
            let all = objects(frame, owner, key).await.list_if_served("").await;
            all.map(|all| Some(all.into()))
        }
        Query::DryRun(key, manifest) => {
            let objects = objects(frame, owner, key).await;
            objects
                .dry_run_strict(&parse(manifest))
                .await
                .map_err(ReconcileError)
        }
        Query::Dns(question) => {
            let dns = frame.process().connector.dns();
            let answer = dns
                .ask(question.server, &question.name, question.type_)
                .await;
            answer.map(|it| Some(json!(it))).map_err(ReconcileError)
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

fn keys(object: &Value) -> Value {
    let maps = ["data", "binaryData"].into_iter();
    let maps = maps.filter_map(|field| object[field].as_object());
    maps.flat_map(|map| map.keys().cloned()).collect()
}

async fn context(frame: &Frame, owner: &ObjectMeta, key: &Key) -> Result<Option<Value>> {
    let Some((_, secret)) = &key.site else {
        return Ok(None);
    };
    let at = SecretKey {
        namespace: meta::namespace(owner).into(),
        name: secret.name.clone(),
        key: secret.key.clone(),
    };
    let found = frame
        .local::<Value>(SECRET, &at.namespace)
        .get(&at.name)
        .await?;
    let stored = Stored::parse(&at.kubeconfig(found.as_ref())?);
    Ok(stored.ok().map(|stored| stored.context().into()))
}

/// Tries all commands: one step's trouble must not hold up the others. Returns the first error, or one about an invalid
/// object, which ends its step.
pub async fn execute(frame: &Frame, owner: &ObjectMeta, commands: &[Command]) -> Result<()> {
    let all = Vec::from_iter(commands.iter().map(|command| send(frame, owner, command)));
    let results: Vec<_> = stream::iter(all).buffered(CONCURRENCY).collect().await;
    let errors = results.into_iter().filter_map(Result::err);
    errors
        .min_by_key(|error| !error.0.is_invalid)
        .map_or(Ok(()), Err)
}

async fn send(frame: &Frame, owner: &ObjectMeta, command: &Command) -> Result<()> {
    let (Command::Create(key, _) | Command::Patch(key, _) | Command::Delete(key)) = command;
    let objects = objects(frame, owner, key).await;
    let sent = match command {
        Command::Create(_, manifest) => objects.create(manifest).await.map(drop),
        Command::Patch(_, patch) => objects.merge(&key.name, patch).await,
        Command::Delete(_) if key.kind == JOB => objects.delete_foreground(&key.name).await,
        Command::Delete(_) => objects.delete(&key.name).await,
    };
    sent.map_err(|error| match error.0.is_invalid {
        true => ReconcileError(error.0.about(key.object())),
        false => error,
    })
}
