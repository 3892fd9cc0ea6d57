//! The progress of many VMs as one line: a bar on a terminal, and elsewhere the counts at intervals.

use std::cell::RefCell;
use std::time::Duration;

use console::Term;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_workloads::board::Work;
use farshore_workloads::fleet::Stage;
use kube::ResourceExt;
use tokio::time::Instant;

use crate::commands::protect::problem;
use crate::wait::{Line, Screen};

const WIDTH: usize = 20;
/// The shortest time between two lines of a log.
const INTERVAL: Duration = Duration::from_secs(30);
/// When the counts have stood this long, the cause of a VM that is not restarted yet is shown.
const STUCK_AFTER: Duration = Duration::from_secs(300);

pub struct Bar {
    is_terminal: bool,
    /// The counts that were last shown, and since when.
    shown: RefCell<Option<(String, Instant)>>,
}

impl Bar {
    pub fn new() -> Self {
        Self {
            is_terminal: Screen::on(Term::stderr()).is_some(),
            shown: RefCell::default(),
        }
    }

    /// `requests` are those of the VMs. Their syncs move the bar, and keep a default wait going.
    pub fn line(
        &self,
        counts: &str,
        (protected, total): (usize, usize),
        requests: &[ProtectionRequest],
        is_last: bool,
    ) -> Line {
        let mut shown = self.shown.borrow_mut();
        let is_due = |at: &Instant| self.is_terminal || is_last || at.elapsed() >= INTERVAL;
        shown.take_if(|(old, at)| old.as_str() != counts && is_due(at));
        let (counts, since) = shown.get_or_insert_with(|| (counts.into(), Instant::now()));
        let at = |stage: Stage| requests.iter().filter(move |it| Stage::of(it) == stage);
        let synced = at(Stage::Syncing)
            .filter_map(|it| usize::try_from(it.status.as_ref()?.sync_percent?).ok());
        let mut line = Line::from(match self.is_terminal {
            true => format!(
                "{} {counts}",
                drawn(protected * 100 + synced.sum::<usize>(), total)
            ),
            false => counts.clone(),
        });
        if since.elapsed() >= STUCK_AFTER {
            line.why = at(Stage::Restarting)
                .find_map(|it| Some(format!("{}: {}", it.vm(), problem(it)?.message)));
        }
        // A new request is progress too: small disks are synced before any is reported.
        let mut created = Work::default();
        created.last_progress = requests
            .iter()
            .filter_map(ResourceExt::creation_timestamp)
            .map(|at| at.0)
            .max();
        line.awaiting(requests.iter().map(Work::of).chain([created]))
    }
}

/// `percents` is the sum over all VMs.
fn drawn(percents: usize, vms: usize) -> String {
    let percent = percents.checked_div(vms).unwrap_or(100).min(100);
    let filled = "#".repeat(percent * WIDTH / 100);
    format!("[{filled:-<WIDTH$}] {percent}%")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_has_one_width() {
        assert_eq!(drawn(5000, 200), "[#####---------------] 25%");
        assert_eq!(drawn(0, 0), "[####################] 100%");
    }
}
