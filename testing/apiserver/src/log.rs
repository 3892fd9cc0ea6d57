//! The request log: what was asked, by whom, and whether it changed anything.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

/// Reads kept before the oldest are dropped.
const READS: usize = 20_000;
/// Writes kept before the oldest are dropped.
const WRITES: usize = 100_000;

/// One answered request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// Position in the log, from 0.
    pub index: u64,
    /// User name.
    pub user: String,
    /// `get`, `list`, `watch`, `create`, `update`, `patch`, `delete`, `deletecollection`; for other paths the method.
    pub verb: String,
    /// API group; empty for the core group.
    pub group: String,
    /// Plural resource; empty for paths that are not resources, whose path is in `name`.
    pub resource: String,
    /// Namespace, or empty.
    pub namespace: String,
    /// Object name, or empty.
    pub name: String,
    /// Subresource, or empty.
    pub subresource: String,
    /// HTTP status code.
    pub code: u16,
    /// Whether the request changed the store.
    pub changed: bool,
    /// Revision of the store after the request.
    pub revision: u64,
    /// Field manager of a write, or empty.
    pub manager: String,
    /// User-Agent header.
    pub user_agent: String,
}

impl LogEntry {
    /// Whether the verb is a write, even if it changed nothing.
    pub fn is_write(&self) -> bool {
        matches!(
            self.verb.as_str(),
            "create" | "update" | "patch" | "delete" | "deletecollection"
        )
    }
}

impl std::fmt::Display for LogEntry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            user,
            verb,
            resource,
            namespace,
            name,
            subresource,
            code,
            revision,
            ..
        } = self;
        let sub = if subresource.is_empty() {
            String::new()
        } else {
            format!("/{subresource}")
        };
        let changed = if self.changed { " changed" } else { "" };
        write!(
            f,
            "{code} {verb} {resource}{sub} {namespace}/{name} by {user} ({}) at {revision}{changed}",
            self.manager
        )
    }
}

/// The newest entries of a kind.
struct Ring {
    room: usize,
    entries: VecDeque<LogEntry>,
    /// The first position of which nothing was dropped.
    whole_from: u64,
}

impl Ring {
    fn of(room: usize) -> Self {
        Self {
            room,
            entries: VecDeque::new(),
            whole_from: 0,
        }
    }

    fn push(&mut self, entry: LogEntry) {
        self.entries.push_back(entry);
        if self.entries.len() > self.room
            && let Some(oldest) = self.entries.pop_front()
        {
            self.whole_from = oldest.index + 1;
        }
    }

    fn since(&self, mark: u64) -> impl Iterator<Item = &LogEntry> {
        assert!(
            mark >= self.whole_from,
            "the request log has dropped entries since {mark}: whatever is counted of them is too little; take a later mark"
        );
        let begin = self.entries.partition_point(|e| e.index < mark);
        self.entries.range(begin..)
    }
}

struct Rings {
    next: u64,
    reads: Ring,
    writes: Ring,
}

/// A handle on the log of one server; clones share it. The newest 20 000 reads and 100 000 writes are kept. Who asks for
/// more is not answered, but stopped by a panic: a count of what is left would look like a count of all.
#[derive(Clone)]
pub struct RequestLog(Arc<Mutex<Rings>>);

impl Default for RequestLog {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Rings {
            next: 0,
            reads: Ring::of(READS),
            writes: Ring::of(WRITES),
        })))
    }
}

impl RequestLog {
    fn with<T>(&self, f: impl FnOnce(&mut Rings) -> T) -> T {
        f(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// A dry run is kept with the reads.
    pub(crate) fn push(&self, mut entry: LogEntry, dry_run: bool) {
        self.with(|log| {
            entry.index = log.next;
            log.next += 1;
            match entry.is_write() && !dry_run {
                true => log.writes.push(entry),
                false => log.reads.push(entry),
            }
        });
    }

    /// A position: entries logged from now on are "since" it.
    pub fn mark(&self) -> u64 {
        self.with(|log| log.next)
    }

    /// Entries since a mark, oldest first.
    ///
    /// # Panics
    /// If some of them were dropped.
    pub fn since(&self, mark: u64) -> Vec<LogEntry> {
        self.with(|log| {
            let (reads, writes) = (log.reads.since(mark), log.writes.since(mark));
            let mut all: Vec<LogEntry> = reads.chain(writes).cloned().collect();
            all.sort_unstable_by_key(|e| e.index);
            all
        })
    }

    /// Write requests since a mark, whether or not they changed anything.
    ///
    /// # Panics
    /// If some of them were dropped.
    pub fn writes_since(&self, mark: u64) -> Vec<LogEntry> {
        self.with(|log| log.writes.since(mark).cloned().collect())
    }

    /// All entries, oldest first.
    ///
    /// # Panics
    /// If some were dropped.
    pub fn entries(&self) -> Vec<LogEntry> {
        self.since(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(verb: &str) -> LogEntry {
        LogEntry {
            index: 0,
            user: String::new(),
            verb: verb.into(),
            group: String::new(),
            resource: "pods".into(),
            namespace: String::new(),
            name: String::new(),
            subresource: String::new(),
            code: 200,
            changed: false,
            revision: 1,
            manager: String::new(),
            user_agent: String::new(),
        }
    }

    #[test]
    fn no_reads_push_a_write_out_of_the_log() {
        let log = RequestLog::default();
        log.push(entry("create"), false);
        (0..=READS).for_each(|_| log.push(entry("get"), false));
        assert_eq!(log.writes_since(0).len(), 1);
    }

    #[test]
    #[should_panic(expected = "has dropped entries since 0")]
    fn what_the_log_has_dropped_is_not_passed_over_in_silence() {
        let log = RequestLog::default();
        (0..=READS).for_each(|_| log.push(entry("get"), false));
        log.entries();
    }
}
