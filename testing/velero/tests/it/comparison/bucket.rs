//! What Velero has written into the bucket, read over S3.

use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use farshore_velero_sim::Now;
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Credentials, S3Action, UrlStyle};
use serde_json::{Value, json};

/// As in the location of `story.yaml`.
pub const ADDRESS: &str = "127.0.0.1:9000";
pub const ACCESS_KEY: &str = "comparison";
pub const SECRET_KEY: &str = "comparison-secret";

#[derive(Clone)]
pub struct Bucket {
    pub client: kube::Client,
    pub now: Now,
}

impl Bucket {
    fn names() -> (rusty_s3::Bucket, Credentials) {
        let url = format!("http://{ADDRESS}").parse().unwrap();
        let bucket = rusty_s3::Bucket::new(url, UrlStyle::Path, "bucket", "us-east-1");
        (bucket.unwrap(), Credentials::new(ACCESS_KEY, SECRET_KEY))
    }

    async fn send<'a>(&self, method: &str, action: &impl S3Action<'a>) -> Option<Bytes> {
        let now = format!("{:.0}", (self.now)()).parse().unwrap();
        let url = action.sign_with_time(Duration::from_secs(600), &now);
        let request = http::Request::builder()
            .method(method)
            .uri(url.as_str())
            .header("host", ADDRESS)
            .header("content-length", 0);
        let response = self
            .client
            .send(request.body(Vec::new().into()).unwrap())
            .await
            .ok()?;
        let body = response
            .status()
            .is_success()
            .then(|| response.into_body())?;
        body.collect_bytes().await.ok()
    }

    /// Returns whether the store has created it.
    pub async fn create(&self) -> bool {
        let (bucket, keys) = Self::names();
        self.send("PUT", &bucket.create_bucket(&keys))
            .await
            .is_some()
    }

    /// The files of a folder such as `backups/first`, by name. Logs are left out, and an archive is its list of objects.
    pub async fn folder(&self, folder: &str) -> Value {
        let ((bucket, keys), prefix) = (Self::names(), format!("east/{folder}/"));
        let mut list = bucket.list_objects_v2(Some(&keys));
        list.with_prefix(prefix.clone());
        let page = self.send("GET", &list).await.unwrap();
        let page = ListObjectsV2::parse_response(std::str::from_utf8(&page).unwrap()).unwrap();
        let mut files = json!({});
        for key in page.contents.iter().map(|object| &object.key) {
            let stored = self
                .send("GET", &bucket.get_object(Some(&keys), key))
                .await
                .unwrap();
            let mut plain = Vec::new();
            if key.ends_with(".gz") {
                flate2::read::GzDecoder::new(&stored[..])
                    .read_to_end(&mut plain)
                    .unwrap();
            } else {
                plain.extend(stored);
            }
            files[&key[prefix.len()..]] = if key.ends_with("-logs.gz") {
                "<log>".into()
            } else if key.ends_with(".tar.gz") {
                archive(&plain)
            } else {
                serde_json::from_slice(&plain).unwrap()
            };
        }
        files
    }
}

/// Each object is there twice, the second time in a folder that is named after its version.
fn archive(tarball: &[u8]) -> Value {
    let mut files = std::collections::BTreeMap::new();
    for entry in tar::Archive::new(tarball).entries().unwrap() {
        let (mut entry, mut text) = (entry.unwrap(), String::new());
        entry.read_to_string(&mut text).unwrap();
        files.insert(entry.path().unwrap().display().to_string(), text);
    }
    assert_eq!(files.remove("metadata/version").unwrap(), "1.1.0\n");
    let (versioned, plain): (Vec<_>, Vec<_>) = files
        .iter()
        .partition(|(path, _)| path.contains("-preferredversion/"));
    assert_eq!(versioned.len(), plain.len());
    for (path, text) in versioned {
        let mut parts: Vec<_> = path.split('/').collect();
        parts.remove(2);
        assert_eq!(*text, files[&parts.join("/")]);
        let metadata = &text.parse::<Value>().unwrap()["metadata"];
        assert!(
            metadata["uid"].is_string(),
            "{path} is not as the server has it"
        );
    }
    plain.into_iter().map(|(path, _)| path.as_str()).collect()
}
