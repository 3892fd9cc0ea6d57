//! The test bed: clusters with real control planes, and real nodes under QEMU. See `docs/development/test-bed.md`.

mod api;
mod ceph;
mod clusters;
mod crds;
mod credentials;
mod daemons;
mod dns;
mod evidence;
mod images;
mod kubevirt;
mod layout;
mod ledger;
mod network;
mod nodes;
mod packages;
mod peers;
mod previous;
mod programs;
mod ramen_bed;
mod registry;
mod relay;
mod release;
mod shell;
mod stand_ins;
mod stories;
mod topolvm;
mod velero;
mod volsync;
mod watch;

use std::fs;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;

use anyhow::{Context, anyhow, ensure};
use clap::{Args, Parser};
use tokio::signal::unix::{SignalKind, signal};

use layout::{Cluster, Engine, Node};
use peers::Peers;
use shell::progress;
use stories::Variant;

/// Clusters with real control planes, and real nodes under QEMU.
///
/// FARSHORE_PEERS names a folder with virt-api, virt-controller and drbd/*.ko, or with the programs of Velero and of
/// Ramen's peers;
/// FARSHORE_UPSTREAM_CRDS one with the peers' CRDs.
#[derive(Parser)]
#[command(name = "cargo xtask bed", bin_name = "cargo xtask bed")]
enum Command {
    /// Start the clusters, without Farshore, and leave them running
    Up(Build),
    /// Stop the bed and remove all of it, except fetched packages
    Down,
    /// Start a bed, run an engine's story on it, and remove it
    Test {
        #[command(flatten)]
        build: Build,
        /// Run Site Recovery's story with late API answers and little CPU in place of the main one
        #[arg(long, group = "story")]
        slow: bool,
        /// Run Site Recovery's story of a lost hub in place of the main one
        #[arg(long, group = "story")]
        worst_night: bool,
        /// Run Site Recovery's story of an upgrade from this release in place of the main one
        #[arg(long, group = "story", value_name = "RELEASE", num_args = 0..=1, require_equals = true, default_missing_value = "0.3.0")]
        upgrade: Option<previous::Release>,
        /// Run the story of a recovery point in place of the main one
        #[arg(long, group = "story")]
        points: bool,
        /// Run Site Recovery's story of a power cut during a recovery point in place of the main one
        #[arg(long, group = "story")]
        point_cut: bool,
        /// Run Site Recovery's story with TopoLVM and a guest in QEMU in place of the main one
        #[arg(long, group = "story")]
        storage: bool,
        /// Run Site Recovery's story with Linux and PostgreSQL under KubeVirt in place of the main one
        #[arg(long, group = "story")]
        libvirt: bool,
        /// Run Site Recovery's story of a Linux VM that is restored after its namespace was deleted in place of the main one
        #[arg(long, group = "story")]
        deleted_namespace: bool,
        /// Run Site Recovery's story of a Linux VM that Velero backs up and restores in place of the main one
        #[arg(long, group = "story")]
        backup: bool,
        /// Run Site Recovery's story of a Linux VM that fails over by itself, with a client that knows only a name, in place of the main one
        #[arg(long, group = "story")]
        unattended: bool,
        /// Run Site Recovery's story of drains and a retired node in place of the main one
        #[arg(long, group = "story")]
        maintenance: bool,
        /// Run the tutorial's installation in place of the main story, with the images in this storage folder of docker-registry
        #[arg(
            long,
            group = "story",
            value_name = "FOLDER",
            conflicts_with = "release"
        )]
        registry: Option<PathBuf>,
        /// Run Testudo's story with TopoLVM's snapshots, Helm and CloudNativePG in place of the main one
        #[arg(long, group = "story")]
        applications: bool,
        /// Run Ramen's story with VolSync, TopoLVM and PostgreSQL in place of the main one
        #[arg(long, group = "story")]
        volsync: bool,
        /// Run Ramen's story with Ceph's mirroring and PostgreSQL in place of the main one
        #[arg(long, group = "story")]
        ceph: bool,
        /// Measure Testudo at two sizes, or Ramen beside the original operator, in place of the story
        #[arg(long, group = "story")]
        benchmark: bool,
        /// Leave the bed running afterwards
        #[arg(long)]
        keep: bool,
        /// Continue on the running bed from this step, and leave it running
        #[arg(long, value_name = "STEP")]
        from: Option<String>,
    },
    /// Run a command with the bed's network, kubeconfig and tools, such as: exec kubectl get nodes
    Exec {
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Run a shell script as root on a node, such as: node east-1 'cat /proc/drbd'
    Node { name: String, script: String },
    #[command(hide = true)]
    Create,
    #[command(hide = true)]
    Story { steps: Vec<String> },
    #[command(hide = true)]
    Relay { cluster: Cluster },
    #[command(hide = true)]
    StandIns { site: Cluster },
    #[command(hide = true)]
    Array,
    #[command(hide = true)]
    Ledger,
    #[command(hide = true)]
    Client,
    #[command(hide = true)]
    ClientByName,
    #[command(hide = true)]
    Observer,
}

#[derive(Args)]
struct Build {
    /// The engine that the bed is for
    #[arg(default_value = "site-recovery")]
    engine: Engine,
    /// Take farshore-operator, pgctl, tsrctl and gather from this folder in place of building them
    #[arg(long, value_name = "FOLDER")]
    programs: Option<PathBuf>,
    /// Install the programs, images and charts of this folder, which `cargo xtask dist` has made
    #[arg(long, value_name = "FOLDER", conflicts_with = "programs")]
    release: Option<PathBuf>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::process::ExitCode {
    match run(Command::parse()).await {
        Ok(()) => std::process::ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            std::process::ExitCode::FAILURE
        }
    }
}

async fn run(command: Command) -> anyhow::Result<()> {
    if !matches!(
        command,
        Command::Up(_) | Command::Down | Command::Test { .. }
    ) && !is_inside()?
    {
        let arguments: Vec<_> = std::env::args().skip(1).collect();
        return Err(inside(&arguments)?.as_std_mut().exec().into());
    }
    match command {
        Command::Up(build) => {
            claim(build.engine, Variant::Main).await?;
            let started = interruptible(up(build)).await;
            if started.is_err() {
                down().await?;
            }
            started.map(|()| {
                progress(
                    "The bed is ready. Run: cargo xtask bed exec kubectl --context east get nodes",
                )
            })
        }
        Command::Down => down().await,
        Command::Test {
            build,
            slow,
            worst_night,
            upgrade,
            points,
            point_cut,
            storage,
            libvirt,
            deleted_namespace,
            backup,
            unattended,
            maintenance,
            registry,
            applications,
            volsync,
            ceph,
            benchmark,
            keep,
            from,
        } => {
            let variant = [
                (slow, Variant::Slow),
                (worst_night, Variant::WorstNight),
                (upgrade.is_some(), Variant::Upgrade),
                (points, Variant::Points),
                (point_cut, Variant::PointCut),
                (storage, Variant::Storage),
                (libvirt, Variant::Libvirt),
                (deleted_namespace, Variant::DeletedNamespace),
                (backup, Variant::Backup),
                (unattended, Variant::Unattended),
                (maintenance, Variant::Maintenance),
                (registry.is_some(), Variant::Tutorial),
                (applications, Variant::Applications),
                (volsync, Variant::VolSync),
                (ceph, Variant::Ceph),
                (benchmark, Variant::Benchmark),
            ]
            .into_iter()
            .find_map(|(chosen, variant)| chosen.then_some(variant))
            .unwrap_or(Variant::Main);
            let steps = stories::steps(build.engine, variant, from.as_deref())?;
            if backup {
                velero::prepare().await?;
            }
            if unattended {
                dns::prepare().await?;
            }
            if let Some(folder) = &registry {
                registry::check(folder).await?;
            }
            // These stories run on the bed of another.
            let variant = match (build.engine, variant) {
                (Engine::Testudo, Variant::Points | Variant::Benchmark) => Variant::Main,
                (_, Variant::DeletedNamespace | Variant::Backup | Variant::Unattended) => {
                    Variant::Libvirt
                }
                _ => variant,
            };
            test(build, variant, upgrade, registry, steps, keep, from).await
        }
        Command::Exec { command } => {
            let error = shell::in_bed(&command[0])
                .args(&command[1..])
                .as_std_mut()
                .exec();
            Err(error).with_context(|| format!("starting {}", command[0]))
        }
        Command::Node { name, script } => {
            let names: Vec<_> = Node::all().map(Node::hostname).collect();
            let node = Node::named(&name)
                .with_context(|| format!("no node {name}; the bed has {}", names.join(", ")))?;
            println!("{}", nodes::run(node, &script).await?);
            Ok(())
        }
        Command::Create if layout::is_ramen_bed() => {
            evidence::on_failure(ramen_bed::create().await).await
        }
        Command::Create if layout::CEPH.is_set() => {
            evidence::on_failure(clusters::create(ramen_bed::install_ceph).await).await
        }
        Command::Create => evidence::on_failure(clusters::create(volsync::install).await).await,
        Command::Story { steps } => evidence::on_failure(stories::run(&steps).await).await,
        Command::Relay { cluster } => relay::serve(cluster).await,
        Command::StandIns { site } => stand_ins::serve(site).await,
        Command::Array => stand_ins::array::serve().await,
        Command::Ledger => ledger::serve().await,
        Command::Client => stories::database::client::serve().await,
        Command::ClientByName => stories::clients::commit_by_name().await,
        Command::Observer => stories::clients::observe().await,
    }
}

async fn test(
    build: Build,
    variant: Variant,
    upgrade: Option<previous::Release>,
    registry: Option<PathBuf>,
    mut steps: Vec<String>,
    keep: bool,
    from: Option<String>,
) -> anyhow::Result<()> {
    let mut skipped = String::new();
    if Peers::from_environment()?.drbd.is_none() {
        skipped += &stories::skip(&mut steps, "strict", "DRBD 9");
    }
    if peers::drbd_utils().is_none() {
        skipped += &stories::skip(&mut steps, "encrypt", "DRBD 9 or drbd-utils");
    }
    if peers::cloudnativepg().is_err() {
        skipped += &stories::skip(&mut steps, "cnpg-", "CloudNativePG");
    }
    if from.is_none() {
        let setting = match variant {
            Variant::Points | Variant::Storage => {
                peers::storage().map(|_| Some(layout::STORAGE))?
            }
            Variant::PointCut => peers::topolvm().map(|_| Some(layout::TOPOLVM))?,
            Variant::Libvirt => peers::libvirt().map(|_| Some(layout::LIBVIRT))?,
            Variant::Applications => peers::topolvm().map(|_| Some(layout::APPLICATIONS))?,
            Variant::VolSync => peers::volsync().map(|_| Some(layout::VOLSYNC))?,
            Variant::Ceph => peers::ceph().map(|_| Some(layout::CEPH))?,
            _ => None,
        };
        claim(build.engine, variant).await?;
        if !matches!(
            variant,
            Variant::Main | Variant::Maintenance | Variant::Benchmark
        ) {
            layout::SINGLE_NODES.set()?;
        }
        setting.iter().try_for_each(layout::Setting::set)?;
    } else if network::path().exists() {
        ensure!(
            build.engine == Engine::current(),
            "--from: the running bed is for another engine"
        );
        ensure!(
            (variant == Variant::Applications) == layout::APPLICATIONS.is_set()
                && (variant == Variant::Libvirt) == layout::LIBVIRT.is_set()
                && (variant == Variant::VolSync) == layout::VOLSYNC.is_set()
                && (variant == Variant::Ceph) == layout::CEPH.is_set()
                && (variant == Variant::Tutorial) == layout::REGISTRY.is_set(),
            "--from: the running bed is for another story"
        );
    }
    let result = interruptible(async {
        if from.is_none() {
            // First, because both builds may use one target folder.
            if let Some(release) = upgrade {
                previous::select(release).await?;
            }
            if let Some(folder) = &registry {
                registry::select(folder)?;
            }
            up(build).await?;
        }
        run_inside(&[&["story".to_owned()], &steps[..]].concat()).await
    })
    .await;
    let summary = fs::read_to_string(layout::state().join("summary")).unwrap_or_default();
    if !keep && from.is_none() {
        down().await?;
    }
    result.map(|()| {
        progress(&format!(
            "Passed {} steps with {summary}{skipped}",
            steps.len()
        ))
    })
}

/// Checks that a bed can start, and creates its folder, so that no second one does.
async fn claim(engine: Engine, variant: Variant) -> anyhow::Result<()> {
    let ramen_has_nodes = matches!(variant, Variant::VolSync | Variant::Ceph);
    packages::check(engine, variant == Variant::Libvirt, ramen_has_nodes).await?;
    // These stories have other peers than their engine, and `test` has checked them.
    if !ramen_has_nodes {
        Peers::from_environment()?.summary(engine).await?;
    }
    fs::create_dir_all(layout::packages())?;
    let exists = "a bed exists already. Run: cargo xtask bed down";
    ensure!(!network::path().exists(), exists);
    fs::DirBuilder::new()
        .mode(0o700)
        .create(layout::state())
        .context(exists)?;
    Ok(engine.select()?)
}

async fn up(build: Build) -> anyhow::Result<()> {
    let peers = Peers::from_environment()?;
    let summary = peers.summary(build.engine).await?;
    progress(&format!("Starting a bed with {summary}"));
    let packages = packages::fetch().await?;
    let programs = match (build.release, build.programs) {
        (Some(folder), _) => {
            progress(&format!("Unpacking the release in {}", folder.display()));
            release::unpack(&folder, &layout::release()).await?;
            layout::release().join("bin")
        }
        (None, Some(folder)) => folder,
        (None, None) => programs::build(layout::repository()).await?,
    };
    fs::write(layout::state().join("summary"), summary)?;
    credentials::create()?;
    images::link_programs(&programs, &packages, &peers)?;
    if build.engine == Engine::Ramen {
        ramen_bed::link_programs().await?;
    }
    if !layout::is_ramen_bed() {
        images::build_node_disk(&packages, &peers).await?;
    }
    network::create().await?;
    run_inside(&["create".into()]).await
}

async fn down() -> anyhow::Result<()> {
    network::remove().await?;
    let remove = format!(
        "rm -rf --one-file-system {}",
        shell::quote(&layout::state())
    );
    shell::run(layout::repository(), &remove).await?;
    progress("The bed is removed");
    Ok(())
}

/// Turns a signal into an error, so that the caller can remove the bed.
async fn interruptible(work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::select! {
        result = work => result,
        _ = interrupt.recv() => Err(anyhow!("interrupted")),
        _ = terminate.recv() => Err(anyhow!("terminated")),
        _ = hangup.recv() => Err(anyhow!("the terminal was closed")),
    }
}

fn is_inside() -> anyhow::Result<bool> {
    let bed =
        fs::metadata(network::path()).context("no bed is running. Run: cargo xtask bed up")?;
    Ok(fs::metadata("/proc/self/ns/net")?.ino() == bed.ino())
}

/// This program again, in the bed's network namespace.
fn inside(arguments: &[String]) -> anyhow::Result<tokio::process::Command> {
    let mut command = shell::in_bed("nsenter");
    command
        .arg(format!("--net={}", network::path().display()))
        .arg(std::env::current_exe()?)
        .args(arguments)
        .env(shell::ELAPSED, shell::elapsed_seconds().to_string());
    Ok(command)
}

async fn run_inside(arguments: &[String]) -> anyhow::Result<()> {
    ensure!(
        network::path().exists(),
        "no bed is running. Run: cargo xtask bed up"
    );
    let status = inside(arguments)?.kill_on_drop(true).status().await?;
    ensure!(
        status.success(),
        "the bed failed; logs and objects are in {}",
        layout::evidence().display()
    );
    Ok(())
}
