//! Compares what each workload wrote with what arrived, and the difference with the run's record.

use anyhow::{Context, Result, ensure};
use farshore_lab::simulators::apps::{Contents, Start, last_write};
use farshore_lab::wait::eventually;
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::plan::Mode;

use crate::CombinedLab;
use crate::workloads::{SHOP, application, vm};

/// The writes to one volume before one run.
pub struct Account {
    mode: Mode,
    volume: String,
    written: String,
    lost: String,
    reported: Option<i64>,
    /// Whether all that is missing was reported as lost.
    pub is_settled: bool,
}

impl Account {
    pub const HEADER: [&str; 5] = ["run", "volume", "written", "lost", "loss reported"];

    pub fn row(&self) -> Vec<String> {
        let reported = match self.reported {
            Some(0) => "none".into(),
            Some(seconds) => format!("at most {seconds} s"),
            None => "unknown".into(),
        };
        let (volume, written, lost) = (&self.volume, &self.written, &self.lost);
        let cells = [self.mode.as_str(), volume, written, lost, &reported];
        cells.map(String::from).into()
    }
}

/// A claim of the Testudo namespace when it started on the target.
pub struct Files {
    start: Start,
    source: Contents,
    /// From the newest file that arrived to the newest on the source.
    behind_seconds: i64,
}

/// Waits for the next start of the Testudo namespace on `target`.
pub fn files_at_start<'a>(
    lab: &'a CombinedLab,
    target: &'a str,
) -> impl Future<Output = Result<Vec<Files>>> + 'a {
    let source = if target == "west" { "east" } else { "west" };
    let earlier = lab.testudo_user().map(|u| u.apps(target).starts().len());
    async move {
        let (user, earlier) = (lab.testudo_user()?, earlier?);
        eventually(&format!("{SHOP} to start on {target}"), || async {
            let starts = user.apps(target).starts().split_off(earlier);
            let mut all = Vec::new();
            for (claim, volume) in user.apps(source).claims(SHOP) {
                let is_it = |start: &&Start| start.namespace == SHOP && start.claim == claim;
                let start = starts.iter().rfind(is_it).context(claim.clone())?;
                let (written, arrived) = last_write(&volume)
                    .zip(start.last_write)
                    .context("a volume is empty")?;
                all.push(Files {
                    start: start.clone(),
                    source: volume.with(|tree| Contents::of(tree)),
                    behind_seconds: written.duration_since(arrived).as_secs(),
                });
            }
            Ok((!all.is_empty()).then_some(all))
        })
        .await
    }
}

/// The accounts of all volumes, after `run` has brought them to `target`.
pub async fn account(
    lab: &CombinedLab,
    run: &RecoveryRun,
    target: &str,
    files: Vec<Files>,
) -> Result<Vec<Account>> {
    let mode = run.spec.mode;
    let reported = |step: &str| {
        let mut tasks = run.tasks().iter().filter(|task| task.step == step);
        tasks.find_map(|task| task.data_loss.as_ref()?.seconds)
    };
    let mut accounts = Vec::new();
    for (disk, verdict) in lab.site_recovery_user()?.verify(target, &vm()).await? {
        accounts.push(Account {
            mode,
            volume: format!("db01: {disk}"),
            written: format!("{} blocks", verdict.acknowledged),
            lost: format!("{} blocks", verdict.missing.len()),
            reported: reported("db"),
            is_settled: verdict.is_complete() && verdict.present > 0,
        });
    }
    for files in files {
        let (start, behind) = (&files.start, files.behind_seconds);
        let is_complete = start.found == files.source;
        let is_reported = reported("web").is_some_and(|seconds| seconds > 0 && behind <= seconds);
        accounts.push(Account {
            mode,
            volume: format!("{SHOP}: {}", start.claim),
            written: format!("{} files", files.source.files),
            lost: match is_complete {
                true => "0 files".into(),
                false => format!("the last {behind} s"),
            },
            reported: reported("web"),
            is_settled: start.found == start.restored && (is_complete || is_reported),
        });
    }
    let starts = lab.ramen_user()?.ramen.array.starts(0);
    let start = starts.last().context("billing has never started")?;
    ensure!(start.site == target, "billing started on {}", start.site);
    // It writes a record every second.
    let lost = start.acknowledged.missing_in(&start.found);
    let is_reported = match reported("billing") {
        Some(seconds) => lost <= seconds.unsigned_abs(),
        None => mode == Mode::Unplanned,
    };
    accounts.push(Account {
        mode,
        volume: format!("{}: {}", application().name, start.claim),
        written: format!("{} records", start.acknowledged.count()),
        lost: format!("{lost} records"),
        reported: reported("billing"),
        is_settled: start.replicated.missing_in(&start.found) == 0 && (lost == 0 || is_reported),
    });
    Ok(accounts)
}
