//! `tsrctl`: the credentials with which a zone reaches its clusters. It drives no disaster recovery (S1).

mod account;
mod create;
mod delete;
mod inspect;
mod kubeconfig;
mod probe;
mod rotate;
mod store;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};

use crate::cluster::{Access, Cluster};
use crate::exit;
use crate::output::{self, Format};

#[derive(Parser)]
#[command(name = "tsrctl", version, about = "Manage the credentials with which a Site Recovery zone reaches its clusters", long_about = None, after_help = exit::HELP)]
struct Cli {
    /// Output format
    #[arg(
        short,
        long,
        global = true,
        value_enum,
        default_value = "table",
        value_name = "FORMAT",
        display_order = 100
    )]
    output: Format,
    #[command(flatten)]
    hub: Access,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create, rotate, inspect or delete the kubeconfig Secrets of a zone
    #[command(subcommand)]
    ZoneCredential(Box<Verb>),
    /// Print the completion script for a shell
    Completion { shell: clap_complete::Shell },
    /// Print the version
    Version,
}

#[derive(Subcommand)]
enum Verb {
    /// Create a ServiceAccount on a workload cluster, and store its kubeconfig on the hub
    Create(create::Create),
    /// Replace the token without interruption, and revoke the old one
    Rotate(rotate::Rotate),
    /// Show server, identity, expiry, reachability and rights; never the token
    Inspect(inspect::Inspect),
    /// Delete a kubeconfig Secret that no zone uses
    Delete(delete::Delete),
}

// An administrator's access to the workload cluster. It is used for this command, and never stored.
#[derive(clap::Args)]
struct Source {
    /// Kubeconfig of an administrator of the workload cluster [default: that of the hub]
    #[arg(long, value_name = "FILE")]
    source_kubeconfig: Option<PathBuf>,
    /// Context of an administrator of the workload cluster
    #[arg(long, value_name = "NAME")]
    source_context: Option<String>,
}

impl Source {
    fn is_named(&self) -> bool {
        self.source_kubeconfig.is_some() || self.source_context.is_some()
    }

    /// Without a flag, it is the context that has the cluster's name.
    async fn connect(&self, hub: &Access, cluster: &str) -> anyhow::Result<Cluster> {
        let access = Access {
            kubeconfig: self.source_kubeconfig.clone().or(hub.kubeconfig.clone()),
            context: if self.is_named() {
                self.source_context.clone()
            } else {
                Some(cluster.into())
            },
        };
        let connected = access.connect(&format!("cluster {cluster}")).await;
        connected.map_err(|error| exit::advise(&error, AS_ADMINISTRATOR))
    }
}

const AS_ADMINISTRATOR: &str = "Name an administrator's access to the workload cluster with --source-context or --source-kubeconfig.";

/// Runs the command line of this process.
pub async fn main() -> ExitCode {
    exit::finish(run(crate::arguments::parse(Cli::command())).await)
}

async fn run(cli: Cli) -> anyhow::Result<()> {
    let verb = match cli.command {
        Command::Version => return output::version("tsrctl", cli.output),
        Command::Completion { shell } => return output::completion(shell, Cli::command()),
        Command::ZoneCredential(verb) => *verb,
    };
    let hub = cli.hub.connect("the hub").await?;
    let done = match verb {
        Verb::Create(create) => create.run(&hub, &cli.hub, cli.output).await,
        Verb::Rotate(rotate) => rotate.run(&hub, &cli.hub, cli.output).await,
        Verb::Inspect(inspect) => inspect.run(&hub, cli.output).await,
        Verb::Delete(delete) => delete.run(&hub, &cli.hub, cli.output).await,
    };
    // Errors of a workload cluster are sentences already.
    done.map_err(|error| hub.failed(error))
}
