//! `cargo xtask <task>`: the repository's scripts.

use std::process::Command;

use anyhow::{bail, ensure};
use xtask::repo::{cargo, target};
use xtask::suites::{self, Suite};

const USAGE: &str = "\
usage: cargo xtask <task>
  verify [part …]    run the checks that are too slow for .ci/run; `verify --list` lists the parts
  soak [part …]      run the checks that take hours, in parts; `soak --list` lists them
  layers             check the dependencies between crates and between modules
  docs               generate crds.md and openapi.json in docs/reference
  manifests          generate the charts' CRDs and deploy/
  dist --url URL     make the files of a release; `dist --help` lists the options
  push REGISTRY      build all images and push them; `push --help` lists the options
  bed up|down|test   run the test bed, which has real nodes
  bench [what]       benchmark the lab, or: site-recovery (1,000 VMs), testudo (200 instances),
                     ramen (500 VRGs), tools (the CLI and the console),
                     apiserver (against the real one in KUBEBUILDER_ASSETS)
  e2e-drbd [step …]  run the node agent on a real kernel, in two QEMU virtual machines;
                     --benchmark [part …] compares our DRBD configuration with one tuned by hand
  mutants [name …]   check that the simulation detects the faults in testing/mutations
  fuzz [target …] [--seconds N]
                     fuzz the embedded API server, 600 seconds for each target by default";

fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(2).collect();
    match std::env::args().nth(1).as_deref() {
        Some(task @ ("docs" | "manifests")) => {
            exit_with(cargo("run --quiet -p xtask-generate --").arg(task))
        }
        Some("layers") => {
            let violations = [
                xtask::layers::crate_violations()?,
                xtask::layers::module_cycles()?,
            ]
            .concat();
            ensure!(violations.is_empty(), "{}", violations.join("\n"));
            println!("The crates follow the layer rules, and their modules have no cycles.");
            Ok(())
        }
        Some("verify") => suites::run(Suite::Verify, &arguments),
        Some("soak") => suites::run(Suite::Soak, &arguments),
        Some("dist") => xtask::dist::run(clap::Parser::parse_from(std::env::args().skip(1))),
        Some("push") => xtask::dist::push::run(clap::Parser::parse_from(std::env::args().skip(1))),
        Some("bed") => {
            // Paths in the arguments and in the environment are the caller's.
            let mut bed = cargo("run --quiet -p farshore-bed --");
            exit_with(bed.current_dir(".").args(arguments))
        }
        Some("mutants") => xtask::mutants::check(&arguments),
        Some("fuzz") => xtask::fuzz::run(&arguments),
        Some("bench") => {
            let mut lab =
                with_helpers("farshore", &["farshore-operator", "kubectl-dr"], "release")?;
            exit_with(lab.arg("bench").args(arguments))
        }
        Some("e2e-drbd") => exit_with(
            with_helpers("farshore-e2e-drbd", &["farshore-operator"], "dev")?.args(arguments),
        ),
        _ => bail!("{USAGE}"),
    }
}

fn exit_with(command: &mut Command) -> anyhow::Result<()> {
    std::process::exit(command.status()?.code().unwrap_or(1))
}

/// Builds a program and those that it starts.
fn with_helpers(program: &str, helpers: &[&str], profile: &str) -> anyhow::Result<Command> {
    let mut build = cargo("build --workspace");
    build.args(helpers.iter().flat_map(|helper| ["--bin", helper]));
    ensure!(
        build
            .args(["--bin", program, "--profile", profile])
            .status()?
            .success(),
        "{program} does not build"
    );
    let folder = if profile == "dev" { "debug" } else { profile };
    Ok(Command::new(target()?.join(folder).join(program)))
}
