//! `cargo xtask <task>`: what would otherwise be shell.

use std::process::Command;

use anyhow::{Context, bail};

const USAGE: &str = "\
usage: cargo xtask <task>
  verify  run the checks that are too slow for .ci/run: `verify [part …]`, all unless told; `verify --list` names them
  bed     the test bed with real nodes: `bed up|down|test [engine]`
  docs    write docs/reference/crds.md from the API types, and openapi.json beside it from the console's routes
  manifests
          write the CRDs of the controller's chart from the API types, and deploy/ from that chart
  layers  check that dependencies between the crates only point down
  bench   print the figures of the lab; `bench site-recovery` those of a zone with 1,000 VMs;
          `bench testudo` those of 200 instances with a one-minute schedule; `bench ramen` those
          of 500 VRGs in one group; `bench apiserver`
          compares its API server with the real one, which it takes from KUBEBUILDER_ASSETS (release build)
  e2e-drbd
          run the node agent on a real kernel, in two virtual machines under QEMU (release build)
  mutants check that the simulation notices deliberate faults: `mutants [name …]`, all of testing/mutations unless told
  fuzz    fuzz the API server: `fuzz [target …] [--seconds N]`, each target for 600 seconds unless told";

fn main() -> anyhow::Result<()> {
    let arguments: Vec<String> = std::env::args().skip(2).collect();
    match std::env::args().nth(1).as_deref() {
        Some("docs") => {
            let path = xtask::crd_docs::path();
            std::fs::write(&path, xtask::crd_docs::render()?)
                .with_context(|| format!("writing {}", path.display()))?;
            std::fs::write(xtask::openapi::path(), xtask::openapi::render()?)?;
            println!("wrote crds.md and openapi.json in docs/reference");
        }
        Some("manifests") => {
            xtask::manifests::write()?;
            println!("wrote {}", xtask::manifests::FOLDERS.join(" and "));
        }
        Some("layers") => {
            let breaches = xtask::layers::breaches()?;
            if !breaches.is_empty() {
                bail!("{}", breaches.join("\n"));
            }
            println!("every dependency points down");
        }
        Some("verify") => xtask::verify::run(&arguments)?,
        Some("bed") => {
            let mut bed = cargo();
            bed.args(["run", "--quiet", "-p", "farshore-bed", "--"]);
            std::process::exit(bed.args(arguments).status()?.code().unwrap_or(1));
        }
        Some("mutants") => xtask::mutants::check(&arguments)?,
        Some("fuzz") => xtask::fuzz::run(&arguments)?,
        Some("bench") => run_beside_operator("farshore", std::env::args().skip(1))?,
        Some("e2e-drbd") => run_beside_operator("farshore-e2e-drbd", std::env::args().skip(2))?,
        _ => bail!("{USAGE}"),
    }
    Ok(())
}

fn cargo() -> Command {
    Command::new(std::env::var("CARGO").unwrap_or_else(|_| "cargo".into()))
}

/// Builds a program and `farshore-operator`, which it starts, and runs it.
fn run_beside_operator(
    program: &str,
    arguments: impl Iterator<Item = String>,
) -> anyhow::Result<()> {
    let built = cargo()
        .args([
            "build",
            "--release",
            "--workspace",
            "--bin",
            "farshore-operator",
            "--bin",
            program,
        ])
        .status()?;
    if !built.success() {
        bail!("{program} cannot be built: {built}");
    }
    let path = std::env::current_exe()?
        .with_file_name("../release")
        .join(program);
    let ended = Command::new(path).args(arguments).status()?;
    if !ended.success() {
        bail!("{program} ended with {ended}");
    }
    Ok(())
}
