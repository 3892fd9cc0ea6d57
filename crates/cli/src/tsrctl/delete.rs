//! `zone-credential delete`.

use kube::ResourceExt;
use serde_json::json;

use super::account;
use super::kubeconfig::NAMESPACE;
use super::source::Source;
use super::store::ZoneOptions;
use crate::cluster::{Access, Cluster, name};
use crate::exit::Exit;
use crate::output::{self, Confirmation, Format};
use crate::rest;

#[derive(clap::Args)]
pub struct Delete {
    #[command(flatten)]
    options: ZoneOptions,
    /// Name of the workload cluster in the zone
    #[arg(long, value_parser = name)]
    cluster: String,
    /// Also revoke the token on the workload cluster
    #[arg(long)]
    revoke: bool,
    #[command(flatten)]
    source: Source,
    /// Delete the Secret even if the zone uses it
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Delete {
    pub async fn run(self, hub: &Cluster, access: &Access, format: Format) -> anyhow::Result<()> {
        let (zone, cluster) = (&self.options.zone, &self.cluster);
        let store = self.options.open(hub).await?;
        let slot = store.slot(cluster, None).await?;
        let (secret, name, stored) = (store.existing(&slot)?, &slot.name, slot.kubeconfig());
        if store.user_of(&slot).is_some() && !self.force {
            return Err(Exit::Refused.because(format!("zone {zone} uses Secret {name} and cannot fail over or clean up without it. Delete the zone first, replace the token with `rotate`, or add --force")));
        }
        if self.revoke && stored.bound_to().is_none() {
            return Err(Exit::Refused.because(format!(
                "{}. To delete only the Secret, omit --revoke",
                account::irrevocable(&stored)
            )));
        }
        store.may("delete", &slot).await?;
        let also = if self.revoke {
            " and revoke its token"
        } else {
            ""
        };
        self.confirmation
            .ask(&format!("Delete Secret {}/{name}{also}?", store.namespace))?;
        // First, because afterwards nothing says what to revoke.
        if self.revoke {
            let workload = self.source.or_stored(access, cluster, &stored).await?;
            store.confirm(cluster, &workload).await?;
            account::revoke(&workload, &slot.tokens()).await?;
        }
        let as_read = json!({ "uid": secret.uid(), "resourceVersion": secret.resource_version() });
        rest::delete(&hub.client, &store.path(&slot), Some(as_read)).await?;
        if !self.revoke && !slot.tokens().is_empty() {
            output::note(&format!(
                "The token is still valid. To revoke it, run: kubectl --context {cluster} -n {} delete secret {}",
                NAMESPACE,
                slot.tokens().join(" ")
            ));
        }
        format.print(
            &json!({ "secret": name, "namespace": store.namespace, "cluster": cluster, "revoked": self.revoke }),
            &format!("secret/{name} deleted"),
        )
    }
}
