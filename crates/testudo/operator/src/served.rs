//! Reads which kinds a cluster serves, and what the credential may do with them. Asking first keeps refusals out of the
//! cluster's audit log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::Cause;
use farshore_common::inventory::{Discovery, Resource};
use farshore_common::kind::{Kind, kind};
use farshore_runtime::frame::lock;
use farshore_testudo_core::kinds::SELF_ACCESS_REVIEW;
use farshore_testudo_core::permissions::Granted;
use farshore_testudo_core::served::{Served, Table};
use futures::future::{BoxFuture, try_join_all};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::{ClusterClient, Context};

/// How long the answer serves operations and checks. A restore that depends on it asks again.
pub(crate) const USUAL_AGE: Duration = Duration::from_mins(5);

const RULES_REVIEW: Kind = kind(
    "authorization.k8s.io/v1",
    "SelfSubjectRulesReview",
    "selfsubjectrulesreviews",
);

pub(crate) async fn table(cx: &Context) -> Table {
    Table(cx.kind_rules().await)
}

/// The kinds of a cluster, as they were at most `age` ago.
pub(crate) fn kinds<'a>(
    cx: &'a Context,
    cluster: &'a ClusterClient,
    age: Duration,
) -> BoxFuture<'a, Result<Arc<Served>, Cause>> {
    Box::pin(async move {
        let known = lock(&cx.served).get(&cluster.name).cloned();
        if let Some((_, served)) = known.filter(|(read, _)| read.elapsed() < age) {
            return Ok(served);
        }
        let table = table(cx).await;
        let discovery = cluster.discover(&table).await?;
        let [readable, unread] = [&discovery.readable, &discovery.unread].map(|all| {
            let is_held = |it: &&Resource| it.is_namespaced && table.holds(&it.name());
            Vec::from_iter(all.iter().filter(is_held).cloned())
        });
        let reviews = readable.iter().map(|it| {
            may(
                cluster,
                json!({"verb": "patch", "group": it.group(), "resource": it.plural}),
            )
        });
        let allowed = try_join_all(Vec::from_iter(reviews)).await?;
        let mut served = Served {
            discovery,
            holdable: Vec::new(),
            unholdable: unread.iter().map(Resource::name).collect(),
        };
        for (resource, allowed) in readable.into_iter().zip(allowed) {
            if allowed {
                served.holdable.push(resource);
            } else {
                served.unholdable.insert(resource.name());
            }
        }
        let served = Arc::new(served);
        lock(&cx.served).insert(cluster.name.clone(), (Instant::now(), served.clone()));
        Ok(served)
    })
}

/// Whether the credential may run commands in the pods of all these namespaces.
pub(crate) async fn may_exec(
    cluster: &ClusterClient,
    namespaces: BTreeSet<&str>,
) -> Result<bool, Cause> {
    for namespace in namespaces {
        // A WebSocket begins with a GET, for which API servers ask for the one verb, or for both.
        for verb in ["get", "create"] {
            let request = json!({"verb": verb, "resource": "pods", "subresource": "exec", "namespace": namespace});
            if !may(cluster, request).await? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Whether the credential may make a request with these `resourceAttributes`.
pub(crate) async fn may(cluster: &ClusterClient, attributes: Value) -> Result<bool, Cause> {
    let review = SELF_ACCESS_REVIEW.manifest(json!({"spec": {"resourceAttributes": attributes}}));
    let reviews = cluster.json(SELF_ACCESS_REVIEW, "");
    let answer = reviews.dry_run_admitted(&review).await?;
    Ok(answer.is_some_and(|answer| answer["status"]["allowed"] == true))
}

/// All that the credential may do. None if the cluster does not tell.
pub(crate) async fn granted(cluster: &ClusterClient) -> Option<Granted> {
    let reviews = cluster.json(RULES_REVIEW, "");
    let mut review = Discovery::review();
    let mut everywhere = reviews.dry_run_admitted(&review).await.ok()??;
    review["spec"]["namespace"] = json!(cluster.namespace);
    let mut beside_velero = reviews.dry_run_admitted(&review).await.ok()??;
    Some(Granted {
        is_incomplete: [&everywhere, &beside_velero]
            .iter()
            .any(|it| it["status"]["incomplete"] == true),
        everywhere: everywhere["status"]["resourceRules"].take(),
        beside_velero: beside_velero["status"]["resourceRules"].take(),
    })
}
