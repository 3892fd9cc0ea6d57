//! The object stores: gzipped JSON under `<namespace>/<VRG>/`.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::Seen;
use farshore_common::kind::Kind;
use farshore_ramen_api::config::RamenConfig;
use farshore_ramen_api::meta::NO_S3;
use farshore_ramen_core::migrate;
use farshore_ramen_core::stored::{self, Stored, Stores, VRG_KEY};
use farshore_ramen_core::vrg::Reading;
use farshore_runtime::frame::{Frame, lock};
use farshore_runtime::s3::{Bucket, Location, Settings};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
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
    /// Whether a profile can be used; otherwise a condition's reason and message.
    pub async fn check(&self, profile: &str) -> Result<(), (&'static str, String)> {
        let failed = |reason, why| {
            (
                reason,
                format!("S3 profile {profile} cannot be read: {why}"),
            )
        };
        if profile == NO_S3 {
            return Ok(());
        }
        let bucket = self
            .bucket(profile)
            .await
            .map_err(|why| failed("s3ConnectionFailed", why))?;
        match bucket.exists().await {
            Ok(true) => Ok(()),
            Ok(false) => Err(failed("s3BucketNotFound", bucket.missing())),
            Err(why) => Err(failed("s3ListFailed", why)),
        }
    }

    pub async fn bucket(&self, name: &str) -> Result<Arc<Bucket>, String> {
        let namespace = &self.frame.process().namespace;
        let profile = self.config.profile(name).ok_or_else(|| {
            format!("it is not in s3StoreProfiles of the operator's ConfigMap in namespace {namespace}; add it to config.s3StoreProfiles of the Helm release")
        })?;
        let secret = &profile.s3_secret_ref.name;
        if secret.is_empty() {
            return Err("s3SecretRef.name is not set".into());
        }
        // With a key that was just replaced, a request fails and is repeated.
        let keys = (self.frame.cached())
            .secret(secret, ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"])
            .await;
        let keys = keys.map_err(|why| {
            format!("{why} (s3SecretRef names a Secret in the operator's namespace)")
        })?;
        let endpoint = match profile.s3_compatible_endpoint.trim() {
            "" => return Err("s3CompatibleEndpoint is not set".into()),
            url if url.contains("://") => url.into(),
            host => format!("https://{host}"),
        };
        let location = Location {
            endpoint,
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
        let settings = Settings {
            endpoint: "s3CompatibleEndpoint",
            region: "s3Region",
            bucket: "s3Bucket",
            authority: "caCertificates",
            keys: format!("Secret {namespace}/{secret}"),
        };
        let bucket = Arc::new(Bucket::open_with(self.frame, &location, settings).await?);
        lock(&self.buckets.open).insert(name.into(), (location, bucket.clone()));
        Ok(bucket)
    }

    /// What these profiles hold of the VRG `namespace/name`.
    pub async fn read(&self, profiles: &[String], vrg: &str, reading: Reading) -> Stores {
        let profiles = profiles
            .iter()
            .filter(|profile| *profile != NO_S3 && reading != Reading::Nothing);
        let names = Vec::from_iter(profiles.cloned());
        let slow = || Seen::Unknown("it responded slower than another store".into());
        let mut stores: Stores = names.iter().map(|name| (name.clone(), slow())).collect();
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
        let head = stored_vrg(&bucket, &format!("{vrg}/{VRG_KEY}")).await?;
        let mut stored = Stored {
            vrg: head.map(migrate::open_vrg),
            objects: Vec::new(),
            whole: reading != Reading::Heads,
            withheld: Vec::new(),
        };
        if stored.whole {
            for (key, kind) in own_keys(&bucket, vrg).await? {
                let found: Option<Map<String, Value>> =
                    object(&bucket, &format!("{vrg}/{key}")).await?;
                if let Some(found) = found {
                    stored.add(&key, kind, &found.into());
                }
            }
        }
        Ok(if stored.vrg.is_none() && stored.objects.is_empty() {
            Seen::Absent
        } else {
            Seen::Present(stored)
        })
    }

    /// Makes a store hold these objects of a VRG, and no others of their kinds. All other keys stay.
    pub async fn replace(&self, profile: &str, vrg: &str, stored: &Stored) -> Result<(), String> {
        let bucket = self.bucket(profile).await?;
        let mut stale = own_keys(&bucket, vrg).await?;
        stale.retain(|(key, _)| !stored.withheld.contains(key));
        for object in &stored.objects {
            let key = stored::key(object);
            bucket
                .put(&format!("{vrg}/{key}"), packed(&stored.encoded(object))?)
                .await?;
            stale.retain(|(old, _)| *old != key);
        }
        // PVCs before their PVs: a PVC without one could not be restored.
        for (key, _) in stale.iter().rev() {
            bucket.delete(&format!("{vrg}/{key}")).await?;
        }
        let head = format!("{vrg}/{VRG_KEY}");
        match &stored.vrg {
            Some(object) => {
                bucket
                    .put(&head, packed(&stored::encode_vrg(object))?)
                    .await
            }
            None => bucket.delete(&head).await,
        }
    }

    /// Deletes all keys below a prefix.
    pub async fn clear(&self, profile: &str, prefix: &str) -> Result<(), String> {
        let bucket = self.bucket(profile).await?;
        for key in bucket.keys(prefix).await? {
            bucket.delete(&key).await?;
        }
        Ok(())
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
            all.extend(stored_vrg(&bucket, key).await?);
        }
        Ok(all)
    }
}

/// The keys of a VRG's stored objects, below its prefix.
async fn own_keys(bucket: &Bucket, vrg: &str) -> Result<Vec<(String, Kind)>, String> {
    let prefix = format!("{vrg}/");
    let own = |key: &String| {
        let key = key.strip_prefix(&prefix)?;
        Some((key.to_owned(), stored::kind_at(key)?))
    };
    Ok(bucket.keys(&prefix).await?.iter().filter_map(own).collect())
}

/// A newer format is an error, so that the store is neither used nor written.
async fn stored_vrg<T: DeserializeOwned>(bucket: &Bucket, key: &str) -> Result<Option<T>, String> {
    let Some(found) = object(bucket, key).await? else {
        return Ok(None);
    };
    let vrg = stored::open_vrg(found).map_err(|newer| format!("{key} {newer}"))?;
    Ok(unless_corrupt(
        key,
        serde_json::from_value(vrg).map_err(|why| why.to_string()),
    ))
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
    Ok(unless_corrupt(key, decoded))
}

fn unless_corrupt<T>(key: &str, decoded: Result<T, String>) -> Option<T> {
    decoded
        .inspect_err(|why| tracing::warn!(key, why, "a stored object is corrupt"))
        .ok()
}

fn packed(object: &Value) -> Result<Vec<u8>, String> {
    let mut packer = GzEncoder::new(Vec::new(), Compression::fast());
    packer
        .write_all(object.to_string().as_bytes())
        .and_then(|()| packer.finish())
        .map_err(|why| why.to_string())
}
