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
            let peer = format!("--node-id={}", config.peer.node_id);
            let mut words = vec!["set-gi", &generation, "--force"];
            words.extend((series == Series::V9).then_some(peer.as_str()));
            self.drbdmeta(&config, series, &words)
                .await?
                .success(name)?;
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
