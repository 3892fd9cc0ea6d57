//! The S3 operations that Velero and the operator use.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use bytes::Bytes;
use http_body_util::BodyExt;
use s3s::auth::{S3Auth, SecretKey};
use s3s::{Body, S3Request, S3Response, S3Result, dto, s3_error};

use crate::{Now, lock};

const PAGE: i32 = 1000;

#[derive(Clone)]
pub struct Stored {
    pub bytes: Bytes,
    pub modified: jiff::Timestamp,
}

impl Stored {
    fn size(&self) -> Option<i64> {
        self.bytes.len().try_into().ok()
    }

    fn time(&self) -> Option<dto::Timestamp> {
        Some(SystemTime::from(self.modified).into())
    }
}

type Objects = BTreeMap<String, Stored>;

#[derive(Default)]
pub struct State {
    pub down: bool,
    /// Secret keys by access key.
    pub users: BTreeMap<String, String>,
    pub buckets: BTreeMap<String, Objects>,
}

#[derive(Clone)]
pub struct Buckets {
    pub now: Now,
    pub state: Arc<Mutex<State>>,
}

impl Buckets {
    pub fn with<T>(
        &self,
        bucket: &str,
        use_objects: impl FnOnce(&mut Objects) -> T,
    ) -> S3Result<T> {
        lock(&self.state)
            .buckets
            .get_mut(bucket)
            .map(use_objects)
            .ok_or_else(|| s3_error!(NoSuchBucket))
    }

    pub fn find(&self, bucket: &str, key: &str) -> S3Result<Stored> {
        self.with(bucket, |objects| objects.get(key).cloned())?
            .ok_or_else(|| s3_error!(NoSuchKey))
    }
}

#[async_trait::async_trait]
impl S3Auth for Buckets {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        lock(&self.state)
            .users
            .get(access_key)
            .map(|secret| secret.as_str().into())
            .ok_or_else(|| s3_error!(InvalidAccessKeyId))
    }
}

type Answer<T> = S3Result<S3Response<T>>;

#[async_trait::async_trait]
impl s3s::S3 for Buckets {
    async fn create_bucket(
        &self,
        request: S3Request<dto::CreateBucketInput>,
    ) -> Answer<dto::CreateBucketOutput> {
        let mut state = lock(&self.state);
        if state.buckets.contains_key(&request.input.bucket) {
            return Err(s3_error!(BucketAlreadyOwnedByYou));
        }
        state.buckets.insert(request.input.bucket, Objects::new());
        Ok(S3Response::new(Default::default()))
    }

    async fn head_bucket(
        &self,
        request: S3Request<dto::HeadBucketInput>,
    ) -> Answer<dto::HeadBucketOutput> {
        self.with(&request.input.bucket, |_| {
            S3Response::new(Default::default())
        })
    }

    async fn head_object(
        &self,
        request: S3Request<dto::HeadObjectInput>,
    ) -> Answer<dto::HeadObjectOutput> {
        let stored = self.find(&request.input.bucket, &request.input.key)?;
        Ok(S3Response::new(dto::HeadObjectOutput {
            content_length: stored.size(),
            last_modified: stored.time(),
            ..Default::default()
        }))
    }

    async fn get_object(
        &self,
        request: S3Request<dto::GetObjectInput>,
    ) -> Answer<dto::GetObjectOutput> {
        if request.input.range.is_some() {
            return Err(s3_error!(
                NotImplemented,
                "This server sends whole objects only."
            ));
        }
        let stored = self.find(&request.input.bucket, &request.input.key)?;
        Ok(S3Response::new(dto::GetObjectOutput {
            content_length: stored.size(),
            last_modified: stored.time(),
            body: Some(Body::from(stored.bytes).into()),
            ..Default::default()
        }))
    }

    async fn put_object(
        &self,
        request: S3Request<dto::PutObjectInput>,
    ) -> Answer<dto::PutObjectOutput> {
        let input = request.input;
        let body = input
            .body
            .map_or_else(Body::empty, Body::from)
            .collect()
            .await
            .map_err(|_| s3_error!(IncompleteBody))?;
        let stored = Stored {
            bytes: body.to_bytes(),
            modified: (self.now)(),
        };
        self.with(&input.bucket, |objects| objects.insert(input.key, stored))?;
        Ok(S3Response::new(Default::default()))
    }

    async fn delete_object(
        &self,
        request: S3Request<dto::DeleteObjectInput>,
    ) -> Answer<dto::DeleteObjectOutput> {
        self.with(&request.input.bucket, |objects| {
            objects.remove(&request.input.key)
        })?;
        Ok(S3Response::new(Default::default()))
    }

    async fn list_objects_v2(
        &self,
        request: S3Request<dto::ListObjectsV2Input>,
    ) -> Answer<dto::ListObjectsV2Output> {
        self.with(&request.input.bucket, |objects| {
            S3Response::new(page(objects, &request.input))
        })
    }
}

/// The continuation token is the first key of the next page.
fn page(objects: &Objects, input: &dto::ListObjectsV2Input) -> dto::ListObjectsV2Output {
    let prefix = input.prefix.clone().unwrap_or_default();
    let delimiter = input
        .delimiter
        .as_deref()
        .filter(|delimiter| !delimiter.is_empty());
    let first = prefix
        .clone()
        .max(input.continuation_token.clone().unwrap_or_default());
    let limit = input.max_keys.unwrap_or(PAGE).clamp(0, PAGE);
    let (mut contents, mut directories, mut count, mut next) =
        (Vec::new(), Vec::<&str>::new(), 0, None);
    for (key, stored) in objects
        .range(first..)
        .take_while(|(key, _)| key.starts_with(&prefix))
    {
        if Some(key) <= input.start_after.as_ref()
            || directories.last().is_some_and(|last| key.starts_with(last))
        {
            continue;
        }
        if count == limit {
            next = Some(key.clone());
            break;
        }
        count += 1;
        match delimiter
            .and_then(|delimiter| Some(key[prefix.len()..].find(delimiter)? + delimiter.len()))
        {
            Some(length) => directories.push(&key[..prefix.len() + length]),
            None => contents.push(dto::Object {
                key: Some(key.clone()),
                size: stored.size(),
                last_modified: stored.time(),
                ..Default::default()
            }),
        }
    }
    dto::ListObjectsV2Output {
        name: Some(input.bucket.clone()),
        prefix: Some(prefix),
        delimiter: input.delimiter.clone(),
        max_keys: Some(limit),
        key_count: Some(count),
        is_truncated: Some(next.is_some()),
        next_continuation_token: next,
        contents: Some(contents),
        common_prefixes: Some(
            directories
                .into_iter()
                .map(|directory| dto::CommonPrefix {
                    prefix: Some(directory.into()),
                })
                .collect(),
        ),
        ..Default::default()
    }
}
