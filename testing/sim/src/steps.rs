//! Schedules that are a list of steps, each an action with faults that are triggered by states. Testudo and Ramen use them.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::OnceLock;
use std::time::Duration;

use futures::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::forks::Forks;
use crate::outcome::{Broken, Outcome, Violation};
use crate::schedule::AnySchedule;
use crate::trace::{Trace, split};

/// In the log, at the checkpoint.
pub const CHECKPOINT_REACHED: &str = "checkpoint reached";
/// In the log, at the end of a step's action.
pub const ACTION_ENDED: &str = "action ended";
/// In the log, before a state that a step is in for the first time.
pub const REACHED: &str = "state reached: ";
/// How long a user waits for anything: longer than the longest pause before a retry.
pub const TIMEOUT: Duration = Duration::from_mins(20);
/// How often a user checks.
pub const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// One action of an engine's users, with its faults.
pub trait Step: Clone + Serialize + DeserializeOwned + Send + 'static {
    /// What comes before the first step.
    type Checkpoint: Clone + Debug + PartialEq + Serialize + DeserializeOwned + Send;

    /// The seed of all randomness up to a checkpoint.
    fn checkpoint_seed(checkpoint: &Self::Checkpoint) -> u64;
    /// The number of its faults.
    fn fault_count(&self) -> usize;
    /// Removes one of them.
    fn remove_fault(&mut self, at: usize);
}

/// Everything that a run is a function of.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, bound = "")]
pub struct StepSchedule<S: Step> {
    /// The beginning of the run, without faults.
    #[serde(rename = "stem")]
    pub checkpoint: S::Checkpoint,
    /// The number of the run. Unless it is enumerated, also the seed of all randomness after the checkpoint.
    pub seed: u64,
    /// Whether it repeats a flow up to one crash point, which it must reach.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub enumerated: bool,
    /// One after the other.
    #[serde(rename = "scenes")]
    pub steps: Vec<S>,
}

impl<S: Step> AnySchedule for StepSchedule<S> {
    type Checkpoint = S::Checkpoint;

    fn checkpoint(&self) -> &S::Checkpoint {
        &self.checkpoint
    }

    fn checkpoint_seed(&self) -> u64 {
        S::checkpoint_seed(&self.checkpoint)
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn set_seed(&mut self, seed: u64) {
        self.seed = seed;
    }

    fn fork_seed(&self) -> u64 {
        if self.enumerated { u64::MAX } else { self.seed }
    }

    fn size(&self) -> usize {
        self.steps.iter().map(|step| step.fault_count() + 1).sum()
    }

    fn without(&self, mut at: usize) -> Self {
        let mut shorter = self.clone();
        for (n, step) in self.steps.iter().enumerate() {
            if at > step.fault_count() {
                at -= step.fault_count() + 1;
                continue;
            }
            match at {
                0 => drop(shorter.steps.remove(n)),
                _ => shorter.steps[n].remove_fault(at - 1),
            }
            break;
        }
        shorter
    }
}

/// Something that goes wrong in a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Fault<K> {
    /// The state that triggers it, as the log names it. Without one, it comes before the action.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// Its delay after that, in milliseconds.
    pub after_ms: u64,
    /// Its duration in milliseconds.
    pub for_ms: u64,
    /// Its kind.
    pub what: K,
}

impl<K> Fault<K> {
    /// One without a delay.
    pub fn new(at: Option<&str>, for_ms: u64, what: K) -> Self {
        Self {
            at: at.map(Into::into),
            after_ms: 0,
            for_ms,
            what,
        }
    }
}

/// Starts a task for each fault, and gives those without a trigger time to begin. The returned future ends when all have.
///
/// A task of its own is woken by the commit that triggers it, before the writer gets the response.
pub async fn spawn_faults<T: Send + 'static>(
    faults: impl Iterator<Item = impl Future<Output = T> + Send + 'static>,
) -> impl Future<Output = Vec<T>> {
    let tasks = join_all(faults.map(tokio::spawn));
    sleep(Duration::from_millis(1)).await;
    async {
        Vec::from_iter(
            tasks
                .await
                .into_iter()
                .map(|ended| ended.expect("a fault does not panic")),
        )
    }
}

/// Fails with the name of an invariant and a formatted sentence, unless something holds.
#[macro_export]
macro_rules! invariant {
    ($holds:expr, $rule:literal, $($how:tt)+) => {
        let holds: bool = $holds;
        if !holds {
            return Err(($rule, format!($($how)+)));
        }
    };
}

/// The states that a step has reached, and the faults that wait for one.
#[derive(Default)]
pub struct Triggers {
    trace: Trace,
    reached: BTreeSet<String>,
    waiting: Vec<(String, oneshot::Sender<()>)>,
}

impl Triggers {
    /// Logs each state that is reached.
    pub fn new(trace: Trace) -> Self {
        Self {
            trace,
            ..Self::default()
        }
    }

    /// Resolves when a state is reached, with false if the step ends first.
    pub fn trigger(
        &mut self,
        state: Option<&str>,
        after_ms: u64,
    ) -> impl Future<Output = bool> + use<> {
        let trigger = state.map(|state| {
            let (sender, receiver) = oneshot::channel();
            self.waiting.push((state.into(), sender));
            receiver
        });
        async move {
            if let Some(trigger) = trigger
                && trigger.await.is_err()
            {
                return false;
            }
            if after_ms > 0 {
                sleep(Duration::from_millis(after_ms)).await;
            }
            true
        }
    }

    /// Notes a state, and triggers the faults that wait for it.
    pub fn reach(&mut self, state: String) {
        if self.reached.insert(state.clone()) {
            self.trace.event(&format!("{REACHED}{state}"));
        }
        for (_, trigger) in self
            .waiting
            .extract_if(.., |(awaited, _)| *awaited == state)
        {
            let _ = trigger.send(());
        }
    }

    /// Forgets the states that were reached, and returns those that were awaited in vain.
    pub fn end(&mut self) -> Vec<String> {
        self.reached.clear();
        self.waiting.drain(..).map(|(state, _)| state).collect()
    }
}

/// The first violation of a run. Its consequences are not reported.
pub struct FirstViolation {
    trace: Trace,
    first: OnceLock<Violation>,
}

impl FirstViolation {
    /// None yet.
    pub fn new(trace: Trace) -> Self {
        Self {
            trace,
            first: OnceLock::new(),
        }
    }

    /// Keeps a violation, if it is the first.
    pub fn note(&self, kept: Result<(), Broken>) {
        if let Err((invariant, how)) = kept {
            self.first.get_or_init(|| {
                self.trace
                    .event(&format!("VIOLATION of {invariant}: {how}"));
                Violation {
                    invariant: invariant.into(),
                    text: format!("{:.4} {how}", self.trace.seconds()),
                }
            });
        }
    }

    /// Whether there was none so far.
    pub fn is_none(&self) -> bool {
        self.first.get().is_none()
    }

    /// The outcome of the run, which shared its first `checkpoint_seconds` with others.
    pub fn outcome(&self, checkpoint_seconds: f64) -> Outcome {
        Outcome {
            violations: self.first.get().cloned().into_iter().collect(),
            seconds: self.trace.seconds(),
            checkpoint_seconds,
            lines: self.trace.lines(),
        }
    }
}

/// Repeats a request while its server is down.
pub async fn retry<T, E, F>(request: impl Fn() -> F) -> Result<(), Broken>
where
    E: std::fmt::Display,
    F: Future<Output = Result<T, E>>,
{
    let limit = Instant::now() + TIMEOUT;
    while let Err(error) = request().await {
        invariant!(Instant::now() < limit, "converges", "{error:#}");
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// The lines of a log's first step, without their times.
pub fn first_step(log: &[String]) -> impl Iterator<Item = &str> + Clone {
    log.iter()
        .filter_map(|line| Some(split(line)?.1))
        .skip_while(|line| !line.ends_with(CHECKPOINT_REACHED))
        .take_while(|line| !line.ends_with(ACTION_ENDED))
}

/// Brings a lab to its checkpoint, and executes each schedule in a fork. See [`crate::simulation::Simulation::run`].
pub async fn run<S: AnySchedule, R>(
    started: anyhow::Result<R>,
    forks: &mut Forks<S>,
    violation: fn(&R) -> &FirstViolation,
    reach_checkpoint: impl AsyncFnOnce(&R) -> Result<(), Broken>,
    run_schedule: impl AsyncFnOnce(&R, &S) -> Result<(), Broken>,
) -> Option<Outcome> {
    let run = match started {
        Ok(run) => run,
        Err(error) => return forks.fail_to_start(&error),
    };
    let violation = violation(&run);
    violation.note(reach_checkpoint(&run).await);
    let checkpoint_seconds = violation.trace.seconds();
    let schedule = forks.fork()?;
    if violation.is_none() {
        violation.note(run_schedule(&run, &schedule).await);
    }
    Some(violation.outcome(checkpoint_seconds))
}
