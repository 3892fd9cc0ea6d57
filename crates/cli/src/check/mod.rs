//! `kubectl dr check`: whether the clusters are fit before an installation, and whether it works afterwards. Each part
//! observes first, and then judges in a pure function. Nothing is changed.

mod after;
mod before;
mod finding;
mod read;
mod server;

use std::cell::RefCell;
use std::time::Duration;

use self::finding::{Outcome, Report};
use crate::cluster::Access;
use crate::exit::Exit;
use crate::install::component::Component;
use crate::install::site::{self, Site, SiteFlag};
use crate::output::{self, Format};
use crate::time;
use crate::wait::{self, Progress, line};

/// Pause between two rounds of `--wait`. One round is dozens of requests.
const PAUSE: Duration = Duration::from_secs(2);

/// Check that the installation works or, with --pre, that the clusters are fit for one
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    /// What to check [default: all that is installed; with --pre, only what all engines need]
    #[arg(value_enum, value_name = "COMPONENT")]
    components: Vec<Component>,
    /// Check the clusters before anything is installed
    #[arg(long)]
    pre: bool,
    /// A workload cluster, read with a context of your kubeconfig [default: NAME]; can be repeated
    #[arg(long, value_name = "NAME[=CONTEXT]", value_parser = site::parse)]
    site: Vec<SiteFlag>,
    /// Repeat the checks until none fails
    #[arg(long)]
    wait: bool,
    /// How long to wait
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = time::duration, requires = "wait")]
    timeout: Duration,
    /// Output format
    #[arg(
        short,
        long,
        value_enum,
        default_value = "table",
        value_name = "FORMAT"
    )]
    output: Format,
}

const HELP: &str = "Examples:
  kubectl dr check --pre site-recovery --site east --site west
  kubectl dr check --wait
  kubectl dr check ramen --site east --site west -o json

Exit codes:
  0  no check failed; there may be warnings
  1  a check failed, or has no result yet
  2  wrong usage
  3  a cluster is unreachable
  4  you lack a permission that a check needs
  5  the wait timed out";

/// Runs the command against the hub that `access` names.
pub async fn run(args: Args, access: &Access) -> anyhow::Result<()> {
    let (hub, sites) = (
        site::hub(access).await?,
        site::connect(&args.site, access).await?,
    );
    let round = async || match args.pre {
        true => Box::pin(before::report(&hub, &sites, &args.components)).await,
        false => Box::pin(after::report(&hub, &sites, &args.components)).await,
    };
    let last = RefCell::new(round().await);
    let waited = match args.wait && last.borrow().exit().is_some() {
        true => {
            let poll = async || {
                tokio::time::sleep(PAUSE).await;
                let report = round().await;
                let lines = report
                    .problems()
                    .map(|it| line(&it.cluster, it.check, Some(it.message.clone())));
                let progress = Progress {
                    lines: lines.collect(),
                    end: report.exit().is_none().then_some(()),
                };
                last.replace(report);
                Ok(progress)
            };
            wait::until(&hub.cluster, args.timeout, "The report has the fixes", poll).await
        }
        false => Ok(()),
    };
    let report = last.into_inner();
    args.output.print(&report, &report.text())?;
    waited?;
    verdict(&report)
}

fn verdict(report: &Report) -> anyhow::Result<()> {
    let count = farshore_common::words::count(report.problems().count(), "check");
    report.exit().map_or(Ok(()), |exit| {
        Err(exit.because(format!("{count} did not pass")))
    })
}

/// Prints the warnings of `check --pre`, and fails with its problems.
pub(crate) async fn before_install(
    hub: &Site,
    sites: &[Site],
    components: &[Component],
) -> anyhow::Result<()> {
    let report = Box::pin(before::report(hub, sites, components)).await;
    for warning in report
        .checks
        .iter()
        .filter(|it| it.result == Outcome::Warning)
    {
        output::note(&format!(
            "warning: {}: {}",
            warning.cluster,
            warning.sentence()
        ));
    }
    let problems = String::from_iter(
        report
            .problems()
            .map(|it| format!("\n  {}: {}", it.cluster, it.sentence())),
    );
    match report.exit() {
        None => Ok(()),
        Some(Exit::Unreachable) => Err(Exit::Unreachable.because(format!(
            "nothing was changed, because a cluster is unreachable:{problems}"
        ))),
        Some(_) => Err(Exit::Refused.because(format!(
            "nothing was changed, because checks failed. Fix these, or add --skip-checks:{problems}"
        ))),
    }
}
