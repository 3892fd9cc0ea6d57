//! Runs the commands of one part, in the repository's root and with the environment that the part has set up.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::Command;

use anyhow::ensure;

use crate::command::{output, run};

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

    /// Builds every program, so that all parts share one set of features, and returns the path of one.
    pub fn release(&self, program: &str) -> anyhow::Result<PathBuf> {
        run(&mut self.cargo("build --release --locked --workspace --bins"))?;
        Ok(crate::repo::target()?.join("release").join(program))
    }

    /// Runs the tests that these filters select. Cargo alone would pass a filter that selects nothing.
    pub fn tests(&self, filters: &[&str], options: &[&str]) -> anyhow::Result<()> {
        const TEST: &str = "test --workspace --locked --no-fail-fast --tests --";
        let listed = output(self.cargo(TEST).arg("--list"))?;
        for filter in filters {
            ensure!(listed.contains(filter), "no test matches {filter}");
        }
        run(self.cargo(TEST).args(filters).args(options))
    }
}
