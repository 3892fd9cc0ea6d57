//! The buckets of StorageRepositories.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use base64::prelude::{BASE64_STANDARD, Engine};

use farshore_common::Cause;
use farshore_runtime::frame::{Frame, lock};
use farshore_runtime::s3::{Bucket, Location};
use farshore_testudo_api::StorageRepository;
use farshore_testudo_api::storage::{AddressingStyle, StorageRepositorySpec};
use farshore_testudo_core::storage::Usage;
use farshore_velero::location::is_valid_key;

use kube::ResourceExt;
use tokio::time::Instant;

/// Pages of 1,000 objects beyond which a bucket is not counted.
const MOST_PAGES: usize = 100;

/// What is remembered of each StorageRepository.
#[derive(Default)]
pub(crate) struct Stores {
    pub open: BTreeMap<String, Arc<Store>>,
    /// When its usage was last counted.
    pub counted: BTreeMap<String, Instant>,
    /// By instance: when the backups of its points were last listed.
    pub listed: BTreeMap<String, Instant>,
}

/// The secrets of a StorageRepository.
#[derive(PartialEq)]
pub(crate) struct Access {
    pub keys: [String; 2],
    /// The certificate authority in base64.
    pub ca: Option<String>,
}

impl Access {
    pub async fn read(cx: &Frame, repository: &StorageRepository) -> Result<Self, Cause> {
        let spec = &repository.spec;
        let keys = match &spec.credential_secret_ref {
            Some(secret) => cx.secret(&secret.name, ["accessKey", "secretKey"]).await?,
            None => [&spec.access_key, &spec.secret_key]
                .map(|key| key.clone().unwrap_or_default().into()),
        };
        let keys = keys.map(|key| String::from_utf8_lossy(&key).trim().to_owned());
        if !keys.iter().all(|key| is_valid_key(key)) {
            return Err(format!(
                "a key of StorageRepository {} is empty or contains a line break",
                repository.name_any()
            )
            .into());
        }
        let ca = match &spec.ca_secret_ref {
            Some(secret) => {
                Some(BASE64_STANDARD.encode(&cx.secret(&secret.name, ["ca.crt"]).await?[0]))
            }
            None => None,
        };
        Ok(Self { keys, ca })
    }
}

/// One bucket.
pub(crate) struct Store {
    made_from: (StorageRepositorySpec, Access),
    pub bucket: Bucket,
}

impl Store {
    /// The bucket of a repository. It is reused while the spec and the secrets stay the same.
    pub async fn open(
        frame: &Frame,
        stores: &Mutex<Stores>,
        repository: &StorageRepository,
    ) -> Result<Arc<Self>, Cause> {
        let made_from = (
            repository.spec.clone(),
            Access::read(frame, repository).await?,
        );
        let known = lock(stores).open.get(&repository.name_any()).cloned();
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
        let bucket = Bucket::open(frame, &location, "the StorageRepository").await?;
        let store = Arc::new(Store { bucket, made_from });
        lock(stores)
            .open
            .insert(repository.name_any(), store.clone());
        Ok(store)
    }

    /// What the bucket holds; None if that is too much to count.
    pub async fn usage(&self) -> Result<Option<Usage>, Cause> {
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
