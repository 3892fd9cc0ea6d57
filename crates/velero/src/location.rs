//! BackupStorageLocations in S3, for Velero's AWS plugin.

use serde_json::{Value, json};

/// A prefix in a bucket, and how Velero reaches it.
pub struct Location<'a> {
    /// URL of the store.
    pub endpoint: &'a str,
    /// Region that requests are signed for.
    pub region: &'a str,
    /// Name of the bucket.
    pub bucket: &'a str,
    /// The prefix, below which Velero tolerates only its own folders.
    pub prefix: &'a str,
    /// Whether the bucket is in the path, not in the host name.
    pub path_style: bool,
    /// With None the plugin sends CRC32, with an empty name no checksum.
    pub checksum_algorithm: Option<&'a str>,
    /// The store's CA in base64.
    pub ca: Option<&'a str>,
    /// Name and key of the Secret with the [`credentials_file`].
    pub credential: [&'a str; 2],
}

impl Location<'_> {
    /// The spec of its BackupStorageLocation.
    pub fn spec(&self) -> Value {
        json!({
            "provider": "aws",
            "config": {
                "region": self.region,
                // The plugin knows the names in capitals only.
                "checksumAlgorithm": self.checksum_algorithm.map(str::to_uppercase),
                "s3Url": self.endpoint,
                "s3ForcePathStyle": self.path_style.to_string(),
            },
            // Velero 1.18 deprecates caCert for caCertRef, but still reads it. Older CRDs lack caCertRef, and only a
            // changed caCert makes Velero reconnect its repositories.
            "objectStorage": {"bucket": self.bucket, "prefix": self.prefix, "caCert": self.ca},
            "credential": {"name": self.credential[0], "key": self.credential[1]},
        })
    }
}

/// Why Velero does not use a location, if it does not.
pub fn unavailable(live: &Value) -> Option<String> {
    match live["status"]["phase"].as_str().unwrap_or_default() {
        "Available" => None,
        "" => Some("Velero has not validated it yet".into()),
        // Velero's message holds a request ID that is new each time; quoting it would rewrite every status as often.
        phase => Some(format!("Velero reports it {phase}")),
    }
}

/// Whether a key may stand in a [`credentials_file`]. A further line there could name a program to run.
pub fn is_valid_key(key: &str) -> bool {
    !key.is_empty() && !key.contains(char::is_control)
}

/// The access key and the secret key as the plugin reads them.
pub fn credentials_file([access, secret]: &[String; 2]) -> String {
    format!("[default]\naws_access_key_id = {access}\naws_secret_access_key = {secret}\n")
}
