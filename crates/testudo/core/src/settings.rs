//! The operator's limits and intervals, from the OperatorRuntimeConfig.

use std::time::Duration;

use farshore_common::progress::Timeout;
use farshore_common::time::{self, InvalidDuration};
use farshore_testudo_api::runtime_config::{OperatorRuntimeConfig, OperatorRuntimeConfigStatus};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::readiness::Report;

/// What holds where an object's own spec says nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Longest time of a backup that Velero has begun, and of its wait in Velero's queue.
    pub backup_max_wait: Duration,
    /// Longest time in which a backup cannot be created or seen, or Velero does not run.
    pub backup_unknown_max_wait: Duration,
    /// Longest time of a restore that Velero has begun.
    pub restore_max_wait: Duration,
    /// Longest time of a PodVolumeRestore without progress.
    pub volume_restore_max_wait: Duration,
    /// Longest time of one step of an operation.
    pub operation_timeout: Duration,
    /// Time between looks at a running step.
    pub step_interval: Duration,
    /// Pause before a failed step is tried again.
    pub retry_interval: Duration,
    /// How long an operation that has ended is kept.
    pub operation_retention: Duration,
    /// Time between looks at an instance at rest.
    pub instance_interval: Duration,
    /// Runs in the history of a sync.
    pub history_retention: usize,
    /// Time between probes of a StorageRepository.
    pub storage_interval: Duration,
    /// Time between probes of a Cluster that is Ready.
    pub cluster_interval: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            backup_max_wait: Duration::from_hours(2),
            backup_unknown_max_wait: Duration::from_mins(10),
            restore_max_wait: Duration::from_hours(1),
            volume_restore_max_wait: Duration::from_mins(10),
            operation_timeout: Duration::from_hours(1),
            step_interval: Duration::from_secs(5),
            retry_interval: Duration::from_secs(5),
            operation_retention: Duration::from_hours(30 * 24),
            instance_interval: Duration::from_mins(1),
            history_retention: 20,
            storage_interval: Duration::from_secs(10),
            cluster_interval: Duration::from_mins(1),
        }
    }
}

fn timeout(stored: Duration, default: Duration) -> Timeout {
    // A year keeps every deadline in the range of a timestamp.
    let signed = |time: Duration| {
        SignedDuration::try_from(time.min(Duration::from_hours(24 * 365))).unwrap_or_default()
    };
    Timeout::new(Some(signed(stored)), signed(default))
}

fn own_timeout(text: &str) -> Option<Duration> {
    match time::duration(text) {
        Err(InvalidDuration::TooLong) => Some(Duration::MAX),
        read => read.ok(),
    }
}

impl Settings {
    /// The timeout of a backup with this `spec.timeout`.
    pub fn backup_timeout(&self, own: Option<&str>) -> Timeout {
        let own = own.and_then(own_timeout).filter(|time| !time.is_zero());
        timeout(
            own.unwrap_or(self.backup_max_wait),
            Self::default().backup_max_wait,
        )
    }

    /// The timeout of what a sync does before its backup begins.
    pub fn preparation_timeout(&self) -> Timeout {
        timeout(
            self.backup_unknown_max_wait,
            Self::default().backup_unknown_max_wait,
        )
    }

    /// The timeout of a restore with this `spec.timeout`.
    pub fn restore_timeout(&self, own: Option<&str>) -> Timeout {
        let own = own.and_then(own_timeout);
        timeout(
            own.unwrap_or(self.restore_max_wait),
            Self::default().restore_max_wait,
        )
    }

    /// The timeout of a step whose operation or instance sets these minutes.
    pub fn step_timeout(&self, minutes: Option<i32>) -> Timeout {
        let own = minutes.map(|minutes| Duration::from_mins(minutes.unsigned_abs().into()));
        timeout(
            own.unwrap_or(self.operation_timeout),
            Self::default().operation_timeout,
        )
    }

    /// The settings of a spec, with the names of those that have no effect. An error names the first invalid one.
    fn read(spec: &Value) -> Result<(Self, Vec<String>), String> {
        let (mut settings, mut ignored) = (Self::default(), Vec::new());
        for (section, values) in spec.as_object().into_iter().flatten() {
            let short = section.strip_suffix("Runtime").unwrap_or(section);
            for (key, value) in values.as_object().into_iter().flatten() {
                let name = format!("{section}.{key}");
                if spec[short].get(key).is_some_and(|other| other != value) {
                    return Err(format!(
                        "{name} differs from {short}.{key}; remove one of them"
                    ));
                }
                if !settings.set(&format!("{short}.{key}"), &name, value)? {
                    ignored.push(name);
                }
            }
        }
        Ok((settings, ignored))
    }

    /// Returns whether there is such a setting. `name` is the user's spelling of it.
    fn set(&mut self, setting: &str, name: &str, value: &Value) -> Result<bool, String> {
        let time = || {
            let time = value.as_str().and_then(|text| time::duration(text).ok());
            time.filter(|time| (1..=86_400).contains(&time.as_secs()))
                .ok_or_else(|| format!("{name} is {value}; set it to a duration from 1s to 24h, such as 90s or 1h30m"))
        };
        let number = |most: u64| {
            let number = value.as_u64().filter(|n| (1..=most).contains(n));
            number.ok_or_else(|| format!("{name} is {value}; set it to a number from 1 to {most}"))
        };
        match setting {
            "backup.inProgressMaxWait" => self.backup_max_wait = time()?,
            "backup.unknownMaxWait" => self.backup_unknown_max_wait = time()?,
            "restore.inProgressMaxWait" => self.restore_max_wait = time()?,
            "restore.podVolumeRestorePendingMaxWait" => self.volume_restore_max_wait = time()?,
            "operation.defaultTimeoutMinutes" => {
                self.operation_timeout = Duration::from_mins(number(1440)?)
            }
            "operation.stepRunningRequeue" => self.step_interval = time()?,
            "operation.defaultRetryInterval" => self.retry_interval = time()?,
            "operation.retentionDays" => {
                self.operation_retention = Duration::from_hours(24 * number(3650)?)
            }
            "instance.steadyRequeue" => self.instance_interval = time()?,
            "sync.historyRetention" => self.history_retention = number(100)? as usize,
            "storage.requeueInterval" => self.storage_interval = time()?,
            "cluster.reconcileInterval" => self.cluster_interval = time()?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// The settings in force, and the status that says so. An invalid spec leaves the last valid one in force.
pub fn decide(
    config: &OperatorRuntimeConfig,
    now: Timestamp,
) -> (Settings, OperatorRuntimeConfigStatus) {
    let mut status = config.status.clone().unwrap_or_default();
    let spec = json!(config.spec);
    let invalid = Settings::read(&spec).err();
    if invalid.is_none() {
        status.active = Some(spec);
    }
    let active = status
        .active
        .as_ref()
        .and_then(|spec| Settings::read(spec).ok());
    let (settings, ignored) = active.unwrap_or_default();
    let mut report = Report::new(&mut status.conditions, &config.metadata, now);
    let (reason, message) = match &invalid {
        Some(why) => (
            "InvalidSpec",
            format!("{why}. The last valid settings stay in effect."),
        ),
        None => ("Applied", String::new()),
    };
    report.set("Ready", invalid.is_none(), reason, &message);
    report.set("Invalid", invalid.is_some(), reason, &message);
    let ignored = (!ignored.is_empty()).then(|| {
        format!(
            "Ignored settings: {}. Run: kubectl explain orc.spec",
            ignored.join(", ")
        )
    });
    report.warn("SettingsIgnored", ignored);
    (settings, status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_spec_leaves_the_last_valid_one_in_force() {
        let mut config = OperatorRuntimeConfig::new("default", Default::default());
        config.spec.backup = Some(json!({"inProgressMaxWait": "5m", "pollInterval": "1s"}));
        let (valid, status) = decide(&config, Timestamp::UNIX_EPOCH);
        assert_eq!(valid.backup_max_wait, Duration::from_mins(5));
        assert!(status.conditions[2].message.contains("backup.pollInterval"));

        config.status = Some(status);
        config.spec.backup = Some(json!({"inProgressMaxWait": "25h"}));
        let (kept, status) = decide(&config, Timestamp::UNIX_EPOCH);
        assert_eq!(kept, valid);
        assert_eq!(status.conditions[1].status, "True");
    }

    #[test]
    fn a_section_is_read_under_either_name() {
        let spec = json!({"backupRuntime": {"inProgressMaxWait": "3h", "pollInterval": "1s"}, "backup": {"unknownMaxWait": "1m"}});
        let (settings, ignored) = Settings::read(&spec).unwrap();
        assert_eq!(settings.backup_max_wait, Duration::from_hours(3));
        assert_eq!(settings.backup_unknown_max_wait, Duration::from_mins(1));
        assert_eq!(ignored, ["backupRuntime.pollInterval"]);

        let both = json!({"syncRuntime": {"historyRetention": 5}, "sync": {"historyRetention": 6}});
        let conflict =
            "syncRuntime.historyRetention differs from sync.historyRetention; remove one of them";
        assert_eq!(Settings::read(&both).unwrap_err(), conflict);
    }
}
