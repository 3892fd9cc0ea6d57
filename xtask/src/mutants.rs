//! Mutation testing: each patch in `testing/mutations` breaks one decision, and the simulation must detect it.
//! A patch whose name begins with `testudo-`, `ramen-` or `ransomware-` runs in that simulation, with `night-` in the
//! worst night, and with `power-` among the power cuts.
//! One with a schedule beside it (`NAME.json`) is tried on that instead of seeds. One with
//! `NAME.test` beside it must fail the scenario of Site Recovery that this file names, or the test of `PACKAGE TEST`. One with
//! `NAME.scope` must fail that scope of the witness's model.
//!
//! All patches are built together, once. In each, `mutated!()` is true only while that patch is being tried.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::repo::{cargo, root, target};
use anyhow::{Context, bail, ensure};

/// Seeds within which each fault must show.
const SEEDS: &str = "0..600";

/// Lines of a mutation's name and a seed that is known to detect it. A search can take a hundred runs.
const KNOWN_SEEDS: &str = "testing/mutations/seeds.txt";

/// The package whose scenarios a `NAME.test` names.
const SCENARIOS: &str = "farshore-site-recovery-lab";

/// Cargo's arguments that run the witness's model.
pub const MODEL: &str = "run --release --locked --manifest-path testing/model/Cargo.toml";

/// In a patch, the condition of its fault.
const SWITCH: &str = "mutated!()";

/// Names the one fault that is switched on.
const VARIABLE: &str = "FARSHORE_MUTATION";

/// What the simulation reports of a run that did not reach a verdict.
const BROKEN_RUN: [&str; 4] = ["dies", "hangs", "panics", "starts"];

/// The patches, in order.
fn patches() -> anyhow::Result<Vec<PathBuf>> {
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

/// Copies the repository into an empty folder, and applies every patch there.
pub fn apply_all(folder: &Path) -> anyhow::Result<()> {
    copy(root(), folder)?;
    let switched = tempfile::NamedTempFile::new()?;
    for patch in patches()? {
        let (name, text) = (name_of(&patch), std::fs::read_to_string(&patch)?);
        // Its fault would be taken for that of every other patch.
        ensure!(text.contains(SWITCH), "{name} does not ask {SWITCH}");
        let is_on = format!("std::env::var_os({VARIABLE:?}).is_some_and(|it| it == {name:?})");
        std::fs::write(&switched, text.replace(SWITCH, &is_on))?;
        // An earlier patch may have changed a line nearby.
        git(folder, &["apply", "-C1"], Some(switched.path()))
            .with_context(|| format!("{name} no longer applies. Update the patch"))?;
    }
    Ok(())
}

/// The simulation in which a fault must show.
fn story(name: &str) -> &str {
    match name.split_once('-') {
        Some((story @ ("testudo" | "ramen" | "ransomware"), _)) => story,
        Some(("power", _)) => "power-cut",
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
    // In a target folder of their own: cargo would take what was made from the copy for what is made from this tree.
    let (place, patched) = (target()?.join("mutants"), tempfile::tempdir()?);
    apply_all(patched.path())?;
    copy(patched.path(), &place.join("tree"))?;
    let scope = |patch: &Path| std::fs::read_to_string(patch.with_extension("scope")).ok();
    let needs_programs = all.iter().any(|patch| scope(patch).is_none());
    let programs = needs_programs
        .then(|| Programs::build(&place))
        .transpose()?;
    for patch in all {
        let name = name_of(&patch);
        let found = match (scope(&patch), &programs) {
            (Some(scope), _) => model_violation(&place, &name, scope.trim())?,
            (None, Some(programs)) => programs.detect(&patch)?,
            (None, None) => None,
        };
        match found {
            Some(by) => println!("{name}: detected by {by}"),
            None => {
                println!("{name}: NOT detected");
                survivors.push(name);
            }
        }
    }
    Ok(survivors)
}

/// The line with which the model reports a fault. Its scopes pass without any in `cargo xtask verify`.
fn model_violation(place: &Path, name: &str, scope: &str) -> anyhow::Result<Option<String>> {
    let mut model = cargo(&format!("{MODEL} -- {scope}"));
    model
        .current_dir(place.join("tree"))
        .env("CARGO_TARGET_DIR", place.join("target"));
    let Some(output) = failure(model.env(VARIABLE, name))? else {
        return Ok(None);
    };
    let line = output.lines().find(|line| line.contains(": VIOLATED: "));
    let line = line.with_context(|| format!("the model failed without a violation:\n{output}"))?;
    Ok(Some(line.into()))
}

/// The programs that have all faults in them.
struct Programs {
    /// Where they were built.
    place: PathBuf,
    simulation: PathBuf,
    scenarios: PathBuf,
}

impl Programs {
    fn build(place: &Path) -> anyhow::Result<Self> {
        let built = cargo(&format!(
            "build --locked -p farshore-sim -p {SCENARIOS} --bins --test it --message-format json-render-diagnostics"
        ))
        .current_dir(place.join("tree"))
        .env("CARGO_TARGET_DIR", place.join("target"))
        .stderr(Stdio::inherit())
        .output()?;
        ensure!(
            built.status.success(),
            "the tree does not build with the mutations. Update the patches"
        );
        let scenarios = String::from_utf8(built.stdout)?.lines().find_map(|line| {
            let artifact: serde_json::Value = serde_json::from_str(line).ok()?;
            let program = artifact["executable"].as_str()?;
            artifact["package_id"]
                .as_str()?
                .contains(SCENARIOS)
                .then(|| program.into())
        });
        Ok(Self {
            place: place.into(),
            simulation: place.join("target/debug/farshore-sim"),
            scenarios: scenarios.context("cargo has built no scenarios")?,
        })
    }

    /// The command that runs the test of a `NAME.test`.
    fn test(&self, named: &str) -> Command {
        let Some((package, test)) = named.split_once(' ') else {
            let mut scenario = Command::new(&self.scenarios);
            scenario.args(["--exact", named]);
            return scenario;
        };
        let mut command = cargo(&format!("test --locked -p {package} -- --exact {test}"));
        command
            .current_dir(self.place.join("tree"))
            .env("CARGO_TARGET_DIR", self.place.join("target"));
        command
    }

    /// What fails with this fault, and passes without it.
    fn detect(&self, patch: &Path) -> anyhow::Result<Option<String>> {
        let name = name_of(patch);
        let simulation = || {
            let mut command = Command::new(&self.simulation);
            command.args(["--story", story(&name), "--once", "--no-shrink"]);
            command
        };
        let schedule = patch.with_extension("json");
        let (by, mut control) =
            if let Ok(test) = std::fs::read_to_string(patch.with_extension("test")) {
                let mut scenario = self.test(test.trim());
                (
                    failure(scenario.env(VARIABLE, &name))?.map(|_| test.trim().to_owned()),
                    scenario,
                )
            } else if schedule.exists() {
                let mut replay = simulation();
                replay.arg("--schedule").arg(schedule);
                (
                    violation(replay.env(VARIABLE, &name))?.map(|(_, line)| line),
                    replay,
                )
            } else {
                let search = |seeds: &str| {
                    violation(
                        simulation()
                            .args(["--seeds", seeds, "--first"])
                            .env(VARIABLE, &name),
                    )
                };
                let mut found = match known_seed(&name)? {
                    Some(seed) => search(&only(seed))?,
                    None => None,
                };
                if found.is_none() {
                    println!("{name}: searching seeds {SEEDS}. Put the result into {KNOWN_SEEDS}");
                    found = search(SEEDS)?;
                }
                let Some((seed, line)) = found else {
                    return Ok(None);
                };
                let mut again = simulation();
                again.arg("--seeds").arg(only(seed));
                (Some(line), again)
            };
        if let Some(output) = failure(control.env_remove(VARIABLE))? {
            bail!("what detects {name} also fails without it:\n{output}");
        }
        Ok(by)
    }
}

fn known_seed(name: &str) -> anyhow::Result<Option<u64>> {
    let text = std::fs::read_to_string(root().join(KNOWN_SEEDS)).context(KNOWN_SEEDS)?;
    let seed = text
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    seed.map(|seed| seed.trim().parse())
        .transpose()
        .with_context(|| format!("{KNOWN_SEEDS}: the seed of {name}"))
}

/// The range that holds one seed.
fn only(seed: u64) -> String {
    format!("{seed}..{}", seed + 1)
}

/// The output of a command, if it fails.
fn failure(command: &mut Command) -> anyhow::Result<Option<String>> {
    let output = command
        .output()
        .with_context(|| format!("running {command:?}"))?;
    ensure!(output.status.code().is_some(), "{command:?} was killed");
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    Ok((!output.status.success()).then(|| text.into()))
}

/// The seed of a simulation's first violation, and the line that reports it.
fn violation(simulation: &mut Command) -> anyhow::Result<Option<(u64, String)>> {
    let Some(output) = failure(simulation)? else {
        return Ok(None);
    };
    let found = output.lines().find_map(|line| {
        let (seed, rest) = line.strip_prefix("seed ")?.split_once(": ")?;
        let (rule, _) = rest.split_once(": ")?;
        (!BROKEN_RUN.contains(&rule)).then_some((seed.parse().ok()?, line.to_owned()))
    });
    ensure!(
        found.is_some(),
        "{simulation:?} failed without a violation:\n{output}"
    );
    Ok(found)
}

/// Brings `tree` in step with `source`: every file that git knows, and no other. A file that is as it was keeps
/// its time, so that cargo does not build it again.
fn copy(source: &Path, tree: &Path) -> anyhow::Result<()> {
    let listed = git(root(), &["ls-files", "-z"], None)?;
    let listed: BTreeSet<&str> = listed.split('\0').filter(|n| !n.is_empty()).collect();
    for name in &listed {
        let (from, to) = (source.join(name), tree.join(name));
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
        std::fs::copy(&from, &to).with_context(|| format!("writing {}", to.display()))?;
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
