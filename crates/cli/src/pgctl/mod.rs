//! `pgctl`: disaster recovery from a terminal. Except for `recover`, it writes nothing but custom resources of the hub, so
//! whatever it starts goes on without it.

mod events;
mod status;

use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};

pub use crate::cluster::host::Host;
use crate::commands::object::Object;
use crate::commands::options::{GlobalOptions, WaitOptions, program};
use crate::commands::session::{Hub, Session};
use crate::commands::verbs::{Node, SplitBrain, Vm, examples, on_hub};
use crate::commands::{
    config, explain, failover, failover_status, group, protect, readiness, recover, run,
    test_failover, whatif, zone,
};
use crate::{command_line, exit, output, wait};

#[derive(Parser)]
#[command(name = "pgctl", version, about = "Protect virtual machines and fail them over between the clusters of a Site Recovery zone", long_about = None, after_help = format!("{FIRST_EXAMPLES}\n\n{}", exit::HELP))]
struct Cli {
    #[command(flatten)]
    globals: GlobalOptions,
    #[command(subcommand)]
    command: Command,
}

const FIRST_EXAMPLES: &str = "Examples:
  pgctl status
  pgctl explain pg/shop
  pgctl failover shop --to west --wait
  pgctl failover shop --to west --type unplanned --wait";

/// Each subcommand's help shows the lines that begin with its words.
const EXAMPLES: &str = "pgctl status
pgctl status shop --watch
pgctl explain pg/shop
pgctl explain vm/shop/db01
pgctl events shop --since 1h
pgctl failover shop --to west --wait
pgctl failover shop --to west --type unplanned --wait
pgctl failover status shop --wait
pgctl failover list shop
pgctl failover abort shop --wait
pgctl failback shop --wait
pgctl test start shop --ttl 2h --wait
pgctl test status shop
pgctl test list
pgctl test cleanup shop --wait
pgctl protect shop/db01 shop/web01 --online --wait
pgctl protect shop/db01 --dry-run
pgctl unprotect shop/db01 --wait
pgctl recover --from west --dry-run
pgctl recover --from west.kubeconfig --context west
pgctl config set-hub prod --context hub --zone metro
pgctl config use-hub prod
pgctl config delete-hub prod
pgctl config list
pgctl config set-cluster quorum --context hub";

#[derive(Subcommand)]
enum Command {
    #[command(flatten)]
    InZone(InZone),
    /// List, create, take over or delete zones
    #[command(subcommand, visible_alias = "deployment")]
    Zone(zone::Verb),
    /// Rebuild a lost hub from the sites that are left, on any cluster
    Recover(recover::Recover),
    /// Start, follow and steer the runs of a recovery plan
    #[command(subcommand)]
    Run(run::Verb),
    /// Show the checks of all plans, groups and applications, with the fix for each failure
    Readiness(readiness::Readiness),
    /// Show what a loss would do to the workloads of all engines, without changing anything
    Whatif(whatif::WhatIf),
    /// Save and select hubs
    #[command(subcommand)]
    Config(config::Verb),
    /// Print the completion script for a shell
    Completion {
        /// Your shell
        shell: clap_complete::Shell,
    },
    /// Print the version
    Version,
}

#[derive(Subcommand)]
enum InZone {
    /// Show where each group runs and how far its replicas lag
    Status(status::Status),
    /// Find the root cause of an object's problem
    Explain {
        /// Object as KIND/NAME, such as pg/shop, pr/db01 or vm/db01
        object: Object,
    },
    /// List changes in replication health
    Events(events::Events),
    /// Show what a failover would do, without changing anything
    Preview(failover::Preview),
    /// Fail a group over to the other cluster
    Failover(failover::Failover),
    /// Fail a group back to the cluster that it came from
    Failback(failover::Failback),
    /// Abort a running failover and roll it back
    Abort(failover_status::Abort),
    /// Test a failover with isolated test VMs
    #[command(subcommand)]
    Test(test_failover::Verb),
    /// Replicate the disks of VMs to the other cluster
    Protect(protect::Protect),
    /// Stop replicating VMs
    Unprotect(protect::Unprotect),
    /// Manage groups of VMs that fail over together
    Group {
        #[command(subcommand)]
        verb: Option<group::Verb>,
    },
    /// List protected VMs, or replace a lost node
    #[command(subcommand)]
    Vm(Vm),
    /// Prepare a node for a drain
    #[command(subcommand)]
    Node(Node),
    /// Resolve a split brain, in which both sites have written
    #[command(subcommand)]
    SplitBrain(SplitBrain),
}

pub(crate) fn command() -> clap::Command {
    command_line::with_examples(Cli::command(), "", &examples("pgctl", EXAMPLES))
}

/// Runs the command line of this process.
pub async fn main() -> ExitCode {
    let cli: Cli = command_line::parse(command().bin_name(program()));
    command_line::finish(run(cli.globals, cli.command).await)
}

/// Runs a command line inside another program, such as a demo. The first argument is the program's name.
pub async fn call(host: Host, arguments: &[&str]) -> anyhow::Result<()> {
    let cli = Cli::try_parse_from(arguments)?;
    host.run(Box::pin(run(cli.globals, cli.command))).await
}

async fn run(mut globals: GlobalOptions, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Version => output::version("pgctl", globals.output),
        Command::Completion { shell } => output::completion(shell, Cli::command()),
        Command::Config(verb) => verb.run(&globals).await,
        Command::Zone(verb) => on_hub(globals, verb, zone::Verb::run).await,
        Command::Recover(recover) => recover.run(&Hub::connect(globals).await?).await,
        Command::Run(verb) => on_hub(globals, verb, run::Verb::run).await,
        Command::Readiness(readiness) => {
            on_hub(globals, readiness, readiness::Readiness::run).await
        }
        Command::Whatif(whatif) => whatif.run(globals).await,
        Command::InZone(mut command) => {
            if let InZone::Protect(protect) = &mut command {
                protect.take_namespace(&mut globals)?;
            }
            let hub = Hub::connect(globals).await?;
            let done = async {
                let session = match command.only_waits() {
                    Some(WaitOptions { timeout, .. }) => {
                        let read = async || hub.session().await;
                        wait::first(&hub.cluster, timeout, "Run this command again.", read).await?
                    }
                    None => hub.session().await?,
                };
                command.run(&session).await
            };
            done.await.map_err(|error| hub.failed(error))
        }
    }
}

impl InZone {
    /// The wait of a command that changes nothing, and so may begin before the hub answers.
    fn only_waits(&mut self) -> Option<&mut WaitOptions> {
        let waiting = match self {
            Self::Status(status) => &mut status.waiting,
            Self::Failover(failover::Failover {
                verb: Some(failover_status::Verb::Status { waiting, .. }),
                ..
            }) => waiting,
            _ => return None,
        };
        waiting.wait.then_some(waiting)
    }

    async fn run(self, session: &Session) -> anyhow::Result<()> {
        match self {
            Self::Status(status) => status.run(session).await,
            Self::Explain { object } => explain::run(session, &object).await,
            Self::Events(events) => events.run(session).await,
            Self::Preview(it) => it.run(session).await,
            Self::Failover(failover) => failover.run(session).await,
            Self::Failback(it) => it.run(session).await,
            Self::Abort(abort) => abort.run(session).await,
            Self::Test(verb) => verb.run(session).await,
            Self::Protect(protect) => protect.run(session).await,
            Self::Unprotect(unprotect) => unprotect.run(session).await,
            Self::Group { verb } => verb.unwrap_or(group::Verb::List).run(session).await,
            Self::Vm(verb) => verb.run(session).await,
            Self::Node(verb) => verb.run(session).await,
            Self::SplitBrain(verb) => verb.run(session).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_a_valid_example() {
        command_line::check_examples(&command(), &command());
    }

    #[test]
    fn every_action_is_spelled_as_a_valid_command() {
        use crate::commands::spelling::{pgctl_words, tests::spelled};
        for words in spelled(pgctl_words) {
            let line = std::iter::once("pgctl").chain(words.split(' '));
            assert!(Cli::try_parse_from(line).is_ok(), "{words}");
        }
    }

    #[test]
    fn no_two_flags_of_a_command_collide() {
        Cli::command().debug_assert();
    }
}
