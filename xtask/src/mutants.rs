//! Mutation testing: each patch in `testing/mutations` breaks one decision, and the simulation must detect it.
//! A patch whose name begins with `testudo-` or `ramen-` runs in that engine's simulation, and with `night-` in the
//! worst night. One with a schedule beside it (`NAME.json`) is tried on that instead of seeds. One with
//! `NAME.test` beside it must fail the scenario of Site Recovery that this file names.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::repo::{cargo, root, target};
use anyhow::{Context, bail};

/// Seeds within which each fault must show.
const SEEDS: &str = "0..600";

/// The profile of the root manifest in which the faulty simulations are built: they are built often and
/// run shortly.
const PROFILE: &str = "mutants";

/// The patches, in order.
pub fn patches() -> anyhow::Result<Vec<PathBuf>> {
    let folder = root().join("testing/mutations");
    let entries =
        std::fs::read_dir(&folder).with_context(|| format!("reading {}", folder.display()))?;
    let mut all: Vec<PathBuf> = entries
        .filter_map(|e| e.ok().map(|e| e.path()))
        .filter(|p| p.extension().is_some_and(|e| e == "patch"))
        .collect();
    all.sort();
    Ok(all)
}

/// Fails unless the simulation notices each of the named faults, or all.
pub fn check(named: &[String]) -> anyhow::Result<()> {
    let survivors = survivors(named)?;
    if !survivors.is_empty() {
        bail!("the simulation did not detect {}", survivors.join(", "));
    }
    println!("The simulation detected every mutation.");
    Ok(())
}

/// The same for the faults whose names are `wanted`.
pub fn check_those(wanted: fn(&str) -> bool) -> anyhow::Result<()> {
    let all = patches()?.into_iter().map(|patch| name_of(&patch));
    check(&Vec::from_iter(all.filter(|name| wanted(name))))
}

/// The simulation in which a fault must show.
pub fn story(name: &str) -> &str {
    match name.split_once('-') {
        Some((story @ ("testudo" | "ramen"), _)) => story,
        Some(("night", _)) => "worst-night",
        _ => "site-recovery",
    }
}

fn name_of(patch: &Path) -> String {
    let stem = patch.file_stem().unwrap_or_default();
    stem.to_string_lossy().into_owned()
}

/// The names of the faults that the simulation did not notice.
fn survivors(named: &[String]) -> anyhow::Result<Vec<String>> {
    // One place for all copies, so that what a patch does not touch is built once, and built apart:
    // cargo would take what was made from a copy for what is made from this tree.
    let place = target()?.join("mutants");
    let (tree, target) = (place.join("tree"), place.join("target"));
    let mut survivors = Vec::new();
    let mut all = patches()?;
    if let Some(unknown) = named
        .iter()
        .find(|n| !all.iter().any(|p| name_of(p) == **n))
    {
        let known: Vec<String> = all.iter().map(|p| name_of(p)).collect();
        bail!("unknown mutation {unknown:?}. Known: {}", known.join(", "));
    }
    all.retain(|patch| named.is_empty() || named.contains(&name_of(patch)));
    for patch in all {
        let name = name_of(&patch);
        copy(&tree)?;
        git(&tree, &["apply", "--unsafe-paths", "-p1"], Some(&patch))
            .with_context(|| format!("{name} no longer applies. Update the patch"))?;
        if let Ok(test) = std::fs::read_to_string(patch.with_extension("test")) {
            if fails_scenario(test.trim(), &tree, &target)? {
                println!("{name}: detected by {}", test.trim());
            } else {
                println!("{name}: NOT detected");
                survivors.push(name);
            }
            continue;
        }
        let built = cargo(&format!(
            "build --profile {PROFILE} --locked -p farshore-sim"
        ))
        .current_dir(&tree)
        .env("CARGO_TARGET_DIR", &target)
        .status()?;
        if !built.success() {
            bail!("the tree does not build with {name}. Update the patch");
        }
        let mut simulation = Command::new(target.join(PROFILE).join("farshore-sim"));
        simulation.args(["--story", story(&name), "--once", "--no-shrink"]);
        let schedule = patch.with_extension("json");
        if schedule.exists() {
            simulation.arg("--schedule").arg(schedule);
        } else {
            simulation.args(["--seeds", SEEDS, "--first"]);
        }
        let output = simulation.output().context("running farshore-sim")?;
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        let is_violation = |line: &&str| line.starts_with("seed ") && !line.contains(" s, log ");
        match said.lines().find(is_violation) {
            Some(line) if !output.status.success() => println!("{name}: detected by {line}"),
            _ => {
                println!("{name}: NOT detected");
                survivors.push(name);
            }
        }
    }
    Ok(survivors)
}

fn fails_scenario(test: &str, tree: &Path, target: &Path) -> anyhow::Result<bool> {
    let words =
        format!("test --profile {PROFILE} --locked -p farshore-site-recovery-lab --test it");
    let mut command = cargo(&words);
    command.args(["--", "--exact", test]).current_dir(tree);
    let output = command.env("CARGO_TARGET_DIR", target).output()?;
    let said = String::from_utf8_lossy(&output.stdout);
    if !said.contains("running 1 test") {
        bail!(
            "{test} did not run: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    Ok(!output.status.success())
}

/// Brings the copy in step with the tree: every file that git knows, and no other. A file that is as it was keeps
/// its time, so that cargo does not build it again.
fn copy(tree: &Path) -> anyhow::Result<()> {
    let listed = git(root(), &["ls-files", "-z"], None)?;
    let listed: BTreeSet<&str> = listed.split('\0').filter(|n| !n.is_empty()).collect();
    for name in &listed {
        let (from, to) = (root().join(name), tree.join(name));
        if let Ok(target) = from.read_link() {
            if to.read_link().ok().as_ref() != Some(&target) {
                let _ = std::fs::remove_file(&to);
                std::fs::create_dir_all(to.parent().unwrap_or(tree))?;
                std::os::unix::fs::symlink(target, &to)?;
            }
            continue;
        }
        let Ok(new) = std::fs::read(&from) else {
            // Deleted, and not committed yet.
            let _ = std::fs::remove_file(&to);
            continue;
        };
        if std::fs::read(&to).is_ok_and(|old| old == new) {
            continue;
        }
        if let Some(folder) = to.parent() {
            std::fs::create_dir_all(folder)?;
        }
        std::fs::write(&to, new).with_context(|| format!("writing {}", to.display()))?;
    }
    remove_others(tree, tree, &listed)
}

/// Removes the files below a folder of the copy that the tree does not have: a file that became a folder would be
/// found twice.
fn remove_others(folder: &Path, tree: &Path, listed: &BTreeSet<&str>) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() && !path.is_symlink() {
            remove_others(&path, tree, listed)?;
            continue;
        }
        let name = path.strip_prefix(tree)?.to_string_lossy();
        if !listed.contains(name.as_ref()) {
            std::fs::remove_file(&path)?;
        }
    }
    Ok(())
}

fn git(folder: &Path, args: &[&str], input: Option<&Path>) -> anyhow::Result<String> {
    let mut command = Command::new("git");
    command.current_dir(folder).args(args);
    if let Some(input) = input {
        command.arg(input);
        // The copy lies below a repository that must not be taken for its own.
        command.env("GIT_CEILING_DIRECTORIES", folder.parent().unwrap_or(folder));
    }
    let output = command.output().context("running git")?;
    if !output.status.success() {
        bail!("{}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(String::from_utf8(output.stdout)?)
}
