//! Reads the object store. Requests are signed here and sent by a client of the process's connector, like all others.
//! A signed URL is a credential, so no error holds one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use farshore_api::testudo::StorageRepository;
use farshore_api::testudo::storage::{AddressingStyle, StorageRepositorySpec};
use farshore_core::Seen;
use farshore_core::testudo::storage::Usage;
use farshore_runtime::Clock;
use futures::future::BoxFuture;
use http::StatusCode;
use http_body_util::{BodyExt, Limited};
use kube::client::Body;
use kube::{Client, ResourceExt};
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use serde_json::json;
use tokio::time::Instant;

use crate::Context;
use crate::frame::kubeconfig;

/// How long a signature holds, and so how far the store's clock may be ahead.
const SIGNED_FOR: Duration = Duration::from_mins(15);
/// Time for one answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);
/// Largest object that is read, in bytes.
const LARGEST: usize = 128 << 20;
/// Pages of 1,000 objects beyond which a bucket is not counted.
const MOST_PAGES: usize = 100;

/// What is remembered of each StorageRepository.
#[derive(Default)]
pub(crate) struct Stores {
    pub open: BTreeMap<String, Arc<Store>>,
    /// When its usage was last counted.
    pub counted: BTreeMap<String, Instant>,
}

/// The secrets of a StorageRepository.
#[derive(PartialEq)]
pub(crate) struct Access {
    keys: [String; 2],
    /// The certificate authority in base64.
    pub ca: Option<String>,
}

impl Access {
    pub async fn read(cx: &Context, repository: &StorageRepository) -> Result<Self, String> {
        let spec = &repository.spec;
        let keys = match &spec.credential_secret_ref {
            Some(secret) => cx.secret(&secret.name, ["accessKey", "secretKey"]).await?,
            None => [&spec.access_key, &spec.secret_key]
                .map(|key| key.clone().unwrap_or_default().into()),
        };
        let keys = keys.map(|key| String::from_utf8_lossy(&key).trim().to_owned());
        // A further line in Velero's credentials file could name a program to run.
        if keys
            .iter()
            .any(|key| key.is_empty() || key.contains(char::is_control))
        {
            return Err(format!(
                "a key of StorageRepository {} is empty or has several lines; correct it",
                repository.name_any()
            ));
        }
        let ca = match &spec.ca_secret_ref {
            Some(secret) => {
                Some(BASE64_STANDARD.encode(&cx.secret(&secret.name, ["ca.crt"]).await?[0]))
            }
            None => None,
        };
        Ok(Self { keys, ca })
    }

    /// The keys as Velero's plugin reads them.
    pub fn credentials_file(&self) -> String {
        let [access, secret] = &self.keys;
        format!("[default]\naws_access_key_id = {access}\naws_secret_access_key = {secret}\n")
    }
}

/// One bucket. Errors are clauses for a person.
pub(crate) struct Store {
    made_from: (StorageRepositorySpec, Access),
    bucket: Bucket,
    credentials: Credentials,
    client: Client,
    clock: Clock,
}

impl Context {
    /// The bucket of a repository, with the credential of the day.
    pub async fn store(&self, repository: &StorageRepository) -> Result<Arc<Store>, String> {
        let made_from = (
            repository.spec.clone(),
            Access::read(self, repository).await?,
        );
        let known = self.stores().open.get(&repository.name_any()).cloned();
        if let Some(store) = known.filter(|store| store.made_from == made_from) {
            return Ok(store);
        }
        let (spec, access) = &made_from;
        let bucket = bucket(spec).ok_or("spec.endpoint and spec.bucket make no URL; write the endpoint like https://s3.example.com")?;
        let origin = bucket.base_url().origin().ascii_serialization();
        let server = json!({"server": origin, "certificate-authority-data": access.ca});
        let client = self.client(&kubeconfig(&server, &json!({}))).await;
        let store = Arc::new(Store {
            client: client.map_err(|why| why.replace("kubeconfig", "the StorageRepository"))?,
            credentials: Credentials::new(access.keys[0].clone(), access.keys[1].clone()),
            clock: self.process().clock.clone(),
            bucket,
            made_from,
        });
        self.stores()
            .open
            .insert(repository.name_any(), store.clone());
        Ok(store)
    }

    /// An object as it is stored, such as `<cluster>/backups/<backup>/velero-backup.json`.
    pub fn stored<'a>(&'a self, repository: &'a str, key: &'a str) -> BoxFuture<'a, Seen<Bytes>> {
        Box::pin(async move {
            let read = async {
                let repository = self.hub::<StorageRepository>().require(repository).await;
                let repository = repository.map_err(|e| e.to_string())?;
                // Else hundreds of restores would each wait out a silent store, with a failover queued behind them.
                if !repository.is_available() {
                    return Err("it is not Available".to_owned());
                }
                let store = self.store(&repository).await?;
                let request =
                    store.sign(&store.bucket.get_object(Some(&store.credentials), key))?;
                store.send(request, Some("NoSuchKey")).await
            };
            match read.await {
                Ok(found) => found.map_or(Seen::Absent, Seen::Present),
                Err(why) => Seen::Unknown(format!(
                    "reading {key} from StorageRepository {repository}: {why}"
                )),
            }
        })
    }
}

fn bucket(spec: &StorageRepositorySpec) -> Option<Bucket> {
    let style = match spec.addressing_style {
        Some(AddressingStyle::VirtualHostedStyle) => UrlStyle::VirtualHost,
        _ => UrlStyle::Path,
    };
    Bucket::new(
        spec.endpoint.parse().ok()?,
        style,
        spec.bucket.clone(),
        spec.region.clone(),
    )
    .ok()
}

impl Store {
    /// Whether the bucket exists. A list, since the answer to HEAD does not say why it refuses.
    pub async fn exists(&self) -> Result<bool, String> {
        let mut list = self.bucket.list_objects_v2(Some(&self.credentials));
        list.with_max_keys(1);
        let page = self.send(self.sign(&list)?, Some("NoSuchBucket")).await?;
        Ok(page.as_deref().map(listed).transpose()?.is_some())
    }

    pub async fn create(&self) -> Result<(), String> {
        let request = self.sign(&self.bucket.create_bucket(&self.credentials))?;
        self.send(request, Some("BucketAlreadyOwnedByYou"))
            .await
            .map(drop)
    }

    /// What the bucket holds; None if that is too much to count.
    pub async fn usage(&self) -> Result<Option<Usage>, String> {
        let (mut usage, mut token) = (Usage::default(), None::<String>);
        for _ in 0..MOST_PAGES {
            let mut list = self.bucket.list_objects_v2(Some(&self.credentials));
            if let Some(token) = token {
                list.with_continuation_token(token);
            }
            let page = listed(
                &self
                    .send(self.sign(&list)?, None)
                    .await?
                    .unwrap_or_default(),
            )?;
            for object in page.contents {
                usage.bytes = usage
                    .bytes
                    .saturating_add_unsigned(object.size.unwrap_or_default());
                usage.backups += i64::from(object.key.ends_with("velero-backup.json"));
            }
            token = page.next_continuation_token;
            if token.is_none() {
                return Ok(Some(usage));
            }
        }
        Ok(None)
    }

    fn sign<'a, A: S3Action<'a>>(&self, action: &A) -> Result<http::Request<Body>, String> {
        // The signer has its own version of jiff.
        let now = self
            .clock
            .now()
            .to_string()
            .parse()
            .map_err(|_| "the clock is out of range")?;
        let url = action.sign_with_time(SIGNED_FOR, &now);
        let request = http::Request::builder()
            .method(A::METHOD.to_str())
            .uri(url.as_str());
        let request = request.header(http::header::HOST, url.authority());
        request.body(Body::empty()).map_err(|why| why.to_string())
    }

    /// The body of the answer; None if the store refuses with the `expected` code.
    async fn send(
        &self,
        request: http::Request<Body>,
        expected: Option<&str>,
    ) -> Result<Option<Bytes>, String> {
        let query = request.uri().query().unwrap_or_default().to_owned();
        let exchange = async {
            let answer = self
                .client
                .send(request)
                .await
                .map_err(|why| cause(&why).replace(&query, ""))?;
            let status = answer.status();
            let body = Limited::new(answer.into_body(), LARGEST).collect().await;
            Ok::<_, String>((status, body.map_err(|why| why.to_string())?.to_bytes()))
        };
        let late = |_| format!("no answer within {} s", ANSWER_LIMIT.as_secs());
        let (status, body) = tokio::time::timeout(ANSWER_LIMIT, exchange)
            .await
            .map_err(late)??;
        if status == StatusCode::OK {
            return Ok(Some(body));
        }
        // The rest of a refusal may quote the signature.
        let text = String::from_utf8_lossy(&body);
        let code = text
            .split_once("<Code>")
            .and_then(|(_, rest)| rest.split('<').next());
        match code {
            Some(_) if code == expected => Ok(None),
            Some(code) => Err(format!("the store answers {status} ({code})")),
            None => Err(format!("the store answers {status}")),
        }
    }
}

fn listed(page: &[u8]) -> Result<rusty_s3::actions::ListObjectsV2Response, String> {
    ListObjectsV2::parse_response(&String::from_utf8_lossy(page)).map_err(|_| {
        "the answer is not one of S3; the endpoint may be that of a web console".into()
    })
}

/// The innermost error: the one that names the certificate or the refused connection.
fn cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), cause)
}
