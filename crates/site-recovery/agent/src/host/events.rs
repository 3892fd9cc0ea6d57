//! The stream of `drbdsetup events2`: it says when to look, and is the only witness of a split brain.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, BufReader};

use super::Drbd;
use crate::kernel::KernelError;

/// Pause before a stream that has ended is opened again.
const PAUSE: Duration = Duration::from_secs(2);

/// One line: `[TIME] VERB OBJECT key:value …` (drbdsetup(8)).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event<'a> {
    /// `exists`, `create`, `change`, `destroy`, `call`, `response` or `rename`.
    pub verb: &'a str,
    /// `resource`, `device`, `connection`, `peer-device`, `path`, `helper`; `-` ends what existed at the start.
    pub object: &'a str,
    fields: &'a str,
}

impl<'a> Event<'a> {
    /// `None` for a line of less than two words.
    pub fn parse(line: &'a str) -> Option<Self> {
        let line = match line.trim().split_once(' ')? {
            (time, rest) if time.starts_with(|c: char| c.is_ascii_digit()) => rest,
            _ => line.trim(),
        };
        let (verb, rest) = line.split_once(' ')?;
        let (object, fields) = rest.split_once(' ').unwrap_or((rest, ""));
        Some(Self {
            verb,
            object,
            fields,
        })
    }

    /// The value of a key.
    pub fn get(&self, key: &str) -> Option<&'a str> {
        self.fields
            .split(' ')
            .find_map(|field| field.strip_prefix(key)?.strip_prefix(':'))
    }

    /// Whether a verification does not survive this. `exists` begins a stream, before which events were missed.
    pub(super) fn aborts_verification(&self) -> bool {
        let leaves = |key: &str, good: &[&str]| self.get(key).is_some_and(|v| !good.contains(&v));
        matches!(self.verb, "exists" | "destroy")
            || leaves("connection", &["Connected"])
            || leaves("replication", &["Established", "VerifyS"])
            || leaves("disk", &["UpToDate"])
            || leaves("peer-disk", &["UpToDate"])
    }

    /// The resource whose split brain this tells. `initial-split-brain` comes also for one that is then resolved.
    pub fn split_brain(&self) -> Option<&'a str> {
        self.get("name")
            .filter(|_| self.verb == "call" && self.get("helper") == Some("split-brain"))
    }
}

/// Listens for ever. A split brain that is missed is found again when the two try to connect.
pub(super) async fn listen(drbd: Arc<Drbd>) {
    let mut told = None;
    loop {
        let error = follow(&drbd).await.err();
        drbd.discard_comparison(None);
        if let Some(error) = error.as_ref().filter(|e| Some(*e) != told.as_ref()) {
            tracing::warn!(%error, "cannot read DRBD's event stream; retrying every {} s", PAUSE.as_secs());
        }
        told = error;
        tokio::time::sleep(PAUSE).await;
    }
}

async fn follow(drbd: &Drbd) -> Result<(), KernelError> {
    drbd.series().await?;
    let mut child = drbd.runner.start(&["drbdsetup", "events2", "all"], &[])?;
    let Some(output) = child.stdout.take() else {
        return Ok(());
    };
    let mut lines = BufReader::new(output).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if let Some(resource) = Event::parse(&line).and_then(|e| e.split_brain()) {
            tracing::warn!(resource, "split brain");
            drbd.store.history(resource, |h| h.split_brain = true);
        }
        if let Some(event) = Event::parse(&line).filter(Event::aborts_verification) {
            drbd.discard_comparison(event.get("name"));
        }
        drbd.changed.notify_one();
    }
    Err(KernelError::Other("`drbdsetup events2` has ended".into()))
}
