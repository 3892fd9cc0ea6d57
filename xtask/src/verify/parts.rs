//! What each part runs.

use anyhow::{Context, Result};

use super::Part;
use super::shell::Shell;
use crate::command::{run, run_each};

const UPSTREAM_CRDS: &str = "FARSHORE_UPSTREAM_CRDS";
const VELERO: &str = "FARSHORE_PEERS/velero";

pub(super) const PARTS: &[Part] = &[
    Part {
        name: "differential",
        about: "the recorded requests and kubectl sessions, against a real API server",
        tools: &["kubectl", "curl"],
        peer: None,
        run: differential,
    },
    Part {
        name: "scenarios",
        about: "every scenario of the three engines and of the CLIs, on real API servers",
        tools: &["kubectl", "bsdutils"],
        peer: None,
        run: scenarios,
    },
    Part {
        name: "upstream-crds",
        about: "the peers' real CRDs from FARSHORE_UPSTREAM_CRDS: every scenario on embedded API servers, one failover per engine on real ones",
        tools: &["kubectl"],
        peer: Some(UPSTREAM_CRDS),
        run: upstream_crds,
    },
    Part {
        name: "velero",
        about: "the same Backups and Restores with the simulated Velero and the real one from FARSHORE_PEERS",
        tools: &["minio", "iproute2"],
        peer: Some(VELERO),
        run: velero,
    },
    Part {
        name: "crash-points",
        about: "the simulation of each engine and of the worst night, with a fault at every write and in every state",
        tools: &[],
        peer: None,
        run: crash_points,
    },
    Part {
        name: "seeds",
        about: "1,500 seeds of Site Recovery, 150 each of Testudo and Ramen, and 64 of the worst night, each run twice",
        tools: &[],
        peer: None,
        run: seeds,
    },
    Part {
        name: "mutations",
        about: "the simulation detects every fault in testing/mutations",
        tools: &[],
        peer: None,
        run: mutations,
    },
    Part {
        name: "browser",
        about: "every test of the console in Chromium",
        tools: &["kubectl", "chromium", "curl", "openssl"],
        peer: None,
        run: browser,
    },
    Part {
        name: "demos",
        about: "the demo of each engine, on embedded and on real API servers",
        tools: &[],
        peer: None,
        run: demos,
    },
    Part {
        name: "e2e-drbd",
        about: "the node agent on a real kernel, in two virtual machines",
        tools: &[
            "drbd-utils",
            "qemu-system-x86",
            "busybox-static",
            "cpio",
            "kmod",
            "nftables",
            "binutils",
        ],
        peer: None,
        run: |shell| run(&mut shell.command(shell.release("farshore-e2e-drbd")?)),
    },
    Part {
        name: "volumes",
        about: "the node agent on real loop devices, device nodes and mounts; needs root",
        tools: &["e2fsprogs"],
        peer: None,
        run: |shell| shell.tests(&["volumes::"], &["--include-ignored"]),
    },
    Part {
        name: "monitoring",
        about: "a real Prometheus scrapes the lab, alerts while the link is cut, and has data for every dashboard",
        tools: &["prometheus"],
        peer: None,
        run: |shell| shell.tests(&["monitoring::"], &["--include-ignored"]),
    },
    Part {
        name: "upgrade",
        about: "today's operators on the state that each release has stored",
        tools: &["kubectl"],
        peer: None,
        run: |shell| shell.tests(&["upgrade::"], &[]),
    },
    Part {
        name: "install",
        about: "the CLIs and the lab install from the packaged crates and from Git, and run in an empty folder",
        tools: &[],
        peer: None,
        run: super::install::check,
    },
    Part {
        name: "licenses",
        about: "every crate has an allowed licence, and comes from crates.io",
        tools: &[],
        peer: None,
        run: licenses,
    },
    Part {
        name: "dist",
        about: "cargo xtask dist makes a release, with images whose programs start",
        tools: &["buildah", "mmdebstrap"],
        peer: None,
        run: dist,
    },
    Part {
        name: "bed",
        about: "Site Recovery on the test bed: its story, slow clusters, a lost hub, and an upgrade from 0.1.0",
        tools: &[],
        peer: None,
        run: |shell| bed(shell, &SITE_RECOVERY_STORIES),
    },
    Part {
        name: "bed-testudo",
        about: "Testudo's story on the test bed, with real Velero from FARSHORE_PEERS",
        tools: &[],
        peer: Some(VELERO),
        run: |shell| bed(shell, &["testudo"]),
    },
    Part {
        name: "bed-ramen",
        about: "Ramen's story on the test bed, with real OCM, csi-addons and Velero, and the original, from FARSHORE_PEERS",
        tools: &["curl"],
        peer: Some("FARSHORE_PEERS/ramen"),
        run: |shell| bed(shell, &["ramen"]),
    },
];

/// The lab's scenarios of Site Recovery, Testudo and Ramen.
const ENGINES: [&str; 3] = ["scenarios::", "testudo::", "ramen::"];

/// The main failover scenario of each engine.
const FAILOVERS: [&str; 3] = [
    "scenarios::failover::a_group_moves_to_the_other_site_and_back_without_losing_a_block",
    "testudo::story::the_demo_passes_its_checks",
    "ramen::story::the_demo_passes_its_checks_through_open_cluster_management",
];

fn differential(shell: &mut Shell) -> Result<()> {
    shell.kube_assets()?;
    shell.tests(&["differential::", "sessions::"], &["--include-ignored"])
}

fn scenarios(shell: &mut Shell) -> Result<()> {
    let others = ["engine::", "tools::", "quickstart::", "runbook::", "helm::"];
    on_real_servers(shell, &[&ENGINES[..], &others].concat())
}

/// Tests run in their crate's folder, so they get the absolute path.
fn pass_folder(shell: &mut Shell, variable: &'static str) -> Result<()> {
    let folder = std::env::var(variable).context(variable)?;
    let absolute = std::fs::canonicalize(&folder);
    let absolute = absolute.with_context(|| format!("{variable}={folder}"))?;
    shell.set(variable, absolute);
    Ok(())
}

fn velero(shell: &mut Shell) -> Result<()> {
    pass_folder(shell, "FARSHORE_PEERS")?;
    pass_folder(shell, UPSTREAM_CRDS)?;
    shell.kube_assets()?;
    shell.tests(&["comparison::"], &["--include-ignored"])
}

fn upstream_crds(shell: &mut Shell) -> Result<()> {
    pass_folder(shell, UPSTREAM_CRDS)?;
    // `scenarios` covers real API servers; every scenario on both takes hours.
    let embedded = shell.tests(&ENGINES, &["--skip=upgrade::"]);
    embedded.and(on_real_servers(shell, &FAILOVERS))
}

fn on_real_servers(shell: &mut Shell, filters: &[&str]) -> Result<()> {
    shell.kube_assets()?;
    shell.set("FARSHORE_ENGINE", "kube");
    // Each test has three control planes of its own; with more than one test for each core, they miss their deadlines.
    let threads = format!("--test-threads={}", std::thread::available_parallelism()?);
    // The recordings of a release load only into embedded API servers.
    let skip = ["--skip=in_virtual_time", "--skip=upgrade::"];
    let options = [&skip[..], &["--include-ignored", &threads]].concat();
    shell.tests(filters, &options)
}

fn crash_points(shell: &mut Shell) -> Result<()> {
    simulate(
        shell,
        &[
            "--every-moment --once",
            "--story testudo --every-moment --once",
            "--story ramen --every-moment --once",
            "--story worst-night --every-moment --once",
        ],
    )
}

fn seeds(shell: &mut Shell) -> Result<()> {
    simulate(
        shell,
        &[
            "--seeds 0..1500",
            "--story testudo --seeds 0..150",
            "--story ramen --seeds 0..150",
            "--story worst-night --seeds 0..64",
        ],
    )
}

fn simulate(shell: &Shell, runs: &[&str]) -> Result<()> {
    let program = shell.release("farshore-sim")?;
    run_each(runs.iter().map(|words| {
        let mut command = shell.command(&program);
        command.args(words.split(' '));
        command
    }))
}

fn mutations(_: &mut Shell) -> Result<()> {
    crate::mutants::check(&[])
}

fn browser(shell: &mut Shell) -> Result<()> {
    shell.kube_assets()?;
    let npm = |shell: &Shell, words: &[&str]| {
        run(shell.command("npm").args(["--prefix", "ui"]).args(words))
    };
    npm(shell, &["ci", "--no-audit", "--no-fund"])?;
    // The program embeds the pages.
    npm(shell, &["run", "build"])?;
    shell.set("FARSHORE", shell.release("farshore")?);
    npm(shell, &["test"])
}

fn demos(shell: &mut Shell) -> Result<()> {
    shell.kube_assets()?;
    let place = tempfile::tempdir()?;
    let mut demos = Vec::new();
    for engine in ["embedded", "kube"] {
        for story in ["site-recovery", "testudo", "ramen", "worst-night"] {
            // As the README has it: the lab must build with its own features alone.
            let mut demo = shell.cargo("run --locked --");
            demo.args(["demo", "--story", story, "--engine", engine, "--dir"]);
            demo.arg(place.path().join(format!("{story}-{engine}")));
            demos.push(demo);
        }
    }
    run_each(demos)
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

fn dist(shell: &mut Shell) -> Result<()> {
    let with_helm = shell.kube_assets()?;
    shell.put_on_path(with_helm)?;
    let place = tempfile::tempdir()?;
    let (base, out) = (place.path().join("base.tar"), place.path().join("dist"));
    // A base that needs no registry.
    let mut mmdebstrap = shell.command("mmdebstrap");
    run(mmdebstrap
        .args(["--quiet", "--variant=apt", "bookworm"])
        .arg(&base))?;
    let mut dist = shell.cargo("xtask dist --url https://git.example/farshore");
    run(dist.arg("--base").arg(base).arg("--out").arg(&out))?;
    let mut check = shell.command("sha256sum");
    run(check.args(["--check", "SHA256SUMS"]).current_dir(out))
}

const SITE_RECOVERY_STORIES: [&str; 4] = [
    "site-recovery",
    "site-recovery --slow",
    "site-recovery --worst-night",
    "site-recovery --upgrade",
];

fn bed(shell: &mut Shell, stories: &[&str]) -> Result<()> {
    // `Shell::command` clears this variable, and Ramen's bed does not start without it.
    if let Some(folder) = std::env::var_os(UPSTREAM_CRDS) {
        shell.set(UPSTREAM_CRDS, std::path::absolute(folder)?);
    }
    let test = |story| shell.cargo(&format!("run --quiet -p farshore-bed -- test {story}"));
    run_each(stories.iter().map(test))
}
