//! `zone-credential create`.

use farshore_common::object::{self, text};
use farshore_common::spelling;
use serde_json::json;

use super::account::{self, CredentialRequest};
use super::kubeconfig;
use super::recovery::Credential;
use super::source::Source;
use super::store::{Slot, Store, ZoneOptions};
use super::token::Lifetime;
use crate::cluster::{Access, Cluster, name};
use crate::exit::Exit;
use crate::output::{self, Format};
use crate::{install, rest};

#[derive(clap::Args)]
pub struct Create {
    #[command(flatten)]
    options: ZoneOptions,
    /// Name of the workload cluster in the zone; also the default of --source-context
    #[arg(long, value_parser = name)]
    cluster: String,
    #[command(flatten)]
    source: Source,
    /// Name of the Secret on the hub [default: CLUSTER-kubeconfig]
    #[arg(long, value_name = "NAME", value_parser = name)]
    secret_name: Option<String>,
    /// Name of the ServiceAccount on the workload cluster
    #[arg(long, value_name = "NAME", default_value = account::DEFAULT, value_parser = name)]
    service_account: String,
    /// Lifetime of the token, or `never` [default: 365d; never if the cluster limits tokens to less than 90d]
    #[arg(long, value_name = "DURATION", value_parser = Lifetime::parse)]
    token_ttl: Option<Lifetime>,
    /// Address at which the hub reaches the cluster [default: the source context's]
    #[arg(long, value_name = "URL")]
    server: Option<String>,
    /// Proxy through which the hub reaches the cluster [default: none]
    #[arg(long, value_name = "URL")]
    proxy_url: Option<String>,
    /// Check both clusters and show what would be created; -o yaml prints the manifests
    #[arg(long)]
    dry_run: bool,
}

impl Create {
    pub async fn run(self, hub: &Cluster, access: &Access, format: Format) -> anyhow::Result<()> {
        let cluster = &self.cluster;
        let store = self.options.open(hub).await?;
        let slot = store.slot(cluster, self.secret_name.as_ref()).await?;
        let (name, namespace) = (&slot.name, &store.namespace);
        self.check(&store, &slot)?;
        store.may("create", &slot).await?;
        let admin = self.source.connect(access, cluster).await?;
        let uid = store.confirm(cluster, &admin).await?;
        if self.dry_run {
            let items = account::manifests(&self.service_account)?;
            let lines = items.iter().map(|item| {
                let (kind, name) = (text(&item["kind"]).to_lowercase(), object::name(item));
                format!("{kind}/{name} applied on cluster {cluster} (dry run)\n")
            });
            let text = format!(
                "{}secret/{name} created in {namespace} (dry run)",
                lines.collect::<String>()
            );
            return format.print(&output::list(&items), &text);
        }

        account::grant(&admin, &self.service_account).await?;
        let mut endpoint = kubeconfig::endpoint_of(&admin);
        if let Some(server) = &self.server {
            endpoint["server"] = json!(server);
        }
        if let Some(proxy) = &self.proxy_url {
            endpoint["proxy-url"] = json!(proxy);
        }
        install::namespace(hub, namespace).await?;
        let request = CredentialRequest {
            cluster,
            uid: &uid,
            endpoint,
            account: &self.service_account,
            lifetime: self.token_ttl.unwrap_or(Lifetime::DEFAULT),
        };
        let new = request.issue(&admin).await?;
        let credential = Credential {
            zone: &self.options.zone,
            cluster,
            uid: &uid,
            secret: name,
            key: &slot.key,
        };
        let secret = credential.manifest(&new);
        if let Err(error) = rest::create(&hub.client, &store.secrets, &secret).await {
            return Err(account::not_stored(error, hub, &admin, &new).await);
        }
        format.print(
            &json!({ "secret": name, "namespace": namespace, "cluster": cluster, "expires": new.expiry() }),
            &format!("secret/{name} created in {namespace} (cluster {cluster}, expires {})", new.expiry()),
        )
    }

    fn check(&self, store: &Store, slot: &Slot) -> anyhow::Result<()> {
        let (zone, cluster, name) = (&self.options.zone, &self.cluster, &slot.name);
        let why = if slot.secret.is_some() {
            format!(
                "Secret {name} already exists in {}. To replace its token, run: tsrctl zone-credential rotate --zone {zone} --cluster {cluster}",
                store.namespace
            )
        } else if store.zone.is_some() && !store.clusters().contains(cluster) {
            format!(
                "zone {zone} has no cluster {cluster} {}",
                spelling::choices(cluster, store.clusters())
            )
        } else if self
            .secret_name
            .as_ref()
            .is_some_and(|requested| requested != name)
        {
            format!(
                "zone {zone} expects the credential of cluster {cluster} in Secret {name}. Omit --secret-name"
            )
        } else {
            return Ok(());
        };
        Err(Exit::Refused.because(why))
    }
}
