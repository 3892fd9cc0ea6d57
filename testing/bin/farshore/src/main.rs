//! `farshore`: the lab. Three clusters, their simulators and every operator on one machine.

mod bench_tools;
mod examples;
mod web_console;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use clap::builder::PossibleValuesParser;
use clap::{CommandFactory, Parser, Subcommand};
use farshore_lab::faults::{WireArgs, short};
use farshore_lab::lab::{Lab, LabOptions};
use farshore_lab::platform::Platform;
use farshore_lab::processes::Program;
use farshore_lab::profile::Profile;
use farshore_lab::servers::ServerKind;
use farshore_lab::simulators::PROVISIONER;
use farshore_lab::topology::CLASS;
use farshore_lab::{bench, control, logs};
use farshore_plan_lab::{self as plan, CombinedLab, Engines};
use farshore_ramen_lab as ramen;
use farshore_runtime::Clock;
use farshore_site_recovery_lab as site_recovery;
use farshore_testudo_lab as testudo;
use futures::FutureExt;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing_subscriber::prelude::*;

#[derive(Parser)]
#[command(
    name = "farshore",
    version,
    about = "Disaster recovery for Kubernetes, on three clusters inside one process"
)]
struct Cli {
    /// Log filter for stderr, in the syntax of RUST_LOG.
    #[arg(
        long,
        env = "FARSHORE_LOG",
        default_value = "error,kube_client=off",
        global = true
    )]
    log: String,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Start a lab and run it until Ctrl-C. Use it with kubectl from another terminal.
    Up {
        #[command(flatten)]
        args: LabArgs,
        /// The sizes and rates of nodes, guests, storage and the link. Time is real, so a large copy takes hours.
        #[arg(long, value_enum, default_value_t)]
        profile: Profile,
        /// Start a lab for Testudo instead of Site Recovery, with Velero and an object store.
        #[arg(long)]
        testudo: bool,
        /// Start a lab for Ramen instead of Site Recovery, with a storage array, object stores and GitOps. Can be combined with --testudo.
        #[arg(long)]
        ramen: bool,
        /// Start one lab with Site Recovery, Testudo and Ramen.
        #[arg(long)]
        all: bool,
        /// Do not install the operators, so that you can install them yourself (see docs/install).
        #[arg(long)]
        bare: bool,
        /// Serve the web console on this loopback port, and print a login token.
        #[arg(long, value_name = "PORT", num_args = 0..=1, require_equals = true, default_missing_value = "8480")]
        console: Option<u16>,
    },
    /// Run a demo: protect a workload, fail over and fail back.
    Demo {
        #[command(flatten)]
        args: LabArgs,
        /// The engine to demonstrate, or all of them.
        #[arg(long, value_enum, default_value_t = Story::SiteRecovery)]
        story: Story,
    },
    /// Inject a fault into a running lab.
    #[command(disable_help_subcommand = true)]
    Fault {
        /// Folder of the running lab.
        #[arg(long, default_value = ".farshore", global = true)]
        dir: PathBuf,
        /// `<cluster> down|up`, `link cut|heal`, `node <cluster>/<node> down|up`, `module <cluster>/<node> missing|loaded`, `restart <process>`, `slow <cluster> <ms>`, `tokens <cluster> <hours>`.
        ///
        /// `slow <cluster> 0` removes the delay. Labs for Testudo and Ramen also have `store down|up`.
        ///
        /// A killed process restarts automatically. Site Recovery has `protectionzone`, `tsr-manager`, `workload-manager`
        /// and `drbd-node-agent`. Testudo has `testudo-operator`, `velero` and `node-agent`. Ramen has `ramen-hub` and
        /// `ramen-dr-cluster`.
        #[arg(num_args = 0..)]
        what: Vec<String>,
        #[command(subcommand)]
        wire: Option<Wire>,
    },
    /// Run a benchmark. Without a name: the start time, and the API writes when idle and in a failover.
    Bench {
        /// The benchmark to run.
        #[arg(value_enum)]
        what: Option<Bench>,
        /// The sizes and rates of the lab. Production runs in virtual time.
        #[arg(long, value_enum, default_value_t)]
        profile: Profile,
        /// Number of VMs.
        #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(1..=9999))]
        vms: u16,
        /// Number of groups that the VMs are in. All are asked to fail over at once.
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=9999))]
        groups: u16,
        /// For site-recovery, the rounds of two failovers and two floors; 0 leaves them out. For tools, the runs of each call.
        #[arg(long, default_value_t = 3)]
        rounds: u8,
        /// The kubectl-dr to measure, for tools. The default is the one beside this program, or else the one in PATH.
        #[arg(long, value_name = "FILE")]
        cli: Option<PathBuf>,
        /// For tools: keep the labs, and measure each line of the standard input as a verb; an empty line measures all again.
        #[arg(long)]
        keep: bool,
        /// GiB of each VM's disk, for fleet.
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=4096))]
        disk_gib: u16,
        /// Milliseconds that the sites' responses take to the hub, for site-recovery. A metro link has about 20.
        #[arg(long, default_value_t = 0, value_name = "MS")]
        latency: u16,
        /// The kind of API server, for site-recovery.
        #[arg(long, value_enum, default_value_t = ServerKind::Embedded)]
        engine: ServerKind,
        /// The format of the results, for site-recovery.
        #[arg(short, long, value_enum, default_value_t = Output::Text)]
        output: Output,
        /// Number of Testudo instances.
        #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(1..))]
        instances: u16,
        /// Number of Ramen VolumeReplicationGroups on each site.
        #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u16).range(1..))]
        vrgs: u16,
        /// How Ramen's hub reaches east and west.
        #[arg(long, value_enum, default_value_t = ramen::Transport::Ocm)]
        transport: ramen::Transport,
    },
    /// Print the completion script for a shell.
    Completion {
        /// The shell.
        shell: clap_complete::Shell,
    },
}

/// The fault that has options.
#[derive(Subcommand)]
enum Wire {
    /// Inject a network fault: delay, drop or reject the requests of Farshore's processes.
    ///
    /// Requests of kubectl and of the simulators are not affected. Several faults can be active at once. Each one expires.
    #[command(mut_arg("process", |process| process.value_parser(process_names())))]
    Wire(WireArgs),
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Bench {
    /// The embedded API server beside the real one. Needs KUBEBUILDER_ASSETS.
    Apiserver,
    /// Many VMs: protection, and a planned and an unplanned failover beside the floor.
    SiteRecovery,
    /// The same as site-recovery, which has the peak memory of each process.
    Memory,
    /// A recovery point of many VMs with two disks each. Needs --profile production.
    Points,
    /// A rule protects many running VMs with large disks. Needs --profile production.
    Fleet,
    /// Every verb of `kubectl dr` and the console's reads, with 10 VMs and with many, in groups of five.
    Tools,
    /// Many instances that sync every minute.
    Testudo,
    /// The failover of many applications in one global group.
    Ramen,
    /// The predicted time of a recovery plan's runs beside the measured one.
    Plans,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Output {
    Text,
    Json,
}

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
enum Story {
    /// Virtual machines, replicated by DRBD.
    SiteRecovery,
    /// A namespace, replicated by Velero on a schedule.
    Testudo,
    /// Applications that share one replication group of a storage array.
    Ramen,
    /// All three in one recovery plan, after the hub and a site are lost. Ramen's transport is always direct.
    WorstNight,
    /// A VM and a namespace are scrambled, and a plan restores their recovery points.
    Ransomware,
    /// A site loses power, and a client is served by the other with no one awake.
    Unattended,
}

#[derive(clap::Args)]
struct LabArgs {
    /// Folder for kubeconfigs, examples and the control socket.
    #[arg(long, default_value = ".farshore")]
    dir: PathBuf,
    /// The kind of API server.
    #[arg(long, value_enum, default_value_t = ServerKind::Embedded)]
    engine: ServerKind,
    /// The clusters' distribution. With --engine kube, OpenShift's own control plane runs, from the folder in FARSHORE_PEERS.
    #[arg(long, value_enum, default_value_t = Platform::Kubernetes)]
    platform: Platform,
    /// Number of worker nodes in east and in west.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=20))]
    nodes: u8,
    /// How Ramen's hub reaches east and west. The default is ocm; with all three engines it is direct, because the lab's
    /// Open Cluster Management cannot move to a rebuilt hub.
    #[arg(long, value_enum)]
    transport: Option<ramen::Transport>,
    /// Refresh every ManagedClusterView of a Ramen lab at this interval, in place of the one that it asks for. The real
    /// agent's default is 30.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=3600))]
    view_interval: Option<u64>,
    /// Give a Ramen lab VolSync, and the StorageClasses sc-snapshots and sc-snapshots-local, which have no replication.
    #[arg(long)]
    volsync: bool,
}

fn main() -> ExitCode {
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("error: cannot start the async runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    let code = runtime.block_on(begin());
    // What still runs ends with the process; taking its tasks apart one by one makes those panic
    // that await others.
    std::mem::forget(runtime);
    code
}

async fn begin() -> ExitCode {
    let cli = Cli::parse();
    let filter = tracing_subscriber::EnvFilter::new(&cli.log);
    let stderr = tracing_subscriber::fmt::layer()
        .fmt_fields(logs::OneLine)
        .with_writer(std::io::stderr);
    tracing_subscriber::registry()
        .with(matches!(cli.command, Command::Up { .. }).then(logs::layer))
        .with(stderr.with_filter(filter))
        .init();
    match run(cli.command).await {
        Ok(code) => code,
        Err(error) => {
            eprintln!(
                "error: {}",
                farshore_common::text::lines(&format!("{error:#}"))
            );
            ExitCode::FAILURE
        }
    }
}

async fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Up {
            args,
            profile,
            testudo,
            ramen,
            all,
            bare,
            console,
        } => {
            let engines = Engines {
                site_recovery: all || !(testudo || ramen),
                testudo: all || testudo,
                ramen: all || ramen,
            };
            up(args, profile, engines, bare, console).await
        }
        Command::Demo { mut args, story } => {
            let mut interrupts = Interrupts::listen()?;
            let all = story == Story::WorstNight;
            let engines = Engines {
                site_recovery: all
                    || matches!(
                        story,
                        Story::SiteRecovery | Story::Ransomware | Story::Unattended
                    ),
                testudo: all
                    || matches!(
                        story,
                        Story::Testudo | Story::Ransomware | Story::Unattended
                    ),
                ramen: all || story == Story::Ramen,
            };
            if all {
                // The lab's Open Cluster Management cannot move to another hub.
                args.transport = Some(ramen::Transport::Direct);
            }
            let begun = Instant::now();
            let lab = start(&args, Profile::Quick, engines, false, &mut interrupts).await?;
            let passed = tokio::select! {
                biased;
                () = interrupts.any() => Err(anyhow::anyhow!("interrupted")),
                passed = demo(&lab, story, &args.dir, begun).boxed_local() => passed,
            };
            end(&args, &lab.lab);
            Ok(if passed? {
                ExitCode::SUCCESS
            } else {
                ExitCode::FAILURE
            })
        }
        Command::Fault { dir, what, wire } => {
            let fault = match wire {
                Some(Wire::Wire(arguments)) => control::Fault::Wire(arguments.command()?),
                None => what.join(" ").parse()?,
            };
            println!("{}", control::send(&dir, &fault).await?);
            Ok(ExitCode::SUCCESS)
        }
        Command::Bench {
            what,
            profile,
            vms,
            groups,
            rounds,
            cli,
            keep,
            disk_gib,
            latency,
            engine,
            output,
            instances,
            vrgs,
            transport,
        } => {
            anyhow::ensure!(groups <= vms, "--groups must not be larger than --vms");
            let needs_real_time = latency > 0
                || !engine.is_virtual()
                || matches!(what, Some(Bench::Apiserver | Bench::Memory | Bench::Tools));
            anyhow::ensure!(
                profile.is_quick() || !needs_real_time,
                "--profile {profile} runs in virtual time, so it cannot be combined with --engine kube, --latency, apiserver, memory or tools"
            );
            let scale = site_recovery::bench::scale::Scale {
                vms: vms.into(),
                groups: groups.into(),
            };
            let measure = Box::pin(async {
                match what {
                    None => site_recovery::bench::overview(profile).await?,
                    Some(Bench::Apiserver) => bench::apiserver::run().await?,
                    Some(Bench::SiteRecovery | Bench::Memory) => {
                        let latency = std::time::Duration::from_millis(latency.into());
                        let report = if profile.is_quick() {
                            site_recovery::bench::scale::run(scale, rounds.into(), engine, latency)
                                .await?
                        } else {
                            // In virtual time, every round takes the same.
                            site_recovery::bench::scale::in_virtual_time(scale, 1, profile).await?
                        };
                        match output {
                            Output::Text => print!("{report}"),
                            Output::Json => println!("{:#}", serde_json::json!(report)),
                        }
                    }
                    Some(Bench::Points) => {
                        anyhow::ensure!(
                            !profile.is_quick(),
                            "the benchmark points needs --profile production"
                        );
                        println!(
                            "A point of {vms} VMs with two disks each in {groups} groups, {}:",
                            bench::conditions(profile)
                        );
                        let [held, grouped] = site_recovery::bench::points::run(scale).await?;
                        println!("  single snapshots: {held}\n  group snapshots:  {grouped}");
                    }
                    Some(Bench::Fleet) => {
                        anyhow::ensure!(
                            !profile.is_quick(),
                            "the benchmark fleet needs --profile production"
                        );
                        println!(
                            "A rule protects {vms} VMs of {disk_gib} GiB, {}:",
                            bench::conditions(profile)
                        );
                        let fleet = site_recovery::bench::fleet::run(scale.vms, disk_gib.into());
                        print!("{}", fleet.await?);
                    }
                    Some(Bench::Tools) => {
                        Box::pin(bench_tools::run(scale.vms, rounds.into(), cli, keep)).await?
                    }
                    Some(Bench::Testudo) => testudo::bench::run(instances.into(), profile).await?,
                    Some(Bench::Ramen) => {
                        ramen::bench::run(vrgs.into(), transport, profile).await?
                    }
                    Some(Bench::Plans) => Box::pin(plan::bench::run(transport, profile)).await?,
                }
                anyhow::Ok(())
            });
            // The overview times the lab's start first, and then changes to virtual time itself.
            if profile.is_quick() || what.is_none() {
                measure.await?;
            } else {
                bench::in_virtual_time(measure)?;
            }
            Ok(ExitCode::SUCCESS)
        }
        Command::Completion { shell } => {
            // Not straight to stdout: the generator panics at a broken pipe.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "farshore", &mut script);
            print(String::from_utf8_lossy(&script).trim_end());
            Ok(ExitCode::SUCCESS)
        }
    }
}

async fn up(
    args: LabArgs,
    profile: Profile,
    engines: Engines,
    bare: bool,
    console: Option<u16>,
) -> anyhow::Result<ExitCode> {
    let begun = Instant::now();
    let mut interrupts = Interrupts::listen()?;
    let lab = start(&args, profile, engines, bare, &mut interrupts)
        .await?
        .lab;
    add_easts_class(&lab)
        .await
        .inspect_err(|_| end(&args, &lab))?;
    if let Some(port) = console {
        let url = web_console::install(&lab, port)
            .await
            .inspect_err(|_| end(&args, &lab))?;
        print(&format!(
            "console: {url}\n  login token: {}",
            lab.cluster("hub").token
        ));
    }
    let examples = examples::folder(&args.dir);
    let written = examples::write(&args.dir)
        .with_context(|| format!("cannot write the examples into {}", examples.display()))
        .inspect_err(|_| end(&args, &lab))?;
    let about_examples = if written {
        "has a folder for each engine. Follow its files in the order of their numbers."
    } else {
        "exists already, so none were written. To get them, choose another folder with --dir."
    };
    let apply = |file: PathBuf| format!("apply -f {}", file.display());
    let registration = apply(args.dir.join(testudo::REGISTRATION));
    let policy = apply(examples.join("ramen/1-policy.yaml"));
    let mut next = String::new();
    for (runs, command) in [
        (engines.site_recovery, "get pz,pr,pg,fr,rgs -A"),
        (engines.testudo, registration.as_str()),
        (engines.ramen, policy.as_str()),
    ] {
        if runs {
            next.extend(["\n  kubectl --context hub ", command]);
        }
    }
    print(&format!(
        "lab is ready ({:.2} s)\n  export KUBECONFIG={}{next}\nexamples: {} {about_examples}",
        begun.elapsed().as_secs_f64(),
        args.dir.join("kubeconfig").display(),
        examples.display()
    ));
    interrupts.any().await;
    print("stopping");
    end(&args, &lab);
    print("stopped and cleaned up");
    Ok(ExitCode::SUCCESS)
}

/// Gives west east's class too, because the zone of the examples and a Cluster from the manual map no class.
async fn add_easts_class(lab: &Lab) -> anyhow::Result<()> {
    let class = serde_json::json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": CLASS },
        "provisioner": PROVISIONER, "allowVolumeExpansion": true,
    });
    lab.apply("west", &class).await
}

/// Prints a line. A closed stdout is not an error.
fn print(words: &str) {
    let _ = writeln!(std::io::stdout(), "{words}");
}

/// The programs of all engines: every lab runs whatever is installed in it.
fn programs(dns: &plan::dns::Zone) -> impl Iterator<Item = Program> + use<> {
    let engines = site_recovery::programs()
        .into_iter()
        .chain(testudo::programs())
        .chain(ramen::programs());
    engines.chain([plan::plans::program(dns), web_console::program()])
}

fn process_names() -> PossibleValuesParser {
    let others = programs(&plan::dns::Zone::default())
        .map(|program| program.image)
        .filter(|image| !site_recovery::IMAGES.contains(image));
    PossibleValuesParser::new(site_recovery::IMAGES.into_iter().chain(others).map(short))
}

async fn demo(lab: &CombinedLab, story: Story, dir: &Path, begun: Instant) -> anyhow::Result<bool> {
    match story {
        Story::SiteRecovery => {
            site_recovery::demo::run(lab.site_recovery_user()?.lab, dir, begun).await
        }
        Story::Testudo => testudo::demo::run(lab.testudo_user()?, dir, begun).await,
        Story::Ramen => ramen::demo::run(lab.ramen_user()?, dir, begun).await,
        Story::WorstNight => plan::demo::run(lab, dir, begun).await,
        Story::Ransomware => plan::demo::ransomware::run(lab, dir, begun).await,
        Story::Unattended => Ok(plan::demo::unattended::run(lab, dir, begun).await?.0),
    }
}

async fn start(
    args: &LabArgs,
    profile: Profile,
    engines: Engines,
    bare: bool,
    interrupts: &mut Interrupts,
) -> anyhow::Result<CombinedLab> {
    if control::is_running(&args.dir).await {
        anyhow::bail!(
            "a lab is already running in {}; stop it, or choose another folder with --dir",
            args.dir.display()
        );
    }
    // Those have a snapshot controller of their own.
    if args.volsync && (!engines.ramen || engines.site_recovery || profile != Profile::Quick) {
        anyhow::bail!(
            "--volsync needs a lab for Ramen, without Site Recovery and in the profile quick"
        );
    }
    let shutdown = CancellationToken::new();
    let clock = Clock::system();
    let drawn = farshore_runtime::secret::generate(&clock, "lab")
        .context("reading the system's source of randomness")?;
    let options = LabOptions {
        engine: args.engine,
        platform: args.platform,
        nodes: args.nodes.into(),
        dir: Some(args.dir.clone()),
        clock,
        ..LabOptions::virtual_time(u64::from_str_radix(&drawn[..16], 16)?).with_profile(profile)
    };
    let own = plan::Options {
        transport: args.transport.unwrap_or(match engines == Engines::ALL {
            true => ramen::Transport::Direct,
            false => ramen::Transport::Ocm,
        }),
        bare,
        plans: engines.site_recovery && engines.testudo && !bare,
    };
    let started = tokio::select! {
        biased;
        () = interrupts.any() => Err(anyhow::anyhow!("interrupted")),
        started = CombinedLab::start(options, engines, own, shutdown.clone()) => started.context("the lab could not start"),
    };
    let combined = started.inspect_err(|_| {
        shutdown.cancel();
        clean(args);
    })?;
    if let Some(user) = &combined.ramen {
        let interval = args.view_interval.map(std::time::Duration::from_secs);
        user.ramen.set(|knobs| knobs.view_interval = interval);
        for site in ramen::SITES.into_iter().filter(|_| args.volsync) {
            user.ramen.install_snapshots(&combined.lab, site).await?;
            user.ramen.install_volsync(&combined.lab, site).await?;
        }
    }
    let lab = &combined.lab;
    lab.processes.add(programs(&combined.dns));
    tokio::spawn(control::serve(
        lab.clone(),
        control::socket(&args.dir),
        shutdown,
    ));
    Ok(combined)
}

/// Ends the lab and removes what it wrote.
fn end(args: &LabArgs, lab: &Lab) {
    lab.stop();
    clean(args);
}

fn clean(args: &LabArgs) {
    for name in [
        "kubeconfig",
        "hub.kubeconfig",
        "east.kubeconfig",
        "west.kubeconfig",
        "zone-east.kubeconfig",
        "zone-west.kubeconfig",
        testudo::REGISTRATION,
        ramen::VALUES,
        "control.sock",
    ] {
        let _ = std::fs::remove_file(args.dir.join(name));
    }
    examples::remove(&args.dir);
    // Only if it is empty: it may hold files of the user.
    let _ = std::fs::remove_dir(&args.dir);
}

/// SIGINT and SIGTERM, listened to from the beginning: one that comes between two waits is not lost.
struct Interrupts {
    interrupt: Signal,
    terminate: Signal,
}

impl Interrupts {
    fn listen() -> anyhow::Result<Self> {
        let listen = |kind| signal(kind).context("listening to signals");
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Resolves when one of them has come.
    async fn any(&mut self) {
        tokio::select! {
            biased;
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}
