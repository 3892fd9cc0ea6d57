//! The output of the demos: a timeline, a table of results and a list of checks.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use comfy_table::{Table, presets};
use console::style;
use farshore_runtime::frame::lock;
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use tokio::time::Instant;

/// Longest time without a line.
const QUIET: Duration = Duration::from_secs(8);

struct Output {
    start: Instant,
    bars: MultiProgress,
    last_line: Mutex<Instant>,
}

impl Output {
    fn line(&self, line: &str) {
        let time = style(format!("{:7.2}s", self.start.elapsed().as_secs_f64())).dim();
        self.bars.suspend(|| println!("{time} {line}"));
        *lock(&self.last_line) = Instant::now();
    }
}

/// Shows that the demo has not hung, until its timeline is dropped.
async fn fill_pauses(output: Weak<Output>) {
    let due = |output: Arc<Output>| {
        if lock(&output.last_line).elapsed() >= QUIET {
            output.line(&style("still running").dim().to_string());
        }
        *lock(&output.last_line) + QUIET
    };
    while let Some(at) = output.upgrade().map(due) {
        tokio::time::sleep_until(at).await;
    }
}

/// Prints lines with the time since the start.
pub struct Timeline {
    output: Arc<Output>,
    /// The last status of each subject.
    statuses: Mutex<BTreeMap<String, String>>,
    bars: Mutex<BTreeMap<String, ProgressBar>>,
}

impl Timeline {
    /// Prints the first lines of a demo, with the arguments of a kubectl command that shows its objects.
    pub fn begin(start: Instant, title: &str, dir: &Path, kubectl: &str) -> Self {
        let timeline = Self {
            output: Arc::new(Output {
                start,
                bars: MultiProgress::new(),
                last_line: Mutex::new(Instant::now()),
            }),
            statuses: Mutex::default(),
            bars: Mutex::default(),
        };
        tokio::spawn(fill_pauses(Arc::downgrade(&timeline.output)));
        timeline.heading(title);
        let kubeconfig = dir.join("kubeconfig");
        timeline.line(&format!(
            "lab is ready. Run: kubectl --kubeconfig {} {kubectl}",
            kubeconfig.display()
        ));
        timeline
    }

    /// Prints a heading.
    pub fn heading(&self, title: &str) {
        self.output
            .bars
            .suspend(|| println!("\n{}", style(title).bold()));
    }

    /// Prints a line.
    pub fn line(&self, line: &str) {
        self.output.line(line);
    }

    /// Prints the status of a subject, if it has changed.
    pub fn status(&self, subject: &str, status: String) {
        let mut statuses = lock(&self.statuses);
        if statuses.get(subject) != Some(&status) {
            self.line(&format!(
                "{} {status}",
                style(format!("{subject:<26}")).cyan()
            ));
            statuses.insert(subject.into(), status);
        }
    }

    /// Shows the progress bar of a subject, or removes it.
    pub fn progress(&self, subject: &str, percent: Option<u64>) {
        let mut bars = lock(&self.bars);
        let new = || {
            let style =
                ProgressStyle::with_template("         {prefix:<26} {bar:40.green} {pos:>3} %");
            let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
            self.output.bars.add(
                ProgressBar::new(100)
                    .with_style(style)
                    .with_prefix(subject.to_owned()),
            )
        };
        if let Some(percent) = percent {
            bars.entry(subject.into())
                .or_insert_with(new)
                .set_position(percent);
        } else if let Some(bar) = bars.remove(subject) {
            bar.finish_and_clear();
        }
    }
}

/// Prints a table, and a note below it.
pub fn print_table(header: &[&str], rows: Vec<Vec<String>>, note: &str) {
    let mut table = Table::new();
    table.load_style(presets::UTF8_FULL_CONDENSED);
    table.set_header(header).add_rows(rows);
    println!("\n{table}\n{note}\n");
}

/// Prints checks and violations, and returns whether all checks passed.
pub fn print_checks(checks: &[(String, bool)], violations: &[String]) -> bool {
    for (check, passed) in checks {
        let mark = match passed {
            true => style("ok    ").green(),
            false => style("FAILED").red().bold(),
        };
        println!("  {mark} {check}");
    }
    for violation in violations {
        println!("         {violation}");
    }
    checks.iter().all(|(_, passed)| *passed)
}
