//! What `run` and `readiness` share: they make the operator's decisions, from what the user may read.

use farshore_common::spelling;
use farshore_plan_core::Facts;
use kube::ResourceExt;

use super::session::{Hub, Kind};
use crate::exit::Exit;
use crate::rest;

pub async fn decide<T>(hub: &Hub, decide: impl Fn(&Facts) -> T) -> T {
    farshore_client::plans::decide(&hub.cluster.client, decide).await
}

/// The plans or runs in the namespace of `-n`, or in all. None if the hub does not serve the kind.
pub async fn list_if_served<K: Kind>(hub: &Hub) -> anyhow::Result<Option<Vec<K>>> {
    let all = rest::list_as(&hub.cluster.client, &K::url_path(&(), hub.namespace())).await;
    Ok(rest::found(all)?)
}

pub async fn list<K: Kind>(hub: &Hub) -> anyhow::Result<Vec<K>> {
    let missing = "this hub has no recovery plans: install the chart plan-operator";
    list_if_served(hub)
        .await?
        .ok_or_else(|| Exit::Error.because(missing))
}

/// The only one of these, which all go by `name`. If there is none, the error proposes one of the `known` names.
pub fn only<K: Kind>(
    mut found: Vec<K>,
    name: &str,
    known: &[String],
    hub: &Hub,
    list: &str,
) -> anyhow::Result<K> {
    let kind = K::kind(&());
    if found
        .iter()
        .any(|other| other.namespace() != found[0].namespace())
    {
        let why = format!("several namespaces have a {kind} {name}; select one with -n");
        return Err(Exit::Usage.because(why));
    }
    found.sort_by_key(|object| object.creation_timestamp());
    found.pop().ok_or_else(|| {
        anyhow::anyhow!(
            "there is no {kind} {name}{}. Run: {}",
            spelling::hint(name, known),
            hub.command(list)
        )
    })
}
