//! The ConfigMaps of a cluster's copies: on the site, or as files in a bucket.

use std::sync::Arc;

use farshore_common::hub::Stored;
use farshore_common::object::name;
use farshore_common::{Cause, migrate};
use farshore_runtime::frame::{ClusterClient, Objects};
use farshore_testudo_api::hub_copy::{INDEX, Index, SLOT, name_of};
use farshore_testudo_core::kinds;
use serde_json::Value;

use crate::store::Store;

pub(crate) enum Place {
    Site(Box<Objects<Value>>),
    /// With the prefix of the keys.
    Bucket(Arc<Store>, String),
}

impl Place {
    pub fn of(site: &ClusterClient) -> Self {
        Self::Site(Box::new(site.view(kinds::CONFIG_MAP, &site.namespace)))
    }

    /// Null if it is absent or damaged.
    pub async fn get(&self, name: &str) -> Result<Value, Cause> {
        let found = match self {
            Self::Site(maps) => maps.look(name).await.known()?,
            Self::Bucket(store, prefix) => {
                let stored = store.bucket.get(&format!("{prefix}{name}.json")).await?;
                stored.and_then(|stored| serde_json::from_slice(&stored).ok())
            }
        };
        Ok(found.unwrap_or_default())
    }

    pub async fn copy(&self, name: &str) -> Result<Option<Stored>, Cause> {
        Ok(SLOT.read(&self.get(name).await?))
    }

    /// As [`Self::copy`], before it is overwritten or deleted. One of a newer format must stay.
    pub async fn replaceable(&self, name: &str) -> Result<Option<Stored>, Cause> {
        let copy = self.copy(name).await?;
        migrate::check(copy.as_ref().map_or(0, |it| it.format))
            .map_err(|newer| format!("the copy {name} {newer}"))?;
        Ok(copy)
    }

    pub async fn put(&self, map: &Value) -> Result<(), Cause> {
        match self {
            Self::Site(maps) => Ok(maps.apply(map).await.map(drop)?),
            Self::Bucket(store, prefix) => {
                let key = format!("{prefix}{}.json", name(map));
                Ok(store.bucket.put(&key, map.to_string().into()).await?)
            }
        }
    }

    pub async fn delete(&self, name: &str) -> Result<(), Cause> {
        match self {
            Self::Site(maps) => Ok(maps.delete(name).await?),
            Self::Bucket(store, prefix) => {
                Ok(store.bucket.delete(&format!("{prefix}{name}.json")).await?)
            }
        }
    }

    /// Deletes the instances of the stored index that are not to be kept. The credential may not list ConfigMaps.
    pub async fn prune(&self, keep: &[String]) -> Result<(), Cause> {
        let before: Index =
            (self.replaceable(INDEX).await?.and_then(|it| it.decode())).unwrap_or_default();
        for gone in before.instances.iter().filter(|name| !keep.contains(name)) {
            let name = name_of(gone);
            self.replaceable(&name).await?;
            self.delete(&name).await?;
        }
        Ok(())
    }
}
