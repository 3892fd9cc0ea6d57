//! `zone-credential delete`.

use farshore_site_recovery_core::admission::drbd_resource::BREAK_GLASS;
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
        let is_used = store.user_of(&slot).is_some();
        // Admission refuses the deletion too, but only after the token is revoked.
        if is_used && !self.force {
            return Err(Exit::Refused.because(format!("zone {zone} uses Secret {name} and cannot fail over or clean up without it. Delete the zone first, replace the token with `rotate`, or add --force")));
        }
        if self.revoke && stored.bound_to().is_none() {
            return Err(Exit::Refused.because(format!(
                "{}. To delete only the Secret, omit --revoke",
                account::irrevocable(&stored)
            )));
        }
        store.may("delete", &slot).await?;
        if is_used {
            store.may("patch", &slot).await?;
        }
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
        let (path, uid) = (store.path(&slot), secret.uid());
        let mut version = json!(secret.resource_version());
        if is_used {
            let consent = json!({ "metadata": { "resourceVersion": version, "annotations": { BREAK_GLASS: "true" } } });
            let annotated = rest::patch(&hub.client, &path, &consent).await?;
            version = annotated["metadata"]["resourceVersion"].clone();
        }
        let as_read = json!({ "uid": uid, "resourceVersion": version });
        rest::delete(&hub.client, &path, Some(as_read)).await?;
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
