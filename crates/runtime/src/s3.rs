//! A bucket of an object store. Requests are signed here and sent by a client of the process's connector, like all others.
//! A signed URL is a credential, so no error holds one.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use farshore_common::text::line;
use futures::future::BoxFuture;
use http::{HeaderMap, StatusCode};
use http_body_util::{BodyExt, Limited};
use kube::client::Body;
use md5::{Digest, Md5};
use rusty_s3::actions::{ListObjectsV2, ListObjectsV2Response};
use rusty_s3::{Credentials, Method, S3Action, UrlStyle};
use serde_json::json;

use crate::Clock;
use crate::connection::Connection;
use crate::failure::{cause, is_certificate};
use crate::frame::{Frame, kubeconfig};

/// Timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a signature holds, and so how far the store's clock may be ahead.
const SIGNED_FOR: Duration = Duration::from_mins(15);
/// Time for the body of an answer.
const BODY_LIMIT: Duration = Duration::from_secs(30);
/// Largest object that is read, in bytes.
const LARGEST: usize = 128 << 20;
/// Longest message of a store that is quoted, in bytes.
const LONGEST_MESSAGE: usize = 300;
const CONTENT_MD5: &str = "content-md5";
/// The codes of refusals that a wrong region causes.
const ABOUT_REGION: [&str; 5] = [
    "AuthorizationHeaderMalformed",
    "AuthorizationQueryParametersError",
    "InvalidRegion",
    "IllegalLocationConstraintException",
    "PermanentRedirect",
];

/// Where a bucket is, and its secrets.
#[derive(Clone, PartialEq)]
pub struct Location {
    /// URL of the store.
    pub endpoint: String,
    /// Region that requests are signed for.
    pub region: String,
    /// Name of the bucket.
    pub bucket: String,
    /// Whether that name stands in the host name instead of the path.
    pub virtual_host: bool,
    /// Access key and secret key.
    pub keys: [String; 2],
    /// PEM of the certificate authority, in base64.
    pub authority: Option<String>,
}

/// What a user calls the parts of a [`Location`], so that an error can name the one to check.
pub struct Settings {
    /// The endpoint's field.
    pub endpoint: &'static str,
    /// The region's field.
    pub region: &'static str,
    /// The bucket's field.
    pub bucket: &'static str,
    /// The certificate authority's field.
    pub authority: &'static str,
    /// Where the keys are.
    pub keys: String,
}

/// One bucket. Errors are clauses for a person. While the store is silent, one request at a time waits for it.
pub struct Bucket {
    bucket: rusty_s3::Bucket,
    credentials: Credentials,
    connection: Arc<Connection>,
    clock: Clock,
    settings: Option<Settings>,
}

impl Bucket {
    /// Sends nothing yet. `described_by` names what the location comes from, for errors.
    pub async fn open(frame: &Frame, at: &Location, described_by: &str) -> Result<Self, String> {
        let style = if at.virtual_host {
            UrlStyle::VirtualHost
        } else {
            UrlStyle::Path
        };
        let bucket = at.endpoint.parse().ok()
            .and_then(|url| rusty_s3::Bucket::new(url, style, at.bucket.clone(), at.region.clone()).ok())
            .ok_or_else(|| format!("endpoint and bucket of {described_by} make no URL; write the endpoint like https://s3.example.com"))?;
        let origin = bucket.base_url().origin().ascii_serialization();
        let server = json!({"server": origin, "certificate-authority-data": at.authority});
        let client = frame.client(&kubeconfig(&server, &json!({}))).await;
        Ok(Self {
            connection: Connection::new(
                client.map_err(|why| why.replace("kubeconfig", described_by))?,
            ),
            credentials: Credentials::new(at.keys[0].trim(), at.keys[1].trim()),
            clock: frame.process().clock.clone(),
            bucket,
            settings: None,
        })
    }

    /// As [`Self::open`]. Its errors also name the endpoint, quote the store's message, and name the setting to check.
    pub async fn open_with(
        frame: &Frame,
        at: &Location,
        settings: Settings,
    ) -> Result<Self, String> {
        let Settings {
            endpoint,
            bucket,
            authority,
            ..
        } = settings;
        if at.bucket.is_empty() {
            return Err(format!("{bucket} is not set"));
        }
        if let Ok(opened) = Self::open(frame, at, endpoint).await {
            return Ok(Self {
                settings: Some(settings),
                ..opened
            });
        }
        let without = Location {
            authority: None,
            ..at.clone()
        };
        // The endpoint may hold a password, so it is not quoted.
        Err(match Self::open(frame, &without, "the store").await {
            Ok(opened) => format!(
                "{authority} for {} holds no certificate; set it to the CA's PEM file in base64",
                opened.origin()
            ),
            Err(why) => format!("{why}; check {endpoint} and {bucket}"),
        })
    }

    fn origin(&self) -> String {
        self.bucket.base_url().origin().ascii_serialization()
    }

    /// An error with its place, and with what to do about it.
    fn explained(
        &self,
        why: impl Into<String>,
        advice: impl FnOnce(&Settings) -> String,
    ) -> String {
        let why = why.into();
        match &self.settings {
            Some(settings) => format!(
                "bucket {} at {}: {why}; {}",
                self.bucket.name(),
                self.origin(),
                advice(settings)
            ),
            None => why,
        }
    }

    /// The error for a bucket that [`Self::exists`] has not found.
    pub fn missing(&self) -> String {
        self.explained("the bucket does not exist", |settings| {
            advice("NoSuchBucket", settings)
        })
    }

    fn listed(&self, page: &[u8]) -> Result<ListObjectsV2Response, String> {
        ListObjectsV2::parse_response(&in_amazons_namespace(&String::from_utf8_lossy(page)))
            .map_err(|_| {
                let why = "the answer is not one of S3; the endpoint may be that of a web console";
                self.explained(why, check_endpoint)
            })
    }

    /// The store's own message, unless it quotes the request or a key.
    fn message<'a>(&self, body: &'a str, query: &str) -> Option<&'a str> {
        let signature = query
            .split('&')
            .find_map(|pair| pair.strip_prefix("X-Amz-Signature="));
        let secrets = [
            signature,
            Some(self.credentials.key()),
            Some(self.credentials.secret()),
        ];
        element(body, "Message").filter(|message| {
            self.settings.is_some()
                && (1..=LONGEST_MESSAGE).contains(&message.len())
                && !secrets
                    .iter()
                    .flatten()
                    .any(|secret| !secret.is_empty() && message.contains(secret))
        })
    }

    /// Whether the bucket exists. A list, since the answer to HEAD does not say why it refuses.
    pub async fn exists(&self) -> Result<bool, String> {
        let mut list = self.bucket.list_objects_v2(Some(&self.credentials));
        list.with_max_keys(1);
        let page = self
            .send(self.sign(list, Vec::new())?, Some("NoSuchBucket"))
            .await?;
        Ok(page
            .as_deref()
            .map(|page| self.listed(page))
            .transpose()?
            .is_some())
    }

    /// Creates the bucket.
    pub async fn create(&self) -> Result<(), String> {
        let request = self.sign(self.bucket.create_bucket(&self.credentials), Vec::new())?;
        self.send(request, Some("BucketAlreadyOwnedByYou"))
            .await
            .map(drop)
    }

    /// An object; None if the store says that there is none.
    pub async fn get(&self, key: &str) -> Result<Option<Bytes>, String> {
        let request = self.sign(
            self.bucket.get_object(Some(&self.credentials), key),
            Vec::new(),
        )?;
        self.send(request, Some("NoSuchKey")).await
    }

    /// Writes an object.
    pub async fn put(&self, key: &str, body: Vec<u8>) -> Result<(), String> {
        let request = self.sign(self.bucket.put_object(Some(&self.credentials), key), body)?;
        self.send(request, None).await.map(drop)
    }

    /// Deletes an object if it is there.
    pub async fn delete(&self, key: &str) -> Result<(), String> {
        let request = self.sign(
            self.bucket.delete_object(Some(&self.credentials), key),
            Vec::new(),
        )?;
        self.send(request, Some("NoSuchKey")).await.map(drop)
    }

    /// Up to 1,000 objects whose keys begin with `prefix`, from where the page before said.
    pub async fn page(
        &self,
        prefix: &str,
        token: Option<String>,
    ) -> Result<ListObjectsV2Response, String> {
        let mut list = self.bucket.list_objects_v2(Some(&self.credentials));
        if !prefix.is_empty() {
            list.with_prefix(prefix);
        }
        if let Some(token) = token {
            list.with_continuation_token(token);
        }
        self.listed(
            &self
                .send(self.sign(list, Vec::new())?, None)
                .await?
                .unwrap_or_default(),
        )
    }

    /// All keys that begin with `prefix`.
    pub async fn keys(&self, prefix: &str) -> Result<Vec<String>, String> {
        let (mut keys, mut token) = (Vec::new(), None);
        loop {
            let page = self.page(prefix, token).await?;
            keys.extend(page.contents.into_iter().map(|object| object.key));
            token = page.next_continuation_token;
            if token.is_none() {
                return Ok(keys);
            }
        }
    }

    fn sign<'a, A: S3Action<'a>>(
        &self,
        mut action: A,
        body: Vec<u8>,
    ) -> Result<http::Request<Body>, String> {
        // The signer has its own version of jiff.
        let now = SystemTime::from(self.clock.now())
            .try_into()
            .map_err(|_| "the clock is out of range")?;
        let mut request = http::Request::builder().method(A::METHOD.to_str());
        if A::METHOD == Method::Put {
            // A bucket with Object Lock refuses an upload without a checksum. Every store knows this one, unlike `x-amz-checksum-*`.
            let checksum = BASE64_STANDARD.encode(Md5::digest(&body));
            request = request
                .header(CONTENT_MD5, &checksum)
                .header(http::header::CONTENT_LENGTH, body.len());
            action.headers_mut().insert(CONTENT_MD5, checksum);
        }
        let url = action.sign_with_time(SIGNED_FOR, &now);
        let request = request
            .uri(url.as_str())
            .header(http::header::HOST, url.authority());
        request.body(body.into()).map_err(|why| why.to_string())
    }

    /// The body of the answer; None if the store refuses with the `expected` code.
    fn send<'a>(
        &'a self,
        request: http::Request<Body>,
        expected: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Option<Bytes>, String>> {
        Box::pin(async move {
            let query = request.uri().query().unwrap_or_default().to_owned();
            let answer = self
                .connection
                .send(
                    TIMEOUT,
                    false,
                    Box::pin(self.connection.client.send(request)),
                )
                .await;
            let answer = answer.map_err(|why| {
                self.explained(cause(&why).replace(&query, ""), |settings| match is_certificate(&why) {
                    true => format!(
                        "the store's certificate must be valid for this host, and from a public CA or from one in {}",
                        settings.authority
                    ),
                    false => format!("check the store and {}", settings.endpoint),
                })
            })?;
            let (status, headers) = (answer.status(), answer.headers().clone());
            let body = tokio::time::timeout(
                BODY_LIMIT,
                Limited::new(answer.into_body(), LARGEST).collect(),
            )
            .await
            .map_err(|_| format!("the answer did not end within {} s", BODY_LIMIT.as_secs()))
            .and_then(|body| body.map_err(|why| why.to_string()))
            .map_err(|why| self.explained(why, check_endpoint))?
            .to_bytes();
            if [StatusCode::OK, StatusCode::NO_CONTENT].contains(&status) {
                return Ok(Some(body));
            }
            let text = String::from_utf8_lossy(&body);
            if expected.is_some() && element(&text, "Code") == expected {
                return Ok(None);
            }
            let mut why = refusal(status, &headers, &text, self.bucket.region());
            if let Some(message) = self.message(&text, &query) {
                why = format!("{why}: {}", line(message.trim_end_matches('.')));
            }
            let code = element(&text, "Code").unwrap_or_default();
            Err(self.explained(why, |settings| advice(code, settings)))
        })
    }
}

/// A listing in the only XML namespace that the parser accepts. Google Cloud Storage has another one, and some stores have none.
fn in_amazons_namespace(xml: &str) -> String {
    const ROOT: &str = "<ListBucketResult";
    let parts = xml
        .split_once(ROOT)
        .and_then(|(prolog, rest)| Some((prolog, rest.split_once('>')?)));
    let Some((prolog, (attributes, content))) = parts else {
        return xml.into();
    };
    let others = attributes
        .split_whitespace()
        .filter(|it| !it.starts_with("xmlns="));
    let others = Vec::from_iter(others).join(" ");
    format!(r#"{prolog}{ROOT} xmlns="http://s3.amazonaws.com/doc/2006-03-01/" {others}>{content}"#)
}

fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    xml.split_once(&format!("<{name}>"))?.1.split('<').next()
}

/// Why the store has refused a request that was signed for `region`. The rest of its answer may quote the signature.
fn refusal(status: StatusCode, headers: &HeaderMap, body: &str, region: &str) -> String {
    let code = element(body, "Code");
    let answer = match code {
        Some(code) => format!("the store answers {status} ({code})"),
        None => format!("the store answers {status}"),
    };
    let header = headers.get("x-amz-bucket-region");
    let named = element(body, "Region").or(header.and_then(|value| value.to_str().ok()));
    let is_name = |name: &&str| {
        (1..=64).contains(&name.len())
            && name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    };
    // Stores also name their region in refusals that have another cause.
    let about_region = code.is_some_and(|code| ABOUT_REGION.contains(&code));
    match named.filter(is_name) {
        Some(right) if about_region && right != region => {
            format!("region {region} is wrong, and the store expects {right}: {answer}")
        }
        None if about_region => format!("region {region} may be wrong: {answer}"),
        _ => answer,
    }
}

fn check_endpoint(settings: &Settings) -> String {
    format!("check {}", settings.endpoint)
}

/// What to do about a refusal with this code.
fn advice(code: &str, settings: &Settings) -> String {
    let Settings {
        region,
        bucket,
        keys,
        ..
    } = settings;
    match code {
        "NoSuchBucket" | "InvalidBucketName" => format!("create the bucket, or correct {bucket}"),
        "InvalidAccessKeyId" | "SignatureDoesNotMatch" => format!("check the keys in {keys}"),
        "AccessDenied" => format!("check the keys in {keys} and their permissions"),
        "RequestTimeTooSkewed" => "check the clocks of the store and of this cluster".into(),
        code if ABOUT_REGION.contains(&code) => format!("check {region}"),
        "" => check_endpoint(settings),
        _ => "check the store".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_is_read_in_any_namespace() {
        let parse = |xml: &str| ListObjectsV2::parse_response(&in_amazons_namespace(xml));
        for attributes in [
            r#" xmlns="http://s3.amazonaws.com/doc/2006-03-01/""#,
            " xmlns='http://doc.s3.amazonaws.com/2006-03-01'",
            "\n  xmlns:xsi='http://www.w3.org/2001/XMLSchema-instance' xmlns='http://s3.amazonaws.com/doc/2006-03-01'",
            "",
        ] {
            let page = parse(&format!(
                "<?xml version='1.0' encoding='UTF-8'?><ListBucketResult{attributes}><Name>b</Name><IsTruncated>true</IsTruncated>\
                 <NextContinuationToken>next</NextContinuationToken><Contents><Key>a/1</Key><Generation>7</Generation><Size>2</Size>\
                 </Contents></ListBucketResult>"
            ));
            let page = page.unwrap();
            assert_eq!(page.contents[0].key, "a/1");
            assert_eq!(page.next_continuation_token.unwrap(), "next");
        }
        assert!(parse("<html><body>Console</body></html>").is_err());
    }

    #[test]
    fn a_wrong_region_is_named() {
        let refused = |headers: &HeaderMap, code: &str, rest: &str| {
            let body = format!("<Error><Code>{code}</Code>{rest}</Error>");
            refusal(StatusCode::BAD_REQUEST, headers, &body, "us-east-1")
        };
        let wrong = "region us-east-1 is wrong, and the store expects eu-west-1";
        let (mut headers, region) = (HeaderMap::new(), "<Region>eu-west-1</Region>");
        assert!(refused(&headers, "AuthorizationHeaderMalformed", region).starts_with(wrong));
        assert!(refused(&headers, "InvalidRegion", "").starts_with("region us-east-1 may be"));
        assert!(!refused(&headers, "SignatureDoesNotMatch", region).contains("region"));
        headers.insert("x-amz-bucket-region", "eu-west-1".parse().unwrap());
        assert!(refused(&headers, "PermanentRedirect", "").starts_with(wrong));
    }
}
