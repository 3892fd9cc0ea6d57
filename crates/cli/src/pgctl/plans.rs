//! What `pgctl run` and `pgctl readiness` share: they make the operator's decisions, from what the user may read.

use farshore_common::Seen;
use farshore_plan_core::{Facts, Query};
use farshore_runtime::{dry_run, failure};
use futures::future::join_all;
use kube::ResourceExt;
use serde_json::Value;

use super::session::{Hub, Kind};
use crate::exit::Exit;
use crate::rest;

/// Decides again until all that the decision asks for is read.
pub async fn decide<T>(hub: &Hub, decide: impl Fn(&Facts) -> T) -> T {
    let mut facts = Facts::default();
    loop {
        let decision = decide(&facts);
        let missing = facts.take_missing();
        if missing.is_empty() {
            return decision;
        }
        let answers = join_all(missing.iter().map(|query| answer(hub, query))).await;
        for (query, answer) in missing.into_iter().zip(answers) {
            facts.answer(query, answer);
        }
    }
}

async fn answer(hub: &Hub, query: &Query) -> Seen<Value> {
    let client = &hub.cluster.client;
    let Some(path) = query.key().path() else {
        return Seen::Absent;
    };
    let answer = match query {
        Query::Get(_) => rest::get(client, &path).await,
        Query::List(_) => rest::list(client, &path).await.map(Into::into),
        Query::Warnings(_, manifest) => {
            let manifest = serde_json::from_str(manifest).unwrap_or_default();
            let warnings = dry_run::warnings(client, &path, &manifest).await;
            warnings.map(Into::into)
        }
        _ => return Seen::Unknown("only the operator checks this".into()),
    };
    match answer {
        Ok(found) => Seen::Present(found),
        Err(kube::Error::Api(status)) if status.code == 404 => Seen::Absent,
        Err(error) => Seen::Unknown(failure::cause_of(&error)),
    }
}

/// The plans or runs in the namespace of `-n`, or in all. None if the hub does not serve the kind.
pub async fn list_if_served<K: Kind>(hub: &Hub) -> anyhow::Result<Option<Vec<K>>> {
    match rest::list(&hub.cluster.client, &K::url_path(&(), hub.namespace())).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        all => Ok(Some(rest::all_typed(all?)?)),
    }
}

pub async fn list<K: Kind>(hub: &Hub) -> anyhow::Result<Vec<K>> {
    let missing = "this hub has no recovery plans: install the chart plan-operator";
    list_if_served(hub)
        .await?
        .ok_or_else(|| Exit::Error.because(missing))
}

/// The only one of these, which all go by `name`.
pub fn only<K: Kind>(mut found: Vec<K>, name: &str, hub: &Hub, list: &str) -> anyhow::Result<K> {
    let kind = K::kind(&());
    if found
        .iter()
        .any(|other| other.namespace() != found[0].namespace())
    {
        let why = format!("several namespaces have a {kind} {name}; select one with -n");
        return Err(Exit::Usage.because(why));
    }
    found.sort_by_key(|object| object.creation_timestamp());
    found
        .pop()
        .ok_or_else(|| anyhow::anyhow!("there is no {kind} {name}. Run: {}", hub.command(list)))
}
