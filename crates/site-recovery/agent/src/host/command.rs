//! Runs a program with a deadline, and says why it failed without the shared secret.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::process::{Output, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::kernel::KernelError;

/// Runs commands, one at a time on each subject.
///
/// A command that is stuck in the kernel outlives its SIGKILL. It keeps its subject until it is gone, so that the tries
/// that follow do not pile up behind it, or all come true at once later.
pub(super) struct Runner {
    path: OsString,
    deadline: Duration,
    subjects: Mutex<BTreeMap<String, Arc<Subject>>>,
}

#[derive(Default)]
struct Subject {
    turn: Arc<tokio::sync::Mutex<()>>,
    /// The command that was killed and has not ended.
    stuck: Mutex<Option<String>>,
}

impl Subject {
    fn stuck(&self) -> std::sync::MutexGuard<'_, Option<String>> {
        self.stuck.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// How a command ended.
pub(super) struct Ended {
    line: String,
    output: Output,
}

impl Runner {
    pub(super) fn new(path: OsString, deadline: Duration) -> Self {
        Self {
            path,
            deadline,
            subjects: Mutex::default(),
        }
    }

    /// Runs a command that has to succeed, and gives what it printed.
    pub(super) async fn run(&self, subject: &str, words: &[&str]) -> Result<String, KernelError> {
        self.attempt(subject, words, &[]).await?.success(subject)
    }

    /// Runs a command to its end, whatever its exit code.
    pub(super) async fn attempt(
        &self,
        subject: &str,
        words: &[&str],
        env: &[(&str, &str)],
    ) -> Result<Ended, KernelError> {
        let line = words.join(" ");
        let timed_out = || KernelError::TimedOut {
            command: line.clone(),
        };
        let subject = self.subject(subject);
        if let Some(command) = subject.stuck().clone() {
            return Err(KernelError::TimedOut { command });
        }
        let turn = timeout(self.deadline, Arc::clone(&subject.turn).lock_owned());
        let turn = turn.await.map_err(|_| timed_out())?;
        tracing::debug!(command = line, "running");
        let child = self.start(words, env)?;
        let (tell, told) = oneshot::channel();
        let (deadline, command) = (self.deadline, line.clone());
        // On a task of its own, so that the deadline holds when the caller has given up.
        tokio::spawn(async move {
            let _turn = turn;
            let group = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
            let mut end = std::pin::pin!(child.wait_with_output());
            if let Ok(output) = timeout(deadline, &mut end).await {
                let _ = tell.send(output);
                return;
            }
            // What hangs is mostly the drbdsetup that drbdadm has started.
            if let Some(group) = group {
                let _ = kill_process_group(group, Signal::KILL);
            }
            *subject.stuck() = Some(command);
            drop(tell);
            let _ = end.await;
            *subject.stuck() = None;
        });
        let output = told.await.map_err(|_| timed_out())?;
        let output =
            output.map_err(|e| KernelError::Other(format!("waiting for `{line}`: {e}")))?;
        Ok(Ended { line, output })
    }

    /// Starts a program, which is killed when it is dropped.
    pub(super) fn start(&self, words: &[&str], env: &[(&str, &str)]) -> Result<Child, KernelError> {
        let program = words[0];
        // Left to search another PATH than its own, the standard library would fork this whole process.
        let mut places = std::env::split_paths(&self.path).map(|folder| folder.join(program));
        Command::new(places.find(|place| place.exists()).unwrap_or_else(|| program.into()))
            .args(&words[1..])
            .env_clear()
            .env("PATH", &self.path)
            .envs(env.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(|e| KernelError::Other(format!("{program} cannot be run: {e}. The agent's image needs drbd-utils, e2fsprogs, kmod, mount and nftables")))
    }

    fn subject(&self, name: &str) -> Arc<Subject> {
        let mut all = self.subjects.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, subject| Arc::strong_count(subject) > 1);
        Arc::clone(all.entry(name.into()).or_default())
    }
}

impl Ended {
    pub(super) fn code(&self) -> Option<i32> {
        self.output.status.code()
    }

    /// The lock file that drbdsetup found taken. Its folder depends on the version and the build of drbd-utils.
    pub(super) fn held_lock(&self) -> Option<&str> {
        let said = std::str::from_utf8(&self.output.stderr).ok()?;
        let (_, rest) = said.split_once("lock on ")?;
        rest.split_once(" currently held").map(|(file, _)| file)
    }

    /// As [`Self::success`], for output that is not text.
    pub(super) fn bytes(mut self, subject: &str) -> Result<Vec<u8>, KernelError> {
        let printed = std::mem::take(&mut self.output.stdout);
        self.success(subject).map(|_| printed)
    }

    /// What it printed, or why DRBD refused. The kernel's own number tells that: drbdadm does not pass every exit code on.
    pub(super) fn success(self, resource: &str) -> Result<String, KernelError> {
        if self.output.status.success() {
            return Ok(String::from_utf8_lossy(&self.output.stdout).into_owned());
        }
        let said = String::from_utf8_lossy(&self.output.stderr);
        let resource = resource.to_owned();
        Err(if said.contains("failed: (-12)") {
            let by = said
                .split_once("opened by ")
                .and_then(|(_, rest)| rest.split_once(" at "));
            let by = by.map_or("a process", |(by, _)| by).into();
            KernelError::HeldOpen { resource, by }
        } else if said.contains("failed: (-1)") {
            KernelError::PeerIsPrimary { resource }
        } else if said.contains("failed: (-2)") {
            let state = "not UpToDate".into();
            KernelError::NeedUpToDateData { resource, state }
        } else if said.contains("did not terminate within") {
            KernelError::TimedOut { command: self.line }
        } else {
            KernelError::Other(format!(
                "`{}` failed ({}): {}",
                self.line,
                self.output.status,
                gist(&said)
            ))
        })
    }
}

/// What a tool said, in one line, without drbdadm's notice of its host name and its echo of the command that failed.
fn gist(said: &str) -> String {
    const NOISE: [&str; 3] = ["found __DRBD_NODE__", "PRETENDING", "Command '"];
    let said = masked(said);
    let lines = said.lines().map(str::trim);
    let told = lines.filter(|line| !line.is_empty() && !NOISE.iter().any(|n| line.starts_with(n)));
    // The reason comes last.
    let told: Vec<&str> = told.collect();
    told[told.len().saturating_sub(6)..]
        .join(" ")
        .trim_end_matches('.')
        .into()
}

/// A text without shared secrets. One may hold any character but a line break, so the rest of its line goes with it.
pub(super) fn masked(text: &str) -> String {
    let mask = |line: &str| match line.split_once("shared-secret") {
        // `drbdsetup show --json` stays JSON.
        Some((before, rest)) if before.ends_with('"') => {
            let comma = if rest.trim_end().ends_with(',') {
                ","
            } else {
                ""
            };
            format!("{before}shared-secret\": \"***\"{comma}\n")
        }
        Some((before, _)) => format!("{before}shared-secret \"***\";\n"),
        None => format!("{line}\n"),
    };
    text.lines().map(mask).collect()
}
