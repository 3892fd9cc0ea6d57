//! `whatif`: what a loss would do to everything that the hub protects. It only reads, and only the hub.
//!
//! `read` lists the objects, `farshore_workloads` judges them, and `report` prints the result.

mod commands;
mod plans;
mod read;
mod report;

use farshore_common::words;
use farshore_workloads::whatif;
use farshore_workloads::whatif::loss::{self, Lost};
use farshore_workloads::whatif::outcome::Verdict;

use self::report::{Report, Workload};
use super::options::GlobalOptions;
use super::session::Hub;
use crate::cluster::host;
use crate::exit::Exit;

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
        let (resources, unknown_engines) = read::all(&hub.cluster).await?;
        let mut places = whatif::places(
            &resources,
            read::hub_uid(&hub.cluster, &resources).await.as_deref(),
        );
        places.is_partial = !unknown_engines.is_empty();
        let lost = Lost::of(&losses, &places).map_err(|why| Exit::Usage.because(why))?;
        let mut outcomes = whatif::judge(&resources, &lost, now);
        outcomes.retain(|one| unknown_engines.iter().all(|it| it.engine != one.engine));
        for cause in outcomes.iter_mut().flat_map(|one| &mut one.causes) {
            cause.message = hub.in_context(&cause.message);
        }
        let plans = plans::runs(&hub, &resources, &lost, now).await;
        let next = commands::in_order(&hub, &outcomes, &plans);
        let workloads = outcomes.into_iter().map(|outcome| Workload {
            fails_over: outcome.failover.is_some(),
            commands: commands::of(&hub, &outcome),
            outcome,
        });
        let report = Report {
            uncopied_plans: plans::lost_with_hub(&resources, &lost),
            lost,
            unknown_engines,
            workloads: workloads.collect(),
            plans,
        };
        hub.print(&report, &report.text(&next))?;
        exit(&report)
    }
}

/// As with `preview`, what is not known to work counts as refused.
fn exit(report: &Report) -> anyhow::Result<()> {
    let verdicts = report.workloads.iter().map(|one| one.outcome.verdict);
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
