//! `pgctl`: disaster recovery from a terminal.

use std::io::Write;
use std::process::ExitCode;

use crate::object::Object;
use crate::{look, plan};
use anyhow::Context;
use clap::{Parser, Subcommand, ValueEnum};
use farshore_api::failover_request::{FailoverRequestSpec, FailoverType};
use farshore_api::{FailoverRequest, LocalRef};
use farshore_core::explain::{Explanation, explain};
use farshore_core::words;
use farshore_runtime::{Clock, Connector};
use kube::config::KubeConfigOptions;
use kube::{Client, Config};

#[derive(Parser)]
#[command(name = "pgctl", version, about = "Site Recovery from a terminal")]
struct Cli {
    /// Context of the hub in the kubeconfig; the current one unless told.
    #[arg(long, global = true)]
    context: Option<String>,
    /// Namespace of the zone on the hub, `dr-<zone>`; that of the context unless told.
    #[arg(short, long, global = true)]
    namespace: Option<String>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Why an object is not well: each cause, and what leads from it to the object.
    Explain {
        /// As kubectl names them: `pg/shop`, `protectionrequest/db01`; `vm/db01` for a protected VM.
        object: Object,
    },
    /// What a failover would do now, and what is in its way. Nothing is stored or changed.
    Plan {
        /// The ProtectionGroup.
        group: String,
        /// The cluster to move to.
        #[arg(long)]
        to: String,
        /// `unplanned` does not wait for a site that is lost.
        #[arg(long = "type", value_enum, default_value_t = Kind::Planned)]
        kind: Kind,
        /// As `spec.force`.
        #[arg(long)]
        force: bool,
    },
}

#[derive(Clone, Copy, ValueEnum)]
enum Kind {
    Planned,
    Unplanned,
}

pub async fn main() -> ExitCode {
    let cli = Cli::parse();
    let context = cli.context.clone();
    // What is told was written for a reader whose current context is the hub's.
    let on_hub = |text: &str| match &context {
        Some(context) => words::in_context(text, context),
        None => text.into(),
    };
    match run(cli, &on_hub).await {
        Ok(text) => {
            // Whoever reads may have gone.
            let _ = writeln!(std::io::stdout(), "{text}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {}", on_hub(&format!("{error:#}")));
            ExitCode::FAILURE
        }
    }
}

async fn run(cli: Cli, on_hub: &dyn Fn(&str) -> String) -> anyhow::Result<String> {
    let options = KubeConfigOptions {
        context: cli.context,
        ..KubeConfigOptions::default()
    };
    let config = Config::from_kubeconfig(&options)
        .await
        .map_err(|error| {
            anyhow::anyhow!("{error}; name the kubeconfig of the hub in KUBECONFIG (that of a lab is .farshore/kubeconfig)")
        })?;
    let namespace = cli.namespace.unwrap_or(config.default_namespace.clone());
    let hub = Client::try_from(config).context("using the kubeconfig")?;
    match cli.command {
        Command::Explain { object } => {
            let world = look::zone(
                &hub,
                Connector::network(),
                &namespace,
                Clock::system().now(),
            )
            .await?;
            let mut found = explain(&world, object.kind, &object.name);
            anyhow::ensure!(found != Explanation::NotFound, object.missing(&namespace));
            if let Explanation::Ails(chains) = &mut found {
                for link in chains.iter_mut().flatten() {
                    link.look = on_hub(&link.look);
                }
            }
            let told = std::iter::once(found.to_string()).chain(world.unseen());
            Ok(told.collect::<Vec<_>>().join("\n\n"))
        }
        Command::Plan {
            group,
            to,
            kind,
            force,
        } => {
            let spec = FailoverRequestSpec {
                protection_group_ref: LocalRef { name: group },
                target_cluster: to,
                failover_type: match kind {
                    Kind::Planned => FailoverType::Planned,
                    Kind::Unplanned => FailoverType::Unplanned,
                },
                force,
                drain_timeout_seconds: None,
                hooks: None,
                queue: false,
                timeout_seconds: None,
                reason: None,
                abort: false,
            };
            let mut request = FailoverRequest::new("", spec);
            request.metadata.name = None;
            request.metadata.generate_name = Some("plan-".into());
            request.metadata.namespace = Some(namespace);
            Ok(on_hub(&plan::plan(&hub, &request).await?.join("\n")))
        }
    }
}
