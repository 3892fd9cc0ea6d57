//! What the stories that are played in scenes share: promises, states at which faults strike, and the end of a history.

use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::time::Duration;

use farshore_lab::draw::Draw;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::moments::split;
use crate::outcome::{Outcome, Violation};
use crate::trace::Trace;

/// In the log, at the end of the stem.
pub(crate) const GROWN: &str = "the stem has grown";
/// In the log, at the end of a scene's action.
pub(crate) const ENDED: &str = "the action has ended";
/// In the log, before a state that a scene is in for the first time.
pub(crate) const REACHED: &str = "the scene reaches ";
/// How long a person waits for anything: longer than the longest pause before something is retried.
pub(crate) const PATIENCE: Duration = Duration::from_mins(20);
/// How often a person looks.
pub(crate) const LOOK: Duration = Duration::from_millis(500);

/// The name of a rule, and how it was broken.
pub type Broken = (&'static str, String);

/// Fails with a rule and a formatted sentence, unless something holds.
macro_rules! promise {
    ($holds:expr, $rule:literal, $($how:tt)+) => {
        let holds: bool = $holds;
        if !holds {
            return Err(($rule, format!($($how)+)));
        }
    };
}
pub(crate) use promise;

/// The states that a scene has reached, and the faults that wait for one.
#[derive(Default)]
pub(crate) struct Cues {
    trace: Trace,
    reached: BTreeSet<String>,
    waiting: Vec<(String, oneshot::Sender<()>)>,
}

impl Cues {
    /// Those that log each state.
    pub fn new(trace: Trace) -> Self {
        Self {
            trace,
            ..Self::default()
        }
    }

    /// Resolves when a state is reached, with false if the scene ends first.
    pub fn cue(
        &mut self,
        state: Option<&str>,
        after_ms: u64,
    ) -> impl Future<Output = bool> + use<> {
        let cue = state.map(|state| {
            let (sender, receiver) = oneshot::channel();
            self.waiting.push((state.into(), sender));
            receiver
        });
        async move {
            if let Some(cue) = cue
                && cue.await.is_err()
            {
                return false;
            }
            if after_ms > 0 {
                sleep(Duration::from_millis(after_ms)).await;
            }
            true
        }
    }

    pub fn reach(&mut self, state: String) {
        if self.reached.insert(state.clone()) {
            self.trace.did(&format!("{REACHED}{state}"));
        }
        for (_, cue) in self
            .waiting
            .extract_if(.., |(awaited, _)| *awaited == state)
        {
            let _ = cue.send(());
        }
    }

    /// Forgets the states that were reached, and returns those that were awaited in vain.
    pub fn end(&mut self) -> Vec<String> {
        self.reached.clear();
        self.waiting.drain(..).map(|(state, _)| state).collect()
    }
}

/// The first broken promise of a history. What it leads to is of no interest.
pub(crate) struct Finding {
    trace: Trace,
    first: OnceLock<Violation>,
}

impl Finding {
    pub fn new(trace: Trace) -> Self {
        Self {
            trace,
            first: OnceLock::new(),
        }
    }

    pub fn note(&self, kept: Result<(), Broken>) {
        if let Err((invariant, how)) = kept {
            self.first.get_or_init(|| {
                self.trace.did(&format!("VIOLATION of {invariant}: {how}"));
                Violation {
                    invariant: invariant.into(),
                    text: format!("{:.4} {how}", self.trace.seconds()),
                }
            });
        }
    }

    pub fn is_none(&self) -> bool {
        self.first.get().is_none()
    }

    pub fn outcome(&self, stem_seconds: f64) -> Outcome {
        Outcome {
            violations: self.first.get().cloned().into_iter().collect(),
            seconds: self.trace.seconds(),
            stem_seconds,
            lines: self.trace.lines(),
        }
    }
}

/// Repeats a request while its server is down.
pub(crate) async fn insist<T, E, F>(request: impl Fn() -> F) -> Result<(), Broken>
where
    E: std::fmt::Display,
    F: Future<Output = Result<T, E>>,
{
    let limit = Instant::now() + PATIENCE;
    while let Err(error) = request().await {
        promise!(Instant::now() < limit, "converges", "{error:#}");
        sleep(LOOK).await;
    }
    Ok(())
}

/// The lines of a log's first scene, without their times.
pub(crate) fn first_scene(log: &[String]) -> impl Iterator<Item = &str> + Clone {
    log.iter()
        .filter_map(|line| Some(split(line)?.1))
        .skip_while(|line| !line.ends_with(GROWN))
        .take_while(|line| !line.ends_with(ENDED))
}

/// Numbers histories in a mixed order, so that any range of them is a sample of all stories and faults.
pub fn number<S>(all: &mut [S], seed: fn(&mut S) -> &mut u64) {
    let mut draw = Draw::new(0, "moments");
    all.sort_by_cached_key(|_| draw.number());
    for (number, one) in (0..).zip(all) {
        *seed(one) = number;
    }
}

/// Leaves out the `at`-th of all scenes and their faults.
pub(crate) fn leave_out<S, F>(
    scenes: &mut Vec<S>,
    mut at: usize,
    faults: fn(&mut S) -> &mut Vec<F>,
) {
    for n in 0..scenes.len() {
        let faults = faults(&mut scenes[n]);
        match at {
            0 => return drop(scenes.remove(n)),
            _ if at <= faults.len() => return drop(faults.remove(at - 1)),
            _ => at -= faults.len() + 1,
        }
    }
}
