//! The command line, and the bundle on disk.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::{CommandFactory, Parser};
use farshore_common::words::{bytes, count};
use farshore_runtime::{Clock, Connector};
use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::Timestamp;

use super::{Options, collect_with};
use crate::cluster::Access;
use crate::command_line::{finish, parse};
use crate::exit::Exit;
use crate::install::site::{self, SiteFlag};
use crate::os;
use crate::output;
use crate::time::duration;

/// Collect a support bundle from the hub and its workload clusters. It only reads, and masks credentials
#[derive(Parser)]
#[command(name = "gather", version, after_help = EXAMPLES)]
struct Cli {
    #[command(flatten)]
    args: Args,
    #[command(flatten)]
    hub: Access,
}

/// Collect a support bundle from the hub and its workload clusters. It only reads, and masks credentials
#[derive(clap::Args)]
#[command(after_help = EXAMPLES.replace("  gather", "  kubectl dr gather"))]
pub struct Args {
    /// Folder for the bundle [default: must-gather-TIME]
    #[arg(long, env = "GATHER_DEST_DIR", value_name = "DIR")]
    dest_dir: Option<PathBuf>,
    /// Also pack the bundle into this .tar.gz
    #[arg(long, value_name = "FILE")]
    archive: Option<PathBuf>,
    /// Collect only this zone; can be repeated [default: all zones and engines]
    #[arg(long, value_name = "NAME")]
    zone: Vec<String>,
    /// Read a workload cluster with a context of your kubeconfig instead of the zone's credential; can be repeated
    #[arg(long, value_name = "ZONE/CLUSTER=CONTEXT", value_parser = own_context)]
    cluster: Vec<((String, String), String)>,
    /// Read a site of any engine with a context of your kubeconfig [default: NAME]; can be repeated
    #[arg(long, value_name = "NAME[=CONTEXT]", value_parser = site::parse)]
    site: Vec<SiteFlag>,
    /// Keep only log lines newer than this, such as 30m or 2d
    #[arg(long, env = "MUST_GATHER_SINCE", value_name = "DURATION", value_parser = crate::time::ago)]
    since: Option<Duration>,
    /// Keep only log lines after this time, such as 2026-03-01T09:30:00Z or "2h ago"
    #[arg(
        long,
        env = "MUST_GATHER_SINCE_TIME",
        value_name = "TIME",
        value_parser = crate::time::moment,
        conflicts_with = "since"
    )]
    since_time: Option<Timestamp>,
    /// Timeout for each cluster
    #[arg(long, env = "GATHER_TIMEOUT", default_value = "10m", value_name = "DURATION", value_parser = duration)]
    timeout: Duration,
    /// Size limit of the collected files in MiB, before compression
    #[arg(long, default_value_t = 256, value_name = "MIB", value_parser = clap::value_parser!(u16).range(1..))]
    max_size: u16,
}

const EXAMPLES: &str = "Examples:
  gather --archive bundle.tar.gz
  gather --zone metro --since 2h
  gather --site east --site west
  gather --cluster metro/west=west";

fn own_context(text: &str) -> Result<((String, String), String), &'static str> {
    let parts = text
        .split_once('=')
        .and_then(|(place, context)| Some((place.split_once('/')?, context)));
    let ((zone, cluster), context) =
        parts.ok_or("expected ZONE/CLUSTER=CONTEXT, such as metro/east=my-context")?;
    Ok(((zone.into(), cluster.into()), context.into()))
}

/// Runs `gather` with the arguments of this process.
pub async fn main() -> ExitCode {
    let cli: Cli = parse(Cli::command());
    finish(run(cli.args, &cli.hub).await)
}

/// Runs the command against the hub that `access` names.
pub async fn run(cli: Args, access: &Access) -> anyhow::Result<()> {
    let clock = Clock::system();
    let now = clock.now();
    let hub = access.connect("the hub").await?;
    let own = site::connect(&cli.site, access).await?.into_iter();
    let own = own
        .map(|site| (site.place.name, site.cluster.client))
        .collect();
    let mut clients = BTreeMap::new();
    for (place, context) in cli.cluster {
        let access = access.with_context(&context);
        let cluster = access.connect(&format!("cluster {}", place.1)).await?;
        clients.insert(place, cluster.client);
    }
    let folder = cli
        .dest_dir
        .unwrap_or_else(|| now.strftime("must-gather-%Y%m%d-%H%M%S").to_string().into());
    prepare(&folder, cli.archive.as_deref())?;
    let options = Options {
        zones: cli.zone,
        clients,
        since: cli
            .since_time
            .or(cli.since.and_then(|since| now.checked_sub(since).ok())),
        timeout: cli.timeout,
        max_bytes: usize::from(cli.max_size) << 20,
        stop: os::on_signal()?,
    };
    output::note(&format!(
        "Reading the hub ({}) and its workload clusters. Press Ctrl-C to stop and keep what was read.",
        hub.server()
    ));
    let gathered = collect_with(
        hub.client.clone(),
        own,
        Connector::network(),
        clock,
        &options,
    )
    .await;
    let files = gathered.bundle.into_files();
    write(&folder, &files).with_context(|| unwritable(&folder, "--dest-dir"))?;
    let size = bytes(files.values().map(|text| text.len() as i64).sum());
    let mut told = format!(
        "{}\nWrote {} ({size}) to {}",
        files["summary.md"],
        count(files.len(), "file"),
        folder.display()
    );
    if let Some(archive) = &cli.archive {
        pack(archive, &files, now).with_context(|| unwritable(archive, "--archive"))?;
        told += &format!(" and {}", archive.display());
    }
    output::print(&told)?;
    if files.contains_key("manager/cluster-version.yaml") {
        let folder = farshore_common::text::shell(&folder.display().to_string());
        output::note(&format!(
            "To read it without the clusters, run: kubectl dr status --bundle {folder}"
        ));
    }
    if options.stop.is_cancelled() {
        return Err(Exit::Interrupted.because("interrupted: the bundle is incomplete"));
    }
    gathered
        .failure
        .map_or(Ok(()), |error| Err(hub.failed(error)))
}

fn unwritable(path: &Path, flag: &str) -> String {
    format!(
        "cannot write {} (choose another path with {flag})",
        path.display()
    )
}

/// Makes the folder before anything is read. An earlier bundle is evidence: it is neither overwritten nor mixed in.
fn prepare(folder: &Path, archive: Option<&Path>) -> anyhow::Result<()> {
    let summary = folder.join("summary.md");
    for (path, flag) in [
        (Some(summary.as_path()), "--dest-dir"),
        (archive, "--archive"),
    ] {
        if let Some(path) = path.filter(|path| path.exists()) {
            return Err(Exit::Usage.because(format!(
                "{} already exists. Choose another path with {flag}",
                path.display()
            )));
        }
    }
    os::create_private_folder(folder).with_context(|| unwritable(folder, "--dest-dir"))
}

fn write(folder: &Path, files: &BTreeMap<String, String>) -> std::io::Result<()> {
    for (path, text) in files {
        let path = folder.join(path);
        fs::create_dir_all(path.parent().unwrap_or(folder))?;
        fs::write(path, text)?;
    }
    Ok(())
}

fn pack(archive: &Path, files: &BTreeMap<String, String>, now: Timestamp) -> std::io::Result<()> {
    let file = os::create_private_file(archive)?;
    let mut tar = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (path, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(now.as_second().unsigned_abs());
        tar.append_data(&mut header, format!("must-gather/{path}"), text.as_bytes())?;
    }
    tar.into_inner()?.finish()?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_examples_are_valid() {
        crate::command_line::check_examples(&Cli::command(), &Cli::command());
    }
}
