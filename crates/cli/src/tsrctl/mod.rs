//! `tsrctl`: manages the credentials with which a zone reaches its clusters.

pub(crate) mod account;
mod create;
mod delete;
mod inspect;
mod kubeconfig;
pub(crate) mod probe;
mod recovery;
mod rotate;
mod source;
mod store;
pub(crate) mod token;

use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};

pub(crate) use self::kubeconfig::{Kubeconfig, endpoint_of};
pub(crate) use self::recovery::{Credential, store_credential, zone_credential};
pub(crate) use self::rotate::Rotate;
pub(crate) use self::store::CLUSTER;
use crate::cluster::Access;
use crate::output::{self, Format};
use crate::{command_line, exit};

#[derive(Parser)]
#[command(name = "tsrctl", version, about = "Manage the credentials with which a Site Recovery zone reaches its clusters", long_about = None, after_help = format!("{FIRST_EXAMPLES}\n\n{}", exit::HELP))]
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

const FIRST_EXAMPLES: &str = "Examples:
  tsrctl zone-credential create --zone metro --cluster east
  tsrctl zone-credential inspect --zone metro";

/// Each subcommand's help shows the lines that begin with its words.
const EXAMPLES: &str = "tsrctl zone-credential create --zone metro --cluster east
tsrctl zone-credential rotate --zone metro --cluster east
tsrctl zone-credential rotate --zone metro --cluster east --source-context east
tsrctl zone-credential inspect --zone metro
tsrctl zone-credential delete --zone metro --cluster east --revoke
tsrctl completion bash
tsrctl version";

#[derive(Subcommand)]
enum Command {
    /// Create, rotate, inspect or delete the kubeconfig Secrets of a zone
    #[command(subcommand)]
    ZoneCredential(Box<Verb>),
    /// Print the completion script for a shell
    Completion {
        /// Your shell
        shell: clap_complete::Shell,
    },
    /// Print the version
    Version,
}

#[derive(Subcommand)]
enum Verb {
    /// Create a ServiceAccount on a workload cluster, and store its kubeconfig on the hub
    Create(create::Create),
    /// Replace the token without interruption, and revoke the old one
    Rotate(Rotate),
    /// Show each credential's server, user, expiry, reachability and permissions, but not its token
    Inspect(inspect::Inspect),
    /// Delete a kubeconfig Secret that no zone uses
    Delete(delete::Delete),
}

pub(crate) fn command() -> clap::Command {
    command_line::with_examples(Cli::command(), "", EXAMPLES)
}

/// Runs the command line of this process.
pub async fn main() -> ExitCode {
    command_line::finish(run(command_line::parse(command())).await)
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
    // Errors of a workload cluster already name that cluster.
    done.map_err(|error| hub.failed(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_a_valid_example() {
        command_line::check_examples(&command(), &command());
    }
}
