//! `pgctl`: disaster recovery from a terminal. Except for `recover`, it writes nothing but custom resources of the hub, so
//! whatever it starts goes on without it.

mod events;
mod status;

use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};

use crate::commands::object::Object;
use crate::commands::options::{GlobalOptions, WaitOptions, program};
use crate::commands::session::{Hub, Session};

pub use crate::cluster::host::Host;
use crate::commands::{
    config, evacuate, explain, failover, failover_status, group, protect, readiness, recover,
    repair, run, test_failover, whatif, zone,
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

/// Of the commands that `kubectl dr` has too.
const SHARED_EXAMPLES: &str = "preview shop --to west
abort shop --wait
group list
group show shop
group create shop --vm db01,web01 --in-order
group add shop --vm cache01 --start-order 1
group remove shop --vm cache01
group start shop --wait
group stop shop --wait
group delete shop
vm list -o wide
vm replace-node shop/db01 --wait
node evacuate east-1 --cluster east
node evacuate west-1 --cluster west --within-site --dry-run
split-brain resolve shop/db01 --keep west --wait
zone list
zone create metro --primary east --dr west --wait
zone take-over metro --wait
zone delete metro --wait
readiness
readiness shop -o wide
run start shop --mode planned --dry-run
run start shop --mode unplanned --wait
run start shop --mode test --wait
run status shop --wait
run list
run approve shop
run pause shop
run resume shop --wait
run abort shop --wait
whatif --lose site east
whatif --lose node east/east-1
whatif --lose hub --lose site=east -o json
completion bash
version";

/// A tool's own examples, and the shared ones under its name.
pub(crate) fn examples(tool: &str, own: &str) -> String {
    let shared = SHARED_EXAMPLES.lines();
    shared.fold(own.into(), |all, words| format!("{all}\n{tool} {words}"))
}

#[derive(Subcommand)]
pub(crate) enum Command {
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
pub(crate) enum InZone {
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

#[derive(Subcommand)]
pub(crate) enum Vm {
    /// List the protected VMs
    List,
    /// Move a VM's standby or primary to another node of its site
    ReplaceNode(repair::ReplaceNode),
}

#[derive(Subcommand)]
pub(crate) enum Node {
    /// Fail over the groups with VMs on a node, or move its replicas, and wait until it can be drained
    Evacuate(evacuate::Evacuate),
}

#[derive(Subcommand)]
pub(crate) enum SplitBrain {
    /// Keep one cluster's data and discard what the other wrote since the split
    Resolve(repair::Resolve),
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

/// Runs a command, also for `kubectl dr`.
pub(crate) async fn run(mut globals: GlobalOptions, command: Command) -> anyhow::Result<()> {
    match command {
        Command::Version => output::version("pgctl", globals.output),
        Command::Completion { shell } => output::completion(shell, Cli::command()),
        Command::Config(verb) => verb.run(&globals).await,
        Command::Zone(verb) => {
            let hub = Hub::connect(globals).await?;
            verb.run(&hub).await.map_err(|error| hub.failed(error))
        }
        Command::Recover(recover) => recover.run(&Hub::connect(globals).await?).await,
        Command::Run(verb) => {
            let hub = Hub::connect(globals).await?;
            verb.run(&hub).await.map_err(|error| hub.failed(error))
        }
        Command::Readiness(readiness) => {
            let hub = Hub::connect(globals).await?;
            readiness.run(&hub).await.map_err(|error| hub.failed(error))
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
            Self::Preview(it) => it.options.plan(session, &it.group, &it.to).await,
            Self::Failover(failover) => failover.run(session).await,
            Self::Failback(it) => it.start.fail_back(session, &it.group, it.dry_run).await,
            Self::Abort(abort) => abort.run(session).await,
            Self::Test(verb) => verb.run(session).await,
            Self::Protect(protect) => protect.run(session).await,
            Self::Unprotect(unprotect) => unprotect.run(session).await,
            Self::Group { verb } => verb.unwrap_or(group::Verb::List).run(session).await,
            Self::Vm(Vm::List) => protect::list(session).await,
            Self::Vm(Vm::ReplaceNode(replace)) => replace.run(session).await,
            Self::Node(Node::Evacuate(evacuate)) => evacuate.run(session).await,
            Self::SplitBrain(SplitBrain::Resolve(resolve)) => resolve.run(session).await,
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
    fn no_two_flags_of_a_command_collide() {
        Cli::command().debug_assert();
    }
}
