//! `recover`: rebuilds the hub from its sites. Each engine's `core` plans its part; this reads for them, shows the
//! plans and carries them out. It changes no role, and can be repeated at any point.

mod plan;
mod read;
mod report;
mod site;
mod write;

use std::time::Duration;

use farshore_common::hub::Record;
use farshore_common::hub::rebuild::{self, Rebuild, Situation, Step};
use farshore_common::text::shell;
use farshore_common::words;
use k8s_openapi::api::coordination::v1::Lease;

use self::read::Clusters;
use self::site::Site;
use self::write::Writer;
use super::session::Hub;
use crate::cluster::{Cluster, host};
use crate::exit::{Exit, advise};
use crate::output::{self, Confirmation};
use crate::tsrctl::zone_credential;
use crate::{install, time, wait};

const SELECT_HUB: &str =
    "Select the cluster that becomes the hub with --context. It may be a site that is left.";

#[derive(clap::Args)]
pub struct Recover {
    /// A site that is left: a kubeconfig file, FILE:CONTEXT, or a context of your kubeconfig. Repeat it for both sites
    #[arg(long, value_name = "KUBECONFIG", required = true, num_args = 1..)]
    from: Vec<String>,
    /// Show what would be created, and exit as the real run would; -o yaml prints the manifests
    #[arg(long)]
    dry_run: bool,
    /// How long to wait for each step
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = time::duration)]
    timeout: Duration,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Recover {
    pub async fn run(self, hub: &Hub) -> anyhow::Result<()> {
        let access = hub.access();
        let (own, sites) = futures::join!(
            wait::bounded(&hub.cluster, hub.cluster.uid()),
            Site::all(&self.from, &access)
        );
        let (own, sites) = (own.map_err(|e| advise(&e, SELECT_HUB))?, sites?);
        let clusters = Clusters {
            hub: &hub.cluster,
            sites: &sites,
        };
        let record =
            clusters.decide(|facts| Record::of(facts.get::<Lease>(&Record::address()).present()));
        let record = record.await.map_err(|error| hub.failed(error))?;
        let situation = situation(own, record, &sites);
        let planned = clusters.decide(|facts| plan::plan(facts, &situation)).await;
        let mut plan = (planned.map_err(|error| hub.failed(error))?)
            .map_err(|why| Exit::Refused.because(why))?;
        for warning in &plan.warnings {
            output::note(&format!("warning: {warning}"));
        }
        for engine in &mut plan.engines {
            check_installation(&hub.cluster, engine)
                .await
                .map_err(|error| hub.failed(error))?;
        }

        let all = Vec::from_iter(plan.engines.iter().flat_map(|it| &it.manifests));
        let list = output::list(&all);
        let summary = report::summary(&plan.engines, plan.record.is_some(), self.dry_run);
        // One engine that cannot be rebuilt must not keep the others from failing over.
        let (engines, refused): (Vec<_>, Vec<_>) = plan
            .engines
            .into_iter()
            .partition(|it| it.refusal.is_none());
        let refused = refused
            .into_iter()
            .filter_map(|it| Some(format!("cannot rebuild {}: {}", it.name, it.refusal?)));
        let mut failed = Vec::from_iter(refused.map(|why| (Exit::Refused, why)));
        if self.dry_run {
            hub.print(&list, &summary)?;
            return failure(&failed).map_or(Ok(()), Err);
        }
        output::note(&summary);
        if let Some(error) = failure(&failed).filter(|_| engines.is_empty()) {
            return Err(error);
        }
        failed
            .iter()
            .for_each(|(_, why)| output::note(&format!("warning: {why}")));
        self.confirmation.ask(&format!(
            "Rebuild the hub on {}, and take its clusters over? The earlier hub can no longer manage them. {}",
            hub.cluster.server(),
            match engines.iter().any(|it| it.stops) {
                true => "This stops the workloads named in the warnings.",
                false => "No workload is started or stopped.",
            }
        ))?;

        let writer = Writer {
            clusters,
            epoch: plan.epoch,
            timeout: self.timeout,
        };
        if let Some(record) = &plan.record {
            writer
                .record(record)
                .await
                .map_err(|error| hub.failed(error))?;
        }
        let mut built = Vec::new();
        for engine in engines {
            let Err(error) = writer
                .run(&engine.steps)
                .await
                .map_err(|error| hub.failed(error))
            else {
                built.push(engine);
                continue;
            };
            failed.push((
                Exit::of(&error),
                format!("cannot rebuild {}: {error:#}", engine.name),
            ));
            if Exit::of(&error) == Exit::Interrupted {
                break;
            }
        }
        let next = report::next_steps(hub, &built);
        let Some(error) = failure(&failed) else {
            return hub.print(&list, &next);
        };
        output::note(&next);
        Err(advise(
            &error,
            "What was created is kept. Run this command again to continue.",
        ))
    }
}

/// `hub` is the UID of the cluster that becomes the hub.
fn situation(hub: String, record: Record, sites: &[Site]) -> Situation {
    let named = sites.iter().map(|site| rebuild::Site {
        name: site.cluster.name.clone(),
        uid: site.uid.clone(),
        has_zone_credential: zone_credential(site.file.as_deref(), &site.cluster.name).is_some(),
    });
    Situation {
        hub,
        record,
        sites: named.collect(),
        now: host::clock().now(),
    }
}

/// What to tell a user who has taken a site for the hub. None if the cluster is not known to be one.
pub async fn advice_for_site(hub: &Hub) -> Option<String> {
    let cluster = &hub.cluster;
    let sites = &[Site {
        cluster: cluster.clone(),
        uid: cluster.uid().await.ok()?,
        file: None,
    }];
    let situation = situation(sites[0].uid.clone(), Record::default(), sites);
    let all = Clusters {
        hub: cluster,
        sites,
    }
    .decide(|facts| plan::ENGINES.map(|it| it(facts, &situation)));
    let all = wait::bounded(cluster, all)
        .await
        .ok()?
        .into_iter()
        .flatten();
    let engines = Vec::from_iter(all.filter(|it| !it.sites.is_empty()));
    let (_, name) = engines.first()?.sites.first()?;
    let from = shell(hub.access().context.as_ref().unwrap_or(name));
    Some(format!(
        "Cluster {name} is not a hub, but a site of {}. Select the hub with --context.\nIf the hub is lost, rebuild it here. Run:\n  {}",
        words::list_by(&engines, |it| it.name.clone()),
        hub.command(&format!("recover --from {from}"))
    ))
}

/// All messages, with the exit code of the last.
fn failure(failed: &[(Exit, String)]) -> Option<anyhow::Error> {
    let all = Vec::from_iter(failed.iter().map(|(_, why)| why.as_str()));
    Some(failed.last()?.0.because(all.join("\n")))
}

/// Adds the images of an operator that will be installed, or refuses the engine as the installation would.
async fn check_installation(hub: &Cluster, engine: &mut Rebuild) -> anyhow::Result<()> {
    let operator = engine.steps.iter().find_map(|step| match step {
        Step::Install(operator) => Some(operator),
        _ => None,
    });
    let Some(operator) = operator.filter(|_| engine.refusal.is_none()) else {
        return Ok(());
    };
    let planned = install::plan(hub, operator).await;
    match planned.map_err(|error| hub.failed(error)) {
        Ok(change) => {
            let images = change.manifests.iter().flat_map(install::rollout::images);
            engine.images.splice(..0, images.map(String::from));
        }
        Err(error) if Exit::of(&error) == Exit::Unreachable => return Err(error),
        Err(error) => engine.refuse(format!("{error:#}")),
    }
    Ok(())
}
