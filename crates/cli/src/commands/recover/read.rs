//! Answers the queries of a rebuild's plan.

use anyhow::Context;
use farshore_common::hub::rebuild::{Address, Facts, Place, Query};
use farshore_common::{Cause, CauseKind, Seen};
use farshore_site_recovery_core::zone::permissions::Permission;
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};

use super::site::Site;
use crate::cluster::Cluster;
use crate::rest;

/// Requests at a time.
pub const AT_ONCE: usize = 16;

/// The new hub and the sites.
#[derive(Clone, Copy)]
pub struct Clusters<'a> {
    pub hub: &'a Cluster,
    pub sites: &'a [Site],
}

pub fn path(address: &Address) -> anyhow::Result<String> {
    let invalid = || format!("{} has an invalid name", address.reference());
    address.path().with_context(invalid)
}

impl<'a> Clusters<'a> {
    pub fn at(self, place: Place) -> &'a Cluster {
        match place {
            Place::Hub => self.hub,
            Place::Site(at) => &self.sites[at].cluster,
        }
    }

    /// Decides again until all that the decision asks for is read.
    pub async fn decide<T>(self, decide: impl Fn(&Facts) -> T) -> anyhow::Result<T> {
        let mut facts = Facts::default();
        loop {
            let missing = {
                let decision = decide(&facts);
                match facts.take_missing() {
                    missing if missing.is_empty() => return Ok(decision),
                    missing => missing,
                }
            };
            let reads = Vec::from_iter(missing.iter().map(|query| self.answer(query)));
            let answers: Vec<_> = stream::iter(reads).buffered(AT_ONCE).try_collect().await?;
            for (query, answer) in missing.into_iter().zip(answers) {
                facts.answer(query, answer);
            }
        }
    }

    async fn answer(self, query: &Query) -> anyhow::Result<Seen<Value>> {
        let (Query::Get(address) | Query::List(address, _) | Query::May(.., address)) = query;
        let (cluster, Some(path)) = (self.at(address.place), address.path()) else {
            return Ok(Seen::Absent);
        };
        let answer = match query {
            Query::Get(_) => rest::get(&cluster.client, &path).await,
            Query::List(_, query) => {
                let all = rest::list(&cluster.client, &format!("{path}?{query}")).await;
                all.map(Value::from)
            }
            Query::May(user, verb, _) => {
                let (kind, object) = (address.kind, (&*address.namespace, &*address.name));
                let (group, _) = kind.api_version.split_once('/').unwrap_or_default();
                let what = json!(Permission::new(group, kind.plural, verb));
                let allowed = rest::allowed(&cluster.client, user.as_deref(), what, object);
                allowed.await.map(Value::from)
            }
        };
        match answer {
            Ok(answer) => Ok(Seen::Present(answer)),
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(Seen::Absent),
            // A site's credential may be enough for one engine only.
            Err(kube::Error::Api(status)) if status.code == 403 && address.place != Place::Hub => {
                Ok(Seen::Unknown(Cause::new(
                    CauseKind::Forbidden,
                    status.message,
                )))
            }
            // The caller tells the hub's errors apart, to wait for one that is unreachable.
            Err(error) if address.place == Place::Hub => Err(error.into()),
            Err(error) => Err(cluster.failed(error)),
        }
    }
}
