//! `zone-credential delete`.

use kube::ResourceExt;
use kube::api::{DeleteParams, Preconditions};
use serde_json::json;

use super::store::Place;
use super::{Source, account};
use crate::cluster::{Access, Cluster, name};
use crate::exit::Exit;
use crate::output::{self, Consent, Format};

#[derive(clap::Args)]
pub struct Delete {
    #[command(flatten)]
    place: Place,
    /// Name of the workload cluster in the zone
    #[arg(long, value_parser = name)]
    cluster: String,
    /// Also revoke the token on the workload cluster
    #[arg(long)]
    revoke: bool,
    #[command(flatten)]
    source: Source,
    /// Delete it although the zone uses it
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: Consent,
}

impl Delete {
    pub async fn run(self, hub: &Cluster, access: &Access, format: Format) -> anyhow::Result<()> {
        let (zone, cluster) = (&self.place.zone, &self.cluster);
        let store = self.place.open(hub).await?;
        let slot = store.slot(cluster, None).await?;
        let (secret, name, stored) = (store.existing(&slot)?, &slot.name, slot.kubeconfig());
        if store.user_of(&slot).is_some() && !self.force {
            return Err(Exit::Refused.because(format!("zone {zone} uses Secret {name}, and can neither fail over nor clean up without it. Delete the zone first, replace the token with `rotate`, or pass --force")));
        }
        if self.revoke && stored.bound_to().is_none() {
            return Err(Exit::Refused.because(format!(
                "{}. Leave --revoke out to delete the Secret alone",
                account::irrevocable(&stored)
            )));
        }
        store.may(hub, "delete", &slot).await?;
        let also = if self.revoke {
            " and revoke its token"
        } else {
            ""
        };
        self.consent
            .ask(&format!("Delete Secret {}/{name}{also}?", store.namespace))?;
        // First, because afterwards nothing says what to revoke.
        if self.revoke {
            let workload = if self.source.is_named() {
                self.source.connect(access, cluster).await?
            } else {
                account::as_itself(&stored, cluster).await?
            };
            store.confirm(cluster, &workload, hub).await?;
            account::revoke(&workload, &slot.tokens()).await?;
        }
        let as_read = Preconditions {
            uid: secret.uid(),
            resource_version: secret.resource_version(),
        };
        store
            .secrets
            .delete(name, &DeleteParams::default().preconditions(as_read))
            .await?;
        if !self.revoke && !slot.tokens().is_empty() {
            output::note(&format!(
                "The token was not revoked. To do that: kubectl --context {cluster} -n {} delete secret {}",
                account::NAMESPACE,
                slot.tokens().join(" ")
            ));
        }
        format.print(
            &json!({ "secret": name, "namespace": store.namespace, "cluster": cluster, "revoked": self.revoke }),
            &format!("secret/{name} deleted"),
        )
    }
}
