//! A report as one table for a spreadsheet. The first column tells what each row is.

use farshore_common::text;
use farshore_common::words::moment;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::labels::{self, reference, references};
use super::model::{
    PeriodReport, ReportOperation, ReportPlan, ReportTest, ReportVm, ReportWorkload,
};
use crate::board::{Health, Verdict};

/// Without it, Excel reads the file in the system's code page.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Declares the columns once, so that the header and the rows cannot differ.
macro_rules! columns {
    ($($name:ident)+) => {
        #[derive(Default)]
        struct Row { $($name: String),+ }

        const HEADER: &[&str] = &[$(stringify!($name)),+];

        impl Row {
            fn line(&self) -> String {
                [$(field(&self.$name)),+].join(",") + "\n"
            }
        }
    };
}

columns! {
    record name engine subject contents cluster other_cluster protection state
    rpo_target_seconds earlier_rpo_target_seconds sync_schedule
    data_at_risk rpo_seconds worst_rpo_seconds unknown_rpo_seconds violations violation_seconds longest_violation_seconds rto_seconds predicted_rto_seconds
    points oldest_point newest_point last_test last_test_time last_test_rto_seconds plans
    action requested_by run approved_by aborted_by reason start end message recovery_points vms
}

/// A quoted field that a spreadsheet shows as text.
///
/// Line breaks and tabs are kept: an escape for them could not be told from a backslash that the user has typed. Where the
/// list separator is not a comma, a spreadsheet ignores our quotes and begins a cell after each of them and each semicolon.
fn field(value: &str) -> String {
    if value.is_empty() {
        return String::new();
    }
    let escaped = text::lines(value);
    let parts = escaped.split_inclusive([';', '\n', '\t']).map(|part| {
        let start = part.trim_start_matches(|c: char| c.is_whitespace() || c == '"');
        match start.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']) {
            true => format!("'{part}"),
            false => part.to_owned(),
        }
    });
    format!("\"{}\"", String::from_iter(parts).replace('"', "\"\""))
}

fn given(value: Option<impl ToString>) -> String {
    value.map(|it| it.to_string()).unwrap_or_default()
}

fn time(time: Option<&Time>) -> String {
    given(time.map(|it| moment(it.0)))
}

impl Row {
    fn new(record: &str, name: impl Into<String>) -> Self {
        Self {
            record: record.into(),
            name: name.into(),
            ..Self::default()
        }
    }

    fn with_verdict(mut self, verdict: &Verdict) -> Self {
        (self.state, self.message) = (verdict.state.clone(), given(verdict.message.as_ref()));
        self
    }

    fn with_test(mut self, test: Option<&ReportTest>) -> Self {
        self.last_test = labels::test_result(test).into();
        self.last_test_time = time(test.map(|it| &it.time));
        self.last_test_rto_seconds = given(test.and_then(|it| it.rto_seconds));
        self
    }
}

pub(super) fn render(report: &PeriodReport) -> String {
    let mut rows = vec![Row {
        requested_by: given(report.generated_for.as_ref()),
        start: moment(report.since.0),
        end: moment(report.generated_at.0),
        ..Row::new("report", report.clusters.join(", "))
    }];
    rows.extend(report.unknown.iter().map(|it| Row {
        message: it.clone(),
        ..Row::new("unknown", "")
    }));
    rows.extend(report.workloads.iter().map(workload));
    rows.extend(report.plans.iter().map(plan));
    rows.extend(report.unprotected_vms.iter().map(|it| Row {
        cluster: it.cluster.clone(),
        protection: "Not protected".into(),
        state: it.state.clone(),
        ..Row::new("unprotected-vm", &it.vm)
    }));
    rows.extend(report.unprotected_namespaces.iter().map(|it| Row {
        cluster: it.cluster.clone(),
        protection: "Not protected".into(),
        ..Row::new("unprotected-namespace", &it.namespace)
    }));
    rows.extend(report.vms.iter().map(vm));
    rows.extend(report.operations.iter().map(operation));
    rows.extend(report.coverage.iter().map(|it| Row {
        start: time(it.oldest.as_ref()),
        message: it.limit.clone(),
        ..Row::new("coverage", &it.records)
    }));
    let lines = String::from_iter(rows.iter().map(Row::line));
    format!("{BYTE_ORDER_MARK}{}\n{lines}", HEADER.join(","))
}

fn workload(own: &ReportWorkload) -> Row {
    let (targets, measured, points) = (&own.targets, &own.measured, &own.points.points);
    let earlier = measured.earlier_rpo_target_seconds.iter();
    let row = Row {
        engine: own.engine.title().into(),
        contents: own.contents.clone(),
        cluster: given(own.active_cluster.as_ref()),
        other_cluster: given(own.standby_cluster.as_ref()),
        protection: labels::category(own.category).into(),
        rpo_target_seconds: given(targets.rpo_seconds),
        earlier_rpo_target_seconds: Vec::from_iter(earlier.map(i64::to_string)).join(", "),
        sync_schedule: given(targets.sync_schedule.as_ref()),
        data_at_risk: labels::exposure(&measured.exposure),
        rpo_seconds: given(measured.rpo_seconds),
        worst_rpo_seconds: given(measured.worst_rpo_seconds),
        unknown_rpo_seconds: given(measured.unknown_rpo_seconds),
        violations: given(measured.violations),
        violation_seconds: given(measured.violation_seconds),
        longest_violation_seconds: given(measured.longest_violation_seconds),
        rto_seconds: given(measured.rto_seconds),
        points: points.len().to_string(),
        oldest_point: given(points.last().map(|it| moment(it.end()))),
        newest_point: given(points.first().map(|it| moment(it.end()))),
        plans: references(&own.plans),
        start: time(measured.history_since.as_ref()),
        ..Row::new("workload", reference(&own.id))
    };
    row.with_verdict(&own.verdict)
        .with_test(own.last_test.as_ref())
}

fn plan(own: &ReportPlan) -> Row {
    let row = Row {
        contents: references(&own.workloads),
        cluster: own.primary_cluster.clone(),
        other_cluster: own.recovery_cluster.clone(),
        protection: own.verification.state.clone(),
        rto_seconds: given(own.rto_seconds),
        predicted_rto_seconds: given(own.predicted_rto_seconds),
        ..Row::new("plan", reference(&own.id))
    };
    let mut row = row.with_verdict(&own.verdict);
    // A later test has failed, so the one that passed is not the last.
    if own.verification.health == Health::Critical {
        row.last_test = "Failed".into();
        return row;
    }
    row.with_test(own.last_passed_test.as_ref())
}

fn vm(own: &ReportVm) -> Row {
    let row = Row {
        subject: given(own.group.as_deref().map(reference)),
        cluster: given(own.active_cluster.as_ref()),
        protection: labels::category(own.category).into(),
        data_at_risk: labels::exposure(&own.exposure),
        rpo_seconds: given(own.rpo_seconds),
        ..Row::new("vm", &own.vm)
    };
    row.with_verdict(&own.verdict)
}

fn operation(own: &ReportOperation) -> Row {
    let row = Row {
        engine: own.engine.title().into(),
        subject: reference(&own.subject),
        cluster: given(own.source_cluster.as_ref()),
        other_cluster: given(own.target_cluster.as_ref()),
        rpo_seconds: given(own.rpo_seconds),
        rto_seconds: given(own.rto_seconds),
        action: own.title.clone(),
        recovery_points: own.points.join(", "),
        vms: own.vms.join(", "),
        requested_by: own
            .requested_by
            .as_deref()
            .unwrap_or(labels::NOT_RECORDED)
            .into(),
        run: given(own.run.as_deref().map(reference)),
        approved_by: labels::approvers(own),
        aborted_by: given(own.aborted_by.as_ref()),
        reason: given(own.reason.as_ref()),
        start: time(own.start_time.as_ref().or(own.creation_time.as_ref())),
        end: time(own.end_time.as_ref()),
        ..Row::new("operation", reference(&own.id))
    };
    row.with_verdict(&own.verdict)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_quoted_and_is_never_a_formula() {
        for (value, written) in [
            ("", ""),
            ("db-1", r#""db-1""#),
            ("a,\"b\"", r#""a,""b""""#),
            ("=1+1", r#""'=1+1""#),
            ("+1", r#""'+1""#),
            ("-1", r#""'-1""#),
            ("@every 1h", r#""'@every 1h""#),
            (" ＝1", r#""' ＝1""#),
            ("\t=1", "\"\t'=1\""),
            ("\r=1\n=2", "\"\\r=1\n'=2\""),
            ("C:\\new\nMüller 日本", "\"C:\\new\nMüller 日本\""),
            ("a; b;=1;\"=2", r#""a; b;'=1;'""=2""#),
        ] {
            assert_eq!(field(value), written);
        }
    }
}
