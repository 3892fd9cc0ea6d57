//! A child process that executes the runs of one checkpoint.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use anyhow::Context;

use crate::outcome::Outcome;
use crate::schedule::AnySchedule;
use crate::simulation::{CheckpointOf, Simulation};

/// The argument with which `farshore-sim` is such a process.
pub const SERVE: &str = "--worker";

/// A worker process. It reaches the checkpoint with its first run.
pub struct Worker<E: Simulation> {
    checkpoint: CheckpointOf<E>,
    process: Child,
    schedules: ChildStdin,
    outcomes: BufReader<ChildStdout>,
}

impl<E: Simulation> Worker<E> {
    /// Starts `program`, which is `farshore-sim`. `log` is the filter of its log on stderr.
    pub fn start(program: &Path, checkpoint: CheckpointOf<E>, log: &str) -> anyhow::Result<Self> {
        let mut process = Command::new(program)
            .args([SERVE, "--story", E::STORY, "--log", log])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| format!("starting {}", program.display()))?;
        let schedules = process.stdin.take().context("the worker has no stdin")?;
        let outcomes = BufReader::new(process.stdout.take().context("the worker has no stdout")?);
        Ok(Self {
            checkpoint,
            process,
            schedules,
            outcomes,
        })
    }

    /// The checkpoint.
    pub fn checkpoint(&self) -> &CheckpointOf<E> {
        &self.checkpoint
    }

    /// Executes one run from the checkpoint.
    pub fn run(&mut self, schedule: &E::Schedule) -> Outcome {
        assert_eq!(
            *schedule.checkpoint(),
            self.checkpoint,
            "a worker has one checkpoint"
        );
        let asked = serde_json::to_string(schedule)
            .map_err(std::io::Error::from)
            .and_then(|line| writeln!(self.schedules, "{line}"))
            .and_then(|()| self.schedules.flush());
        let mut line = String::new();
        let heard = asked.and_then(|()| self.outcomes.read_line(&mut line));
        match (heard, serde_json::from_str(&line)) {
            (Ok(_), Ok(outcome)) => outcome,
            (Err(error), _) => Outcome::broken("dies", error.to_string()),
            (_, Err(_)) => {
                // It may still wait for more.
                let _ = self.process.kill();
                let ended = self.process.wait();
                let ended = ended.map_or_else(|e| e.to_string(), |status| status.to_string());
                let text = format!("the worker process ended without a result: {ended}");
                Outcome::broken("dies", text)
            }
        }
    }
}

impl<E: Simulation> Drop for Worker<E> {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
