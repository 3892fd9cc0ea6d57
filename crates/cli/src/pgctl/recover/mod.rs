//! `pgctl recover`: rebuilds a zone's hub from its sites. It changes no role, and can be repeated at any point.

mod hub;
mod site;

use std::time::Duration;

use farshore_common::object::{items, name};
use farshore_common::words;
use farshore_site_recovery_core::recovery::{self, Rebuilt};
use futures::future::join_all;
use serde_json::json;

use self::hub::NewHub;
use self::site::Site;
use super::session::Hub;
use crate::exit::{Exit, advise};
use crate::output::{self, Confirmation};
use crate::table::table;
use crate::time;
use crate::tsrctl::identity;

#[derive(clap::Args)]
pub struct Recover {
    /// A site that is left: a kubeconfig file, FILE:CONTEXT, or a context of your kubeconfig. Repeat it for both sites
    #[arg(long, value_name = "KUBECONFIG", required = true, num_args = 1..)]
    from: Vec<String>,
    /// Show what would be created; -o yaml prints the manifests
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
        let (own, sites) = futures::join!(
            crate::wait::bounded(&hub.cluster, async { Ok(identity(&hub.cluster).await?) }),
            self.sites(hub)
        );
        let (own, sites) = (own.map_err(|e| advise(&e, SELECT_HUB))?, sites?);
        let found = Vec::from_iter(sites.iter().map(|site| site.found.clone()));
        let mut rebuilt = recovery::rebuild(&found).map_err(|why| Exit::Refused.because(why))?;
        let host = sites.iter().position(|site| site.uid == own);
        hub::set_host(&mut rebuilt, host.is_some());
        let summary = summary(hub, &rebuilt, host);
        let groups = rebuilt.groups.iter().map(|group| &group.manifest);
        let all = [&rebuilt.zone]
            .into_iter()
            .chain(&rebuilt.policies)
            .chain(&rebuilt.requests)
            .chain(groups);
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": Vec::from_iter(all) });
        if self.dry_run {
            return hub.print(&list, &summary);
        }
        output::note(&summary);
        self.confirmation.ask(&format!(
            "Rebuild zone {} on hub {}, and take its clusters over? The earlier hub can no longer manage them. No VM is started or stopped.",
            rebuilt.name,
            hub.cluster.server()
        ))?;
        let new = NewHub {
            hub,
            rebuilt: &rebuilt,
            sites: &sites,
            timeout: self.timeout,
        };
        let built = new.build(host.is_some()).await;
        built.map_err(|error| {
            advise(
                &hub.failed(error),
                "What was created is kept. Run this command again to continue.",
            )
        })?;
        hub.print(&list, &next_steps(hub, &rebuilt))
    }

    /// The sites that respond. They are read side by side, so one that is lost costs one timeout.
    async fn sites(&self, hub: &Hub) -> anyhow::Result<Vec<Site>> {
        let (mut sites, mut unreachable) = (Vec::new(), Vec::new());
        for site in join_all(self.from.iter().map(|from| Site::read(from, hub))).await {
            match site {
                Ok(site) => sites.push(site),
                Err(error) if Exit::of(&error) == Exit::Unreachable => unreachable.push(error),
                Err(error) => return Err(error),
            }
        }
        if sites.is_empty() && !unreachable.is_empty() {
            return Err(unreachable.swap_remove(0));
        }
        for error in unreachable {
            output::note(&format!("warning: {error:#}. Continuing without it."));
        }
        Ok(sites)
    }
}

const SELECT_HUB: &str =
    "Select the cluster that becomes the hub with --context. It may be a site that is left.";

fn summary(hub: &Hub, rebuilt: &Rebuilt, host: Option<usize>) -> String {
    let mut text = format!(
        "Found zone {} on {}: {} in {}.\n",
        rebuilt.name,
        words::list(&rebuilt.found),
        words::count(rebuilt.requests.len(), "protected VM"),
        words::count(rebuilt.groups.len(), "group"),
    );
    let rows = rebuilt.groups.iter().map(|group| {
        let spec = &group.manifest["spec"];
        let hooks = ["preFailover", "postFailover"].map(|when| items(&spec["hooks"][when]).count());
        vec![
            name(&group.manifest).to_owned(),
            group.active.clone() + if group.is_split { " (in part)" } else { "" },
            spec["desiredState"]
                .as_str()
                .unwrap_or("running")
                .to_owned(),
            items(&spec["members"]).count().to_string(),
            (hooks[0] + hooks[1]).to_string(),
        ]
    });
    if !rebuilt.groups.is_empty() {
        text += &format!("\n{}\n", table("GROUP ACTIVE DESIRED VMS HOOKS", rows));
    }
    let mut warnings = rebuilt.warnings.clone();
    if let Some(lost) = &rebuilt.lost {
        warnings.push(format!(
            "Cluster {lost} was not read. If it and the earlier hub are only cut off from here, they keep running its VMs."
        ));
    }
    if let Some(host) = host.and_then(|at| rebuilt.found.get(at)) {
        warnings.push(format!(
            "The new hub ({}) is cluster {host}, and would be lost with it.",
            hub.cluster.server()
        ));
    }
    warnings
        .iter()
        .fold(text, |text, warning| format!("{text}\nwarning: {warning}"))
}

fn next_steps(hub: &Hub, rebuilt: &Rebuilt) -> String {
    let zone = &rebuilt.name;
    let mut text = format!("Zone {zone} is rebuilt. No VM was started or stopped.");
    let clusters =
        Vec::from_iter(items(&rebuilt.zone["spec"]["clusters"]).filter_map(|c| c["name"].as_str()));
    let waiting = rebuilt
        .groups
        .iter()
        .filter(|g| g.is_split || rebuilt.lost.as_ref() == Some(&g.active));
    for group in waiting {
        let (name, from) = (name(&group.manifest), &group.active);
        let to = clusters.iter().find(|c| *c != from).unwrap_or(&"CLUSTER");
        let command = hub.command(&format!(
            "failover {name} --zone {zone} --to {to} --type unplanned --wait"
        ));
        text +=
            &format!("\nGroup {name} is assigned to {from}. To start it on {to}, run: {command}");
    }
    if let Some(lost) = &rebuilt.lost {
        text += &format!(
            "\nThis hub has no credential for {lost} unless you have stored one. When {lost} is back, run: {}",
            hub.command(&format!("recover --from {}", clusters.join(" ")))
        );
    }
    text
}
