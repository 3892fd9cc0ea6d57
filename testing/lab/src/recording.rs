//! The stored state of a whole lab at one instant, as JSON. A lab can be resumed from it.
//!
//! The recordings in `testing/releases` are never rewritten, so every later lab must be able to read this format.
//!
//! | key | value |
//! | --- | --- |
//! | `system`, `time` | the engine, and when it was recorded |
//! | `<cluster>/api/…` | the API server's dump, without Events and default roles |
//! | `definitions/<name>` | the spec of a CRD, once for all clusters and without descriptions |
//! | `<cluster>/volumes/<pv or snapshot handle>`, `<cluster>/guests/<vm>`, `acknowledged/<vm>`, `drbd/…` | disks, running VMs and DRBD |
//! | `<cluster>/apps/…`, `array/…` | files, containers and the storage array |
//! | `stores/<store>/<key>` | an object in S3 |

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_velero_sim::S3;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::objects::text;
use crate::topology::CLUSTERS;

/// The state of a lab with embedded API servers, default options and no fault in force.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Recording(BTreeMap<String, Value>);

impl Recording {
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

    /// The objects of a kind on a cluster.
    pub fn objects(&self, cluster: &str, kind: &str) -> Vec<&Value> {
        let all = self.below(&format!("{cluster}/api")).into_values();
        all.filter(|object| object["kind"] == kind).collect()
    }

    /// Cluster, kind and object of everything of these kinds, in the order of the kinds.
    pub fn objects_of(&self, kinds: &[&'static str]) -> Vec<(&'static str, &'static str, &Value)> {
        let places = kinds
            .iter()
            .flat_map(|kind| CLUSTERS.map(|cluster| (cluster, *kind)));
        let each = |(cluster, kind)| {
            self.objects(cluster, kind)
                .into_iter()
                .map(move |object| (cluster, kind, object))
        };
        places.flat_map(each).collect()
    }

    /// Sets one entry.
    pub fn insert(&mut self, key: &str, value: Value) {
        self.0.insert(key.into(), value);
    }

    /// Adds entries below a folder.
    pub fn add(&mut self, folder: &str, entries: impl IntoIterator<Item = (String, Value)>) {
        let entries = entries.into_iter();
        self.0
            .extend(entries.map(|(key, value)| (format!("{folder}/{key}"), value)));
    }

    pub(crate) fn record_bucket(&mut self, name: &str, store: &S3, bucket: &str) {
        let objects = store.keys(bucket, "").into_iter().map(|key| {
            let bytes = store.object(bucket, &key).unwrap_or_default();
            let content = match str::from_utf8(&bytes) {
                Ok(text) => json!(text),
                Err(_) => json!({ "base64": BASE64_STANDARD.encode(&bytes) }),
            };
            (key, content)
        });
        self.add(&format!("stores/{name}/{bucket}"), objects);
    }

    /// Writes the recorded objects of the store with this name into a store.
    pub fn fill_store(&self, name: &str, store: &S3) -> Result<()> {
        for (path, content) in self.below(&format!("stores/{name}")) {
            let (bucket, key) = path.split_once('/').context("an S3 key without a bucket")?;
            let bytes = match content {
                Value::String(text) => text.clone().into_bytes(),
                binary => BASE64_STANDARD.decode(text(&binary["base64"]))?,
            };
            store.put(bucket, key, bytes);
        }
        Ok(())
    }
}

/// Reads a part of an entry.
pub fn parse<T: DeserializeOwned>(value: &Value) -> Result<T> {
    T::deserialize(value).with_context(|| format!("reading {value} from a recording"))
}
