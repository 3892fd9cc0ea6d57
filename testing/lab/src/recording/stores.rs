//! The objects in S3.

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_velero_sim::S3;
use serde_json::{Value, json};

use super::Recording;
use crate::lab::Lab;
use crate::objects::text;
use crate::{ramen, testudo};

impl Recording {
    pub(super) fn record_stores(&mut self, lab: &Lab) {
        if let Ok(testudo) = lab.testudo() {
            self.record_bucket("s3", &testudo.store, testudo::BUCKET);
        }
        if let Ok(ramen) = lab.ramen() {
            for site in ramen::SITES {
                self.record_bucket(&format!("s3-{site}"), ramen.store(site), ramen::BUCKET);
            }
        }
    }

    fn record_bucket(&mut self, name: &str, store: &S3, bucket: &str) {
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
