//! The object store of a location, as Velero's AWS plugin reaches it.

use std::time::Duration;

use bytes::Bytes;
use http::Method;
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use serde_json::Value;

use crate::api::{Error, Result};
use crate::archive::{gunzip, gzip};
use crate::object::{Object, from_json};
use crate::process::{LOCATIONS, Process};

/// How long a signed URL is valid.
pub const VALIDITY: Duration = Duration::from_secs(600);
const TIMEOUT: Duration = Duration::from_secs(30);

/// The key of `velero-backup.json`, whose presence says that a backup exists.
pub fn backup_metadata(backup: &str) -> String {
    format!("backups/{backup}/velero-backup.json")
}

pub fn backup_file(backup: &str, suffix: &str) -> String {
    format!("backups/{backup}/{backup}{suffix}")
}

pub fn restore_file(restore: &str, suffix: &str) -> String {
    format!("restores/{restore}/restore-{restore}{suffix}")
}

/// Keys are relative to the location's prefix. Those that end in `.gz` are compressed on the way.
pub struct Store<'a> {
    process: &'a Process,
    endpoint: String,
    bucket: Bucket,
    credentials: Credentials,
    prefix: String,
    pub read_only: bool,
}

/// The name and key of the Secret that a location uses.
fn credential(location: &Value) -> (&str, &str) {
    match location.at("spec.credential") {
        Value::Null => ("cloud-credentials", "cloud"),
        own => (own.text("name"), own.text("key")),
    }
}

/// A setting in an AWS credentials file.
fn setting<'a>(file: &'a str, profile: &str, name: &str) -> Result<&'a str> {
    let heading = format!("[{profile}]");
    let section = file
        .lines()
        .skip_while(|line| line.trim() != heading)
        .skip(1)
        .take_while(|line| !line.starts_with('['));
    let found = section
        .filter_map(|line| line.split_once('='))
        .find(|(key, _)| key.trim() == name);
    Ok(found
        .ok_or_else(|| format!("the credentials have no {name} in profile {profile}"))?
        .1
        .trim())
}

const CONFIG_KEYS: &str = "region s3Url publicUrl kmsKeyId customerKeyEncryptionFile customerKeyEncryptionSecret s3ForcePathStyle \
    signatureVersion credentialsFile profile serverSideEncryption insecureSkipTLSVerify enableSharedConfig tagging checksumAlgorithm";

impl<'a> Store<'a> {
    pub fn named(process: &'a Process, location: &str) -> Result<Self> {
        let found = process.cached(LOCATIONS, location);
        let found = found.ok_or_else(|| format!("backup storage location {location} not found"))?;
        Self::of(process, &found)
    }

    /// As [`Self::named`], if the location has passed its last validation.
    pub fn available(process: &'a Process, location: &str) -> Result<Self> {
        if process
            .cached(LOCATIONS, location)
            .is_some_and(|found| found.phase() != "Available")
        {
            return Err(
                format!("backup storage location {location} is in Unavailable status").into(),
            );
        }
        Self::named(process, location)
    }

    /// As [`Self::available`], if the location may be written to.
    pub fn writable(process: &'a Process, location: &str) -> Result<Self> {
        let store = Self::available(process, location)?;
        if store.read_only {
            return Err(format!(
                "backup storage location {location} is currently in read-only mode"
            )
            .into());
        }
        Ok(store)
    }

    pub fn of(process: &'a Process, location: &Value) -> Result<Self> {
        let (provider, config) = (location.text("spec.provider"), location.at("spec.config"));
        if !matches!(provider, "aws" | "velero.io/aws") {
            return Err(format!("unable to locate ObjectStore plugin named {provider}").into());
        }
        for (key, _) in config.as_object().into_iter().flatten() {
            if !CONFIG_KEYS.split(' ').any(|known| known == key) {
                return Err(format!("config has invalid keys [{key}]").into());
            }
        }
        let (name, key) = credential(location);
        let file = process.secret(name, key)?;
        let profile = config["profile"].as_str().unwrap_or("default");
        let credentials = Credentials::new(
            setting(&file, profile, "aws_access_key_id")?,
            setting(&file, profile, "aws_secret_access_key")?,
        );
        let endpoint = config.text("s3Url");
        let url = endpoint
            .parse()
            .map_err(|_| format!("Invalid s3 url {endpoint}"))?;
        let style = if config["s3ForcePathStyle"] == "true" {
            UrlStyle::Path
        } else {
            UrlStyle::VirtualHost
        };
        let bucket = Bucket::new(
            url,
            style,
            location.text("spec.objectStorage.bucket").to_owned(),
            config.text("region").to_owned(),
        );
        let prefix = format!(
            "{}/",
            location.text("spec.objectStorage.prefix").trim_matches('/')
        );
        Ok(Self {
            process,
            endpoint: endpoint.into(),
            bucket: bucket.map_err(|error| error.to_string())?,
            credentials,
            prefix: prefix.trim_start_matches('/').into(),
            read_only: location.text("spec.accessMode") == "ReadOnly",
        })
    }

    fn sign<'s>(&self, action: &impl S3Action<'s>) -> String {
        // rusty-s3 is on another major version of jiff.
        let now = self.process.stamp().parse().expect("a time in RFC 3339");
        action.sign_with_time(VALIDITY, &now).into()
    }

    async fn send(&self, method: Method, url: String, body: Vec<u8>) -> Result<Bytes> {
        let exchange = Box::pin(async {
            let client = (self.process.object_store)(&self.endpoint)?;
            let uri: http::Uri = url.parse().ok()?;
            let request = http::Request::builder()
                .method(method)
                .header("host", uri.authority()?.as_str())
                .header("content-length", body.len());
            let response = client
                .send(request.uri(uri).body(body.into()).ok()?)
                .await
                .ok()?;
            Some((
                response.status(),
                response.into_body().collect_bytes().await.ok()?,
            ))
        });
        let Ok(Some((status, body))) = tokio::time::timeout(TIMEOUT, exchange).await else {
            return Err(format!(
                "operation error S3: request send failed, {} does not answer",
                self.endpoint
            )
            .into());
        };
        if status.is_success() {
            return Ok(body);
        }
        let body = String::from_utf8_lossy(&body);
        let reason = body
            .split_once("<Code>")
            .and_then(|(_, rest)| rest.split('<').next())
            .unwrap_or_default();
        Err(Error {
            code: status.as_u16(),
            message: format!(
                "operation error S3: StatusCode: {}, api error {reason}",
                status.as_u16()
            ),
        })
    }

    pub fn download_url(&self, key: &str) -> String {
        self.sign(
            &self
                .bucket
                .get_object(Some(&self.credentials), &format!("{}{key}", self.prefix)),
        )
    }

    pub async fn get(&self, key: &str) -> Result<Bytes> {
        let bytes = self
            .send(Method::GET, self.download_url(key), Vec::new())
            .await?;
        if !key.ends_with(".gz") {
            return Ok(bytes);
        }
        Ok(gunzip(&bytes)
            .map_err(|error| format!("{key}: {error}"))?
            .into())
    }

    pub async fn get_json(&self, key: &str) -> Result<Value> {
        Ok(from_json(&self.get(key).await?)?)
    }

    pub async fn put(&self, key: &str, bytes: Vec<u8>) -> Result {
        let url = self.sign(
            &self
                .bucket
                .put_object(Some(&self.credentials), &format!("{}{key}", self.prefix)),
        );
        self.send(
            Method::PUT,
            url,
            if key.ends_with(".gz") {
                gzip(&bytes)
            } else {
                bytes
            },
        )
        .await
        .map(drop)
    }

    pub async fn delete(&self, key: &str) -> Result {
        let url = self.sign(
            &self
                .bucket
                .delete_object(Some(&self.credentials), &format!("{}{key}", self.prefix)),
        );
        self.send(Method::DELETE, url, Vec::new()).await.map(drop)
    }

    /// The names of the directories and of the files in a directory, which is empty or ends in a slash.
    pub async fn list(&self, directory: &str) -> Result<(Vec<String>, Vec<String>)> {
        let prefix = format!("{}{directory}", self.prefix);
        let name = |key: &str| {
            key.strip_prefix(&prefix)
                .unwrap_or(key)
                .trim_end_matches('/')
                .to_owned()
        };
        let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
        action.with_prefix(prefix.clone());
        action.with_delimiter("/");
        let (mut directories, mut files) = (Vec::new(), Vec::new());
        let mut url = self.sign(&action);
        loop {
            let body = self.send(Method::GET, url, Vec::new()).await?;
            let page = ListObjectsV2::parse_response(&String::from_utf8_lossy(&body))
                .map_err(|error| error.to_string())?;
            directories.extend(
                page.common_prefixes
                    .iter()
                    .map(|common| name(&common.prefix)),
            );
            files.extend(page.contents.iter().map(|object| name(&object.key)));
            let Some(token) = page.next_continuation_token else {
                return Ok((directories, files));
            };
            let mut next = action.clone();
            next.with_continuation_token(token);
            url = self.sign(&next);
        }
    }

    pub async fn delete_directory(&self, directory: &str) -> Result {
        for file in self.list(directory).await?.1 {
            self.delete(&format!("{directory}{file}")).await?;
        }
        Ok(())
    }
}
