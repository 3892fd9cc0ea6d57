//! The stored state of a whole lab at one instant, as JSON. [`Lab::resume`] starts a lab from it.
//!
//! The recordings in `testing/releases` are never rewritten, so every later lab must be able to read this format.
//!
//! | key | value |
//! | --- | --- |
//! | `system`, `time` | the engine, and when it was recorded |
//! | `<cluster>/api/…` | the API server's dump, without Events and default roles |
//! | `definitions/<name>` | the spec of a CRD, once for all clusters and without descriptions |
//! | `<cluster>/volumes/<pv>`, `<cluster>/guests/<vm>`, `acknowledged/<vm>`, `drbd/…` | disks, running VMs and DRBD |
//! | `<cluster>/apps/…`, `array/…` | files, containers and the storage array |
//! | `stores/<store>/<key>` | an object in S3 |

mod clusters;
mod stores;
mod vms;

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use farshore_runtime::Clock;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::bench::quiet_options;
use crate::lab::{Lab, LabOptions};
use crate::ramen::Array;

/// Differs from the seed of every recorded lab, so that no uid is issued twice.
const SEED: u64 = 1000;

/// The engine that a lab was started for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum System {
    SiteRecovery,
    Testudo,
    Ramen,
}

/// The state of a lab with embedded API servers, default options and no fault in force.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Recording(BTreeMap<String, Value>);

impl Recording {
    /// The state of a lab now. On one thread nothing runs meanwhile, so it is what a crash of every process would leave.
    pub fn of(lab: &Lab) -> Result<Self> {
        let mut recording = Self::default();
        let system = match (lab.testudo(), lab.ramen()) {
            (Ok(_), _) => System::Testudo,
            (_, Ok(ramen)) => {
                recording.add("array", ramen.array.dump());
                System::Ramen
            }
            _ => System::SiteRecovery,
        };
        recording.0.insert("system".into(), json!(system));
        recording.0.insert("time".into(), json!(lab.clock.now()));
        recording.record_clusters(lab)?;
        recording.record_vms(lab);
        recording.record_stores(lab);
        Ok(recording)
    }

    /// What has changed since an earlier recording: a JSON object with one entry a line, `null` for what is gone.
    pub fn changes_since(&self, earlier: &Self) -> String {
        let changed = |(key, value): &(&String, &Value)| earlier.0.get(*key) != Some(value);
        let mut changes = BTreeMap::from_iter(self.0.iter().filter(changed));
        let gone = earlier.0.keys().filter(|key| !self.0.contains_key(*key));
        changes.extend(gone.map(|key| (key, &Value::Null)));
        let lines = changes.iter().map(|(k, v)| format!("{}: {v}", json!(k)));
        format!("{{\n{}\n}}\n", Vec::from_iter(lines).join(",\n"))
    }

    /// The recording that [`Self::changes_since`] this one describes.
    pub fn with_changes(&self, changes: &str) -> Result<Self> {
        let mut all = self.0.clone();
        all.extend(serde_json::from_str::<BTreeMap<String, Value>>(changes)?);
        all.retain(|_, value| !value.is_null());
        Ok(Self(all))
    }

    /// The entries below a folder such as `east/api/pods`, by the rest of their keys.
    pub fn below(&self, folder: &str) -> BTreeMap<&str, &Value> {
        let prefix = format!("{folder}/");
        let from = self.0.range(prefix.clone()..);
        from.map_while(|(key, value)| Some((key.strip_prefix(&prefix)?, value)))
            .collect()
    }

    /// One entry, or `null`.
    pub fn get(&self, key: &str) -> &Value {
        self.0.get(key).unwrap_or(&Value::Null)
    }

    fn add(&mut self, folder: &str, entries: impl IntoIterator<Item = (String, Value)>) {
        let entries = entries.into_iter();
        self.0
            .extend(entries.map(|(key, value)| (format!("{folder}/{key}"), value)));
    }

    pub(crate) fn system(&self) -> Result<System> {
        parse(self.get("system"))
    }

    pub(crate) fn options(&self) -> Result<LabOptions> {
        Ok(LabOptions {
            clock: Clock::virtual_from(parse(self.get("time"))?),
            ..quiet_options(SEED)
        })
    }

    pub(crate) fn array(&self) -> Result<Array> {
        Array::load(&self.below("array"))
    }
}

/// Reads a part of an entry.
pub(crate) fn parse<T: DeserializeOwned>(value: &Value) -> Result<T> {
    T::deserialize(value).with_context(|| format!("reading {value} from a recording"))
}
