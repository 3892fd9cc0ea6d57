//! Invariants 10 and 11: what Ramen must have noticed or undone after some time. A slow or stopped operator cannot keep a
//! deadline, so these are judged only for a caller that knows of no such fault.

use std::time::Duration;

use farshore_lab::objects::{condition, is_deleting, name_of, namespace_of, text};
use serde_json::Value;
use tokio::time::Instant;

use super::{Oracle, State};
use crate::DRPC;

/// The name of a rule, and how it was violated.
type Broken = (&'static str, String);

/// What became of the application of one DRPC.
#[derive(Default)]
pub(super) struct History {
    /// The last site on which it ran alone.
    home: Option<&'static str>,
    /// What has kept it from the other site without a pause, and since when.
    obstacle: Option<(Instant, String)>,
    /// Since when it runs nowhere.
    stopped: Option<Instant>,
    /// Since when, in that time, its DRPC asks for no other site.
    withdrawn: Option<Instant>,
}

impl Oracle {
    /// The time that Ramen has to notice an obstacle.
    pub const NOTICE: Duration = Duration::from_secs(30);
    /// The time that it has to start an application again whose relocation was withdrawn.
    pub const RESTART: Duration = Duration::from_mins(2);
    /// The longest that a relocation may keep an application stopped.
    pub const OUTAGE: Duration = Duration::from_mins(7);

    /// Judges the rules `check-first` and `protected-is-recoverable`. Call it every second, on embedded API servers, for as long as
    /// nothing hinders the operators.
    ///
    /// # Errors
    /// The name of the rule that is violated, and how.
    pub fn check_deadlines(&self) -> Result<(), Broken> {
        let state = &mut *self.state();
        let mut known = std::mem::take(&mut state.histories);
        let mut outcome = Ok(());
        let drpcs = state.clusters["hub"].within(DRPC, "");
        for drpc in drpcs.filter(|drpc| !is_deleting(drpc)) {
            let path = format!("{}/{}", namespace_of(drpc), name_of(drpc));
            let mut history = known.remove(&path).unwrap_or_default();
            let judged = match state.places(drpc)[..] {
                [] => history.stopped(drpc),
                [home] => history.runs(state, drpc, home),
                _ => Ok(()),
            };
            outcome =
                outcome.and(judged.map_err(|(rule, how)| (rule, format!("DRPC {path} {how}"))));
            state.histories.insert(path, history);
        }
        outcome
    }
}

impl History {
    fn runs(&mut self, state: &State, drpc: &Value, home: &'static str) -> Result<(), Broken> {
        // A relocation deletes the PVCs before their pods have ended. That must not hide an obstacle that was known.
        let with_deleted = self.noticeable().is_some() && leaves(drpc, home);
        let before = self.obstacle.take().filter(|_| self.home == Some(home));
        let since = before.map_or_else(Instant::now, |(since, _)| since);
        *self = Self {
            home: Some(home),
            obstacle: state
                .obstacle(drpc, home, with_deleted)
                .map(|why| (since, why)),
            ..Self::default()
        };
        match self.noticeable() {
            Some(why) if condition(drpc, "Protected")["status"] == "True" => Err((
                "protected-is-recoverable",
                format!("reports Protected although {why}"),
            )),
            _ => Ok(()),
        }
    }

    fn stopped(&mut self, drpc: &Value) -> Result<(), Broken> {
        let action = text(&drpc["spec"]["action"]);
        // A failover is for a source that is lost anyway.
        let Some(home) = self.home.filter(|_| action != "Failover") else {
            return Ok(());
        };
        let leaves = leaves(drpc, home);
        let known = self.noticeable().filter(|_| leaves).map(str::to_owned);
        self.obstacle = None;
        let stopped = self.stopped.get_or_insert_with(Instant::now).elapsed();
        self.withdrawn = (!leaves).then(|| self.withdrawn.unwrap_or_else(Instant::now));
        let how = if let Some(why) = known {
            format!("stopped its application on {home} although {why}")
        } else if self
            .withdrawn
            .is_some_and(|at| at.elapsed() > Oracle::RESTART)
        {
            "leaves its application stopped although the relocation was withdrawn".into()
        } else if stopped > Oracle::OUTAGE {
            format!("leaves its application stopped although {home} could run it")
        } else {
            return Ok(());
        };
        Err(("check-first", how))
    }

    /// The obstacle, if Ramen has had the time to notice it.
    fn noticeable(&self) -> Option<&str> {
        let (since, why) = self.obstacle.as_ref()?;
        (since.elapsed() > Oracle::NOTICE).then_some(why)
    }
}

/// Whether a DRPC asks for a relocation away from `home`.
fn leaves(drpc: &Value, home: &str) -> bool {
    drpc["spec"]["action"] == "Relocate" && drpc["spec"]["preferredCluster"] != home
}
