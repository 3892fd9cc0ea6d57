//! The parts of `verify`. They use the build of the tests.

use anyhow::{Context, Result, ensure};

use super::part::{Part, UPSTREAM_CRDS, VELERO};
use super::shell::Shell;
use crate::command::run;

/// Those in real time come first: they are the ones that the machine and its programs can fail.
pub(super) const PARTS: &[Part] = &[
    Part::new(
        "differential",
        "the recorded requests and kubectl sessions, against a real API server",
        differential,
    )
    .tools(&["kubectl", "curl"]),
    Part::new(
        "scenarios",
        "the scenarios about an API server's behaviour, on real ones",
        |shell| shell.on_real_servers(ABOUT_THE_SERVER, 0, 1),
    )
    .tools(&["kubectl", "bsdutils"]),
    Part::new(
        "upstream-crds",
        "one failover for each engine on real API servers, with the peers' real CRDs",
        upstream_crds,
    )
    .tools(&["kubectl"])
    .peer(UPSTREAM_CRDS),
    Part::new(
        "velero",
        "the same Backups and Restores with the simulated Velero and the real one",
        velero,
    )
    .tools(&["minio", "iproute2"])
    .peer(VELERO),
    Part::new(
        "flux",
        "a failover and a failback under Flux's controllers and Sealed Secrets",
        flux,
    )
    .tools(&["kubectl", "jq", "busybox-static", "iproute2"])
    .peer("FARSHORE_PEERS/helm-controller"),
    Part::new(
        "openshift",
        "the guide to OpenShift, the tutorial and each engine's life on OpenShift's control plane",
        openshift,
    )
    .peer("FARSHORE_PEERS/openshift/kube-apiserver"),
    Part::new(
        "applications",
        "a folder of applications is protected, tested, failed over and failed back",
        applications,
    )
    .peer(APPLICATIONS),
    Part::new("browser", "every test of the console in Chromium", browser)
        .tools(&["kubectl", "chromium", "curl", "openssl"]),
    Part::new("demos", "the demos that the gate does not run", |shell| {
        shell.demos(
            "embedded",
            &[
                "testudo",
                "ramen",
                "worst-night",
                "ransomware",
                "unattended",
            ],
        )
    }),
    Part::new(
        "e2e-drbd",
        "the node agent on a real kernel, in two virtual machines",
        |shell| run(&mut shell.cargo("xtask e2e-drbd")),
    )
    .tools(&[
        "drbd-utils",
        "qemu-system-x86",
        "busybox-static",
        "cpio",
        "kmod",
        "nftables",
        "binutils",
    ]),
    Part::new(
        "volumes",
        "the node agent on real loop devices, device nodes and mounts; needs root",
        |shell| shell.tests(&["volumes::"], &["--include-ignored"]),
    )
    .tools(&["e2fsprogs"]),
    Part::new(
        "monitoring",
        "a real Prometheus scrapes the lab, alerts, and has data for every dashboard",
        |shell| shell.tests(&["monitoring::"], &["--include-ignored"]),
    )
    .tools(&["prometheus", "amtool"]),
    Part::new(
        "pairs",
        "each operation of an engine during each other",
        |shell| shell.tests(&["pairs::"], &["--include-ignored", "--skip=a_sample"]),
    ),
    Part::new(
        "production",
        "each engine's life, and the predictions, in the profile production",
        |shell| {
            shell.tests(
                &["production::", "life::", "prediction::"],
                &["--include-ignored"],
            )
        },
    ),
    Part::new(
        "crash-points",
        "a fixed sample of each simulation's crash points",
        |shell| shell.simulate("dev", &CRASH_POINTS),
    ),
    Part::new(
        "seeds",
        "the seeds after the gate's, of each simulation",
        |shell| shell.simulate("dev", &SEEDS),
    ),
    Part::new("model", "every scope of the witness's model", |shell| {
        run(&mut shell.cargo(crate::mutants::MODEL))
    }),
    Part::new(
        "upgrade",
        "today's operators on the state that each release has stored, also if they die at each write of a migration",
        upgrade,
    )
    .tools(&["kubectl"]),
    Part::new(
        "install",
        "the CLIs and the lab install from the packaged crates",
        super::install::from_packages,
    ),
    Part::new(
        "licenses",
        "every crate has an allowed licence, and comes from crates.io",
        licenses,
    ),
    Part::new(
        "platforms",
        "the workspace type-checks for macOS and Linux on arm64, and the CLIs for Windows",
        super::platforms::check,
    )
    .tools(&["rust-src"]),
    Part::new(
        "workflows",
        "actionlint accepts the GitHub workflows",
        |shell| run(&mut shell.command("actionlint")),
    )
    .tools(&["actionlint", "shellcheck"]),
];

const APPLICATIONS: &str = "FARSHORE_APPLICATIONS";

/// Webhooks, validation rules, finalizers, garbage collection, permissions, and the servers' own processes.
const ABOUT_THE_SERVER: &[&str] = &[
    "scenarios::admission::",
    "scenarios::deletions::",
    "scenarios::rights::",
    "scenarios::zone::a_manual_edit_of_a_kind_is_reverted",
    "scenarios::zone::a_zone_of_one_or_three_clusters_is_refused",
    "testudo::admission::",
    "engine::a_stopped_lab_leaves_no_process_and_no_folder",
    "engine::the_servers_of_a_killed_lab_die_and_the_next_lab_cleans_up",
];

/// The main failover scenario of each engine.
const FAILOVERS: [&str; 3] = [
    "scenarios::failover::a_group_moves_to_the_other_site_and_back_without_losing_a_block",
    "testudo::story::the_demo_passes_its_checks",
    "ramen::story::the_demo_passes_its_checks_through_open_cluster_management",
];

/// The manual's commands, and a loss of a site in which the data is checked.
const ON_OPENSHIFT: [&str; 3] = [
    "openshift::the_guide_installs_all_engines",
    "openshift::a_namespaces_administrator",
    "combined::each_engine_fails_over_its_workload_when_east_is_lost",
];

/// The points are numbered in a mixed order, so a range has all flows and faults.
const CRASH_POINTS: [&str; 5] = [
    "--every-moment --once --seeds 0..100",
    "--story testudo --every-moment --once --seeds 0..50",
    "--story ramen --every-moment --once --seeds 0..100",
    "--story worst-night --every-moment --once --seeds 0..10",
    "--story ransomware --every-moment --once --seeds 0..10",
];

const SEEDS: [&str; 6] = [
    "--once --seeds 12..60",
    // On OpenShift.
    "--once --seeds 1000..1006",
    "--story testudo --once --seeds 8..24",
    "--story ramen --once --seeds 12..36",
    "--story worst-night --seeds 0..3",
    "--story ransomware --seeds 0..2",
];

fn upgrade(shell: &mut Shell) -> Result<()> {
    let tests = ["upgrade::", "one_hub::"];
    shell.tests(&tests, &["--include-ignored"])?;
    shell.set("FARSHORE_CRASH_MIGRATIONS", "1");
    shell.tests(&tests, &["--ignored"])
}

fn differential(shell: &mut Shell) -> Result<()> {
    shell.kube_assets()?;
    shell.tests(&["differential::", "sessions::"], &["--include-ignored"])
}

fn velero(shell: &mut Shell) -> Result<()> {
    shell.pass_folder("FARSHORE_PEERS")?;
    shell.pass_folder(UPSTREAM_CRDS)?;
    shell.kube_assets()?;
    shell.tests(&["comparison::"], &["--include-ignored"])
}

fn flux(shell: &mut Shell) -> Result<()> {
    shell.pass_folder("FARSHORE_PEERS")?;
    shell.kube_assets()?;
    let lab = shell.built("dev", "farshore")?;
    shell.put_on_path(lab.parent().context("the lab has no folder")?.into())?;
    run(&mut shell.command("testing/flux/run"))
}

fn openshift(shell: &mut Shell) -> Result<()> {
    shell.pass_folder("FARSHORE_PEERS")?;
    let oc = std::path::absolute(std::env::var("FARSHORE_PEERS")?)?.join("oc");
    ensure!(oc.is_file(), "{} is missing", oc.display());
    shell.set("KUBECTL", oc);
    shell.set("FARSHORE_PLATFORM", "openshift");
    shell.on_real_servers(&ON_OPENSHIFT, 0, 1)
}

fn applications(shell: &mut Shell) -> Result<()> {
    shell.pass_folder(APPLICATIONS)?;
    shell.tests(&["applications::"], &["--ignored", "--nocapture"])
}

fn upstream_crds(shell: &mut Shell) -> Result<()> {
    shell.pass_folder(UPSTREAM_CRDS)?;
    shell.on_real_servers(&FAILOVERS, 0, 1)
}

fn browser(shell: &mut Shell) -> Result<()> {
    shell.kube_assets()?;
    // The program embeds the pages.
    run(&mut shell.command("hack/pages"))?;
    shell.set("FARSHORE", shell.built("dev", "farshore")?);
    run(shell.command("npm").args(["--prefix", "ui", "test"]))
}

fn licenses(shell: &mut Shell) -> Result<()> {
    let place = tempfile::tempdir()?;
    let prefix = place.path().join("conda");
    let create = "create --yes --quiet --channel conda-forge cargo-deny=0.19 --prefix";
    run(shell
        .command("micromamba")
        .args(create.split(' '))
        .arg(&prefix))?;
    let check = "--workspace --locked check licenses sources";
    run(shell
        .command(prefix.join("bin/cargo-deny"))
        .args(check.split(' ')))
}
