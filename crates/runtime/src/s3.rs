//! A bucket of an object store. Requests are signed here and sent by a client of the process's connector, like all others.
//! A signed URL is a credential, so no error holds one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, StatusCode};
use http_body_util::{BodyExt, Limited};
use kube::client::Body;
use rusty_s3::actions::{ListObjectsV2, ListObjectsV2Response};
use rusty_s3::{Credentials, S3Action, UrlStyle};
use serde_json::json;

use crate::Clock;
use crate::connection::Connection;
use crate::failure::cause;
use crate::frame::{Frame, kubeconfig};

/// Timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a signature holds, and so how far the store's clock may be ahead.
const SIGNED_FOR: Duration = Duration::from_mins(15);
/// Time for the body of an answer.
const BODY_LIMIT: Duration = Duration::from_secs(30);
/// Largest object that is read, in bytes.
const LARGEST: usize = 128 << 20;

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

/// One bucket. Errors are clauses for a person. While the store is silent, one request at a time waits for it.
pub struct Bucket {
    bucket: rusty_s3::Bucket,
    credentials: Credentials,
    connection: Arc<Connection>,
    clock: Clock,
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
        })
    }

    /// Whether the bucket exists. A list, since the answer to HEAD does not say why it refuses.
    pub async fn exists(&self) -> Result<bool, String> {
        let mut list = self.bucket.list_objects_v2(Some(&self.credentials));
        list.with_max_keys(1);
        let page = self
            .send(self.sign(&list, Vec::new())?, Some("NoSuchBucket"))
            .await?;
        Ok(page.as_deref().map(listed).transpose()?.is_some())
    }

    /// Creates the bucket.
    pub async fn create(&self) -> Result<(), String> {
        let request = self.sign(&self.bucket.create_bucket(&self.credentials), Vec::new())?;
        self.send(request, Some("BucketAlreadyOwnedByYou"))
            .await
            .map(drop)
    }

    /// An object; None if the store says that there is none.
    pub async fn get(&self, key: &str) -> Result<Option<Bytes>, String> {
        let request = self.sign(
            &self.bucket.get_object(Some(&self.credentials), key),
            Vec::new(),
        )?;
        self.send(request, Some("NoSuchKey")).await
    }

    /// Writes an object.
    pub async fn put(&self, key: &str, body: Vec<u8>) -> Result<(), String> {
        let request = self.sign(&self.bucket.put_object(Some(&self.credentials), key), body)?;
        self.send(request, None).await.map(drop)
    }

    /// Deletes an object if it is there.
    pub async fn delete(&self, key: &str) -> Result<(), String> {
        let request = self.sign(
            &self.bucket.delete_object(Some(&self.credentials), key),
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
        listed(
            &self
                .send(self.sign(&list, Vec::new())?, None)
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
        action: &A,
        body: Vec<u8>,
    ) -> Result<http::Request<Body>, String> {
        // The signer has its own version of jiff.
        let now = self
            .clock
            .now()
            .to_string()
            .parse()
            .map_err(|_| "the clock is out of range")?;
        let url = action.sign_with_time(SIGNED_FOR, &now);
        let mut request = http::Request::builder()
            .method(A::METHOD.to_str())
            .uri(url.as_str())
            .header(http::header::HOST, url.authority());
        if !body.is_empty() {
            request = request.header(http::header::CONTENT_LENGTH, body.len());
        }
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
                .send(TIMEOUT, Box::pin(self.connection.client.send(request)))
                .await;
            let answer = answer.map_err(|why| cause(&why).replace(&query, ""))?;
            let (status, headers) = (answer.status(), answer.headers().clone());
            let body = tokio::time::timeout(
                BODY_LIMIT,
                Limited::new(answer.into_body(), LARGEST).collect(),
            )
            .await
            .map_err(|_| format!("the answer did not end within {} s", BODY_LIMIT.as_secs()))?
            .map_err(|why| why.to_string())?
            .to_bytes();
            if [StatusCode::OK, StatusCode::NO_CONTENT].contains(&status) {
                return Ok(Some(body));
            }
            let text = String::from_utf8_lossy(&body);
            if expected.is_some() && element(&text, "Code") == expected {
                return Ok(None);
            }
            Err(refusal(status, &headers, &text, self.bucket.region()))
        })
    }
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
    let about_region = matches!(
        code,
        Some(
            "AuthorizationHeaderMalformed"
                | "AuthorizationQueryParametersError"
                | "InvalidRegion"
                | "IllegalLocationConstraintException"
                | "PermanentRedirect"
        )
    );
    match named.filter(is_name) {
        Some(right) if about_region && right != region => {
            format!("region {region} is wrong, and the store expects {right}: {answer}")
        }
        None if about_region => format!("region {region} may be wrong: {answer}"),
        _ => answer,
    }
}

fn listed(page: &[u8]) -> Result<ListObjectsV2Response, String> {
    ListObjectsV2::parse_response(&String::from_utf8_lossy(page)).map_err(|_| {
        "the answer is not one of S3; the endpoint may be that of a web console".into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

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
