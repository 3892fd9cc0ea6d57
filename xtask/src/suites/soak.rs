//! The parts of `soak`.

use anyhow::{Context, Result};

use super::part::{Part, UPSTREAM_CRDS, VELERO};
use super::shell::Shell;
use crate::command::run;
use crate::mutants;

const CLI_TOOLS: &[&str] = &["kubectl", "bsdutils"];
const SITE_RECOVERY: &str = "scenarios::";
const TESTUDO: &str = "testudo::";
const RAMEN: &str = "ramen::";
const CLIS: &[&str] = &["engine::", "tools::", "quickstart::", "runbook::", "helm::"];

pub(super) const PARTS: &[Part] = &[
    Part::new(
        "scenarios/site-recovery-1",
        "a quarter of Site Recovery's scenarios on real API servers",
        |shell| shell.on_real_servers(&[SITE_RECOVERY], 0, 4),
    )
    .tools(CLI_TOOLS),
    Part::new(
        "scenarios/site-recovery-2",
        "a quarter of Site Recovery's scenarios on real API servers",
        |shell| shell.on_real_servers(&[SITE_RECOVERY], 1, 4),
    )
    .tools(CLI_TOOLS),
    Part::new(
        "scenarios/site-recovery-3",
        "a quarter of Site Recovery's scenarios on real API servers",
        |shell| shell.on_real_servers(&[SITE_RECOVERY], 2, 4),
    )
    .tools(CLI_TOOLS),
    Part::new(
        "scenarios/site-recovery-4",
        "a quarter of Site Recovery's scenarios on real API servers",
        |shell| shell.on_real_servers(&[SITE_RECOVERY], 3, 4),
    )
    .tools(CLI_TOOLS),
    Part::new(
        "scenarios/testudo-1",
        "a third of Testudo's scenarios on real API servers",
        |shell| shell.on_real_servers(&[TESTUDO], 0, 3),
    )
    .tools(CLI_TOOLS),
    Part::new(
        "scenarios/testudo-2",
        "a third of Testudo's scenarios on real API servers",
        |shell| shell.on_real_servers(&[TESTUDO], 1, 3),
    )
    .tools(CLI_TOOLS),
    Part::new(
        "scenarios/testudo-3",
        "a third of Testudo's scenarios on real API servers",
        |shell| shell.on_real_servers(&[TESTUDO], 2, 3),
    )
    .tools(CLI_TOOLS),
    Part::new(
        "scenarios/ramen",
        "Ramen's scenarios on real API servers",
        |shell| shell.on_real_servers(&[RAMEN], 0, 1),
    )
    .tools(CLI_TOOLS),
    Part::new(
        "scenarios/clis",
        "the CLIs' scenarios on real API servers",
        |shell| shell.on_real_servers(CLIS, 0, 1),
    )
    .tools(CLI_TOOLS),
    Part::new(
        "upstream-crds",
        "every scenario on embedded API servers, with the peers' real CRDs",
        upstream_crds,
    )
    .tools(&["kubectl"])
    .peer(UPSTREAM_CRDS),
    Part::new(
        "crash-points/engines",
        "each engine's simulation, with a fault at every write and in every state",
        |shell| shell.simulate("release", &CRASH_POINTS),
    ),
    Part::new(
        "crash-points/night-1",
        "the same for the worst night: its first 500 points",
        |shell| night(shell, "0..500"),
    ),
    Part::new(
        "crash-points/night-2",
        "the same for the worst night: its other points",
        |shell| night(shell, "500..1000000"),
    ),
    Part::new(
        "crash-points/ransomware",
        "the same for a recovery point, its test and its restore",
        |shell| shell.simulate("release", &["--story ransomware --every-moment --once"]),
    ),
    Part::new(
        "power-cuts/vms",
        "a power cut at every state of each of Site Recovery's activities",
        |shell| power_cuts(shell, "--flow vms-"),
    ),
    Part::new(
        "power-cuts/witness",
        "the same with an automatic witness",
        |shell| power_cuts(shell, "--flow witness-"),
    ),
    Part::new("power-cuts/plan", "the same for a plan's runs", |shell| {
        power_cuts(shell, "--flow plan-")
    }),
    Part::new(
        "power-cuts/automatic",
        "the same for the runs of an automatic plan",
        |shell| power_cuts(shell, "--flow automatic-"),
    ),
    Part::new(
        "power-cuts/others",
        "the same for Testudo's and Ramen's operations",
        |shell| power_cuts(shell, "--flow testudo- --flow ramen-"),
    ),
    Part::new(
        "seeds/site-recovery",
        "1,500 seeds, each run twice",
        |shell| shell.simulate("release", &["--seeds 0..1500"]),
    ),
    Part::new(
        "seeds/others",
        "150 seeds each of Testudo and Ramen, 64 of the worst night and 32 of ransomware, each run twice",
        |shell| shell.simulate("release", &OTHER_SEEDS),
    ),
    Part::new(
        "mutations",
        "the simulation or a scenario detects each deliberate fault",
        |_| mutants::check(&[]),
    ),
    Part::new("demos", "every demo on real API servers", demos),
    Part::new(
        "install",
        "the CLIs and the lab install from Git",
        super::install::from_git,
    ),
    Part::new(
        "dist",
        "cargo xtask dist makes a release, with images whose programs start",
        dist,
    )
    .tools(&["buildah", "mmdebstrap"]),
    Part::new(
        "registry",
        "cargo xtask push compiles the images, and the test bed installs them as the tutorial does",
        registry,
    )
    .tools(&["buildah", "mmdebstrap", "docker-registry"]),
    Part::new(
        "bed/story",
        "Site Recovery's story on the test bed",
        |shell| bed(shell, "site-recovery"),
    ),
    Part::new("bed/storage", "a guest in QEMU on TopoLVM", |shell| {
        bed(shell, "site-recovery --storage")
    })
    .peer("FARSHORE_PEERS/hypertopolvm"),
    Part::new("bed/points", "the restore of a recovery point", |shell| {
        bed(shell, "site-recovery --points")
    })
    .peer("FARSHORE_PEERS/hypertopolvm"),
    Part::new("bed/point-cut", "a power cut during a point", |shell| {
        bed(shell, "site-recovery --point-cut")
    })
    .peer("FARSHORE_PEERS/hypertopolvm"),
    Part::new("bed/libvirt", "Linux and PostgreSQL in a VM", |shell| {
        bed(shell, "site-recovery --libvirt")
    })
    .peer("FARSHORE_PEERS/virt-launcher"),
    Part::new(
        "bed/deleted-namespace",
        "the restore of that VM after its namespace was deleted",
        |shell| bed(shell, "site-recovery --deleted-namespace"),
    )
    .peer("FARSHORE_PEERS/virt-launcher"),
    Part::new(
        "bed/backup",
        "Velero's backup and restore of that VM",
        |shell| bed(shell, "site-recovery --backup"),
    )
    .tools(&["curl"])
    .peer("FARSHORE_PEERS/kubevirt-velero-plugin"),
    Part::new("bed/maintenance", "drains and a retired node", |shell| {
        bed(shell, "site-recovery --maintenance")
    }),
    Part::new("bed/slow", "a failover on slow clusters", |shell| {
        bed(shell, "site-recovery --slow")
    }),
    Part::new(
        "bed/worst-night",
        "the loss of the hub with a site",
        |shell| bed(shell, "site-recovery --worst-night"),
    ),
    Part::new("bed/upgrade", "an upgrade from 0.3.0", |shell| {
        bed(shell, "site-recovery --upgrade")
    }),
    Part::new("bed/upgrade-0.1", "an upgrade from 0.1.0", |shell| {
        bed(shell, "site-recovery --upgrade=0.1.0")
    }),
    Part::new(
        "bed-testudo/story",
        "Testudo's story on the test bed, with real Velero",
        |shell| bed(shell, "testudo"),
    )
    .peer(VELERO),
    Part::new(
        "bed-testudo/applications",
        "syncs from TopoLVM's snapshots, a Helm release and CloudNativePG",
        |shell| bed(shell, "testudo --applications"),
    )
    .peer("FARSHORE_PEERS/hypertopolvm"),
    Part::new(
        "bed-testudo/points",
        "the restore of an earlier backup",
        |shell| bed(shell, "testudo --points"),
    )
    .peer(VELERO),
    Part::new(
        "bed-ramen/story",
        "Ramen's story on the test bed, with its real peers and the original",
        |shell| bed(shell, "ramen"),
    )
    .tools(&["curl"])
    .peer("FARSHORE_PEERS/ramen"),
    Part::new(
        "bed-ramen/volsync",
        "PostgreSQL on TopoLVM, replicated by real VolSync",
        |shell| bed(shell, "ramen --volsync"),
    )
    .tools(&["curl"])
    .peer("FARSHORE_PEERS/volsync-manager"),
    Part::new(
        "bed-ramen/ceph",
        "PostgreSQL on real Ceph, mirrored by rbd-mirror",
        |shell| bed(shell, "ramen --ceph"),
    )
    .tools(&["curl"])
    .peer("FARSHORE_PEERS/cephcsi"),
];

const CRASH_POINTS: [&str; 3] = [
    "--every-moment --once",
    "--story testudo --every-moment --once",
    "--story ramen --every-moment --once",
];

const OTHER_SEEDS: [&str; 4] = [
    "--story testudo --seeds 0..150",
    "--story ramen --seeds 0..150",
    "--story worst-night --seeds 0..64",
    "--story ransomware --seeds 0..32",
];

fn night(shell: &Shell, points: &str) -> Result<()> {
    let words = format!("--story worst-night --every-moment --once --seeds {points}");
    shell.simulate("release", &[&words])
}

fn power_cuts(shell: &Shell, flows: &str) -> Result<()> {
    let words = format!("--story power-cut --every-moment --once {flows}");
    shell.simulate("release", &[&words])
}

fn upstream_crds(shell: &mut Shell) -> Result<()> {
    shell.pass_folder(UPSTREAM_CRDS)?;
    shell.tests(&[SITE_RECOVERY, TESTUDO, RAMEN], &["--skip=upgrade::"])
}

fn demos(shell: &mut Shell) -> Result<()> {
    shell.kube_assets()?;
    shell.demos(
        "kube",
        &[
            "site-recovery",
            "testudo",
            "ramen",
            "worst-night",
            "ransomware",
            "unattended",
        ],
    )
}

fn dist(shell: &mut Shell) -> Result<()> {
    let with_helm = shell.kube_assets()?;
    shell.put_on_path(with_helm)?;
    let place = tempfile::tempdir()?;
    let (base, out) = (place.path().join("base.tar"), place.path().join("dist"));
    // A base that needs no registry.
    let mut mmdebstrap = shell.command("mmdebstrap");
    run(mmdebstrap
        .args(["--quiet", "--variant=apt", "trixie"])
        .arg(&base))?;
    let mut dist = shell.cargo("xtask dist --url https://git.example/farshore");
    // Only Debian's archive must be reachable. These images are thrown away, so its drbd-utils will do.
    dist.args([
        "--build-arg=DRBD_REPOSITORY=",
        "--build-arg=OLDEST_DRBD_UTILS=9.22",
    ]);
    run(dist.arg("--base").arg(base).arg("--out").arg(&out))?;
    let mut check = shell.command("sha256sum");
    run(check.args(["--check", "SHA256SUMS"]).current_dir(out))
}

fn registry(shell: &mut Shell) -> Result<()> {
    let bed = shell.built("dev", "farshore-bed")?;
    let programs = bed.parent().context("the bed has no folder")?;
    shell.put_on_path(programs.into())?;
    let place = tempfile::tempdir()?;
    run(shell.command("testing/registry/push").arg(place.path()))?;
    let mut test = shell.command(&bed);
    test.args(["test", "--programs"]).arg(programs);
    run(test.arg("--registry").arg(place.path().join("registry")))
}

fn bed(shell: &mut Shell, story: &str) -> Result<()> {
    // `Shell::command` clears this variable, and Ramen's bed does not start without it.
    if let Some(folder) = std::env::var_os(UPSTREAM_CRDS) {
        shell.set(UPSTREAM_CRDS, std::path::absolute(folder)?);
    }
    run(&mut shell.cargo(&format!("run --quiet -p farshore-bed -- test {story}")))
}
