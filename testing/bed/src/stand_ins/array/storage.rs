//! The array as one site uses it.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value;
use tokio::sync::Mutex;

use super::state::{Array, NOT_FOUND, Refusal};
use crate::api::{Api, CORE, items, name, namespace};
use crate::layout::Cluster;

#[derive(Clone)]
pub struct Storage {
    pub site: Cluster,
    pub api: Api,
    pub array: Arc<Mutex<Array>>,
}

/// The claims that a pod mounts, as `<namespace>/<name>`.
pub fn claims_of(pod: &Value) -> impl Iterator<Item = String> {
    let volumes = items(pod, "/spec/volumes").iter();
    let claims = volumes.filter_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str());
    claims.map(|claim| format!("{}/{claim}", namespace(pod)))
}

impl Storage {
    /// Changes the array as a whole or not at all, and stores it for the stories.
    pub async fn change<T>(
        &self,
        change: impl FnOnce(&mut Array) -> Result<T, Refusal>,
    ) -> anyhow::Result<T> {
        let mut array = self.array.lock().await;
        let mut changed = array.clone();
        let result = change(&mut changed)?;
        if changed != *array {
            changed.write()?;
            *array = changed;
        }
        Ok(result)
    }

    /// Demotes the volumes, and records a fault for each pod that still runs on one.
    pub async fn demote(&self, volumes: &[String]) -> anyhow::Result<()> {
        let mut claims = BTreeSet::new();
        self.change(|array| {
            array.each(self.site, volumes, |volume| {
                claims.insert(volume.claim.clone());
                volume.demote(self.site);
                Ok(())
            })
        })
        .await?;
        for claim in claims {
            let namespace = claim.split('/').next().unwrap_or_default();
            for pod in self
                .api
                .list(&format!("{CORE}/namespaces/{namespace}/pods"))
                .await?
            {
                if pod["status"]["phase"] == "Running" && claims_of(&pod).any(|used| used == claim)
                {
                    let fault = format!(
                        "{claim} was demoted on {} under pod {}",
                        self.site.name(),
                        name(&pod)
                    );
                    self.array.lock().await.faults.push(fault);
                    self.array.lock().await.write()?;
                }
            }
        }
        Ok(())
    }

    /// The name of the volume or group behind a handle. One that begins with `<site>.` is valid only on that site.
    pub fn resolve(&self, handle: &str) -> Result<String, Refusal> {
        match handle.split_once('.') {
            None => Ok(handle.into()),
            Some((site, name)) if site == self.site.name() => Ok(name.into()),
            Some(_) => Err(Refusal(
                NOT_FOUND,
                format!("{handle} is a handle of the other site"),
            )),
        }
    }

    /// The other site's handle for the same volume or group.
    pub fn destination(&self, handle: &str) -> String {
        let other = handle.split_once('.');
        other.map_or(handle.into(), |(_, name)| {
            format!("{}.{name}", self.site.peer().name())
        })
    }
}
