//! Reads a backup from the object store: that needs no source cluster, and no trust in Velero's backup sync.

use std::io;

use bytes::Bytes;
use farshore_common::Seen;
use farshore_testudo_api::app_restore::reason;
use farshore_testudo_api::names;
use farshore_testudo_api::sync::Run;
use farshore_testudo_api::velero::COMPLETED;
use farshore_testudo_core::app_restore::Contents;
use farshore_testudo_core::app_restore::import::Import;
use farshore_testudo_core::readiness::Fault;
use farshore_velero::stored::{BACKUP_OBJECT, backup_file, each_file, restore_file, unzip};
use serde_json::Value;

use crate::Context;

/// A backup's place in the store.
pub(crate) struct Stored<'a> {
    pub cx: &'a Context,
    pub repository: String,
    pub source: String,
    pub backup: &'a str,
}

impl<'a> Stored<'a> {
    /// The backup of a sync's run.
    pub fn of_run(cx: &'a Context, run: &'a Run) -> Self {
        Self {
            cx,
            repository: run.storage_repository.clone(),
            source: run.source_cluster.clone(),
            backup: run.backup_name.as_deref().unwrap_or_default(),
        }
    }

    /// Velero's objects of the backup. Refuses one that is missing or has failed: Velero would restore what there is of it.
    pub async fn import(&self) -> Result<Import, Fault> {
        let backup: Value = serde_json::from_slice(&self.file(BACKUP_OBJECT).await?)
            .map_err(|why| self.damaged(why.into()))?;
        match backup["status"]["phase"].as_str().unwrap_or_default() {
            COMPLETED | "PartiallyFailed" => Ok(Import {
                volume_backups: self.volume_backups().await?,
                location: names::location(&self.repository, &self.source),
                backup,
            }),
            "Failed" => Err(Fault::new(reason::BACKUP_UNAVAILABLE, "the backup failed")),
            phase => Err(Fault::new(
                reason::BACKUP_SYNC_TIMEOUT,
                format!("the stored backup is {phase}"),
            )),
        }
    }

    pub async fn contents(&self) -> Result<Contents, Fault> {
        let archive = self.archive().await?;
        unpack(&archive, self.volume_backups().await?).map_err(|why| self.damaged(why))
    }

    /// The same, without reading again what [`Self::import`] has read.
    pub async fn contents_of(&self, import: &Import) -> Result<Contents, Fault> {
        let archive = self.archive().await?;
        unpack(&archive, import.volume_backups.clone()).map_err(|why| self.damaged(why))
    }

    async fn archive(&self) -> Result<Bytes, Fault> {
        self.file(&format!("{}.tar.gz", self.backup)).await
    }

    async fn volume_backups(&self) -> Result<Vec<Value>, Fault> {
        let file = self
            .file(&format!("{}-podvolumebackups.json.gz", self.backup))
            .await?;
        // Go writes an empty list as null.
        let list: io::Result<Option<Vec<Value>>> =
            unzip(&file).and_then(|list| Ok(serde_json::from_value(list)?));
        Ok(list.map_err(|why| self.damaged(why))?.unwrap_or_default())
    }

    async fn file(&self, name: &str) -> Result<Bytes, Fault> {
        let repository = &self.repository;
        let key = backup_file(&self.source, self.backup, name);
        match self.cx.stored(repository, &key).await {
            Seen::Present(bytes) => Ok(bytes),
            Seen::Absent => Err(Fault::new(
                reason::BACKUP_UNAVAILABLE,
                format!("StorageRepository {repository} has no {key}"),
            )),
            Seen::Unknown(why) => Err(Fault::new(reason::STORAGE_UNAVAILABLE, why)),
        }
    }

    fn damaged(&self, why: io::Error) -> Fault {
        Fault::new(
            reason::BACKUP_UNAVAILABLE,
            format!(
                "the backup files in StorageRepository {} are corrupt ({why})",
                self.repository
            ),
        )
    }
}

/// What a Velero Restore did to each object. Absent if Velero could not store that, as with a read-only key.
pub(crate) async fn results(
    cx: &Context,
    repository: &str,
    source: &str,
    restore: &str,
) -> Seen<Value> {
    let key = restore_file(source, restore, "resource-list.json.gz");
    json(cx, repository, &key).await
}

/// One of Velero's compressed JSON files.
pub(crate) async fn json(cx: &Context, repository: &str, key: &str) -> Seen<Value> {
    match cx.stored(repository, key).await {
        Seen::Present(bytes) => unzip(&bytes).map_or_else(
            |why| Seen::Unknown(format!("{key} is corrupt ({why})").into()),
            Seen::Present,
        ),
        Seen::Absent => Seen::Absent,
        Seen::Unknown(why) => Seen::Unknown(why),
    }
}

pub(crate) fn unpack(archive: &[u8], volume_backups: Vec<Value>) -> io::Result<Contents> {
    let mut contents = Contents {
        volume_backups,
        ..Contents::default()
    };
    each_file(archive, |path, file| contents.add(path, file))?;
    Ok(contents)
}
