//! `farshore`: the lab. Three clusters, their simulators and every operator on one machine.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context;
use clap::{Parser, Subcommand};
use farshore_lab::engine::Engine;
use farshore_lab::faults::Words;
use farshore_lab::lab::{Lab, LabOptions};
use farshore_lab::{
    bench, bench_api, bench_memory, control, demo, drbd, logs, ramen, sim, testudo, web_console,
};
use farshore_runtime::Clock;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tracing_subscriber::prelude::*;

/// A lab of a thousand VMs spends a third of its time in the system's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[derive(Parser)]
#[command(
    name = "farshore",
    version,
    about = "Disaster recovery for Kubernetes, on three clusters inside one process"
)]
struct Cli {
    /// What the processes log to stderr, as in RUST_LOG.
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
    /// Start the lab and keep it running until Ctrl-C; drive it with kubectl from another terminal.
    Up {
        #[command(flatten)]
        place: Place,
        /// A lab for Testudo, with Velero and an object store, in place of one for Site Recovery.
        #[arg(long)]
        testudo: bool,
        /// A lab for Ramen, with a replicating storage array, object stores and GitOps.
        #[arg(long, conflicts_with = "testudo")]
        ramen: bool,
        /// Leave the zone controller or the operators of Testudo or Ramen out, to install them yourself as docs/install.md says.
        #[arg(long)]
        bare: bool,
        /// Serve the web console on this loopback port, and print a token to log in with.
        #[arg(long, value_name = "PORT", num_args = 0..=1, require_equals = true, default_missing_value = "8480")]
        console: Option<u16>,
    },
    /// Tell a story: protect a workload, move it to the other site, move it back.
    Demo {
        #[command(flatten)]
        place: Place,
        /// Which one.
        #[arg(long, value_enum, default_value_t = Story::SiteRecovery)]
        story: Story,
    },
    /// Inject a fault into a running lab.
    #[command(disable_help_subcommand = true)]
    Fault {
        /// Folder of the lab.
        #[arg(long, default_value = ".farshore", global = true)]
        dir: PathBuf,
        /// `<cluster> down|up`, `link cut|heal`, `node <cluster>/<node> down|up`, `restart <process>`, `slow <cluster> <ms>`.
        ///
        /// A process is named by its image: `tsr-manager`, `protectionzone`, `workload-manager`, `drbd-node-agent`. It
        /// starts again by itself. `slow <cluster> 0` takes the delay away.
        ///
        /// A Testudo lab has `store down|up`, and the processes `testudo-operator`, `velero` and `node-agent`. A Ramen
        /// lab has `store down|up`, and the processes `ramen-hub` and `ramen-dr-cluster`.
        #[arg(num_args = 0..)]
        what: Vec<String>,
        #[command(subcommand)]
        wire: Option<Wire>,
    },
    /// Print figures: start time, API writes of a failover, writes of an idle lab.
    Bench {
        /// `apiserver`: the API servers of both engines side by side; wants KUBEBUILDER_ASSETS.
        /// `site-recovery`: many VMs in one zone and one group, in virtual time, and then `memory`: the same in real
        /// time, with each process as a program of its own. `testudo`: many instances with a one-minute schedule.
        /// `ramen`: many applications in one global group, and their failover.
        #[arg(value_enum)]
        what: Option<Bench>,
        /// Number of VMs. Each disk takes one of a zone's 1001 ports.
        #[arg(long, default_value_t = 1000)]
        vms: usize,
        /// Number of Testudo's instances.
        #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(1..))]
        instances: u16,
        /// Number of Ramen's VolumeReplicationGroups on each site.
        #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u16).range(1..))]
        vrgs: u16,
        /// How Ramen's hub reaches east and west.
        #[arg(long, value_enum, default_value_t = ramen::Transport::Ocm)]
        transport: ramen::Transport,
    },
}

/// The fault that has options.
#[derive(Subcommand)]
enum Wire {
    /// Let requests of the lab's processes to its API servers suffer: late, lost, refused, unanswered.
    ///
    /// Only Farshore's processes are hit; kubectl and the lab's own parts are not. Several faults
    /// can be in force at once. Each ends by itself.
    Wire(Words),
}

/// What can be measured beside the lab as a whole.
#[derive(Clone, Copy, clap::ValueEnum)]
enum Bench {
    Apiserver,
    SiteRecovery,
    Memory,
    Testudo,
    Ramen,
}

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
enum Story {
    /// Virtual machines, replicated by DRBD.
    SiteRecovery,
    /// A namespace, copied by Velero on a schedule.
    Testudo,
    /// Applications that share one replication group of a storage array.
    Ramen,
}

#[derive(clap::Args)]
struct Place {
    /// Folder for kubeconfigs and the control socket.
    #[arg(long, default_value = ".farshore")]
    dir: PathBuf,
    /// The API servers.
    #[arg(long, value_enum, default_value_t = Engine::Embedded)]
    engine: Engine,
    /// Worker nodes of each workload cluster.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=20))]
    nodes: u8,
    /// How Ramen's hub reaches east and west.
    #[arg(long, value_enum, default_value_t = ramen::Transport::Ocm)]
    transport: ramen::Transport,
}

fn main() -> ExitCode {
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("error: starting the threads of this program: {error}");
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
            place,
            testudo,
            ramen,
            bare,
            console,
        } => {
            let story = match (testudo, ramen) {
                (true, _) => Story::Testudo,
                (_, true) => Story::Ramen,
                _ => Story::SiteRecovery,
            };
            up(place, story, bare, console).await
        }
        Command::Demo { place, story } => {
            let begun = tokio::time::Instant::now();
            let mut interrupts = Interrupts::listen()?;
            let lab = start(&place, story, false, &mut interrupts).await?;
            let telling = match story {
                Story::SiteRecovery => demo::run(&lab, &place.dir, begun),
                Story::Testudo => testudo::demo::run(lab.clone(), &place.dir, begun),
                Story::Ramen => ramen::demo::run(lab.clone(), &place.dir, begun),
            };
            let told = tokio::select! {
                biased;
                () = interrupts.any() => Err(anyhow::anyhow!("interrupted")),
                told = telling => told,
            };
            end(&place, &lab);
            Ok(if told? {
                ExitCode::SUCCESS
            } else {
                ExitCode::FAILURE
            })
        }
        Command::Fault { dir, what, wire } => {
            let fault = match wire {
                Some(Wire::Wire(words)) => control::Fault::Wire(words.order()?),
                None => what.join(" ").parse()?,
            };
            println!("{}", control::send(&dir, &fault).await?);
            Ok(ExitCode::SUCCESS)
        }
        Command::Bench {
            what,
            vms,
            instances,
            vrgs,
            transport,
        } => {
            match what {
                None => bench::run().await?,
                Some(Bench::Apiserver) => bench_api::run().await?,
                Some(Bench::SiteRecovery) => {
                    bench::scale(vms)?;
                    bench_memory::run(vms).await?;
                }
                Some(Bench::Testudo) => testudo::bench::run(instances.into()).await?,
                Some(Bench::Ramen) => ramen::bench::run(vrgs.into(), transport).await?,
                Some(Bench::Memory) => bench_memory::run(vms).await?,
            }
            Ok(ExitCode::SUCCESS)
        }
    }
}

async fn up(
    place: Place,
    story: Story,
    bare: bool,
    console: Option<u16>,
) -> anyhow::Result<ExitCode> {
    let begun = tokio::time::Instant::now();
    let mut interrupts = Interrupts::listen()?;
    let lab = start(&place, story, bare, &mut interrupts).await?;
    if let Some(port) = console {
        let url = web_console::install(&lab, port)
            .await
            .inspect_err(|_| end(&place, &lab))?;
        say(&format!(
            "console: {url}\n  login token: {}",
            lab.cluster("hub").token
        ));
    }
    let next = match story {
        Story::Testudo => format!(
            "apply -f {}",
            place.dir.join(testudo::REGISTRATION).display()
        ),
        Story::Ramen => "apply -f examples/ramen/1-policy.yaml".into(),
        Story::SiteRecovery => "get pz,pr,pg,fr,rgs -A".into(),
    };
    say(&format!(
        "lab is ready ({:.2} s)\n  export KUBECONFIG={}\n  kubectl --context hub {next}",
        begun.elapsed().as_secs_f64(),
        place.dir.join("kubeconfig").display()
    ));
    interrupts.any().await;
    say("stopping");
    end(&place, &lab);
    say("stopped; nothing of this lab is left");
    Ok(ExitCode::SUCCESS)
}

/// Tells whoever listens; one who has gone is no reason to fail.
fn say(words: &str) {
    let _ = writeln!(std::io::stdout(), "{words}");
}

async fn start(
    place: &Place,
    story: Story,
    bare: bool,
    interrupts: &mut Interrupts,
) -> anyhow::Result<Arc<Lab>> {
    if control::answers(&place.dir).await {
        anyhow::bail!(
            "a lab runs in {} already; stop it, or choose another folder with --dir",
            place.dir.display()
        );
    }
    let shutdown = CancellationToken::new();
    let clock = Clock::system();
    let drawn = farshore_runtime::secret::generate(&clock, "lab")
        .context("reading the system's source of randomness")?;
    let options = LabOptions {
        engine: place.engine,
        nodes: place.nodes.into(),
        dir: Some(place.dir.clone()),
        timings: sim::Timings::default(),
        drbd: drbd::Options::default(),
        clock,
        seed: u64::from_str_radix(&drawn[..16], 16)?,
        webhooks: true,
    };
    let begin = if story == Story::Testudo {
        let testudo = testudo::Options {
            operator: !bare,
            ..Default::default()
        };
        Lab::with_testudo(options, testudo, shutdown.clone())
    } else if story == Story::Ramen {
        let ramen = ramen::Options {
            transport: place.transport,
            operators: !bare,
            ..Default::default()
        };
        Lab::with_ramen(options, ramen, shutdown.clone())
    } else if bare {
        Lab::bare(options, shutdown.clone())
    } else {
        Lab::start(options, shutdown.clone())
    };
    let started = tokio::select! {
        biased;
        () = interrupts.any() => Err(anyhow::anyhow!("interrupted")),
        started = begin => started.context("the lab could not start"),
    };
    let lab = match started {
        Ok(lab) => Arc::new(lab),
        Err(error) => {
            shutdown.cancel();
            clean(place);
            return Err(error);
        }
    };
    tokio::spawn(control::serve(
        lab.clone(),
        control::socket(&place.dir),
        shutdown,
    ));
    Ok(lab)
}

/// Ends the lab and removes what it wrote.
fn end(place: &Place, lab: &Lab) {
    lab.stop();
    clean(place);
}

fn clean(place: &Place) {
    for name in [
        "kubeconfig",
        "hub.kubeconfig",
        "east.kubeconfig",
        "west.kubeconfig",
        "zone-east.kubeconfig",
        "zone-west.kubeconfig",
        testudo::REGISTRATION,
        "control.sock",
    ] {
        let _ = std::fs::remove_file(place.dir.join(name));
    }
    // Only if it is empty: it may hold files of the user.
    let _ = std::fs::remove_dir(&place.dir);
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
