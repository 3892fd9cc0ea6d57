//! The agent's folder on the node: a `.res` file and a record for each resource, and the lock that keeps a second agent out.
//!
//! It is not `/etc/drbd.d`: a host that brought those files up at boot would attach whatever disks have these names then.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use farshore_site_recovery_core::drbd::history::History;
use farshore_site_recovery_core::drbd::model::{Host, ResourceConfig};
use serde::{Deserialize, Serialize};

use crate::kernel::KernelError;

/// Between two tries for the lock, and after how many of them the wait is told again.
const TRY: Duration = Duration::from_millis(200);
const TOLD_EVERY: u64 = 150;

/// What the next agent has to know of a resource.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    /// UID of its DRBDResource.
    pub owner: String,
    pub local: Host,
    pub peer: Host,
    /// Device of the data.
    pub disk: String,
    pub history: History,
    /// The witness's term that it is configured for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<i64>,
}

pub(super) struct Store {
    folder: PathBuf,
    records: Mutex<BTreeMap<String, Record>>,
    /// The kernel lets go of it however the process ends.
    _lock: File,
}

impl Store {
    /// Waits for the lock, then reads what earlier agents wrote.
    pub(super) async fn open(folder: PathBuf) -> Result<Self, KernelError> {
        let made = DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&folder);
        made.map_err(unable(&folder))?;
        let lock = lock(&folder.join("lock")).await?;
        let mut records = BTreeMap::new();
        for entry in fs::read_dir(&folder).map_err(unable(&folder))? {
            let path = entry.map_err(unable(&folder))?.path();
            let Some(name) = path
                .file_name()
                .and_then(|n| n.to_str()?.strip_suffix(".json"))
            else {
                continue;
            };
            match serde_json::from_slice(&fs::read(&path).map_err(unable(&path))?) {
                Ok(record) => drop(records.insert(name.to_owned(), record)),
                Err(error) => {
                    tracing::warn!(resource = name, %error, "cannot read the resource's record; recreating it")
                }
            }
        }
        Ok(Self {
            folder,
            records: Mutex::new(records),
            _lock: lock,
        })
    }

    fn records(&self) -> MutexGuard<'_, BTreeMap<String, Record>> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.records().keys().cloned().collect()
    }

    pub(super) fn record(&self, resource: &str) -> Option<Record> {
        self.records().get(resource).cloned()
    }

    /// The `.res` file of a resource.
    pub(super) fn res_file(&self, resource: &str) -> PathBuf {
        self.folder.join(format!("{resource}.res"))
    }

    fn record_file(&self, resource: &str) -> PathBuf {
        self.folder.join(format!("{resource}.json"))
    }

    /// Records a configuration. The history stays as long as the owner does.
    pub(super) fn enter(&self, config: &ResourceConfig) -> Result<(), KernelError> {
        let before = self
            .record(&config.name)
            .filter(|r| r.owner == config.owner);
        let record = Record {
            owner: config.owner.clone(),
            local: config.local.clone(),
            peer: config.peer.clone(),
            disk: config.disk.clone(),
            term: config.term,
            history: before.as_ref().map(|r| r.history).unwrap_or_default(),
        };
        if before.as_ref() != Some(&record) {
            self.save(&config.name, &record)?;
            self.records().insert(config.name.clone(), record);
        }
        Ok(())
    }

    /// Reads or changes the history of a resource. One without a record has an empty one.
    pub(super) fn history<T>(&self, resource: &str, change: impl FnOnce(&mut History) -> T) -> T {
        let mut records = self.records();
        let Some(record) = records.get_mut(resource) else {
            return change(&mut History::default());
        };
        let before = record.history;
        let answer = change(&mut record.history);
        // A full disk must not stop a failover. The next agent is safe without a record, and not with an old one.
        if record.history != before
            && let Err(error) = self.save(resource, record)
        {
            tracing::warn!(resource, %error, "its history is kept only as long as this agent runs");
            let _ = fs::remove_file(self.record_file(resource));
        }
        answer
    }

    fn save(&self, resource: &str, record: &Record) -> Result<(), KernelError> {
        let text = serde_json::json!(record).to_string();
        Draft::write(self.record_file(resource), &text)?.commit()
    }

    /// Removes the files of a resource.
    pub(super) fn forget(&self, resource: &str) -> Result<(), KernelError> {
        self.remove_res_file(resource)?;
        remove(&self.record_file(resource))?;
        self.records().remove(resource);
        Ok(())
    }

    pub(super) fn remove_res_file(&self, resource: &str) -> Result<(), KernelError> {
        remove(&self.res_file(resource))
    }
}

fn remove(path: &Path) -> Result<(), KernelError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(unable(path)(error)),
        _ => Ok(()),
    }
}

/// A file that takes the place of another as a whole, or is removed.
pub(super) struct Draft {
    pub path: PathBuf,
    target: PathBuf,
}

impl Draft {
    pub(super) fn write(target: PathBuf, text: &str) -> Result<Self, KernelError> {
        let draft = Self {
            path: target.with_added_extension("new"),
            target,
        };
        let write = || {
            let mut file = File::options()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(&draft.path)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()
        };
        write().map_err(unable(&draft.path))?;
        Ok(draft)
    }

    pub(super) fn commit(self) -> Result<(), KernelError> {
        let commit = || {
            fs::rename(&self.path, &self.target)?;
            self.target
                .parent()
                .map_or(Ok(()), |folder| File::open(folder)?.sync_all())
        };
        commit().map_err(unable(&self.target))
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

async fn lock(path: &Path) -> Result<File, KernelError> {
    let file = File::create(path).map_err(unable(path))?;
    for tries in 0_u64.. {
        match file.try_lock() {
            Ok(()) => break,
            Err(TryLockError::Error(error)) => return Err(unable(path)(error)),
            Err(TryLockError::WouldBlock) if tries % TOLD_EVERY == 0 => {
                tracing::warn!(
                    "another agent drives DRBD on this node and holds {}; this one begins when that one has ended",
                    path.display()
                );
            }
            Err(TryLockError::WouldBlock) => {}
        }
        tokio::time::sleep(TRY).await;
    }
    Ok(file)
}

pub(super) fn unable(path: &Path) -> impl Fn(io::Error) -> KernelError {
    move |e| {
        KernelError::Other(format!(
            "{}: {e}. The agent needs free space and write permission there",
            path.display()
        ))
    }
}
