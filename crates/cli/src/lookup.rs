//! Whether a name that was typed exists on a site.

use farshore_common::{object, spelling, words};
use kube::Client;

use crate::rest;
use crate::zone_state::bounded;

/// Whether a site has an object. What could not be read is not missing.
pub enum Lookup {
    Found,
    /// With the clause that reports it and proposes the nearest name.
    Missing(String),
    /// With the clause that gives the cause.
    Unknown(String),
}

/// Looks for a `node` or a `namespace`. `site` is the cluster's client, or why there is none.
pub async fn on_site(
    site: Result<Client, String>,
    cluster: &str,
    kind: &str,
    name: &str,
) -> Lookup {
    let unknown = |why| Lookup::Unknown(format!("cannot confirm that {kind} {name} exists: {why}"));
    let (site, path) = match site {
        Ok(site) => (site, format!("/api/v1/{kind}s")),
        Err(why) => return unknown(why),
    };
    match bounded(rest::get_opt(&site, &format!("{path}/{name}"))).await {
        Ok(Some(_)) => Lookup::Found,
        Ok(None) => {
            // The user may have the permission to get, but not to list.
            let all = bounded(rest::list(&site, &path)).await.unwrap_or_default();
            let hint = spelling::hint(name, all.iter().map(object::name));
            Lookup::Missing(format!(
                "cluster {cluster} has no {kind} {name}{hint}. Run: kubectl --context {cluster} get {kind}s"
            ))
        }
        Err(cause) => unknown(words::unavailable(cluster, &cause)),
    }
}
