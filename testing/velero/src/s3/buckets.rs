//! The S3 operations that Velero and the operators use.

use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http::{HeaderName, Response, request::Parts};
use jiff::Timestamp;
use md5::{Digest, Md5};
use percent_encoding::percent_decode_str;

use super::error::{Error, Result};

const PAGE: usize = 1000;
const NOT_IMPLEMENTED: Error = Error(501, "NotImplemented");

pub struct Stored {
    pub bytes: Bytes,
    pub modified: Timestamp,
}

/// The objects of a bucket, by key.
type Objects = BTreeMap<String, Stored>;
pub type Buckets = BTreeMap<String, Objects>;
type Query = BTreeMap<String, String>;

/// Answers an authenticated request, in path style or virtual-host style.
pub fn answer(
    buckets: &mut Buckets,
    locked: &BTreeSet<String>,
    request: &Parts,
    body: Bytes,
    now: Timestamp,
) -> Result<Response<Bytes>> {
    let path = percent_decode_str(request.uri.path()).decode_utf8();
    let path = path.map_err(|_| Error(400, "InvalidURI"))?;
    let path = path.strip_prefix('/').unwrap_or(&path);
    let host = request
        .headers
        .get("host")
        .and_then(|host| host.to_str().ok());
    let hosted = host
        .and_then(|host| {
            buckets
                .keys()
                .find(|bucket| host.starts_with(&format!("{bucket}.")))
        })
        .cloned();
    let (bucket, key) = match &hosted {
        Some(bucket) => (bucket.as_str(), path),
        None => path.split_once('/').unwrap_or((path, "")),
    };
    let query: Query = form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes())
        .into_owned()
        .filter(|(name, _)| !name.starts_with("X-Amz-") && name != "x-id")
        .collect();
    let method = request.method.as_str();
    let is_list = (method, key) == ("GET", "") && query.get("list-type").is_some_and(|t| t == "2");
    // Any other parameter, and these headers, select another operation: multipart uploads, tags, ranges, copies.
    let is_plain = query.is_empty()
        && !["range", "x-amz-copy-source"]
            .iter()
            .any(|name| request.headers.contains_key(*name));
    if bucket.is_empty() || !(is_list || is_plain) {
        return Err(NOT_IMPLEMENTED);
    }
    if !is_bucket_name(bucket) {
        return Err(Error(400, "InvalidBucketName"));
    }
    if key.len() > 1024 {
        return Err(Error(400, "KeyTooLongError"));
    }
    if (method, key) == ("PUT", "") {
        if buckets.contains_key(bucket) {
            return Err(Error(409, "BucketAlreadyOwnedByYou"));
        }
        buckets.insert(bucket.into(), Objects::new());
        return Ok(Response::default());
    }
    let objects = buckets.get_mut(bucket).ok_or(Error(404, "NoSuchBucket"))?;
    let response = Response::builder();
    let response = match (method, key) {
        _ if is_list => response
            .header("content-type", "application/xml")
            .body(list(bucket, objects, &query)?.into()),
        ("HEAD", "") => response.body(Bytes::new()),
        (_, "") => return Err(NOT_IMPLEMENTED),
        ("GET" | "HEAD", _) => {
            let stored = objects.get(key).ok_or(Error(404, "NoSuchKey"))?;
            let modified = stored.modified.strftime("%a, %d %b %Y %H:%M:%S GMT");
            response
                .header("content-length", stored.bytes.len())
                .header("last-modified", modified.to_string())
                .body(stored.bytes.clone())
        }
        ("PUT", _) => {
            check_upload(request, &body, locked.contains(bucket))?;
            objects.insert(
                key.into(),
                Stored {
                    bytes: body,
                    modified: now,
                },
            );
            response.body(Bytes::new())
        }
        ("DELETE", _) => {
            objects.remove(key);
            response.status(204).body(Bytes::new())
        }
        _ => return Err(NOT_IMPLEMENTED),
    };
    response.map_err(|_| Error(500, "InternalError"))
}

fn check_upload(request: &Parts, body: &[u8], is_locked: bool) -> Result<()> {
    let is_checksum =
        |name: &HeaderName| name.as_str().starts_with("x-amz-checksum-") || name == "x-amz-trailer";
    match request.headers.get("content-md5") {
        Some(sum) if *sum != BASE64_STANDARD.encode(Md5::digest(body)) => {
            Err(Error(400, "BadDigest"))
        }
        None if is_locked && !request.headers.keys().any(is_checksum) => {
            Err(Error(400, "InvalidRequest"))
        }
        _ => Ok(()),
    }
}

fn is_bucket_name(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    (3..=63).contains(&name.len())
        && name.chars().all(|c| plain(c) || c == '.' || c == '-')
        && name.starts_with(plain)
        && name.ends_with(plain)
        && !name.contains("..")
}

/// One page of ListObjectsV2. The continuation token is the first key of the next page.
fn list(bucket: &str, objects: &Objects, query: &Query) -> Result<String> {
    let parameter = |name: &str| query.get(name).map_or("", String::as_str);
    let (prefix, delimiter) = (parameter("prefix"), parameter("delimiter"));
    let first = prefix.max(parameter("continuation-token")).to_owned();
    let limit = query
        .get("max-keys")
        .map_or(Ok(PAGE), |limit| limit.parse());
    let limit = limit.map_err(|_| Error(400, "InvalidArgument"))?.min(PAGE);
    let (mut xml, mut directories, mut count, mut next) =
        (String::new(), Vec::<&str>::new(), 0, None);
    for (key, stored) in objects
        .range(first..)
        .take_while(|(key, _)| key.starts_with(prefix))
    {
        if key.as_str() <= parameter("start-after")
            || directories.last().is_some_and(|last| key.starts_with(last))
        {
            continue;
        }
        if count == limit {
            next = Some(key);
            break;
        }
        count += 1;
        match key[prefix.len()..]
            .find(delimiter)
            .filter(|_| !delimiter.is_empty())
        {
            Some(at) => directories.push(&key[..prefix.len() + at + delimiter.len()]),
            None => {
                let (key, size, time) = (element("Key", key), stored.bytes.len(), stored.modified);
                xml += &format!(
                    "<Contents>{key}<LastModified>{time:.3}</LastModified><Size>{size}</Size></Contents>"
                );
            }
        }
    }
    for directory in directories {
        xml += &format!(
            "<CommonPrefixes>{}</CommonPrefixes>",
            element("Prefix", directory)
        );
    }
    xml += &element("Name", bucket);
    xml += &element("Prefix", prefix);
    xml.extend(
        query
            .get("delimiter")
            .map(|text| element("Delimiter", text)),
    );
    xml.extend(next.map(|key| element("NextContinuationToken", key)));
    Ok(format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?><ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{xml}\
         <MaxKeys>{limit}</MaxKeys><KeyCount>{count}</KeyCount><IsTruncated>{}</IsTruncated></ListBucketResult>",
        next.is_some()
    ))
}

fn element(name: &str, text: &str) -> String {
    let text = text
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;");
    format!("<{name}>{text}</{name}>")
}
