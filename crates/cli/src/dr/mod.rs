//! `kubectl dr`: one set of verbs for all engines and for plans.
//!
//! `inventory` reads the hub, and judges it with `farshore_workloads`, as the console does. `name` finds the objects that a
//! command is about. A verb that changes something shows and submits a proposal of `workloads` with `submit`. What `pgctl` has too is in `commands`.

mod check;
mod complete;
mod context;
mod create;
mod delete;
mod events;
mod explain;
mod failover;
#[cfg(test)]
mod fixtures;
mod fleet;
mod inventory;
mod name;
mod object;
mod points;
mod progress;
mod protect;
mod report;
mod restore;
mod scope;
mod sites;
mod status;
mod submit;
mod test_failover;
mod tree;
mod unprotect;
mod wait;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};

use self::context::Context;
use self::scope::{Scope, Selector};
use crate::cluster::Access;
use crate::cluster::host::Host;
use crate::commands;
use crate::commands::session::Hub;
use crate::commands::verbs::{self, in_zone, on_hub};
use crate::output::{self, Format};
use crate::{command_line, exit};

const PROGRAM: &str = "kubectl-dr";

#[derive(Parser)]
#[command(name = "dr", bin_name = "kubectl dr", display_name = PROGRAM, version, about = "Protect workloads and fail them over, with Site Recovery, Testudo, Ramen and recovery plans", long_about = None, after_help = format!("{FIRST_EXAMPLES}\n\n{NAMES}\n\n{}", exit::HELP))]
struct Cli {
    #[command(flatten)]
    access: Access,
    /// Read a support bundle instead of the clusters: for status, tree, explain, events, whatif, readiness and check --workload
    #[arg(long, global = true, value_name = "FILE", help_heading = "Connection")]
    bundle: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

const FIRST_EXAMPLES: &str = "Examples:
  kubectl dr status
  kubectl dr protect shop/db01 --group shop --wait
  kubectl dr failover shop --to west --wait
  kubectl dr failover --from east --type unplanned --wait";

const NAMES: &str = "Names:
  A name alone is looked up in all engines. If several objects have it, write
  KIND/NAME or KIND/NAMESPACE/NAME, with one of these kinds:
  pg, vm (Site Recovery); di, dg (Testudo); drpc (Ramen); plan";

/// Each subcommand's help shows the lines that begin with its words.
const EXAMPLES: &str = "kubectl dr status
kubectl dr status pg/shop --watch
kubectl dr status pg/shop -v
kubectl dr status -n shop -o wide
kubectl dr status --bundle bundle.tar.gz
kubectl dr protect shop/db01 shop/web01 --group shop --wait
kubectl dr protect -n erp -l tier=gold --group erp --wait
kubectl dr protect -n erp --all --dry-run
kubectl dr protect namespace/shop --wait
kubectl dr protect placement/billing -n billing-ns --policy policy-5m --source east
kubectl dr protect di/shop --wait
kubectl dr unprotect vm/shop/db01 --wait
kubectl dr unprotect di/shop --wait
kubectl dr create plan shop --from east --wait
kubectl dr create plan shop --from east --dry-run -o yaml
kubectl dr delete plan shop --wait
kubectl dr failover shop --to west --dry-run
kubectl dr failover plan/shop --wait
kubectl dr failover -l tier=1 --to west --wait
kubectl dr failover --from east --type unplanned --wait
kubectl dr failback shop --wait
kubectl dr test pg/shop --ttl 2h --wait
kubectl dr test pg/shop --cleanup --wait
kubectl dr test di/shop --before 2h --wait
kubectl dr test drpc/billing --wait
kubectl dr points pg/shop
kubectl dr points plan/shop -o wide
kubectl dr points pg/shop --every 1h --keep 30d
kubectl dr points plan/shop --now
kubectl dr restore pg/shop --before 2h --vm shop/db01 --wait
kubectl dr restore pg/shop --before 2h --vm shop/db01 --as db01-copy --wait
kubectl dr restore pg/shop --point west-20260301-090000 --wait
kubectl dr restore plan/shop --before 2026-03-01T09:30:00Z --dry-run
kubectl dr explain shop
kubectl dr explain vm/shop/db01
kubectl dr tree
kubectl dr tree plan/shop -o wide
kubectl dr events shop --since 1h
kubectl dr report --since 90d
kubectl dr report --since 2026-01-01T00:00:00Z -o csv
kubectl dr wait shop --for protected --timeout 5m
kubectl dr wait di/shop --for rpo=30s
kubectl dr wait plan/shop --for completed
kubectl dr recover --context west --from west --dry-run";

// A command, with the flags that are global in `pgctl`.
#[derive(clap::Args)]
struct WithArgs<T: clap::Args> {
    #[command(flatten)]
    args: T,
    #[command(flatten)]
    scope: Scope,
}

// The same for a command that also selects by labels.
#[derive(clap::Args)]
struct WithSelector<T: clap::Args> {
    #[command(flatten)]
    args: T,
    #[command(flatten)]
    selector: Selector,
    #[command(flatten)]
    scope: Scope,
}

// The same for a command that has subcommands.
#[derive(clap::Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
struct WithVerb<T: Subcommand> {
    #[command(subcommand)]
    verb: T,
    #[command(flatten)]
    scope: Scope,
}

#[derive(Subcommand)]
enum Command {
    /// Show all workloads, the worst first, and what is not protected
    #[command(alias = "get")]
    Status(WithSelector<status::Status>),
    /// Protect VMs, namespaces or an application
    Protect(Box<WithArgs<protect::Protect>>),
    /// Stop protecting workloads; they keep their data
    Unprotect(WithArgs<unprotect::Unprotect>),
    /// Create a recovery plan
    Create(WithVerb<create::Verb>),
    /// Delete a recovery plan
    Delete(WithVerb<delete::Verb>),
    /// Fail workloads or a plan over to the other cluster
    Failover(WithSelector<failover::Failover>),
    /// Fail a workload or a plan back to the cluster that it came from
    Failback(WithArgs<failover::Failback>),
    /// Start a test copy on the standby cluster; production keeps running
    Test(WithArgs<test_failover::Test>),
    /// List the recovery points of a workload or a plan, set their schedule, or take one now
    Points(WithArgs<points::Points>),
    /// Take a workload or a plan back to a recovery point, or recreate a VM from one
    Restore(WithArgs<restore::Restore>),
    /// Find the root cause of a problem
    Explain(WithArgs<explain::Explain>),
    /// Show the clusters, their workloads, VMs and disks as a tree
    #[command(mut_arg("output", |arg| arg.help("Output format; wide also shows all that is healthy")))]
    Tree(WithSelector<tree::Tree>),
    /// List the events of the hub and the sites in one time order
    Events(WithSelector<events::Events>),
    /// Print a report for an auditor: all workloads with their targets, points and tests, and who ran what
    Report(report::Report),
    /// Wait until workloads are protected, or an operation has completed
    Wait(WithSelector<wait::Wait>),
    /// Show what a loss would do, without changing anything
    Whatif(WithArgs<commands::whatif::WhatIf>),
    /// Rebuild a lost hub from the sites that are left, on any cluster
    Recover(WithArgs<commands::recover::Recover>),
    /// Check the installation, or workloads; with --pre, that the clusters are fit for an installation
    Check(check::Check),
    Install(crate::setup::Args),
    Uninstall(crate::setup::uninstall::Args),
    Renew(crate::setup::renew::Args),
    Gather(crate::gather::Args),
    /// Show the checks of all plans and workloads, with the fix for each failure
    Readiness(WithArgs<commands::readiness::Readiness>),
    /// Plans: list, approve, pause or abort runs
    Run(WithVerb<commands::run::Verb>),
    /// Site Recovery: list, create, take over or delete zones
    Zone(WithVerb<commands::zone::Verb>),
    /// Site Recovery: manage groups of VMs that fail over together
    Group(WithVerb<commands::group::Verb>),
    /// Site Recovery: list protected VMs, or replace a lost node
    Vm(WithVerb<verbs::Vm>),
    /// Site Recovery: prepare a node for a drain
    Node(WithVerb<verbs::Node>),
    /// Site Recovery: resolve a split brain, in which both sites have written
    SplitBrain(WithVerb<verbs::SplitBrain>),
    /// Site Recovery: abort a running failover and roll it back
    Abort(WithArgs<commands::failover_status::Abort>),
    /// Site Recovery: the same as `failover --dry-run`
    // The checks of a plan name this command.
    #[command(hide = true)]
    Preview(WithArgs<commands::failover::Preview>),
    /// Print the completion script of the program kubectl-dr for a shell
    Completion {
        /// Your shell
        shell: clap_complete::Shell,
    },
    /// Print the version
    Version {
        /// Output format
        #[arg(short, long, value_enum, default_value = "table")]
        output: Format,
    },
}

pub(crate) fn command() -> clap::Command {
    let examples = verbs::examples(commands::plugin::DR, EXAMPLES);
    command_line::with_examples(Cli::command(), "kubectl ", &examples)
}

/// Runs the command line of this process. kubectl asks for completions through a link named `kubectl_complete-dr`.
pub async fn main() -> ExitCode {
    let mut arguments = std::env::args_os();
    let called = arguments.next().unwrap_or_default();
    let arguments = Vec::from_iter(arguments);
    if Path::new(&called).file_stem() == Some("kubectl_complete-dr".as_ref()) {
        return command_line::finish(complete::run(command(), &arguments).await);
    }
    let arguments = std::iter::once(called).chain(verb_first(arguments));
    let cli: Cli = command_line::parse_from(command(), arguments);
    command_line::finish(match cli.bundle.clone() {
        Some(bundle) => run_offline(&bundle, cli).await,
        None => Box::pin(run(cli)).await,
    })
}

/// Runs a command inside another program, such as the simulation. The words are those after `kubectl dr`.
pub async fn call(host: Host, words: &[&str]) -> anyhow::Result<()> {
    let words = verb_first(words.iter().map(OsString::from).collect());
    // A time such as `--before 2h` is read with the host's clock.
    let command = async {
        let cli = Cli::try_parse_from(std::iter::once(OsString::from(PROGRAM)).chain(words))?;
        Box::pin(run(cli)).await
    };
    host.run(command).await
}

async fn run_offline(bundle: &Path, cli: Cli) -> anyhow::Result<()> {
    let is_one_reading = match &cli.command {
        Command::Status(status) => !status.args.watch,
        Command::Check(check) => check.is_one_reading(),
        Command::Tree(_) | Command::Explain(_) | Command::Events(_) => true,
        Command::Whatif(_) | Command::Readiness(_) => true,
        _ => false,
    };
    let why = if !is_one_reading {
        "a bundle is read only by status, tree, explain, events, whatif, readiness and check --workload, without --watch or --wait"
    } else if cli.access.context.is_some() || cli.access.kubeconfig.is_some() {
        "--bundle cannot be combined with --kubeconfig or --context"
    } else {
        return crate::gather::offline::run(bundle, Box::pin(run(cli))).await;
    };
    Err(exit::Exit::Usage.because(why))
}

/// Moves the verb before kubectl's flags, which may be typed first. They are not global here, since `install` and `gather` give
/// some of them another meaning.
fn verb_first(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let mut at = 0;
    while let Some(word) = arguments.get(at).and_then(|word| word.to_str()) {
        match word {
            "-n" | "--namespace" | "-o" | "--output" | "-l" | "--selector" | "-z" | "--zone"
            | "--context" | "--kubeconfig" | "--bundle" => at += 2,
            flag if flag.starts_with('-') => at += 1,
            _ => {
                arguments[..=at].rotate_right(1);
                break;
            }
        }
    }
    arguments
}

impl<T: clap::Args> WithArgs<T> {
    async fn run(
        self,
        access: &Access,
        verb: impl AsyncFnOnce(T, &Context) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let cx = Context::new(access, &self.scope, &Selector::default()).await?;
        verb(self.args, &cx).await.map_err(|it| cx.hub.failed(it))
    }
}

impl<T: clap::Args> WithSelector<T> {
    async fn run(
        self,
        access: &Access,
        verb: impl AsyncFnOnce(T, &Context) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let cx = Context::new(access, &self.scope, &self.selector).await?;
        verb(self.args, &cx).await.map_err(|it| cx.hub.failed(it))
    }
}

async fn run(cli: Cli) -> anyhow::Result<()> {
    let access = cli.access;
    let globals = |scope: &Scope| scope.globals(&access);
    match cli.command {
        Command::Status(it) => it.run(&access, status::Status::run).await,
        Command::Protect(it) => it.run(&access, protect::Protect::run).await,
        Command::Unprotect(it) => it.run(&access, unprotect::Unprotect::run).await,
        Command::Create(WithVerb { verb, scope }) => {
            let create::Verb::Plan(args) = verb;
            let it = WithArgs { args, scope };
            it.run(&access, create::CreatePlan::run).await
        }
        Command::Delete(WithVerb { verb, scope }) => {
            let delete::Verb::Plan(args) = verb;
            let it = WithArgs { args, scope };
            it.run(&access, delete::DeletePlan::run).await
        }
        Command::Failover(it) => it.run(&access, failover::Failover::run).await,
        Command::Failback(it) => it.run(&access, failover::Failback::run).await,
        Command::Test(it) => it.run(&access, test_failover::Test::run).await,
        Command::Points(it) => it.run(&access, points::Points::run).await,
        Command::Restore(it) => it.run(&access, restore::Restore::run).await,
        Command::Explain(it) => it.run(&access, explain::Explain::run).await,
        Command::Tree(it) => it.run(&access, tree::Tree::run).await,
        Command::Events(it) => it.run(&access, events::Events::run).await,
        Command::Wait(it) => it.run(&access, wait::Wait::run).await,
        Command::Report(report) => report.run(&access).await,
        Command::Check(check) => check.run(&access).await,
        Command::Install(args) => crate::setup::run(args, &access).await,
        Command::Uninstall(args) => return crate::setup::uninstall::run(args, &access).await,
        Command::Renew(args) => crate::setup::renew::run(args, &access).await,
        Command::Gather(args) => crate::gather::run(args, &access).await,
        Command::Version { output } => output::version(PROGRAM, output),
        Command::Completion { shell } => output::completion(shell, Cli::command().name(PROGRAM)),
        Command::Whatif(it) => it.args.run(globals(&it.scope)).await,
        Command::Recover(it) => it.args.run(&Hub::connect(globals(&it.scope)).await?).await,
        Command::Readiness(it) => {
            on_hub(
                globals(&it.scope),
                it.args,
                commands::readiness::Readiness::run,
            )
            .await
        }
        Command::Run(it) => on_hub(globals(&it.scope), it.verb, commands::run::Verb::run).await,
        Command::Zone(it) => on_hub(globals(&it.scope), it.verb, commands::zone::Verb::run).await,
        Command::Group(it) => {
            in_zone(globals(&it.scope), it.verb, commands::group::Verb::run).await
        }
        Command::Vm(it) => in_zone(globals(&it.scope), it.verb, verbs::Vm::run).await,
        Command::Node(it) => in_zone(globals(&it.scope), it.verb, verbs::Node::run).await,
        Command::SplitBrain(it) => {
            in_zone(globals(&it.scope), it.verb, verbs::SplitBrain::run).await
        }
        Command::Abort(it) => {
            in_zone(
                globals(&it.scope),
                it.args,
                commands::failover_status::Abort::run,
            )
            .await
        }
        Command::Preview(it) => {
            in_zone(
                globals(&it.scope),
                it.args,
                commands::failover::Preview::run,
            )
            .await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_a_valid_example() {
        command().debug_assert();
        let kubectl = clap::Command::new("kubectl").subcommand(command());
        command_line::check_examples(&kubectl, &command());
    }

    #[test]
    fn every_action_is_spelled_as_a_valid_command() {
        use crate::commands::spelling::{full_reference, tests::spelled, words};
        for words in spelled(|action| Some(words(action, &full_reference))) {
            let line = std::iter::once(PROGRAM).chain(words.split(' '));
            assert!(Cli::try_parse_from(line).is_ok(), "{words}");
        }
    }

    #[test]
    fn the_flags_of_kubectl_may_come_before_the_verb() {
        for (typed, parsed) in [
            ("-n status -A tree x", "tree -n status -A x"),
            (
                "--context=hub -owide vm list",
                "vm --context=hub -owide list",
            ),
            ("status -n shop", "status -n shop"),
            ("--help", "--help"),
            ("-n", "-n"),
        ] {
            let words = |line: &str| Vec::from_iter(line.split(' ').map(OsString::from));
            assert_eq!(verb_first(words(typed)), words(parsed));
        }
    }
}
