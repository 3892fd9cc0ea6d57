//! DRBD's metadata, on a device of its own.
//!
//! A new volume may hold the bytes of an old one. Metadata found there would pass an empty disk off as a copy, so each
//! is stamped with its owner, in the device UUID that DRBD keeps and does not use. The stamp is written last: metadata
//! whose making was interrupted has none.

use farshore_site_recovery_core::drbd::history::History;
use farshore_site_recovery_core::drbd::model::{ResourceConfig, Series};
use sha2::{Digest, Sha256};

use super::Drbd;
use super::command::Ended;
use crate::kernel::KernelError;

/// Exit code of drbdmeta where there is no metadata of the format asked for; a device that cannot be read has another.
const NO_METADATA: i32 = 1;

impl Drbd {
    pub(super) async fn has_metadata(&self, config: ResourceConfig) -> Result<bool, KernelError> {
        let series = self.series().await?;
        match self.find_metadata(&config).await? {
            Some((found, stamped)) if stamped == stamp(&config) && found != series => {
                // As when a node starts with a new kernel, for which nobody has built DRBD 9.
                let (has, runs) = (name(found), name(series));
                Err(KernelError::Other(format!(
                    "{} has the metadata of DRBD {has}, and the node runs DRBD {runs}. Load DRBD {has} again",
                    config.meta_disk
                )))
            }
            found => Ok(found.is_some_and(|(_, stamped)| stamped == stamp(&config))),
        }
    }

    pub(super) async fn create_metadata(
        &self,
        config: ResourceConfig,
        first: bool,
    ) -> Result<(), KernelError> {
        let (series, name) = (self.series().await?, config.name.as_str());
        self.install(&config).await?;
        // `create-md` converts what it finds of another format, generations and all.
        if let Some((found, _)) = self.find_metadata(&config).await? {
            self.drbdmeta(&config, found, &["wipe-md", "--force"])
                .await?
                .success(name)?;
        }
        // And it refuses, even with `--force`, a device that begins like a file system.
        let device = format!("of={}", config.meta_disk);
        let zero = [
            "dd",
            "if=/dev/zero",
            &device,
            "bs=128k",
            "count=1",
            "conv=notrunc,fsync",
        ];
        self.runner.run(name, &zero).await?;
        self.drbdadm(name, &["create-md", "--force"]).await?;
        if first {
            // Consistent, and was UpToDate.
            let generation = format!("{}:0:0:0:1:1", new_generation()?);
            self.on_generations(&config, series, &["set-gi", &generation, "--force"])
                .await?;
        }
        self.store.history(name, |h| {
            *h = History {
                last_primary: first,
                split_brain: false,
            }
        });
        let words = ["write-dev-uuid", &stamp(&config)];
        self.drbdmeta(&config, series, &words)
            .await?
            .success(name)
            .map(drop)
    }

    /// Unlike `invalidate-remote`, this needs no Primary, so it can be repeated after a restart of the node.
    pub(super) async fn invalidate_peer(&self, config: ResourceConfig) -> Result<(), KernelError> {
        let (series, name) = (self.series().await?, config.name.as_str());
        if self.find(name).await?.is_some() {
            return Err(KernelError::Other(format!("DRBD resource {name} is up")));
        }
        self.install(&config).await?;
        let before = self.on_generations(&config, series, &["get-gi"]).await?;
        let after =
            with_full_resync(before.trim(), &new_generation()?, series).ok_or_else(|| {
                KernelError::Other(format!(
                    "drbdmeta printed {before:?} as the generations of {name}"
                ))
            })?;
        self.on_generations(&config, series, &["set-gi", &after, "--force"])
            .await?;
        self.store.history(name, |h| h.last_primary = true);
        Ok(())
    }

    /// Runs a command of drbdmeta on the generation identifiers, which DRBD 9 keeps for each peer.
    async fn on_generations(
        &self,
        config: &ResourceConfig,
        series: Series,
        words: &[&str],
    ) -> Result<String, KernelError> {
        let peer = format!("--node-id={}", config.peer.node_id);
        let mut words = words.to_vec();
        words.extend((series == Series::V9).then_some(peer.as_str()));
        self.drbdmeta(config, series, &words)
            .await?
            .success(&config.name)
    }

    /// Format and stamp of what is on the device. Unlike `dump-md`, this also reads what a crash has left "unclean".
    async fn find_metadata(
        &self,
        config: &ResourceConfig,
    ) -> Result<Option<(Series, String)>, KernelError> {
        for series in [Series::V9, Series::V84] {
            let ended = self.drbdmeta(config, series, &["read-dev-uuid"]).await?;
            if ended.code() != Some(NO_METADATA) {
                let printed = ended.success(&config.name)?;
                let stamp = printed.split_whitespace().last().unwrap_or_default();
                return Ok(Some((series, stamp.into())));
            }
        }
        Ok(None)
    }

    async fn drbdmeta(
        &self,
        config: &ResourceConfig,
        series: Series,
        words: &[&str],
    ) -> Result<Ended, KernelError> {
        let format = match series {
            Series::V84 => "v08",
            Series::V9 => "v09",
        };
        let minor = config.minor.to_string();
        let device = [
            "drbdmeta",
            &minor,
            format,
            &config.meta_disk,
            "flex-external",
        ];
        self.runner
            .attempt(&config.name, &[&device, words].concat(), &[])
            .await
    }
}

/// Changes a line of `get-gi`: the current, the bitmap's and two historical identifiers, and then flags. The flags have no
/// names there, so a line of another length is not understood.
fn with_full_resync(line: &str, new: &str, series: Series) -> Option<String> {
    const CONSISTENT: usize = 4;
    const WAS_UP_TO_DATE: usize = 5;
    let (length, full_sync) = match series {
        Series::V84 => (11, 8),
        Series::V9 => (16, 14),
    };
    let mut fields = Vec::from_iter(line.split(':'));
    if fields.len() != length {
        return None;
    }
    let (current, bitmap, latest) = (fields[0], fields[1], fields[2]);
    if u64::from_str_radix(bitmap, 16).ok()? == 0 {
        fields[..2].copy_from_slice(&[new, current]);
    } else if fields[full_sync] == "0" {
        // The peer has the bitmap's generation, or the current one if this side missed the end of a resync. Attaching clears
        // the flag, so with the flag this is a repetition, which must not push that generation out of the history.
        fields[..4].copy_from_slice(&[new, bitmap, current, latest]);
    }
    for flag in [CONSISTENT, WAS_UP_TO_DATE, full_sync] {
        fields[flag] = "1";
    }
    Some(fields.join(":"))
}

fn name(series: Series) -> &'static str {
    match series {
        Series::V84 => "8.4",
        Series::V9 => "9",
    }
}

/// It is on disks: a version that computed another would take all metadata for a stranger's.
fn stamp(config: &ResourceConfig) -> String {
    digits(&format!("{}/{}", config.owner, config.name))
}

/// A generation identifier that no other disk has had. Its lowest bit would say Primary.
fn new_generation() -> Result<String, KernelError> {
    const RANDOM: &str = "/proc/sys/kernel/random/uuid";
    let random = std::fs::read_to_string(RANDOM)
        .map_err(|e| KernelError::Other(format!("{RANDOM}: {e}")))?;
    Ok(format!("{}0", &digits(&random)[1..]))
}

/// Sixteen hexadecimal digits that stand for a text.
fn digits(text: &str) -> String {
    Sha256::digest(text)
        .iter()
        .take(8)
        .map(|b| format!("{b:02X}"))
        .collect()
}
