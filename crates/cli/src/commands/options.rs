//! The flags that several commands share.

use std::path::PathBuf;

use crate::cluster::{Access, name};
use crate::output::Format;
use crate::wait::{Limit, LimitParser};

#[derive(Clone, clap::Args)]
pub struct GlobalOptions {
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
    pub output: Format,
    /// Zone [default: the hub's only zone]
    #[arg(short, long, global = true, value_parser = name, help_heading = "Connection")]
    pub zone: Option<String>,
    /// Zone by its namespace, dr-ZONE; for `protect NAME`, the VM's namespace; for `run` and `readiness`, the plan's
    #[arg(short, long, global = true, value_parser = name, help_heading = "Connection")]
    pub namespace: Option<String>,
    /// Hub saved with `config set-hub`
    #[arg(long, global = true, value_name = "NAME", help_heading = "Connection")]
    pub hub: Option<String>,
    #[command(flatten)]
    pub access: Access,
    /// File of the saved hubs [default: ~/.pgctl/config.yaml]
    #[arg(
        long,
        global = true,
        env = "PGCTL_CONFIG",
        value_name = "FILE",
        help_heading = "Connection"
    )]
    pub config: Option<PathBuf>,
    /// Whether `kubectl dr` runs the command. It has no saved hubs, and spells some commands differently.
    #[arg(skip)]
    pub is_dr: bool,
}

#[derive(Clone, Copy, clap::Args)]
pub struct WaitOptions {
    /// Wait for the end and show progress; the exit code reports the outcome
    #[arg(long)]
    pub wait: bool,
    /// How long to wait; the operation continues after that. The default counts from the last progress
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = LimitParser, requires = "wait")]
    pub timeout: Limit,
}

impl WaitOptions {
    /// For a command that always waits.
    pub fn at_most(timeout: Limit) -> Self {
        Self {
            wait: true,
            timeout,
        }
    }

    /// What to report: the end if it was waited for, or else the request.
    pub fn outcome<T>(self, ended: T, requested: T) -> T {
        if self.wait { ended } else { requested }
    }
}

/// The name that the user typed: kubectl runs a link named `kubectl-pg` as its plugin.
pub fn program() -> &'static str {
    let called = std::path::PathBuf::from(std::env::args_os().next().unwrap_or_default());
    if called.file_stem().is_some_and(|name| name == "kubectl-pg") {
        "kubectl pg"
    } else {
        "pgctl"
    }
}
