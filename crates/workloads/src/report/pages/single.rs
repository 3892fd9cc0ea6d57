//! The pages of one operation and of one run. They begin and end alike.

use farshore_common::words::{list, moment};
use farshore_plan_api::plan::Mode;

use crate::board::operations::{Details, Sort, seconds};
use crate::board::rows::Engine;
use crate::board::runs::RunDetails;
use crate::report::document::{Cell, Document, duration};
use crate::report::labels::{self, reference};
use crate::report::model::ReportOperation;
use crate::report::operations::REASON;
use crate::report::single::{OperationReport, Proof, RunReport};

impl OperationReport {
    pub fn document(&self) -> Document {
        let (entry, details) = (&self.entry, &self.details);
        let mut facts = summary(entry, &self.written_with);
        if entry.from_point && entry.sort == Sort::Failover {
            facts.push(("Writes discarded", Cell::measured(entry.rpo_seconds)));
        }
        let further = details.facts.iter().filter(|it| it.name != REASON);
        facts.extend(further.map(|it| (it.name.as_str(), Cell::new(&it.value))));
        let mut page = begin(entry, facts);
        results(&mut page, details);
        steps(&mut page, details);
        evidence(
            &mut page,
            &self.proof,
            "“Requested by” comes from an annotation or a label, which any user with write access to the object can change.",
        );
        page
    }
}

impl RunReport {
    pub fn document(&self) -> Document {
        let mut page = begin(&self.entry, summary(&self.entry, &[]));
        results_of_run(&mut page, &self.details);
        steps_of_run(&mut page, &self.details);
        evidence(
            &mut page,
            &self.proof,
            "“Requested by” and the approvers are recorded by the plan operator's webhook.",
        );
        page
    }
}

fn begin(entry: &ReportOperation, facts: Vec<(&str, Cell)>) -> Document {
    let name = entry.id.rsplit('/').next().unwrap_or_default();
    let mut page = Document::new(format!("{} {name}", entry.title));
    if !entry.ended {
        page.notice("This operation has not ended. The report shows its progress so far.");
    }
    page.facts(facts);
    page
}

fn summary<'a>(entry: &ReportOperation, written_with: &[String]) -> Vec<(&'a str, Cell)> {
    let requester = match (&entry.requested_by, written_with) {
        (Some(user), _) => Cell::new(user),
        (None, []) => Cell::new(labels::NOT_RECORDED),
        (None, programs) => Cell::new(labels::NOT_RECORDED).detail(format!(
            "The request was written with {}; the hub's audit log has the user.",
            list(programs)
        )),
    };
    let subject = match entry.engine {
        Engine::Plans => "Plan",
        _ => "Workload",
    };
    let given = |value: &Option<String>| value.as_ref().map(Cell::new);
    let (start, end) = (entry.start_time.as_ref(), entry.end_time.as_ref());
    let approvers = (!entry.approvals.is_empty()).then(|| labels::approvers(entry));
    let all = [
        ("Result", Some(Cell::verdict(&entry.verdict))),
        (subject, Some(Cell::new(reference(&entry.subject)))),
        ("From cluster", given(&entry.source_cluster)),
        ("To cluster", given(&entry.target_cluster)),
        ("Requested by", Some(requester)),
        ("Through", given(&entry.run.as_deref().map(reference))),
        ("Approved by", given(&approvers)),
        ("Aborted by", given(&entry.aborted_by)),
        (REASON, given(&entry.reason)),
        (
            "Requested at",
            Some(Cell::time(entry.creation_time.as_ref())),
        ),
        ("Started", Some(Cell::time(start))),
        ("Ended", Some(Cell::time(end))),
        ("Duration", Some(Cell::measured(seconds(start, end)))),
    ];
    all.into_iter()
        .filter_map(|(name, cell)| Some((name, cell?)))
        .collect()
}

fn results(page: &mut Document, details: &Details) {
    if details.workloads.is_empty() {
        return;
    }
    page.heading("Recovery time and recovery point");
    let rows = details.workloads.iter().map(|it| {
        [
            Cell::new(&it.name),
            Cell::new(&it.verdict.state),
            Cell::measured(it.rto_seconds),
            Cell::measured(it.rpo_seconds),
            Cell::optional(it.rpo_note.as_ref()),
        ]
    });
    page.table(["Workload", "State", "RTO", "RPO", "Note"], rows);
    let rto = match details.operation.sort {
        Sort::Test => "RTO is the time until the test workload was running.",
        _ => {
            "RTO is the time from the stop request until the workload was running on the target. It excludes any earlier outage."
        }
    };
    page.note(format!(
        "{rto} RPO is the number of seconds of lost writes."
    ));
}

fn steps(page: &mut Document, details: &Details) {
    if !details.steps.is_empty() {
        page.heading("Steps");
        let rows = details.steps.iter().map(|it| {
            let (start, end) = (it.start_time.as_ref(), it.end_time.as_ref());
            [
                Cell::new(&it.title),
                Cell::new(format!("{:?}", it.state)),
                Cell::time(start),
                Cell::optional(seconds(start, end).map(duration)),
                Cell::optional(it.message.as_ref()),
            ]
        });
        page.table(["Step", "State", "Started", "Duration", "Message"], rows);
    }
    if !details.checks.is_empty() {
        page.heading("Checks");
        let rows = details.checks.iter().map(|it| {
            let since = Cell::time(Some(&it.last_transition_time));
            [
                Cell::new(&it.type_),
                Cell::new(&it.status),
                since,
                Cell::new(&it.message),
            ]
        });
        page.table(["Condition", "Status", "Since", "Message"], rows);
    }
}

fn results_of_run(page: &mut Document, details: &RunDetails) {
    let run = &details.run;
    let mut facts = vec![("Measured RTO".to_owned(), Cell::measured(run.rto_seconds))];
    if let Some(prediction) = &details.prediction {
        let cell = Cell::optional(prediction.rto_seconds.map(duration));
        facts.push((
            "Predicted RTO".into(),
            cell.detail(prediction.message.clone()),
        ));
    }
    facts.push(("Measured RPO".into(), Cell::measured(run.rpo_seconds)));
    for (step, point) in &details.points {
        let cell = Cell::new(format!("{}, {}", point.name, moment(point.time.0)));
        facts.push((format!("Recovery point of {step}"), cell));
    }
    let lacks = match run.mode {
        Mode::Test => "Not in the copy of",
        _ => "Missing in",
    };
    for step in &details.steps {
        let Some(loss) = &step.data_loss else {
            continue;
        };
        let text = match loss.seconds {
            Some(seconds @ 1..) => format!("Up to {}. {}", duration(seconds), loss.message),
            _ => loss.message.clone(),
        };
        facts.push((format!("{lacks} {}", step.name), Cell::new(text)));
    }
    page.heading("Recovery time and recovery point");
    page.facts(facts);
    page.note("RTO is the time from the first request to an engine until the last step of the recovery, including any wait for an approval between them. It excludes any earlier outage. RPO is the number of seconds of lost writes, of the workload that lost the most.");
}

fn tenths(milliseconds: Option<i64>) -> Cell {
    Cell::optional(milliseconds.map(|it| format!("{}.{}\u{a0}s", it / 1000, it % 1000 / 100)))
}

fn steps_of_run(page: &mut Document, details: &RunDetails) {
    if !details.steps.is_empty() {
        page.heading("Steps");
        let rows = details.steps.iter().map(|it| {
            [
                Cell::new(&it.name),
                Cell::new(it.state.as_str()),
                Cell::time(it.start_time.as_ref()),
                tenths(it.milliseconds),
                tenths(it.predicted_milliseconds),
                Cell::optional(it.message.as_ref()),
            ]
        });
        page.table(
            [
                "Step",
                "State",
                "Started",
                "Duration",
                "Predicted",
                "Message",
            ],
            rows,
        );
    }
    if !details.checks.is_empty() {
        page.heading("Checks that did not pass");
        let rows = details.checks.iter();
        let rows =
            rows.map(|it| [&it.step, &it.name, it.result.as_str(), &it.message].map(Cell::new));
        page.table(["Step", "Check", "Result", "Message"], rows);
    }
}

/// `requester` explains where “Requested by” comes from.
fn evidence(page: &mut Document, proof: &Proof, requester: &str) {
    let objects = proof.evidence.iter().map(|it| {
        let cell = Cell::new(format!("UID {}, version {}", it.uid, it.resource_version))
            .detail(format!("SHA-256 {}", it.sha256))
            .detail(it.signature.as_ref().map(|it| format!("Ed25519 {it}")));
        (it.object.as_str(), cell)
    });
    let unsigned = "None: the console has no signing key, so this report is unsigned.";
    let key = Cell::new(proof.public_key.as_deref().unwrap_or(unsigned));
    page.heading("Evidence");
    page.facts(objects.chain([("Public key", key)]));
    page.note(format!(
        "Generated by Farshore {} for {} at {}. The JSON report contains the digested texts. {requester}",
        env!("CARGO_PKG_VERSION"),
        proof.generated_for,
        moment(proof.generated_at.0)
    ));
}
