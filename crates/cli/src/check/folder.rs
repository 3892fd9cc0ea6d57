//! `--report`: the report as YAML for programs, as a page for people, and as it was printed.

use std::fs;
use std::path::Path;

use anyhow::Context;
use farshore_common::words;
use farshore_workloads::board::Health;
use farshore_workloads::report::document::Cell;
use farshore_workloads::report::{Document, html};
use jiff::Timestamp;

use super::finding::{Finding, Outcome, Report};
use crate::exit::Exit;
use crate::output;

const FILES: [&str; 3] = ["report.yaml", "report.html", "report.txt"];

/// Makes the folder before anything is checked. An earlier report is evidence, and is not overwritten.
pub fn prepare(folder: &Path) -> anyhow::Result<()> {
    let mut paths = FILES.iter().map(|file| folder.join(file));
    if let Some(path) = paths.find(|path| path.exists()) {
        return Err(Exit::Usage.because(format!(
            "{} already exists. Choose another folder with --report",
            path.display()
        )));
    }
    fs::create_dir_all(folder).with_context(|| unwritable(folder))
}

pub fn write(folder: &Path, report: &Report, now: Timestamp) -> anyhow::Result<()> {
    let mut data = serde_json::to_value(report)?;
    data["time"] = words::moment(now).into();
    let texts = [
        output::yaml(&data)?,
        html::render(&document(report, now)),
        report.text() + "\n",
    ];
    for (file, text) in FILES.iter().zip(texts) {
        fs::write(folder.join(file), text).with_context(|| unwritable(folder))?;
    }
    output::note(&format!(
        "Wrote {} to {}",
        FILES.join(", "),
        folder.display()
    ));
    Ok(())
}

fn unwritable(folder: &Path) -> String {
    format!("cannot write the report to {}", folder.display())
}

fn document(report: &Report, now: Timestamp) -> Document {
    let mut page = Document::new("Farshore check");
    page.paragraph(format!("{} at {}", report.totals(), words::moment(now)));
    for (title, findings) in report.sections() {
        page.heading(title);
        page.table(
            ["Result", "Check", "Finding"],
            findings.into_iter().map(row),
        );
    }
    if !report.not_checked.is_empty() {
        page.heading("Not checked");
        page.list(&report.not_checked);
    }
    page
}

fn row(finding: &Finding) -> [Cell; 3] {
    let health = match finding.result {
        Outcome::Passed => Health::Ok,
        Outcome::Warning => Health::Warning,
        Outcome::Unknown => Health::Unknown,
        Outcome::Failed => Health::Critical,
    };
    [
        Cell::state(health, finding.result.as_str()),
        Cell::new(finding.check),
        Cell::new(&finding.message).detail(finding.fix.clone()),
    ]
}

#[cfg(test)]
mod tests {
    use super::super::finding::Place;
    use super::*;

    #[test]
    fn the_three_files_have_the_same_findings_as_text_and_are_written_once() {
        let place = Place::new("<i>", None);
        let report = Report {
            checks: vec![place.check("zone").failed("<script>\x1b", "Run: a && b")],
            not_checked: Vec::new(),
        };
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path().join("new");
        prepare(&folder).unwrap();
        write(&folder, &report, Timestamp::UNIX_EPOCH).unwrap();
        let [yaml, html, text] = FILES.map(|file| fs::read_to_string(folder.join(file)).unwrap());

        let data: serde_json::Value = serde_saphyr::from_str(&yaml).unwrap();
        assert_eq!(data["checks"][0]["message"], "<script>\x1b");
        assert!(html.contains("&lt;script&gt;\\u001b <small>Run: a &amp;&amp; b"));
        assert!(!html.contains("<i>") && html.contains(&report.totals()));
        assert!(text.ends_with("0 passed, 0 warnings, 1 failed, 0 unknown\n"));
        assert_eq!(Exit::of(&prepare(&folder).unwrap_err()), Exit::Usage);
    }
}
