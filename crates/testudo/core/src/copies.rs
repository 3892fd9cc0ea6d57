//! The progress of Velero's copies of volumes. For a backup or restore that is queued, the copies ahead of it are remaining
//! work too.

use std::time::Duration;

use farshore_common::meta;
use farshore_common::object::{phase, text};
use farshore_common::progress::{Progress, Timeout};
use farshore_testudo_api::velero::COMPLETED;
use jiff::Timestamp;
use serde_json::Value;

/// Shorter work reports no progress, which saves the writes.
pub(crate) const REPORT_AFTER: Duration = Duration::from_secs(30);
/// How often queued work reports that the queue moves.
const QUEUE_INTERVAL: Duration = Duration::from_mins(1);

/// The bytes that a copy has done, and its total. Kopia's total is an estimate until the end.
fn bytes(copy: &Value) -> (i64, i64) {
    let field = |name: &str| copy["status"]["progress"][name].as_i64().unwrap_or(0);
    (
        field("bytesDone"),
        field("totalBytes").max(field("bytesDone")),
    )
}

/// The same for several.
pub(crate) fn sum<'a>(all: impl IntoIterator<Item = &'a Value>) -> (i64, i64) {
    all.into_iter().map(bytes).fold((0, 0), |sum, one| {
        (sum.0.saturating_add(one.0), sum.1.saturating_add(one.1))
    })
}

/// Whether a copy only waits for its node agent, which runs one at a time by default.
pub(crate) fn waits_for_agent(copy: &Value) -> bool {
    phase(copy) == "Prepared"
}

/// All copies on a cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backlog {
    bytes_left: i64,
    last_completion: Option<Timestamp>,
}

impl Backlog {
    /// Counts a PodVolumeBackup, PodVolumeRestore, DataUpload or DataDownload.
    pub fn count(&mut self, copy: &Value) {
        if phase(copy) == "InProgress" {
            let (done, total) = bytes(copy);
            self.bytes_left = self.bytes_left.saturating_add(total.saturating_sub(done));
        } else if phase(copy) == COMPLETED {
            let ended = text(&copy["status"]["completionTimestamp"]).parse().ok();
            self.last_completion = self.last_completion.max(ended);
        }
    }
}

/// One observation of a backup or restore.
pub(crate) struct Work {
    pub since: Timestamp,
    pub done: i64,
    pub total: i64,
    pub is_queued: bool,
    pub backlog: Option<Backlog>,
}

impl Work {
    /// Updates both fields of its status. Returns whether that needs the backlog.
    pub fn record(
        &self,
        progress: &mut Option<Progress>,
        bytes_ahead: &mut Option<i64>,
        now: Timestamp,
    ) -> bool {
        let mut current = Progress::observe(progress.as_ref(), self.done, self.total, now);
        let is_long = now >= self.since + REPORT_AFTER && (1..self.total).contains(&self.done);
        if progress.is_some() || is_long {
            *progress = Some(current.clone());
        }
        if !self.is_queued {
            *bytes_ahead = None;
            return false;
        }
        let last = progress
            .as_ref()
            .map_or(self.since, Progress::last_progress);
        if now < last + QUEUE_INTERVAL {
            return false;
        }
        if let Some(backlog) = self.backlog {
            let has_shrunk = bytes_ahead.replace(backlog.bytes_left) > Some(backlog.bytes_left);
            if has_shrunk || backlog.last_completion > Some(last) {
                current.last_progress_time = meta::time(now);
                *progress = Some(current);
            }
        }
        true
    }
}

/// How long Velero shall wait for the volumes of a Backup or Restore. It ignores progress and cannot be told later, so under a
/// default timeout its own is only a last resort. `bytes` is their size, if that is known.
pub(crate) fn velero_timeout(timeout: Timeout, bytes: Option<i64>) -> Duration {
    const SLOWEST_RATE: u64 = 256 << 10;
    const LONGEST_COPY: Duration = Duration::from_hours(30 * 24);
    let copy = match bytes {
        _ if timeout.is_chosen() => Duration::ZERO,
        Some(bytes) => Duration::from_secs(bytes.unsigned_abs() / SLOWEST_RATE).min(LONGEST_COPY),
        None => LONGEST_COPY,
    };
    timeout.limit().unsigned_abs() + copy
}

/// A clause for a message while bytes are being copied, after a space.
pub(crate) fn clause(progress: Option<&Progress>) -> String {
    match progress {
        Some(progress) if !progress.is_complete() => format!(" ({progress})"),
        _ => String::new(),
    }
}
