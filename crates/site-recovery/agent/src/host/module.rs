//! The kernel module: which one it is, and what has to be done before the first command.

use std::fs;
use std::path::PathBuf;

use farshore_site_recovery_core::drbd::model::Series;
use tokio::sync::Mutex;

use super::command::Runner;
use super::status;
use crate::kernel::KernelError;

/// The program that the kernel calls on the host when something happens. Its default, the host's drbdadm, does not know
/// the agent's files and would forbid every resync; with `disabled`, DRBD 9 has no event for a split brain. It need not
/// exist, as on Talos: DRBD sends the event first, and ignores a helper that cannot be started.
const HELPER: &str = "/bin/true";

/// The DRBD module of a machine.
pub(super) struct Module {
    root: PathBuf,
    loads: bool,
    /// The version for which everything was made ready.
    prepared: Mutex<Option<String>>,
}

impl Module {
    pub(super) fn new(root: PathBuf, loads: bool) -> Self {
        Self {
            root,
            loads,
            prepared: Mutex::default(),
        }
    }

    /// Version of the module that is loaded, such as `9.2.18`.
    pub(super) fn version(&self) -> Option<String> {
        let text = fs::read_to_string(self.root.join("proc/drbd")).ok()?;
        let version = text.strip_prefix("version:")?.split_whitespace().next();
        version.map(str::to_owned)
    }

    pub(super) fn series(&self) -> Series {
        self.version()
            .and_then(|v| series_of(&v))
            .unwrap_or_default()
    }

    /// Loads and prepares the module where that is not done yet.
    pub(super) async fn ready(&self, runner: &Runner) -> Result<Series, KernelError> {
        let mut prepared = self.prepared.lock().await;
        if self.version().is_none() {
            *prepared = None;
            if !self.loads {
                return Err(KernelError::NoModule("the kernel module drbd is not loaded, and agent.loadModule is false or the module loader is on. Load it on this node, set agent.loadModule, or read the log of the container drbd-module-loader".into()));
            }
            let loaded = load(runner, "drbd").await;
            loaded.map_err(|e| KernelError::NoModule(e.to_string()))?;
        }
        let version = self
            .version()
            .unwrap_or_else(|| "of no known version".into());
        let series = series_of(&version).ok_or_else(|| {
            KernelError::Other(format!(
                "the kernel module is DRBD {version}; load DRBD 9 in its place"
            ))
        })?;
        if prepared.as_ref() != Some(&version) {
            // Left to the kernel, loading it deadlocks the first `drbdsetup new-peer`.
            if series == Series::V9 && !self.root.join("sys/module/drbd_transport_tcp").exists() {
                load(runner, "drbd_transport_tcp").await?;
            }
            self.set_helper(runner, series).await?;
            tracing::info!(version, "the DRBD module is ready");
            *prepared = Some(version);
        }
        Ok(series)
    }

    async fn set_helper(&self, runner: &Runner, series: Series) -> Result<(), KernelError> {
        let file = self.root.join("sys/module/drbd/parameters/usermode_helper");
        let unable = |e| {
            KernelError::Other(format!(
                "{}: {e}. Run the agent privileged, or load the module with usermode_helper={HELPER}",
                file.display()
            ))
        };
        let helper = fs::read_to_string(&file).map_err(unable)?;
        match helper.trim() {
            HELPER => return Ok(()),
            "disabled" => {}
            // Resources that were there before the agent may rely on their handlers.
            helper => {
                let text = runner.run("status", status::command(series)).await?;
                if !status::parse(&text, series).is_ok_and(|all| all.is_empty()) {
                    return Err(KernelError::Other(format!(
                        "DRBD is in use here with the helper {helper}, which does not know the agent's resources. If nothing relies on its handlers, on the node: printf {HELPER} > {}",
                        file.display()
                    )));
                }
            }
        }
        fs::write(&file, HELPER).map_err(unable)
    }
}

async fn load(runner: &Runner, module: &str) -> Result<(), KernelError> {
    let loaded = runner.run("modprobe", &["modprobe", module]).await;
    loaded.map(drop).map_err(|e| KernelError::Other(format!("the kernel module {module} is not loaded, and {e}. Install DRBD 9 for the kernel that the node runs")))
}

fn series_of(version: &str) -> Option<Series> {
    let known = [("9.", Series::V9), ("8.4.", Series::V84)];
    known
        .into_iter()
        .find(|(begin, _)| version.starts_with(begin))
        .map(|(_, series)| series)
}
