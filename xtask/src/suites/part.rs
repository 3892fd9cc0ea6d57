//! A group of checks that runs alone.

use super::shell::Shell;

pub(super) const UPSTREAM_CRDS: &str = "FARSHORE_UPSTREAM_CRDS";
pub(super) const VELERO: &str = "FARSHORE_PEERS/velero";

type Run = fn(&mut Shell) -> anyhow::Result<()>;

pub(super) struct Part {
    /// `group/piece` if the group would take more than an hour.
    pub name: &'static str,
    pub about: &'static str,
    /// Arguments of `hack/tools`.
    pub tools: &'static [&'static str],
    /// A variable that must name the files of a peer which no package provides. `VARIABLE/file` asks for that file too.
    pub peer: Option<&'static str>,
    pub run: Run,
}

impl Part {
    pub const fn new(name: &'static str, about: &'static str, run: Run) -> Self {
        Self {
            name,
            about,
            tools: &[],
            peer: None,
            run,
        }
    }

    pub const fn tools(self, tools: &'static [&'static str]) -> Self {
        Self { tools, ..self }
    }

    pub const fn peer(self, peer: &'static str) -> Self {
        Self {
            peer: Some(peer),
            ..self
        }
    }

    pub fn group(&self) -> &'static str {
        self.name.split('/').next().unwrap_or(self.name)
    }
}
