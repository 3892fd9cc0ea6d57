//! Release records as Helm 3 keeps them, so that `helm list`, `helm get` and `helm uninstall` work on what
//! a controller installed: one Secret for each revision, with the release as JSON, compressed.
//!
//! The format is that of Helm's storage driver `secret` (`pkg/storage/driver`): type
//! `helm.sh/release.v1`, labels `owner`, `name`, `status` and `version`, and in `data.release` the
//! base64 of gzip of JSON, which the Secret's own encoding wraps in base64 once more. The driver
//! `configmap` has the same labels and key.

use std::io::{Read, Write};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde_json::{Value, json};

use crate::memo::Memo;
use crate::{Chart, Release};

/// The status of the revision that runs.
const DEPLOYED: &str = "deployed";
/// Type of the Secrets.
const TYPE: &str = "helm.sh/release.v1";
/// Largest record that is read, unpacked, in bytes: more than a Secret can hold of text.
const LIMIT: u64 = 64 * 1024 * 1024;
/// What a Secret or a ConfigMap holds, in bytes.
const CAPACITY: usize = 1 << 20;

/// The kind of object in which Helm keeps a release: its `HELM_DRIVER`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Driver {
    /// The default.
    Secret,
    /// Helm 2's way, which Helm 3 and 4 still offer.
    ConfigMap,
}

/// One revision of a release.
#[derive(Clone, Debug, PartialEq)]
pub struct Record(Value);

/// Why a Secret holds no release.
#[derive(Debug, thiserror::Error)]
#[error("Helm's record {secret} holds no release that can be read: {why}")]
pub struct RecordError {
    /// Its name.
    pub secret: String,
    /// What is wrong.
    pub why: String,
}

impl Record {
    /// The first revision of a release, deployed at a moment given in RFC 3339. `values` are those that
    /// were laid over the chart's own.
    pub fn first(
        chart: &Chart,
        release: &Release,
        values: &Value,
        manifests: &[Value],
        at: &str,
    ) -> Self {
        let templates: Vec<Value> = chart
            .templates
            .iter()
            .map(|(path, text)| json!({ "name": path, "data": BASE64_STANDARD.encode(text) }))
            .collect();
        Self(json!({
            "name": release.name,
            "namespace": release.namespace,
            "version": 1,
            "info": {
                "first_deployed": at,
                "last_deployed": at,
                "deleted": "",
                "description": "Install complete",
                "status": DEPLOYED,
            },
            "chart": {
                "metadata": chart.metadata,
                "lock": null,
                "templates": templates,
                "values": chart.values,
                "schema": null,
                "files": null,
            },
            "config": values,
            "manifest": text(manifests),
        }))
    }

    /// The revision that follows an earlier one.
    #[must_use]
    pub fn after(mut self, earlier: &Self) -> Self {
        self.0["version"] = (earlier.revision() + 1).into();
        self.0["info"]["first_deployed"] = earlier.0["info"]["first_deployed"].clone();
        self.0["info"]["description"] = "Upgrade complete".into();
        self
    }

    /// The same revision once a later one runs.
    #[must_use]
    pub fn superseded(mut self) -> Self {
        self.0["info"]["status"] = "superseded".into();
        self
    }

    /// Its number, from 1.
    pub fn revision(&self) -> u64 {
        self.0["version"].as_u64().unwrap_or_default()
    }

    /// Whether it is what runs.
    pub fn is_deployed(&self) -> bool {
        self.status() == DEPLOYED
    }

    /// Its status in Helm's words, which include `failed`, `uninstalled` and `pending-upgrade`.
    pub fn status(&self) -> &str {
        self.0["info"]["status"].as_str().unwrap_or_default()
    }

    /// When it was deployed, in RFC 3339.
    pub fn deployed_at(&self) -> &str {
        self.0["info"]["last_deployed"].as_str().unwrap_or_default()
    }

    /// Whether it is small enough to be stored.
    pub fn fits(&self) -> bool {
        pack(&self.0).len() <= CAPACITY
    }

    /// Chart.yaml of its chart.
    pub fn chart(&self) -> &Value {
        &self.0["chart"]["metadata"]
    }

    /// The values that were laid over the chart's own. Null if Helm was given none.
    pub fn values(&self) -> &Value {
        &self.0["config"]
    }

    /// Whether another revision would install the same: times, numbers and status aside.
    pub fn installs_the_same_as(&self, other: &Self) -> bool {
        ["chart", "config", "manifest"]
            .iter()
            .all(|part| self.0[part] == other.0[part])
    }

    /// The objects that it consists of, in the order of their installation.
    pub fn manifests(&self) -> Result<Vec<Value>, RecordError> {
        let text = self.0["manifest"].as_str().unwrap_or_default();
        serde_saphyr::from_multiple(text).map_err(|e| RecordError {
            secret: self.secret_name(),
            why: format!("its manifest is no YAML: {e}"),
        })
    }

    /// Name of its Secret.
    pub fn secret_name(&self) -> String {
        let name = self.0["name"].as_str().unwrap_or_default();
        Self::secret_name_of(name, self.revision())
    }

    /// Name of the Secret of a revision.
    pub fn secret_name_of(release: &str, revision: u64) -> String {
        format!("sh.helm.release.v1.{release}.v{revision}")
    }

    /// The labels of its Secret, by which Helm finds it.
    pub fn labels(&self) -> Value {
        json!({
            "owner": "helm",
            "name": self.0["name"],
            "status": self.0["info"]["status"],
            "version": self.revision().to_string(),
        })
    }

    /// Its Secret.
    pub fn secret(&self) -> Value {
        json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {
                "name": self.secret_name(),
                "namespace": self.0["namespace"],
                "labels": self.labels(),
            },
            "type": TYPE,
            "data": { "release": BASE64_STANDARD.encode(pack(&self.0)) },
        })
    }

    /// Its Secret or ConfigMap.
    pub fn stored_by(&self, driver: Driver) -> Value {
        let mut secret = self.secret();
        match driver {
            Driver::Secret => secret,
            Driver::ConfigMap => json!({
                "apiVersion": "v1",
                "kind": "ConfigMap",
                "metadata": secret["metadata"].take(),
                "data": { "release": pack(&self.0) },
            }),
        }
    }

    /// Reads the Secret of a revision, whoever wrote it.
    pub fn read(secret: &Value) -> Result<Self, RecordError> {
        Self::read_from(Driver::Secret, secret)
    }

    /// Reads the Secret or ConfigMap of a revision, whoever wrote it.
    pub fn read_from(driver: Driver, stored: &Value) -> Result<Self, RecordError> {
        let error = |why: &str| RecordError {
            secret: stored["metadata"]["name"]
                .as_str()
                .unwrap_or_default()
                .into(),
            why: why.into(),
        };
        let data = stored["data"]["release"].as_str().unwrap_or_default();
        let inner = match driver {
            Driver::ConfigMap => data.into(),
            Driver::Secret if stored["type"] != TYPE => return Err(error("its type is another")),
            Driver::Secret => BASE64_STANDARD
                .decode(data)
                .map_err(|_| error("data.release is no base64"))?,
        };
        unpack(&inner).map(Self).map_err(|why| error(&why))
    }
}

/// Manifests as `helm get manifest` prints them.
fn text(manifests: &[Value]) -> String {
    static TEXTS: Memo<String> = Memo::new();
    let document = |manifest: &Value| {
        let json = manifest.to_string();
        TEXTS.get(json.as_bytes(), || {
            // JSON is YAML, too: what cannot be said in block style is said so.
            let text = serde_saphyr::to_string(manifest).unwrap_or_else(|_| json.clone());
            format!("---\n{}\n", text.trim_end())
        })
    };
    manifests.iter().map(document).collect()
}

fn pack(release: &Value) -> String {
    static PACKED: Memo<String> = Memo::new();
    let json = release.to_string();
    PACKED.get(json.as_bytes(), || {
        let mut packed = GzEncoder::new(Vec::new(), Compression::best());
        // Writing into memory does not fail.
        let _ = packed.write_all(json.as_bytes());
        BASE64_STANDARD.encode(packed.finish().unwrap_or_default())
    })
}

/// Releases that were written by Helm 2's converter are not compressed.
fn unpack(inner: &[u8]) -> Result<Value, String> {
    let bytes = BASE64_STANDARD
        .decode(inner)
        .map_err(|_| "the release is no base64")?;
    let mut json = Vec::new();
    if bytes.starts_with(&[0x1f, 0x8b, 0x08]) {
        GzDecoder::new(bytes.as_slice())
            .take(LIMIT)
            .read_to_end(&mut json)
            .map_err(|e| format!("the release cannot be unpacked: {e}"))?;
    } else {
        json = bytes;
    }
    serde_json::from_slice(&json).map_err(|e| format!("the release is no JSON: {e}"))
}
