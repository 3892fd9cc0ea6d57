//! The command `zone`.

use farshore_common::{conditions, words};
use farshore_site_recovery_api::conditions::zone::{
    CLUSTERS_VALIDATED, KUBECONFIG_SECRET_NOT_FOUND, READY,
};
use farshore_site_recovery_api::zone::ZonePhase;
use farshore_site_recovery_api::{ProtectionRequest, ProtectionZone, names};
use farshore_workloads::propose::protect::vms::missing_module;
use kube::ResourceExt;
use serde_json::json;

use super::options::WaitOptions;
use super::session::{Hub, age, draft, title, unmet};
use super::take_over::TakeOver;
use crate::cluster::name;
use crate::exit::Exit;
use crate::output::Confirmation;
use crate::table::cell;
use crate::wait::line;

#[derive(clap::Subcommand)]
pub enum Verb {
    /// List the zones of the hub
    List,
    /// Create a zone from two clusters; store their credentials with tsrctl first
    Create(Create),
    /// Take a zone's clusters over from a lost hub, or from the zone's earlier namespace
    TakeOver(TakeOver),
    /// Delete a zone that protects no VM, and uninstall it from its clusters
    Delete {
        /// Name of the zone
        #[arg(value_parser = name)]
        name: String,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        waiting: WaitOptions,
    },
}

#[derive(clap::Args)]
pub struct Create {
    /// Name of the zone
    #[arg(value_parser = name)]
    name: String,
    /// Primary cluster, which runs the VMs at first; SECRET defaults to CLUSTER-kubeconfig
    #[arg(long, value_name = "CLUSTER[=SECRET]")]
    primary: String,
    /// Standby cluster; SECRET defaults to CLUSTER-kubeconfig
    #[arg(long, value_name = "CLUSTER[=SECRET]")]
    dr: String,
    #[command(flatten)]
    waiting: WaitOptions,
}

/// Why a zone is not ready.
pub fn trouble(zone: &ProtectionZone) -> Option<String> {
    let all = &zone.status.as_ref()?.conditions;
    unmet(all, READY).or(unmet(all, CLUSTERS_VALIDATED))
}

fn phase(zone: &ProtectionZone) -> ZonePhase {
    zone.status
        .as_ref()
        .and_then(|s| s.phase)
        .unwrap_or(ZonePhase::Pending)
}

impl Verb {
    pub async fn run(self, hub: &Hub) -> anyhow::Result<()> {
        match self {
            Self::List => hub.print_table(
                &hub.zones().await?,
                "ZONE PHASE CLUSTERS VMS AGE | MESSAGE",
                |zone| {
                    let vms = zone.status.as_ref().and_then(|s| s.protected_vms);
                    vec![
                        zone.name_any(),
                        phase(zone).to_string(),
                        zone.cluster_names().join(","),
                        cell(vms),
                        age(zone),
                        cell(trouble(zone)),
                    ]
                },
            ),
            Self::Create(create) => create.run(hub).await,
            Self::TakeOver(take_over) => take_over.run(hub).await,
            Self::Delete {
                name,
                confirmation,
                waiting,
            } => {
                let session = hub.session_in(&names::zone_namespace(&name)).await?;
                let requests: Vec<ProtectionRequest> = session.list().await?;
                if !requests.is_empty() {
                    return Err(Exit::Refused.because(format!(
                        "zone {name} still protects {}. Unprotect each VM first. Run: {}",
                        words::list_by(&requests, |r| r.vm().to_string()),
                        hub.command(&format!("unprotect VM --zone {name}"))
                    )));
                }
                confirmation.ask(&format!(
                    "Delete zone {name} on hub {}, and uninstall Site Recovery from its clusters?",
                    hub.cluster.server()
                ))?;
                session
                    .delete(
                        std::slice::from_ref(&session.zone),
                        waiting,
                        "zone list -o wide",
                        trouble,
                    )
                    .await
            }
        }
    }
}

impl Create {
    async fn run(self, hub: &Hub) -> anyhow::Result<()> {
        let name = &self.name;
        let clusters = [&self.primary, &self.dr].map(|typed| {
            let (cluster, secret) = typed
                .split_once('=')
                .map_or((typed.as_str(), format!("{typed}-kubeconfig")), |(c, s)| {
                    (c, s.into())
                });
            json!({ "name": cluster, "kubeconfigSecretRef": { "name": secret } })
        });
        let credentials = format!(
            "Store one for each cluster. Run: tsrctl zone-credential create --zone {name} --cluster CLUSTER"
        );
        let (metadata, spec) = (json!({ "name": name }), json!({ "clusters": clusters }));
        let zone: ProtectionZone = draft(&names::zone_namespace(name), metadata, spec)?;
        let made = hub.submit(&zone).await;
        let zone = made.map_err(|error| match error.downcast_ref() {
            Some(kube::Error::Api(status))
                if status
                    .details
                    .as_ref()
                    .is_some_and(|d| d.kind == "namespaces") =>
            {
                Exit::Refused.because(format!("zone {name} has no credentials yet. {credentials}"))
            }
            _ => error,
        })?;
        let lacks_secret = |zone: &ProtectionZone| {
            let validated = zone
                .status
                .as_ref()
                .and_then(|s| conditions::get(&s.conditions, CLUSTERS_VALIDATED));
            validated.is_some_and(|c| c.reason == KUBECONFIG_SECRET_NOT_FOUND)
        };
        let poll = |zone: &ProtectionZone| {
            let ended = matches!(phase(zone), ZonePhase::Ready | ZonePhase::Failed)
                || lacks_secret(zone)
                || missing_module(zone).is_some();
            (
                vec![line(&title(zone), phase(zone).as_str(), trouble(zone))],
                ended,
            )
        };
        let zone = hub
            .follow(zone, self.waiting, "zone list -o wide", poll)
            .await?;
        hub.done(
            &zone,
            if phase(&zone) == ZonePhase::Ready {
                "created and ready"
            } else {
                "created"
            },
        )?;
        anyhow::ensure!(
            !lacks_secret(&zone),
            "the zone is missing a credential. {credentials}"
        );
        anyhow::ensure!(
            phase(&zone) != ZonePhase::Failed && missing_module(&zone).is_none(),
            "{}",
            cell(trouble(&zone))
        );
        Ok(())
    }
}
