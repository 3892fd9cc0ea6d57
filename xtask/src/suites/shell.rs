//! Runs the commands of one part, in the repository's root and with the environment that the part has set up.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, ensure};

use crate::command::{output, run, run_each};

/// Variables that would narrow or change what a part checks.
const CLEARED: [&str; 7] = [
    "FARSHORE_ENGINE",
    "FARSHORE_UPSTREAM_CRDS",
    "KUBECTL",
    "DIFFERENTIAL",
    "SESSION",
    "UPDATE_RECORD",
    "UPDATE_DOCS",
];

const TEST: &str = "test --workspace --locked --no-fail-fast --tests --";

pub(super) struct Shell {
    variables: Vec<(&'static str, OsString)>,
}

impl Shell {
    /// Installs the tools that are missing.
    pub fn with(tools: &[&str]) -> anyhow::Result<Self> {
        // With CI=true, a test whose program is missing fails instead of being skipped.
        let variables = vec![("CI", "true".into())];
        let mut shell = Self { variables };
        if !tools.is_empty() {
            let folder = output(shell.command("hack/tools").args(tools))?;
            shell.put_on_path(folder.into())?;
        }
        Ok(shell)
    }

    pub fn put_on_path(&mut self, first: PathBuf) -> anyhow::Result<()> {
        let set = self.variables.iter().rfind(|(name, _)| *name == "PATH");
        let path = set.map(|(_, path)| path.clone());
        let path = path.or(std::env::var_os("PATH")).unwrap_or_default();
        let path = std::iter::once(first).chain(std::env::split_paths(&path));
        self.set("PATH", std::env::join_paths(path)?);
        Ok(())
    }

    pub fn set(&mut self, variable: &'static str, value: impl Into<OsString>) {
        self.variables.push((variable, value.into()));
    }

    /// Provides etcd, kube-apiserver, kube-controller-manager and helm, unless the caller has, and returns their folder.
    pub fn kube_assets(&mut self) -> anyhow::Result<PathBuf> {
        let folder = match std::env::var_os("KUBEBUILDER_ASSETS") {
            Some(folder) => folder,
            None => output(&mut self.command("hack/kube-assets"))?.into(),
        };
        self.set("KUBEBUILDER_ASSETS", &folder);
        // Dozens of Go programs share the cores; with one thread each they spend less time waking each other.
        self.set("GOMAXPROCS", "1");
        Ok(folder.into())
    }

    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command.current_dir(crate::repo::root());
        for variable in CLEARED {
            command.env_remove(variable);
        }
        command.envs(self.variables.iter().cloned());
        command
    }

    /// A cargo command; `words` are split at spaces.
    pub fn cargo(&self, words: &str) -> Command {
        let mut cargo = self.command(std::env::var_os("CARGO").unwrap_or("cargo".into()));
        cargo.args(words.split(' '));
        cargo
    }

    /// Hands on a variable that names a folder. Tests run in their crate's folder, so they get the absolute path.
    pub fn pass_folder(&mut self, variable: &'static str) -> anyhow::Result<()> {
        let folder = std::env::var(variable).context(variable)?;
        let absolute = std::fs::canonicalize(&folder);
        let absolute = absolute.with_context(|| format!("{variable}={folder}"))?;
        self.set(variable, absolute);
        Ok(())
    }

    /// Builds every program, so that all parts share one set of features, and returns the path of one.
    pub fn built(&self, profile: &str, program: &str) -> anyhow::Result<PathBuf> {
        let folder = if profile == "dev" { "debug" } else { profile };
        let words = format!("build --bins --locked --workspace --profile {profile}");
        run(&mut self.cargo(&words))?;
        Ok(crate::repo::target()?.join(folder).join(program))
    }

    /// Runs the simulation once with each of these arguments.
    pub fn simulate(&self, profile: &str, runs: &[&str]) -> anyhow::Result<()> {
        let program = self.built(profile, "farshore-sim")?;
        run_each(runs.iter().map(|words| {
            let mut command = self.command(&program);
            command.args(words.split(' '));
            command
        }))
    }

    /// Runs these demos as the README has it: the lab must build with its own features alone.
    pub fn demos(&self, engine: &str, stories: &[&str]) -> anyhow::Result<()> {
        let place = tempfile::tempdir()?;
        run_each(stories.iter().map(|story| {
            let mut demo = self.cargo("run --locked -- demo");
            demo.args(["--story", story, "--engine", engine, "--dir"]);
            demo.arg(place.path().join(story));
            demo
        }))
    }

    /// The names of the tests that these filters select. Cargo alone would pass a filter that selects nothing.
    fn selected(&self, filters: &[&str], options: &[&str]) -> anyhow::Result<BTreeSet<String>> {
        let listed = output(self.cargo(TEST).arg("--list").args(filters).args(options))?;
        let names = listed
            .lines()
            .filter_map(|line| line.strip_suffix(": test"));
        let names = BTreeSet::from_iter(names.map(String::from));
        for filter in filters {
            let matches = names.iter().any(|name| name.contains(filter));
            ensure!(matches, "no test matches {filter}");
        }
        Ok(names)
    }

    /// Runs the tests that these filters select.
    pub fn tests(&self, filters: &[&str], options: &[&str]) -> anyhow::Result<()> {
        self.selected(filters, options)?;
        run(self.cargo(TEST).args(filters).args(options))
    }

    /// Runs one of so many shares of these scenarios on real API servers.
    pub fn on_real_servers(
        &mut self,
        filters: &[&str],
        share: usize,
        shares: usize,
    ) -> anyhow::Result<()> {
        self.kube_assets()?;
        self.set("FARSHORE_ENGINE", "kube");
        // The recordings of a release load only into embedded API servers.
        let all = self.selected(filters, &["--skip=in_virtual_time", "--skip=upgrade::"])?;
        // Each test has three control planes of its own; with more than one test for each core, they miss their deadlines.
        let threads = format!("--test-threads={}", std::thread::available_parallelism()?);
        let mut tests = self.cargo(TEST);
        tests.args(["--include-ignored", "--exact", &threads]);
        run(tests.args(all.iter().skip(share).step_by(shares)))
    }
}
