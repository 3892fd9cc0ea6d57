//! `pgctl recover`: rebuilds the hub of each engine from its sites. It changes no role, and can be repeated at any point.

mod hub;
mod plans;
mod ramen;
pub(crate) mod restore;
mod site;
mod testudo;

use std::time::Duration;

use farshore_common::object::{items, name};
use farshore_common::text::shell;
use farshore_common::words;
use farshore_site_recovery_core::recovery::{self, Rebuilt};
use futures::future::join_all;
use serde_json::json;

use self::hub::NewHub;
use self::site::Site;
use self::testudo::Plan;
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
        let (own, mut sites) = (own.map_err(|e| advise(&e, SELECT_HUB))?, sites?);
        let copies = Vec::from_iter(sites.iter().filter_map(|site| site.testudo.as_ref()));
        let testudo = Plan::of(copies);
        let ramen = ramen::Plan::of(
            sites
                .iter()
                .filter_map(|site| site.ramen.as_ref())
                .collect(),
        );
        // A site that has no engine stays among the zone's, whose check names it.
        let has_no_zone = |site: &Site| {
            let has_other = site.testudo.is_some() || (ramen.is_some() && site.ramen.is_some());
            has_other && site.found.zone.is_empty() && site.found.resources.is_empty()
        };
        sites.sort_by_key(has_no_zone);
        let of_zone = &sites[..sites.partition_point(|site| !has_no_zone(site))];
        let host = of_zone.iter().position(|site| site.uid == own);
        let mut zone = None;
        if !of_zone.is_empty() {
            let found = Vec::from_iter(of_zone.iter().map(|site| site.found.clone()));
            let rebuilt = recovery::rebuild(&found).map_err(|why| {
                match of_zone.iter().any(|site| site.found.zone.is_empty()) {
                    true => Exit::Refused.because(format!("{why}. {OTHER_ENGINES}")),
                    false => Exit::Refused.because(why),
                }
            })?;
            hub::set_host(zone.insert(rebuilt), host.is_some());
        }

        let (mut names, mut summaries, mut all) = (Vec::new(), Vec::new(), Vec::new());
        if let Some(rebuilt) = &zone {
            names.push(format!("zone {}", rebuilt.name));
            summaries.push(summary(hub, rebuilt, host));
            all.push(&rebuilt.zone);
            all.extend(rebuilt.policies.iter().chain(&rebuilt.requests));
            all.extend(rebuilt.groups.iter().map(|group| &group.manifest));
        }
        if let Some(plan) = &testudo {
            names.push("Testudo".into());
            summaries.push(plan.summary());
            all.extend(plan.manifests());
        }
        if let Some(plan) = &ramen {
            names.push("Ramen".into());
            summaries.push(plan.summary());
            all.extend(plan.manifests());
        }
        let plans = plans::Plans::of(&sites);
        let manifests = Vec::from_iter(plans.iter().flat_map(plans::Plans::manifests));
        summaries.extend(plans.iter().map(plans::Plans::summary));
        all.extend(&manifests);
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": all });
        let summary = summaries.join("\n\n");
        if self.dry_run {
            return hub.print(&list, &summary);
        }
        if let Some(rebuilt) = &zone {
            hub::refuse_earlier(hub, rebuilt, of_zone).await?;
        }
        if let Some(plan) = &testudo {
            testudo::epoch(&hub.cluster, plan).await?;
        }
        if let Some(plan) = &ramen {
            ramen::epoch(&hub.cluster, plan).await?;
        }
        output::note(&summary);
        let stops = zone.iter().any(|zone| zone.stops) || ramen.iter().any(|plan| plan.stops);
        self.confirmation.ask(&format!(
            "Rebuild {} on hub {}, and take its clusters over? The earlier hub can no longer manage them. {}",
            words::list(&names),
            hub.cluster.server(),
            match stops {
                true => "This stops the workloads that are named in the warnings above.",
                false => "No workload is started or stopped.",
            }
        ))?;

        // One engine that cannot be rebuilt must not keep the others from failing over.
        let (timeout, mut built) = (self.timeout, Built::default());
        if let Some(rebuilt) = &zone {
            let new = NewHub {
                hub,
                rebuilt,
                sites: of_zone,
                timeout,
            };
            let result = new.build(host.is_some()).await;
            built.add(hub, "Site Recovery", result, next_steps(hub, rebuilt))?;
        }
        if let Some(plan) = &testudo {
            let sites = sites
                .iter()
                .filter_map(|site| Some((&site.cluster, site.testudo.as_ref()?)));
            let new = testudo::NewHub {
                hub,
                plan,
                sites: sites.collect(),
                timeout,
            };
            let steps = plan.next_steps(|words| hub.command(words));
            built.add(hub, "Testudo", new.build().await, steps)?;
        }
        if let Some(plan) = &ramen {
            let sites = sites
                .iter()
                .filter_map(|site| Some((&site.cluster, site.ramen.as_ref()?)));
            let new = ramen::NewHub::new(&hub.cluster, plan, sites.collect(), timeout);
            let steps = plan.next_steps(|words| hub.command(words), &kubectl(hub));
            built.add(hub, "Ramen", Box::pin(new.build()).await, steps)?;
        }
        if let Some(plans) = plans {
            let result = plans.build(hub, timeout).await;
            built.add(hub, "The plans", result, plans.next_steps(hub))?;
        }
        built.end()?;
        hub.print(&list, &built.next.join("\n\n"))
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

const OTHER_ENGINES: &str =
    "No copy of Testudo's or Ramen's hub is there either (docs/operations/losing-the-hub.md)";
const SELECT_HUB: &str =
    "Select the cluster that becomes the hub with --context. It may be a site that is left.";

/// What came of each engine so far.
#[derive(Default)]
struct Built {
    next: Vec<String>,
    failed: Vec<(Exit, String)>,
}

impl Built {
    /// Fails only if the user has interrupted.
    fn add(
        &mut self,
        hub: &Hub,
        what: &str,
        result: anyhow::Result<()>,
        next: String,
    ) -> anyhow::Result<()> {
        let Err(error) = result.map_err(|error| hub.failed(error)) else {
            self.next.push(next);
            return Ok(());
        };
        let exit = Exit::of(&error);
        self.failed.push((exit, format!("{what}: {error:#}")));
        match exit {
            Exit::Interrupted => self.end(),
            _ => Ok(()),
        }
    }

    fn end(&self) -> anyhow::Result<()> {
        let Some((exit, _)) = self.failed.last() else {
            return Ok(());
        };
        self.next.iter().for_each(|steps| output::note(steps));
        let all = Vec::from_iter(self.failed.iter().map(|(_, why)| why.as_str()));
        Err(advise(
            &exit.because(all.join("\n")),
            "What was created is kept. Run this command again to continue.",
        ))
    }
}

/// The beginning of a kubectl command for the new hub.
fn kubectl(hub: &Hub) -> String {
    let access = hub.access();
    let file = access.kubeconfig.map(|file| file.display().to_string());
    let flags = [("context", access.context), ("kubeconfig", file)].into_iter();
    let flags = flags.filter_map(|(flag, value)| Some(format!(" --{flag} {}", shell(&value?))));
    format!("kubectl{}", String::from_iter(flags))
}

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
    let mut text = format!("Zone {zone} is rebuilt.");
    if !rebuilt.stops {
        text += " No VM was started or stopped.";
    }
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
    for group in rebuilt.groups.iter().filter(|group| group.is_interrupted) {
        let name = name(&group.manifest);
        let command = hub.command(&format!("group start {name} --zone {zone} --wait"));
        text += &format!("\nGroup {name} is stopped. To start it, run: {command}");
    }
    if let Some(lost) = &rebuilt.lost {
        text += &format!(
            "\nThis hub has no credential for {lost} unless you have stored one. When {lost} is back, run: {}",
            hub.command(&format!("recover --from {}", clusters.join(" ")))
        );
    }
    text
}
