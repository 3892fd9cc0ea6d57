//! What a loss does to one workload, in the same terms for every engine.

use farshore_common::conditions;
use farshore_common::hub::rebuild::Command;
use farshore_common::text::shell;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde::Serialize;

use super::loss::Lost;
use crate::assess::{Finding, Severity};
use crate::board::rows::Engine;

/// The worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Verdict {
    /// No replica is left.
    Lost,
    /// It stops, and a failover would not start.
    Blocked,
    /// It stops, and a failover would not bring all of it back.
    Incomplete,
    /// The hub's objects do not tell.
    Unknown,
    /// It stops, and a failover brings it back.
    Recoverable,
    /// Its disk I/O waits.
    Frozen,
    /// It runs with less protection.
    Degraded,
    Unaffected,
}

/// The writes that would be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind")]
pub enum DataLoss {
    None,
    Since { time: Timestamp, seconds: u64 },
    Unknown,
    All,
}

impl DataLoss {
    /// Everything after a recovery point, if there is one.
    pub fn since(time: Option<Timestamp>, now: Timestamp) -> Self {
        time.map_or(Self::Unknown, |time| Self::Since {
            time,
            seconds: now.duration_since(time).as_secs().try_into().unwrap_or(0),
        })
    }
}

/// How long a failover would take, by earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Estimate {
    pub seconds: u64,
    /// How many were measured.
    pub samples: usize,
    /// What they were, such as `planned failover`.
    pub basis: &'static str,
}

/// A completed failover.
pub struct Measured {
    pub ended: Timestamp,
    pub seconds: i64,
    pub unplanned: bool,
}

impl Estimate {
    /// The slowest of the last three. Planned failovers have other steps, so they count only while there is no unplanned one.
    pub fn of(mut all: Vec<Measured>) -> Option<Self> {
        let unplanned = all.iter().any(|one| one.unplanned);
        all.retain(|one| one.unplanned == unplanned);
        all.sort_by_key(|one| std::cmp::Reverse(one.ended));
        all.truncate(3);
        Some(Self {
            seconds: all.iter().map(|one| one.seconds).max()?.try_into().ok()?,
            samples: all.len(),
            basis: match unplanned {
                true => "unplanned failover",
                false => "planned failover",
            },
        })
    }
}

/// A reason for a verdict, or a warning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Cause {
    /// The verdict that it leads to; none for a warning.
    pub verdict: Option<Verdict>,
    /// The engine's own condition, such as `Recoverable=False`, if the message is from one.
    pub condition: Option<String>,
    pub message: String,
    pub objects: Vec<String>,
}

/// Adds a cause, or its objects to an equal one.
pub fn merge(causes: &mut Vec<Cause>, new: Cause) {
    let same = causes.iter_mut().find(|old| {
        (old.verdict, &old.condition, &old.message) == (new.verdict, &new.condition, &new.message)
    });
    let Some(same) = same else {
        return causes.push(new);
    };
    for object in new.objects {
        if !same.objects.contains(&object) {
            same.objects.push(object);
        }
    }
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Outcome {
    pub engine: &'static str,
    /// Such as `pg/dr-metro/shop`.
    pub workload: String,
    pub verdict: Verdict,
    /// What happens to it.
    pub effects: Vec<String>,
    pub data_loss: DataLoss,
    /// None without a failover, or without an earlier one.
    pub time: Option<Estimate>,
    pub causes: Vec<Cause>,
    /// What to run after the loss, in order, before any failover.
    #[serde(skip)]
    pub preparations: Vec<Command>,
    /// The target, and the engine's own request.
    #[serde(skip)]
    pub failover: Option<(String, Command)>,
    /// The site on which the hub is rebuilt, and to which the commands go.
    #[serde(skip)]
    pub new_hub: Option<String>,
    /// Its id on the board.
    #[serde(skip)]
    pub id: String,
}

impl Outcome {
    pub fn new(engine: Engine, id: String, workload: String) -> Self {
        Self {
            engine: engine.title(),
            id,
            workload,
            verdict: Verdict::Unaffected,
            effects: Vec::new(),
            data_loss: DataLoss::None,
            time: None,
            causes: Vec::new(),
            preparations: Vec::new(),
            failover: None,
            new_hub: None,
        }
    }

    /// Adds an effect. The worst verdict stays.
    pub fn effect(&mut self, verdict: Verdict, text: impl Into<String>) {
        self.verdict = self.verdict.min(verdict);
        self.effects.push(text.into());
    }

    /// Adds a cause in our own words.
    pub fn cause(&mut self, verdict: Option<Verdict>, object: &str, message: impl Into<String>) {
        self.add(verdict, Finding::new(Severity::Warning, object, message));
    }

    /// Adds a condition of an object as a cause, also one that it does not have yet.
    pub fn quote(
        &mut self,
        verdict: Option<Verdict>,
        object: &str,
        all: &[Condition],
        type_: &str,
    ) {
        let found = Finding::quoting(Severity::Warning, object, all, type_);
        self.add(verdict, found);
    }

    /// Adds what an assessment of its failover has found.
    pub(super) fn report(&mut self, findings: Vec<Finding>) {
        for mut found in findings {
            let verdict = match found.severity {
                Severity::Refused | Severity::Stalls => Some(Verdict::Blocked),
                Severity::Incomplete => Some(Verdict::Incomplete),
                Severity::Unknown => Some(Verdict::Unknown),
                Severity::Warning => None,
            };
            found.object.clone_from(&self.workload);
            self.add(verdict, found);
        }
    }

    /// The verdict replaces the severity.
    fn add(&mut self, verdict: Option<Verdict>, found: Finding) {
        self.verdict = self.verdict.min(verdict.unwrap_or(self.verdict));
        let cause = Cause {
            verdict,
            condition: found.condition,
            message: found.message,
            objects: vec![found.object],
        };
        merge(&mut self.causes, cause);
    }

    /// For a workload whose objects do not even tell where it runs.
    pub fn unknown(mut self, why: impl Into<String>) -> Self {
        self.effect(Verdict::Unknown, why);
        self.data_loss = DataLoss::Unknown;
        self
    }

    /// Offers a failover, unless something blocks it.
    pub fn fail_over(&mut self, to: &str, request: Command, time: Option<Estimate>) {
        match self.verdict > Verdict::Blocked {
            true => (self.failover, self.time) = (Some((to.into(), request)), time),
            false => self.preparations.clear(),
        }
    }

    /// If the hub is lost, puts its rebuild on a site that is left first, and sends the other commands there.
    pub fn rebuild_hub(&mut self, lost: &Lost, mut sites: [&str; 2], meanwhile: &str) {
        // By name, so that all workloads of a pair choose the same site.
        sites.sort_unstable();
        let left = Vec::from_iter(sites.into_iter().filter(|site| !lost.has_site(site)));
        let Some(host) = left.last().filter(|_| lost.hub) else {
            return;
        };
        self.effect(Verdict::Degraded, meanwhile);
        self.new_hub = Some((*host).into());
        let from = Vec::from_iter(left.iter().map(|site| shell(site))).join(" ");
        self.preparations
            .insert(0, Command::Shared(format!("recover --from {from}")));
    }
}

/// Whether the condition is there and False.
pub fn is_false(all: &[Condition], type_: &str) -> bool {
    conditions::get(all, type_).is_some_and(|c| c.status == "False")
}

/// The reason of a condition; empty without it.
pub fn reason<'a>(all: &'a [Condition], type_: &str) -> &'a str {
    conditions::get(all, type_).map_or("", |c| &c.reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_is_the_slowest_of_the_last_three_and_prefers_unplanned_failovers() {
        let of = |all: &[(i64, bool)]| {
            let all = all
                .iter()
                .zip(0..)
                .map(|(&(seconds, unplanned), at)| Measured {
                    ended: Timestamp::from_second(at).unwrap(),
                    seconds,
                    unplanned,
                });
            Estimate::of(all.collect()).map(|e| (e.seconds, e.samples, e.basis))
        };
        assert_eq!(of(&[]), None);
        assert_eq!(
            of(&[(90, false), (5, false), (7, false), (6, false)]),
            Some((7, 3, "planned failover"))
        );
        assert_eq!(
            of(&[(20, true), (50, false)]),
            Some((20, 1, "unplanned failover"))
        );
    }
}
