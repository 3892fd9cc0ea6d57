//! The object stores: gzipped JSON under `<namespace>/<VRG>/`.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::Seen;
use farshore_ramen_api::config::RamenConfig;
use farshore_ramen_api::meta::NO_S3;
use farshore_ramen_core::kinds;
use farshore_ramen_core::stored::{self, Stored, Stores, VRG_KEY};
use farshore_ramen_core::vrg::Reading;
use farshore_runtime::frame::{Frame, lock};
use farshore_runtime::s3::{Bucket, Location};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

/// How long the other stores are waited for once one has answered with what is sought. The store of a lost site would
/// otherwise be part of every failover's time.
const GRACE: Duration = Duration::from_secs(2);
/// For so long after that it gets no grace.
const REMEMBERED: Duration = Duration::from_secs(10);
/// Largest object after unpacking, in bytes: more than an API server takes.
const LARGEST: u64 = 8 << 20;

/// The buckets that are open, by profile.
#[derive(Default)]
pub(crate) struct Buckets {
    open: Mutex<BTreeMap<String, (Location, Arc<Bucket>)>>,
    slow_until: Mutex<BTreeMap<String, Instant>>,
}

/// The stores as one reconcile reaches them. Errors are clauses.
pub(crate) struct Store<'a> {
    pub frame: &'a Frame,
    pub buckets: &'a Buckets,
    pub config: &'a RamenConfig,
}

impl Store<'_> {
    pub async fn bucket(&self, name: &str) -> Result<Arc<Bucket>, String> {
        let profile = self
            .config
            .s3_store_profiles
            .iter()
            .find(|profile| profile.s3_profile_name == name);
        let profile = profile.ok_or("it is not in s3StoreProfiles of the operator's ConfigMap")?;
        let keys = self
            .frame
            .secret(
                &profile.s3_secret_ref.name,
                ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
            )
            .await?;
        let location = Location {
            endpoint: profile.s3_compatible_endpoint.clone(),
            region: profile.s3_region.clone(),
            bucket: profile.s3_bucket.clone(),
            virtual_host: false,
            keys: keys.map(|key| String::from_utf8_lossy(&key).trim().to_owned()),
            authority: profile.ca_certificates.clone(),
        };
        if let Some((_, bucket)) = lock(&self.buckets.open)
            .get(name)
            .filter(|(known, _)| *known == location)
        {
            return Ok(bucket.clone());
        }
        let bucket = Arc::new(Bucket::open(self.frame, &location, "the S3 profile").await?);
        lock(&self.buckets.open).insert(name.into(), (location, bucket.clone()));
        Ok(bucket)
    }

    /// What these profiles hold of the VRG `namespace/name`.
    pub async fn read(&self, profiles: &[String], vrg: &str, reading: Reading) -> Stores {
        let profiles = profiles
            .iter()
            .filter(|profile| *profile != NO_S3 && reading != Reading::Nothing);
        let mut stores: Stores = profiles
            .map(|profile| {
                (
                    profile.clone(),
                    Seen::Unknown("it responded slower than another store".into()),
                )
            })
            .collect();
        let names: Vec<String> = stores.iter().map(|(profile, _)| profile.clone()).collect();
        let mut reads = FuturesUnordered::new();
        for (at, profile) in names.iter().enumerate() {
            reads.push(
                self.read_one(profile, vrg, reading)
                    .map(move |seen| (at, seen)),
            );
        }
        let (mut deadline, mut open) = (None, Vec::from_iter(&names));
        loop {
            let next = match deadline {
                Some(deadline) => timeout_at(deadline, reads.next()).await.ok().flatten(),
                None => reads.next().await,
            };
            let Some((at, seen)) = next else { break };
            open.retain(|profile| **profile != names[at]);
            stores[at].1 = seen.unwrap_or_else(|why| Seen::Unknown(why.into()));
            if reading == Reading::Any
                && stores[at]
                    .1
                    .present()
                    .is_some_and(|stored| stored.vrg.is_some())
            {
                let (now, slow) = (Instant::now(), lock(&self.buckets.slow_until));
                let known = open
                    .iter()
                    .all(|profile| slow.get(*profile).is_some_and(|until| now < *until));
                deadline.get_or_insert(if known { now } else { now + GRACE });
            }
        }
        let (now, mut slow) = (Instant::now(), lock(&self.buckets.slow_until));
        slow.retain(|_, until| now < *until);
        for profile in open {
            slow.entry(profile.clone()).or_insert(now + REMEMBERED);
        }
        stores
    }

    async fn read_one(
        &self,
        profile: &str,
        vrg: &str,
        reading: Reading,
    ) -> Result<Seen<Stored>, String> {
        let bucket = self.bucket(profile).await?;
        let head = format!("{vrg}/{VRG_KEY}");
        let mut stored = Stored {
            vrg: object(&bucket, &head).await?,
            objects: Vec::new(),
            whole: reading != Reading::Heads,
        };
        if stored.whole {
            for key in bucket.keys(&format!("{vrg}/")).await? {
                // Ramen's own objects do not say what they are; their keys do.
                let of = [
                    kinds::PERSISTENT_VOLUME,
                    kinds::PERSISTENT_VOLUME_CLAIM,
                    kinds::VGR,
                    kinds::VGR_CONTENT,
                ];
                let Some(kind) = of.iter().find(|kind| {
                    key.split('/')
                        .nth(2)
                        .is_some_and(|part| part.ends_with(&format!(".{}", kind.kind)))
                }) else {
                    continue;
                };
                if let Some(found) = object::<serde_json::Map<String, Value>>(&bucket, &key).await?
                {
                    stored.objects.push(stored::portable(*kind, &found.into()));
                }
            }
        }
        Ok(if stored.vrg.is_none() && stored.objects.is_empty() {
            Seen::Absent
        } else {
            Seen::Present(stored)
        })
    }

    /// Makes a store hold this of a VRG, and nothing else.
    pub async fn replace(&self, profile: &str, vrg: &str, stored: &Stored) -> Result<(), String> {
        let bucket = self.bucket(profile).await?;
        let head = format!("{vrg}/{VRG_KEY}");
        let mut stale = bucket.keys(&format!("{vrg}/")).await?;
        stale.retain(|key| *key != head);
        for object in &stored.objects {
            let key = format!("{vrg}/{}", stored::key(object));
            bucket.put(&key, packed(object)?).await?;
            stale.retain(|old| *old != key);
        }
        // PVCs before their PVs: a PVC without one could not be restored.
        for key in stale.iter().rev() {
            bucket.delete(key).await?;
        }
        match &stored.vrg {
            Some(vrg) => bucket.put(&head, packed(&json!(vrg))?).await,
            None => bucket.delete(&head).await,
        }
    }

    /// Every VRG in a store.
    pub async fn vrgs<T: DeserializeOwned>(&self, profile: &str) -> Result<Vec<T>, String> {
        let (bucket, mut all) = (self.bucket(profile).await?, Vec::new());
        for key in bucket
            .keys("")
            .await?
            .iter()
            .filter(|key| key.ends_with(VRG_KEY))
        {
            all.extend(object(&bucket, key).await?);
        }
        Ok(all)
    }
}

/// One that is damaged counts as missing: the primary uploads it again, and a failover misses its PVC.
async fn object<T: DeserializeOwned>(bucket: &Bucket, key: &str) -> Result<Option<T>, String> {
    let Some(packed) = bucket.get(key).await? else {
        return Ok(None);
    };
    let mut json = Vec::new();
    let read = GzDecoder::new(&*packed)
        .take(LARGEST)
        .read_to_end(&mut json)
        .map_err(|why| why.to_string());
    let decoded = read.and_then(|_| serde_json::from_slice(&json).map_err(|why| why.to_string()));
    Ok(decoded
        .inspect_err(|why| tracing::warn!(key, why, "a stored object is corrupt"))
        .ok())
}

fn packed(object: &Value) -> Result<Vec<u8>, String> {
    let mut packer = GzEncoder::new(Vec::new(), Compression::fast());
    packer
        .write_all(object.to_string().as_bytes())
        .and_then(|()| packer.finish())
        .map_err(|why| why.to_string())
}
