//! `cargo xtask push`: builds the Containerfile's images with the user's own container tool, and pushes them with its login.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, bail};

use super::{VERSION, images, tools};
use crate::command;
use crate::repo::root;

const TOOLS: [&str; 3] = ["podman", "docker", "buildah"];
/// The image that has none of our programs.
const ANCHOR: &str = "anchor";

/// Build all images and push them, under the names that `kubectl dr install --registry REGISTRY` expects.
#[derive(clap::Parser)]
#[command(name = "cargo xtask push", bin_name = "cargo xtask push")]
pub struct Options {
    /// Such as registry.example:5000/dr. Log in to it first, as with `podman login`
    #[arg(value_parser = registry)]
    registry: String,
    /// The architecture of the clusters' nodes; required unless this machine is amd64 [default: amd64]
    #[arg(long, value_parser = ["amd64", "arm64"])]
    arch: Option<String>,
    /// The program that builds and pushes [default: the first of these on the PATH]
    #[arg(long, value_parser = TOOLS)]
    tool: Option<String>,
    /// Take farshore-operator and gather from this folder in place of compiling them. They must be for the nodes
    #[arg(long, value_name = "FOLDER")]
    programs: Option<PathBuf>,
    /// Replace a source of the Containerfile: the image BASE, BUILDER or NODE, or the URL DRBD_REPOSITORY; can be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    build_arg: Vec<String>,
}

fn registry(text: &str) -> Result<String, &'static str> {
    let text = text.trim_end_matches('/');
    let mut parts = text.split('/');
    let address = parts.next().unwrap_or_default();
    let (host, port) = address.split_once(':').unwrap_or((address, "443"));
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-._".contains(c);
    let is_name =
        |name: &str| name.starts_with(char::is_alphanumeric) && name.chars().all(is_plain);
    // The tools take any other first part for an account on Docker Hub.
    let is_address = address.contains(['.', ':']) || address == "localhost";
    if is_address && is_name(host) && port.parse::<u16>().is_ok() && parts.all(is_name) {
        Ok(text.into())
    } else {
        Err(
            "expected HOST[:PORT][/PATH] in lower case, without https:// or a tag, such as registry.example:5000/dr",
        )
    }
}

/// A workstation on arm64 usually manages nodes on amd64, but also those of a local cluster, so neither is a safe guess.
fn architecture<'a>(chosen: Option<&'a str>, workstation: &str) -> Result<&'a str> {
    match (chosen, workstation) {
        (Some(chosen), _) => Ok(chosen),
        (None, "x86_64") => Ok("amd64"),
        (None, _) => bail!(
            "this machine is {workstation}, and your nodes may differ. Add --arch amd64 or --arch arm64. \
             To see theirs, run: kubectl get nodes -L kubernetes.io/arch"
        ),
    }
}

/// Builds and pushes every image.
pub fn run(options: Options) -> Result<()> {
    let architecture = architecture(options.arch.as_deref(), std::env::consts::ARCH)?;
    let installed = TOOLS.into_iter().find(|tool| tools::is_installed(tool));
    let tool = options.tool.as_deref().or(installed);
    let tool =
        tool.context("building images needs podman, docker or buildah, and none is on the PATH")?;
    tools::require(&[tool])?;
    let flags = build_flags(&options, tool, architecture)?;
    let registry = &options.registry;
    let host = registry.split('/').next().unwrap_or(registry);
    let tag = |name: &str| format!("{registry}/{name}:{VERSION}");

    let containerfile = fs::read_to_string(root().join("Containerfile"))?;
    let all = images::targets(&containerfile);
    // The anchor goes first, so that a missing login or emulator shows before the long compilation. The others are pushed only
    // when all are built, so that a failed build leaves no mix of two commits' programs in the registry.
    let (first, others): (Vec<&str>, _) = all.iter().partition(|name| **name == ANCHOR);
    for names in [first, others] {
        for name in &names {
            let mut build = Command::new(tool);
            build.current_dir(root()).arg("build").args(&flags);
            command::run(build.args(["--target", name, "--tag", &tag(name), "."])).with_context(|| {
                format!("{tool} cannot build {name} for linux/{architecture}. See docs/development/releases.md#push-the-images")
            })?;
        }
        for name in &names {
            command::run(Command::new(tool).args(["push", &tag(name)])).with_context(|| {
                format!("cannot push {name} to {registry}. If access was denied, run: {tool} login {host}")
            })?;
        }
    }
    println!("\nPushed {} images for linux/{architecture}:", all.len());
    for name in all {
        println!("  {}", tag(name));
    }
    println!("Pass --registry {registry} to kubectl dr install.");
    Ok(())
}

fn build_flags(options: &Options, tool: &str, architecture: &str) -> Result<Vec<String>> {
    let mut flags = vec![
        "--file=Containerfile".into(),
        format!("--platform=linux/{architecture}"),
    ];
    if tool == "buildah" {
        // The others cache by default. Without a cache, each image would compile the programs again.
        flags.push("--layers".into());
    }
    if tool != "docker" {
        // The buildah of Debian 12, which is also inside its podman, leaves this empty in FROM, and would emulate the compiler.
        // It accepts Rust's names for the processors.
        let own = std::env::consts::ARCH;
        flags.push(format!("--build-arg=BUILDPLATFORM=linux/{own}"));
    }
    if let Some(folder) = &options.programs {
        tools::require_files(folder, &images::PROGRAMS)?;
        let folder = std::path::absolute(folder)?;
        flags.push(format!("--build-context=programs={}", folder.display()));
    }
    let arguments = options.build_arg.iter();
    flags.extend(arguments.map(|argument| format!("--build-arg={argument}")));
    Ok(flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registry_names_its_host_and_no_scheme_or_tag() {
        for good in [
            "localhost",
            "hub:5000",
            "10.0.0.1:5000/dr",
            "r.example/a/b_c",
        ] {
            assert_eq!(registry(&format!("{good}/")).as_deref(), Ok(good));
        }
        for bad in [
            "",
            "team/dr",
            "./dr",
            "https://r.example",
            "me:secret@r.example",
            "r.example/DR",
            "r.example//dr",
            "r.example/dr:1",
        ] {
            assert!(registry(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_workstation_on_arm64_must_name_the_architecture_of_the_nodes() {
        assert_eq!(architecture(None, "x86_64").unwrap(), "amd64");
        assert_eq!(architecture(Some("arm64"), "x86_64").unwrap(), "arm64");
        assert_eq!(architecture(Some("amd64"), "aarch64").unwrap(), "amd64");
        assert!(architecture(None, "aarch64").is_err());
    }
}
