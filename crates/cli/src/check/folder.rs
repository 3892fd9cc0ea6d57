//! `--report`: the report as YAML for programs, as a page for people, and as it was printed.

use std::fs;
use std::path::Path;

use anyhow::Context;
use farshore_common::{text, words};
use jiff::Timestamp;

use super::finding::Report;
use crate::exit::Exit;
use crate::output;

const FILES: [&str; 3] = ["report.yaml", "report.html", "report.txt"];

/// The page loads nothing and runs nothing, whatever an object's message holds.
const HEAD: &str = r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>Farshore check</title>
<style>
body { font: 16px/1.5 system-ui, sans-serif; max-width: 64rem; margin: 2rem auto; padding: 0 1rem; color: #1a1a1a; background: #fff }
table { border-collapse: collapse; width: 100% }
th, td { text-align: left; vertical-align: top; padding: .3rem .6rem; border-bottom: 1px solid #ccc }
th:nth-child(-n+2) { width: 7rem }
td:first-child { font-weight: 600 }
td:last-child { overflow-wrap: anywhere }
samp { display: block }
.Passed { color: #146c2e } .Warning, .Unknown { color: #8a5300 } .Failed { color: #b3261e }
</style>
<main>
<h1>Farshore check</h1>
"#;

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
        html(report, now),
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

fn escaped(raw: &str) -> String {
    let line = text::line(raw).replace('&', "&amp;");
    line.replace('<', "&lt;").replace('>', "&gt;")
}

fn html(report: &Report, now: Timestamp) -> String {
    let (totals, now) = (report.totals(), words::moment(now));
    let mut page = format!("{HEAD}<p><strong>{totals}</strong> at {now}</p>\n");
    for (title, findings) in report.sections() {
        page += &format!(
            "<h2>{}</h2>\n<table>\n<tr><th>Result<th>Check<th>Finding\n",
            escaped(title)
        );
        for finding in findings {
            let (result, check) = (finding.result, finding.check);
            page += &format!(
                "<tr><td class=\"{result:?}\">{result:?}<td>{check}<td>{}",
                escaped(&finding.message)
            );
            let fix = finding.fix.iter();
            page.extend(fix.map(|fix| format!("<samp>{}</samp>", escaped(fix))));
            page.push('\n');
        }
        page += "</table>\n";
    }
    if !report.not_checked.is_empty() {
        page += "<h2>Not checked</h2>\n<ul>\n";
        let limits = report.not_checked.iter();
        page.extend(limits.map(|what| format!("<li>{}\n", escaped(what))));
        page += "</ul>\n";
    }
    page + "</main>\n</html>\n"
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
        assert!(html.contains("&lt;script&gt;\\u001b<samp>Run: a &amp;&amp; b"));
        assert!(!html.contains("<i>") && html.contains(&report.totals()));
        assert!(text.ends_with("0 passed, 0 warnings, 1 failed, 0 unknown\n"));
        assert_eq!(Exit::of(&prepare(&folder).unwrap_err()), Exit::Usage);
    }
}
