//! `pgctl whatif`: what a loss would do to everything that the hub protects. It only reads, and only the hub.
//!
//! `read` lists the objects, each engine's module judges them as a pure function, and `report` prints the result.

#[cfg(test)]
mod fixtures;
mod loss;
mod outcome;
mod plans;
mod ramen;
mod read;
mod report;
mod site_recovery;
mod testudo;

use farshore_common::words;

use self::loss::Lost;
use self::outcome::Verdict;
use self::report::Report;
use super::options::GlobalOptions;
use super::session::Hub;
use crate::cluster::host;
use crate::exit::Exit;
use crate::output;

#[derive(clap::Args)]
pub struct WhatIf {
    /// What is lost: site NAME, node SITE/NAME, link, hub or store NAME. Repeat it to lose several at once
    #[arg(long, value_name = "WHAT", required = true, num_args = 1.., value_delimiter = ',')]
    lose: Vec<String>,
}

impl WhatIf {
    pub async fn run(self, globals: GlobalOptions) -> anyhow::Result<()> {
        if globals.zone.is_some() || globals.namespace.is_some() {
            return Err(Exit::Usage.because("whatif covers the whole hub. Omit --zone and -n"));
        }
        let losses = loss::parse(&self.lose).map_err(|why| Exit::Usage.because(why))?;
        let hub = Hub::connect(globals).await?;
        let now = host::clock().now();
        let seen = read::all(&hub.cluster, now).await?;
        let lost = Lost::of(&losses, &seen.places()).map_err(|why| Exit::Usage.because(why))?;

        let mut outcomes = site_recovery::judge(&seen.site_recovery, &lost, now);
        outcomes.extend(testudo::judge(&seen.testudo, &lost, now));
        outcomes.extend(ramen::judge(&seen.ramen, &lost, now));
        // The commands for a lost hub name their own context.
        if !lost.hub {
            for command in outcomes.iter_mut().flat_map(|one| &mut one.commands) {
                *command = match command.strip_prefix("pgctl ") {
                    Some(words) => hub.command(words),
                    None => hub.in_context(command),
                };
            }
        }
        // Plans are optional, and so is the permission to read them.
        let runs = plans::runs(&hub, &lost, now).await.unwrap_or_else(|error| {
            output::note(&format!(
                "warning: cannot read the recovery plans: {:#}",
                hub.failed(error)
            ));
            Vec::new()
        });
        let mut report = Report::new(lost, outcomes, seen.unread);
        report.plans = runs;
        hub.print(&report, &report.text())?;
        exit(&report)
    }
}

/// As with `pgctl plan`, what is not known to work counts as refused.
fn exit(report: &Report) -> anyhow::Result<()> {
    let verdicts = report.workloads.iter().map(|one| one.verdict);
    let bad = verdicts.filter(|v| *v < Verdict::Recoverable).count();
    if bad > 0 {
        let bad = words::count(bad, "workload");
        return Err(Exit::Refused.because(format!("{bad} would not, or might not, be recovered")));
    }
    match report.unknown_engines.first() {
        Some(unread) => Err(unread.exit.because("not every engine could be read")),
        None => Ok(()),
    }
}
