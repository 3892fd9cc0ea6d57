//! The credentials of Ramen's transport `direct`.

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_api::ramen::meta::labels::CLUSTER_ACCESS;
use serde_json::json;

use crate::install::release::Change;
use crate::rest;
use crate::tsrctl::token;

/// The ServiceAccount that the chart creates on a site for the hub.
const ACCOUNT: &str = "ramen-hub-access";

/// Whether the release of Ramen's hub reaches the sites with kubeconfigs.
pub fn is_direct(hub: &Change) -> bool {
    hub.values["transport"] == "direct"
}

/// Stores a token of the site on the hub, unless the Secret exists. The administrator's access is never stored.
pub async fn store_credential(hub: &Change, site: &Change) -> anyhow::Result<()> {
    let (client, from) = (&hub.target.site.cluster.client, &site.target.site);
    let metadata = json!({ "name": from.place.name, "namespace": hub.release.namespace, "labels": { CLUSTER_ACCESS: "true" } });
    let mut secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata });
    if rest::get_opt(client, &rest::path_of(&secret))
        .await?
        .is_none()
    {
        let file = token(&from.cluster, &site.release.namespace, ACCOUNT).await?;
        secret["data"] = json!({ "kubeconfig": BASE64_STANDARD.encode(file) });
        rest::create(client, &rest::collection_of(&secret), &secret).await?;
    }
    Ok(())
}
