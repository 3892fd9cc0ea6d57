//! `kubectl dr uninstall`: removes components from the hub and the sites. All clusters are read before the first write, and
//! what cannot be read ends the command. Nothing records its progress: a repeated run finds what is left.

mod apply;
mod hub;
mod kinds;
mod namespaces;
mod objects;
mod other_hub;
mod points;
mod read;
mod removal;
mod secrets;
mod site;
mod velero;

use std::time::Duration;

use self::removal::Removal;
use super::unreachable::Unreachable;
use crate::cluster::Access;
use crate::exit::{Exit, advise};
use crate::install::component::Component;
use crate::install::site::{self as sites, Site, SiteFlag};
use crate::output::{self, Confirmation, Format};
use crate::time;

/// Remove engines, recovery plans and the console from the hub and the sites, with their Secrets and keys
#[derive(clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct Args {
    /// What to remove [default: everything]
    #[arg(value_enum, value_name = "COMPONENT")]
    components: Vec<Component>,
    /// A workload cluster, with an administrator's context [default: NAME]; give it for each site
    #[arg(long, value_name = "NAME[=CONTEXT]", value_parser = sites::parse)]
    site: Vec<SiteFlag>,
    /// Site Recovery: leave the recovery points on the sites, where nothing expires them any more
    #[arg(long)]
    keep_points: bool,
    /// Show what would be deleted and what would stay
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    /// How long to wait for each step
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = time::duration)]
    timeout: Duration,
    /// Output format
    #[arg(short, long, default_value = "table", value_name = "FORMAT")]
    output: Format,
}

const EXAMPLES: &str = "Examples:
  kubectl dr uninstall --site east --site west --dry-run
  kubectl dr uninstall --site east --site west
  kubectl dr uninstall testudo plans --site east --site west --yes

It refuses while anything is protected or running. Workloads, standby copies and backups stay. After an interruption, repeat it.";

/// Runs the command against the hub that `access` names.
pub async fn run(args: Args, access: &Access) -> anyhow::Result<()> {
    let hub = sites::hub(access).await?;
    let removed = Box::pin(args.uninstall(&hub, access)).await;
    // Errors of a site already name that site.
    removed.map_err(|error| hub.cluster.failed(error))
}

fn refuse_if_blocked(removal: &Removal<'_>) -> anyhow::Result<()> {
    let blockers = removal.blockers();
    if blockers.is_empty() {
        return Ok(());
    }
    Err(Exit::Refused.because(format!(
        "nothing was changed, because of these:\n  {}",
        blockers.join("\n  ")
    )))
}

impl Args {
    async fn uninstall(&self, hub: &Site, access: &Access) -> anyhow::Result<()> {
        let mut sites = sites::connect(&self.site, access).await?;
        Unreachable::take_from(&mut sites).await.refuse()?;
        let unread =
            |error: anyhow::Error| advise(&hub.cluster.failed(error), "Nothing was changed.");
        let mut removal = Box::pin(self.plan(hub, &sites)).await.map_err(unread)?;
        if self.dry_run {
            self.output.print(&removal.json(true), &removal.preview())?;
        }
        refuse_if_blocked(&removal)?;
        if self.dry_run {
            return Ok(());
        }
        if !removal.items.is_empty() {
            output::note(&removal.preview());
            let question = format!(
                "Delete all this from hub {} and its sites?",
                hub.cluster.server()
            );
            self.confirmation.ask(&question)?;
            // The question may have been open for long.
            refuse_if_blocked(&Box::pin(self.plan(hub, &sites)).await.map_err(unread)?)?;
        }
        Box::pin(apply::all(&mut removal, hub, self.timeout)).await?;
        self.output.print(&removal.json(false), &removal.result())
    }

    /// Only reads.
    async fn plan<'a>(&self, hub: &'a Site, sites: &'a [Site]) -> anyhow::Result<Removal<'a>> {
        let mut given = Vec::new();
        for site in sites {
            given.push((site, site.cluster.uid().await?));
        }
        let scope = read::Scope {
            hub,
            hub_uid: hub.cluster.uid().await?,
            sites: given,
            components: Vec::from_iter(
                (Component::ALL.into_iter())
                    .filter(|it| self.components.is_empty() || self.components.contains(it)),
            ),
            keeps_points: self.keep_points,
        };
        let (mut removal, mut is_all_ours) = (Removal::default(), true);
        let mut own_sites = Vec::new();
        for (site, uid) in &scope.sites {
            match other_hub::evidence(&scope, site).await? {
                Some(why) => removal.keep(
                    site,
                    format!("Everything, because another hub manages this cluster: {why}."),
                ),
                None => own_sites.push((*site, uid.as_str())),
            }
        }
        for component in &scope.components {
            let on_hub = Box::pin(hub::plan(&scope, *component, &mut removal)).await?;
            is_all_ours &= on_hub.is_ours;
            for (site, uid) in &own_sites {
                Box::pin(site::plan(&scope, &on_hub, site, uid, &mut removal)).await?;
            }
        }
        if scope.components.len() == Component::ALL.len() && is_all_ours {
            hub::plan_identity(hub, &mut removal).await?;
        }
        Ok(removal)
    }
}
