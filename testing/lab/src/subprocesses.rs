//! Runs Farshore's processes as programs of their own, to measure their memory and processor time. They reach the lab's
//! API servers over TLS and serve no metrics.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use farshore_runtime::{CancellationToken, ProcessError, health};
use tokio::process::Command;

use crate::servers::{private, temporary};

/// Which processes run as programs of their own; clones share it.
#[derive(Clone, Default)]
pub struct Subprocesses(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    /// `farshore-operator`.
    program: Option<PathBuf>,
    /// Ids of those that run, by process and cluster.
    running: BTreeMap<(String, String), u32>,
}

impl Subprocesses {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Each process that starts from now on is a program of its own.
    pub fn with(&self, program: PathBuf) {
        self.lock().program = Some(program);
    }

    /// The program, if there is one.
    pub(crate) fn program(&self) -> Option<PathBuf> {
        self.lock().program.clone()
    }

    /// Process, cluster and process id of each that runs.
    pub fn running(&self) -> Vec<(String, String, u32)> {
        let inner = self.lock();
        let all = inner.running.iter();
        all.map(|((process, cluster), id)| (process.clone(), cluster.clone(), *id))
            .collect()
    }

    /// Runs a process until it ends or `end` is cancelled; dropping the future kills it.
    pub(crate) async fn run(
        self,
        program: PathBuf,
        (image, cluster): (String, String),
        mut env: BTreeMap<String, String>,
        kubeconfig: String,
        end: CancellationToken,
    ) -> Result<(), ProcessError> {
        let failed = |what: &str, e: &dyn std::fmt::Display| {
            ProcessError::new(format!("{image}: {what}: {e}"))
        };
        let folder = temporary().and_then(|path| private(&path));
        let folder = TempDir(folder.map_err(|e| failed("no folder", &e))?);
        let file = folder.0.join("kubeconfig");
        std::fs::write(&file, kubeconfig).map_err(|e| failed("writing its kubeconfig", &e))?;
        // All of them have one network here.
        for variable in ["METRICS_ADDRESS", health::ADDRESS, health::FILE] {
            env.remove(variable);
        }
        let mut child = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "--"])
            .arg(&program)
            .arg(image.rsplit('/').next().unwrap_or(&image))
            .envs(env)
            // As in the images.
            .envs([("MIMALLOC_ALLOW_THP", "0"), ("MIMALLOC_PURGE_DELAY", "0")])
            .env("KUBECONFIG", file)
            // They are watched from outside.
            .env("RUST_LOG", "off")
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .map_err(|e| failed("running it with setpriv of util-linux", &e))?;
        let place = (image.clone(), cluster);
        if let Some(id) = child.id() {
            self.lock().running.insert(place, id);
        }
        tokio::select! {
            biased;
            () = end.cancelled() => Ok(()),
            ended = child.wait() => match ended {
                Ok(status) if status.success() => Ok(()),
                Ok(status) => Err(failed("it ended", &status)),
                Err(error) => Err(failed("waiting for its end", &error)),
            },
        }
    }
}

/// A folder that is removed on drop.
pub struct TempDir(pub(crate) PathBuf);

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
