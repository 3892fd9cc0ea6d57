//! `kubectl dr check`: whether the clusters are fit before an installation, and whether it works afterwards. Each part
//! observes first, and then judges in a pure function. Only `--link` writes anything.

mod after;
mod before;
pub(crate) mod finding;
mod folder;
pub mod link;
mod read;
mod server;

use std::cell::RefCell;
use std::path::PathBuf;
use std::time::Duration;

use farshore_site_recovery_api::zone_settings::gates::HUB_ON_SITE;
use serde_json::{Value, json};

pub(crate) use self::before::{OCM, TLS};
use self::finding::{Finding, Outcome, Report};
use crate::cluster::{Access, Cluster, host};
use crate::commands::plugin::with_context;
use crate::exit::Exit;
use crate::install::component::Component;
use crate::install::site::{self, Site, SiteFlag};
use crate::output::Format;
use crate::time;
use crate::wait::{self, Progress, line};

/// Pause between two rounds of `--wait`. One round is dozens of requests.
const PAUSE: Duration = Duration::from_secs(2);

// The flags of `kubectl dr check`.
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub struct Args {
    /// What to check [default: all that is installed; with --pre, only what all engines need]
    #[arg(value_enum, value_name = "COMPONENT")]
    components: Vec<Component>,
    /// Check the clusters before anything is installed
    #[arg(long)]
    pre: bool,
    /// With --pre: accept a hub that is one of Site Recovery's sites
    #[arg(long, requires = "pre")]
    hub_on_site: bool,
    /// Measure Site Recovery's link between the two clusters of --site, on all nodes or on these
    #[arg(long, value_name = "NODE", num_args = 0.., require_equals = true, value_delimiter = ',', conflicts_with_all = ["pre", "wait", "components", "workload"])]
    link: Option<Vec<String>>,
    /// A workload cluster, read with a context of your kubeconfig [default: NAME]; can be repeated
    #[arg(long, value_name = "NAME[=CONTEXT]", value_parser = site::parse)]
    site: Vec<SiteFlag>,
    /// Repeat the checks until none fails
    #[arg(long)]
    pub(crate) wait: bool,
    /// How long to wait
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = time::duration, requires = "wait")]
    timeout: Duration,
    /// Also write report.yaml, report.html and report.txt to this folder
    #[arg(long, value_name = "DIR")]
    report: Option<PathBuf>,
    /// Exit with 6 if there are warnings and no check fails
    #[arg(long)]
    fail_on_warning: bool,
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
  kubectl dr check --link --site east --site west
  kubectl dr check ramen --site east --site west -o json
  kubectl dr check --workload pg/shop --report shop-report --fail-on-warning

Exit codes:
  0  no check failed; there may be warnings
  1  a check failed, or has no result yet
  2  wrong usage
  3  a cluster is unreachable
  4  you lack a permission that a check needs
  5  the wait timed out
  6  with --fail-on-warning: there are warnings";

/// Runs the command against the hub that `access` names.
pub async fn run(args: Args, access: &Access) -> anyhow::Result<()> {
    let (hub, sites) = (
        site::hub(access).await?,
        site::connect(&args.site, access).await?,
    );
    let apis = Vec::from_iter(sites.iter().map(link::Api::from));
    let zone = json!({ "featureGates": { HUB_ON_SITE: args.hub_on_site } });
    let round = async || {
        let mut report = match &args.link {
            Some(nodes) => Box::pin(link::report(&(&hub).into(), &apis, nodes)).await?,
            None if args.pre => {
                Box::pin(before::report(&hub, &sites, &args.components, &zone)).await
            }
            None => Box::pin(after::report(&hub, &sites, &args.components)).await,
        };
        // The commands in a report reach the hub that was checked, also if that is not the current context.
        for finding in &mut report.checks {
            for text in std::iter::once(&mut finding.message).chain(&mut finding.fix) {
                *text = with_context(text, access.context.as_deref());
            }
        }
        Ok(report)
    };
    args.repeat(&hub.cluster, round).await
}

impl Args {
    /// Runs one round of checks or, with `--wait`, as many as it takes. Reports the last.
    pub(crate) async fn repeat(
        &self,
        hub: &Cluster,
        round: impl AsyncFn() -> anyhow::Result<Report>,
    ) -> anyhow::Result<()> {
        self.report.as_deref().map_or(Ok(()), folder::prepare)?;
        let last = RefCell::new(round().await?);
        let poll = async || {
            tokio::time::sleep(PAUSE).await;
            let report = round().await?;
            let lines = report
                .problems()
                .map(|it| line(it.subject(), it.check, Some(it.message.clone())));
            let progress = Progress {
                lines: lines.collect(),
                end: report.exit().is_none().then_some(()),
            };
            last.replace(report);
            Ok(progress)
        };
        let next = "The report has the fixes. To wait again, repeat this command";
        let waited = match self.wait && last.borrow().exit().is_some() {
            true => wait::until(hub, self.timeout, next, poll).await,
            false => Ok(()),
        };
        let report = last.into_inner();
        self.output.print(&report, &report.text())?;
        if let Some(path) = &self.report {
            folder::write(path, &report, host::clock().now())?;
        }
        waited?;
        verdict(&report, self.fail_on_warning)
    }
}

fn verdict(report: &Report, fail_on_warning: bool) -> anyhow::Result<()> {
    let count = farshore_common::words::count;
    match (report.exit(), report.failing_warnings()) {
        (Some(exit), _) => {
            let checks = count(report.problems().count(), "check");
            Err(exit.because(format!("{checks} did not pass")))
        }
        (None, warnings @ 1..) if fail_on_warning => {
            Err(Exit::Warning.because(format!("the checks have {}", count(warnings, "warning"))))
        }
        (None, _) => Ok(()),
    }
}

/// Returns the warnings of `check --pre`, or fails with its problems. `zone` has the fields that the zone's spec will get.
pub(crate) async fn before_install(
    hub: &Site,
    sites: &[Site],
    components: &[Component],
    zone: &Value,
) -> anyhow::Result<Vec<Finding>> {
    let mut report = Box::pin(before::report(hub, sites, components, zone)).await;
    let problems = report.problems();
    let problems =
        String::from_iter(problems.map(|it| format!("\n  {}: {}", it.cluster, it.sentence())));
    match report.exit() {
        None => {
            report.checks.retain(|it| it.result == Outcome::Warning);
            Ok(report.checks)
        }
        Some(Exit::Unreachable) => Err(Exit::Unreachable.because(format!(
            "nothing was changed, because a cluster is unreachable:{problems}"
        ))),
        Some(_) => Err(Exit::Refused.because(format!(
            "nothing was changed, because checks failed. Fix these, or add --skip-checks:{problems}"
        ))),
    }
}
