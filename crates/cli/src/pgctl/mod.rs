//! `pgctl`: disaster recovery from a terminal. It writes nothing but custom resources of the hub, so whatever it starts
//! goes on without it.

mod config;
mod events;
mod explain;
mod failover;
mod group;
mod progress;
mod protect;
mod repair;
mod session;
mod status;
mod test_failover;
mod zone;

use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};

use self::session::{Globals, Hub, Session};
use crate::object::Object;
use crate::{exit, output};

#[derive(Parser)]
#[command(name = "pgctl", version, about = "Protect virtual machines and move them between the clusters of a Site Recovery zone", long_about = None, after_help = format!("{EXAMPLES}\n\n{}", exit::HELP))]
struct Cli {
    #[command(flatten)]
    globals: Globals,
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "Examples:
  pgctl status
  pgctl explain pg/shop
  pgctl failover shop --to west --wait
  pgctl failover shop --to west --type unplanned --wait";

#[derive(Subcommand)]
enum Command {
    #[command(flatten)]
    InZone(InZone),
    /// List, create or delete zones
    #[command(subcommand, visible_alias = "deployment", alias = "zones")]
    Zone(zone::Verb),
    /// Name the hubs that you work with
    #[command(subcommand)]
    Config(config::Verb),
    /// Print the completion script for a shell
    Completion { shell: clap_complete::Shell },
    /// Print the version
    Version,
}

#[derive(Subcommand)]
enum InZone {
    /// Show where groups run and how far their copies are behind
    Status(status::Status),
    /// Show why an object is not well, down to the cause
    Explain {
        /// As kubectl names them: `pg/shop`, `protectionrequest/db01`; `vm/db01` for a protected VM
        object: Object,
    },
    /// List the changes of replication health
    Events(events::Events),
    /// Show what a failover would do now; change nothing
    Plan(failover::Plan),
    /// Move a group to the other cluster
    Failover(failover::Failover),
    /// Move a group back to where it came from
    Failback(failover::Failback),
    /// Turn a running failover back
    Abort(progress::Abort),
    /// Rehearse a failover with isolated copies of the VMs
    #[command(subcommand)]
    Test(test_failover::Verb),
    /// Replicate the disks of VMs to the other cluster
    Protect(protect::Protect),
    /// End the replication of VMs
    Unprotect(protect::Unprotect),
    /// Manage the groups of VMs that move together
    #[command(alias = "groups")]
    Group {
        #[command(subcommand)]
        verb: Option<group::Verb>,
    },
    /// List protected VMs, or replace a lost node
    #[command(subcommand, alias = "vms")]
    Vm(Vm),
    /// Choose whose data is kept after both sides have written
    #[command(subcommand)]
    SplitBrain(SplitBrain),
}

#[derive(Subcommand)]
enum Vm {
    /// List the protected VMs
    List,
    /// Copy a VM's disks anew, because the node of its standby will not come back
    ReplaceNode(repair::ReplaceNode),
}

#[derive(Subcommand)]
enum SplitBrain {
    /// Keep one cluster's data, and give up what the other wrote since the split
    Resolve(repair::Resolve),
}

/// What the person typed to run this: kubectl runs a link named `kubectl-pg` as its plugin.
fn program() -> &'static str {
    let called = std::path::PathBuf::from(std::env::args_os().next().unwrap_or_default());
    if called.file_stem().is_some_and(|name| name == "kubectl-pg") {
        "kubectl pg"
    } else {
        "pgctl"
    }
}

/// Runs the command line of this process.
pub async fn main() -> ExitCode {
    let cli = crate::arguments::parse(Cli::command().bin_name(program()));
    exit::finish(run(cli).await)
}

async fn run(
    Cli {
        mut globals,
        command,
    }: Cli,
) -> anyhow::Result<()> {
    match command {
        Command::Version => output::version("pgctl", globals.output),
        Command::Completion { shell } => output::completion(shell, Cli::command()),
        Command::Config(verb) => verb.run(&globals).await,
        Command::Zone(verb) => {
            let hub = Hub::connect(globals).await?;
            verb.run(&hub).await.map_err(|error| hub.failed(error))
        }
        Command::InZone(mut command) => {
            if let InZone::Protect(protect) = &mut command {
                protect.take_namespace(&mut globals)?;
            }
            let hub = Hub::connect(globals).await?;
            let done = async {
                let session = match command.only_waits() {
                    Some(waiting) => hub.session_within(waiting).await?,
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
    fn only_waits(&mut self) -> Option<&mut session::Waiting> {
        let waiting = match self {
            Self::Status(status) => &mut status.waiting,
            Self::Failover(failover::Failover {
                verb: Some(progress::Verb::Status { waiting, .. }),
                ..
            }) => waiting,
            _ => return None,
        };
        waiting.wait.then_some(waiting)
    }

    async fn run(self, session: &Session<'_>) -> anyhow::Result<()> {
        match self {
            Self::Status(status) => status.run(session).await,
            Self::Explain { object } => explain::run(session, &object).await,
            Self::Events(events) => events.run(session).await,
            Self::Plan(plan) => plan.run(session).await,
            Self::Failover(failover) => failover.run(session).await,
            Self::Failback(failback) => failback.run(session).await,
            Self::Abort(abort) => abort.run(session).await,
            Self::Test(verb) => verb.run(session).await,
            Self::Protect(protect) => protect.run(session).await,
            Self::Unprotect(unprotect) => unprotect.run(session).await,
            Self::Group { verb } => verb.unwrap_or(group::Verb::List).run(session).await,
            Self::Vm(Vm::List) => protect::list(session).await,
            Self::Vm(Vm::ReplaceNode(replace)) => replace.run(session).await,
            Self::SplitBrain(SplitBrain::Resolve(resolve)) => resolve.run(session).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_flags_of_a_command_collide() {
        Cli::command().debug_assert();
    }
}
