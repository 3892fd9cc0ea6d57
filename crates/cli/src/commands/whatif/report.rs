//! The result, as data and as text. The worst comes first, and what several workloads share is printed once.

use farshore_common::words;
use farshore_workloads::whatif::loss::Lost;
use farshore_workloads::whatif::outcome::{Cause, DataLoss, Outcome, merge};
use serde::Serialize;

use super::plans::{Run, Uncopied};
use crate::exit::Exit;
use crate::table::table;
use crate::time;

/// An engine that could not be read.
#[derive(Serialize)]
pub struct Unread {
    pub engine: &'static str,
    pub message: String,
    #[serde(skip)]
    pub exit: Exit,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Workload {
    #[serde(flatten)]
    pub outcome: Outcome,
    /// Whether `commands` fail it over.
    pub fails_over: bool,
    /// What recovers it by itself, in order.
    pub commands: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    pub lost: Lost,
    pub unknown_engines: Vec<Unread>,
    pub workloads: Vec<Workload>,
    pub plans: Vec<Run>,
    /// Empty unless the hub is lost.
    pub uncopied_plans: Vec<Uncopied>,
}

impl Report {
    pub fn text(&self, commands: &[String]) -> String {
        let all = || self.workloads.iter().map(|one| &one.outcome);
        let mut parts = vec![self.heading()];
        let unread = self.unknown_engines.iter();
        let unread = unread.map(|one| shared(one.engine, &one.message));
        parts.extend(section("Unknown, because they could not be read:", unread));
        if !self.workloads.is_empty() {
            parts.push(table(
                "WORKLOAD ENGINE VERDICT DATA-LOSS TIME",
                all().map(row),
            ));
        } else if self.unknown_engines.is_empty() {
            parts.push("This hub protects nothing.".into());
        }
        let effects =
            all().flat_map(|one| one.effects.iter().map(|text| shared(&one.workload, text)));
        parts.extend(section("What happens:", effects));
        let mut causes = Vec::from_iter(all().flat_map(|one| one.causes.clone()));
        causes.sort_by_key(|cause| cause.verdict);
        let (warnings, causes): (Vec<_>, Vec<_>) =
            causes.into_iter().partition(|c| c.verdict.is_none());
        parts.extend(section("What is in the way:", causes));
        parts.extend(section("Warnings:", warnings));
        let uncopied = self.uncopied_plans.iter();
        let uncopied = uncopied.map(|one| shared(&one.plan, &one.message));
        parts.extend(section("Plans that may be lost with the hub:", uncopied));
        parts.extend(self.plans.iter().map(of_plan));
        parts.extend(self.commands(commands));
        parts.join("\n\n")
    }

    fn heading(&self) -> String {
        let mut lines = vec![format!("If you lose {}:", self.lost.text())];
        for site in &self.lost.hub_sites {
            lines.push(format!(
                "Cluster {site} hosts the hub, so they are lost together."
            ));
        }
        for site in &self.lost.possible_hub_sites {
            lines.push(format!(
                "Cannot tell whether cluster {site} hosts the hub. If it does, add --lose hub."
            ));
        }
        if self.lost.hub && self.workloads.iter().any(|one| one.fails_over) {
            lines.push("The times do not include the rebuild of the hub.".into());
        }
        lines.join("\n")
    }

    fn commands(&self, commands: &[String]) -> Option<String> {
        let heading = match self.workloads.iter().any(|one| one.fails_over) {
            true => {
                "After the loss, make sure that what you fail over has really stopped. Then run:"
            }
            false => "After the loss, if it lasts, run:",
        };
        (!commands.is_empty()).then(|| format!("{heading}\n{}", commands.join("\n")))
    }
}

fn of_plan(run: &Run) -> String {
    let time = match run.prediction.rto_seconds {
        _ if run.covered.is_empty() => {
            "It would not start, so the commands below bypass it.".into()
        }
        Some(seconds) => format!("It is predicted to take {seconds} s."),
        None => "Its time is unknown.".into(),
    };
    format!(
        "Plan {} covers the steps {}. {time}",
        run.plan,
        words::list(&run.steps)
    )
}

fn row(one: &Outcome) -> Vec<String> {
    let data = match one.data_loss {
        DataLoss::None => "none".into(),
        DataLoss::Since { seconds, .. } => format!("last {}", time::short(seconds)),
        DataLoss::Unknown => "unknown".into(),
        DataLoss::All => "all".into(),
    };
    let time = match one.time {
        Some(time) => format!(
            "{} ({})",
            time::short(time.seconds),
            words::count(time.samples, time.basis)
        ),
        None if one.failover.is_some() => "unknown (no earlier failover)".into(),
        None => "-".into(),
    };
    vec![
        one.workload.clone(),
        one.engine.into(),
        format!("{:?}", one.verdict),
        data,
        time,
    ]
}

/// A line that several objects may have in common.
fn shared(object: &str, message: &str) -> Cause {
    Cause {
        verdict: None,
        condition: None,
        message: message.into(),
        objects: vec![object.into()],
    }
}

fn section(heading: &str, all: impl IntoIterator<Item = Cause>) -> Option<String> {
    let mut causes = Vec::new();
    for cause in all {
        merge(&mut causes, cause);
    }
    let lines = causes.iter().map(|cause| {
        let condition = cause.condition.as_ref().map(|c| format!(" ({c})"));
        let (objects, message) = (
            words::list(&cause.objects),
            cause.message.replace('\n', "\n    "),
        );
        format!("\n  {objects}{}: {message}", condition.unwrap_or_default())
    });
    (!causes.is_empty()).then(|| format!("{heading}{}", String::from_iter(lines)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use farshore_workloads::board::rows::Engine;
    use farshore_workloads::whatif::outcome::Verdict;

    #[test]
    fn what_is_shared_is_printed_once() {
        let lost = Lost {
            hub: true,
            ..Lost::default()
        };
        let outcomes = [
            ("a", None),
            ("b", Some(Verdict::Blocked)),
            ("c", Some(Verdict::Blocked)),
        ]
        .map(|(name, verdict)| {
            let mut out = Outcome::new(Engine::Ramen, String::new(), name.into());
            if verdict.is_some() {
                out.cause(verdict, name, "No store.");
            }
            out.rebuild_hub(&lost, ["west", "east"], "No hub.");
            Workload {
                outcome: out,
                fails_over: false,
                commands: Vec::new(),
            }
        });
        let unread = Unread {
            engine: "Testudo",
            message: "forbidden".into(),
            exit: Exit::Refused,
        };
        let text = Report {
            lost,
            workloads: outcomes.into(),
            unknown_engines: vec![unread],
            plans: Vec::new(),
            uncopied_plans: vec![Uncopied {
                plan: "dr-plans/night".into(),
                message: "No copy.".into(),
            }],
        }
        .text(&[]);
        for once in [
            "Testudo: forbidden",
            "a, b, c: No hub.",
            "b, c: No store.",
            "dr-plans/night: No copy.",
        ] {
            assert_eq!(text.matches(once).count(), 1, "{once}\n{text}");
        }
    }
}
