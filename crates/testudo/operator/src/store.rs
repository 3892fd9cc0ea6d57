//! The buckets of StorageRepositories.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use farshore_common::Seen;
use farshore_runtime::s3::{Bucket, Location};
use farshore_testudo_api::StorageRepository;
use farshore_testudo_api::storage::{AddressingStyle, StorageRepositorySpec};
use farshore_testudo_core::storage::Usage;
use futures::future::BoxFuture;
use kube::ResourceExt;
use tokio::time::Instant;

use crate::Context;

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
    pub bucket: Bucket,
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
        let location = Location {
            endpoint: spec.endpoint.clone(),
            region: spec.region.clone(),
            bucket: spec.bucket.clone(),
            virtual_host: spec.addressing_style == Some(AddressingStyle::VirtualHostedStyle),
            keys: access.keys.clone(),
            authority: access.ca.clone(),
        };
        let bucket = Bucket::open(self, &location, "the StorageRepository").await?;
        let store = Arc::new(Store { bucket, made_from });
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
                self.store(&repository).await?.bucket.get(key).await
            };
            match read.await {
                Ok(found) => found.map_or(Seen::Absent, Seen::Present),
                Err(why) => Seen::Unknown(format!(
                    "reading {key} from StorageRepository {repository}: {why}").into()),
            }
        })
    }
}

impl Store {
    /// What the bucket holds; None if that is too much to count.
    pub async fn usage(&self) -> Result<Option<Usage>, String> {
        let (mut usage, mut token) = (Usage::default(), None::<String>);
        for _ in 0..MOST_PAGES {
            let page = self.bucket.page("", token).await?;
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
}
